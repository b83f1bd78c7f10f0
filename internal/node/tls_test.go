package node

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/authority"
)

// tlsPort describes a TLS port, a request to send to it, and the expected first line of the reply.
type tlsPort struct {
	name           string
	port           int
	request, reply string
}

// openTLSNode starts a node that uses the certificate in dir on every port. It returns the node's
// client ports.
func openTLSNode(t *testing.T, dir string, directives ...string) []tlsPort {
	t.Helper()
	first := testkit.Ports(t)
	clusterPort := []string{"cluster-client-tls-port", strconv.Itoa(first + 3)}
	openReady(t, Config{Directives: localConfig(t, slices.Concat(securePorts(first, dir), clusterPort, directives)...)})
	return []tlsPort{
		{"data", first, "PING\r\n", "+PONG"},
		{"sentinel", first + 1, "PING\r\n", "+PONG"},
		{"metrics", first + 2, "GET /metrics HTTP/1.0\r\n\r\n", "HTTP/1.0 200 OK"},
		{"cluster client", first + 3, "PING\r\n", "+PONG"},
	}
}

// selfSigned uses openssl to create a self-signed certificate and returns its directory.
func selfSigned(t *testing.T, newKey string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", fmt.Sprintf(
		"openssl req -x509 -nodes -subj /CN=test -newkey %s -keyout %s -out %s; cp %[3]s %s",
		newKey, authority.KeyFile, authority.CertFile, authority.CAFile))
	cmd.Dir = t.TempDir()
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return cmd.Dir
}

// checkWithOpenSSL sends the port's request through "openssl s_client", which presents the
// certificate in dir.
func (p tlsPort) checkWithOpenSSL(t *testing.T, dir string, flags ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), soon)
	defer cancel()
	cmd := exec.CommandContext(ctx, "openssl", append([]string{
		"s_client", "-quiet", "-verify_return_error", "-connect", testkit.Loopback(p.port),
		"-CAfile", filepath.Join(dir, authority.CAFile),
		"-cert", filepath.Join(dir, authority.CertFile), "-key", filepath.Join(dir, authority.KeyFile),
	}, flags...)...)
	var stderr strings.Builder
	cmd.Stdin, cmd.Stderr = strings.NewReader(p.request), &stderr
	stdout, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	line, _ := bufio.NewReader(stdout).ReadString('\n')
	cancel() // with -quiet the client does not exit at the end of its input
	_ = cmd.Wait()
	if got := strings.TrimSpace(line); got != p.reply {
		t.Errorf("%s port, %v: got %q, want %q\n%s", p.name, flags, got, p.reply, &stderr)
	}
}

// OpenSSL clients can connect to every client port with every key type and protocol version.
func TestOpenSSLWithEveryKeyTypeVersionAndPort(t *testing.T) {
	t.Parallel()
	modern := []string{"-tls1_2", "-tls1_3"}
	all := append([]string{"-tls1", "-tls1_1"}, modern...)
	for _, key := range []struct {
		name, newKey string
		versions     []string
	}{
		{"RSA", "rsa:2048", all},
		{"P-256", "ec -pkeyopt ec_paramgen_curve:P-256", all},
		{"P-384", "ec -pkeyopt ec_paramgen_curve:P-384", all},
		{"P-521", "ec -pkeyopt ec_paramgen_curve:P-521", all},
		{"Ed25519", "ed25519", modern}, // Ed25519 requires TLS 1.2 or later
	} {
		t.Run(key.name, func(t *testing.T) {
			t.Parallel()
			dir := selfSigned(t, key.newKey)
			ports := openTLSNode(t, dir, "tls-protocols", "TLSv1 TLSv1.1 TLSv1.2 TLSv1.3")
			for _, p := range ports {
				for _, version := range key.versions {
					// OpenSSL needs security level 0 for versions before TLS 1.2.
					p.checkWithOpenSSL(t, dir, version, "-cipher", "DEFAULT:@SECLEVEL=0")
				}
			}
		})
	}
}

// RSA key exchange, which decrypts with the private key, works if it is enabled in tls-ciphers.
func TestOpenSSLWithRSAKeyExchange(t *testing.T) {
	t.Parallel()
	const suite = "AES128-GCM-SHA256"
	dir := selfSigned(t, "rsa:2048")
	for _, p := range openTLSNode(t, dir, "tls-ciphers", suite) {
		p.checkWithOpenSSL(t, dir, "-tls1_2", "-cipher", suite)
	}
}

// P7: 1,000 stalled handshakes do not delay valid clients.
func TestStalledHandshakesDoNotDelayClients(t *testing.T) {
	ca, dir := authority.New(t), t.TempDir()
	ca.Write(t, dir, authority.CertSpec{Names: []string{"127.0.0.1"}})
	known := ca.Client(t)
	first := testkit.Ports(t)
	i := openReady(t, Config{Directives: localConfig(t, securePorts(first, dir)...)})
	failed := func() int64 { return i.node.sockets.failedHandshakes() }
	// Retry, because on a very slow machine the first handshakes time out before the last one has
	// started.
	testkit.Retry(t, 3, func(try testing.TB) {
		before := failed()
		for range 1000 {
			conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", i.DataAddr().String())
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			if _, err := conn.Write([]byte{0x16}); err != nil { // the first byte of a handshake
				t.Fatal(err)
			}
		}
		start := testkit.Now()
		mustDialTLS(t, i.DataAddr(), known).MustDo(t, "PING")
		mustDialTLS(t, i.SentinelAddr(), known).MustDo(t, "PING")
		t.Logf("both clients were served after %v", testkit.Now()-start)
		if n := failed() - before; n > 0 {
			try.Errorf("the clients were served only after %d stalled handshakes had ended", n)
		}
	})
}
