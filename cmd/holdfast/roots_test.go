package main

import (
	"crypto/x509"
	"os"
	"os/exec"
	"testing"
)

// The program trusts the public CAs even on a system without CA certificates, such as the container
// image. The test runs itself again, because a process loads the system's roots only once.
func TestPublicCAsAreTrustedWithoutSystemRoots(t *testing.T) {
	if os.Getenv("SSL_CERT_FILE") != os.DevNull {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), "SSL_CERT_FILE="+os.DevNull, "SSL_CERT_DIR="+t.TempDir())
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%v\n%s", err, out)
		}
		return
	}
	if pool, err := x509.SystemCertPool(); err != nil || pool.Equal(x509.NewCertPool()) {
		t.Errorf("no trusted roots (error: %v)", err)
	}
}
