package pki_test

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/security/pki"
	"github.com/holdfast/holdfast/internal/testkit"
)

const year = 365 * 24 * time.Hour

func open(t *testing.T, dir string, now time.Time) *pki.Authority {
	t.Helper()
	a, err := pki.OpenAuthority(dir, now)
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// issue issues a certificate that is valid for a year.
func issue(t *testing.T, a *pki.Authority, o pki.Request) pki.Issued {
	t.Helper()
	o.Validity = year
	issued, err := a.Issue(o)
	if err != nil {
		t.Fatal(err)
	}
	return issued
}

// verify uses openssl to check the certificate in one directory against the CAs in another.
func verify(t *testing.T, trusting, presented string, more ...string) error {
	t.Helper()
	testkit.Need(t, "openssl")
	cert := filepath.Join(presented, pki.CertFile)
	args := append([]string{"verify", "-x509_strict", "-CAfile", filepath.Join(trusting, pki.AuthorityFile), "-untrusted", cert}, more...)
	if out, err := exec.Command("openssl", append(args, cert)...).CombinedOutput(); err != nil {
		return errors.New(string(out))
	}
	return nil
}

func read(t *testing.T, path ...string) []byte {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(path...))
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// OpenSSL accepts a node certificate for server and client use, at each of its addresses and on
// localhost. It accepts a client certificate for client use only and rejects certificates from
// other CAs.
func TestOpenSSLAcceptsTheCertificates(t *testing.T) {
	now := time.Now()
	a := open(t, t.TempDir(), now)
	node := issue(t, a, pki.Request{Name: "n1", Node: true, Addresses: []string{"10.0.0.1", "fd00::1", "n1.example", "*.sessions.example"}})
	client := issue(t, a, pki.Request{Name: "app"})
	foreign := issue(t, open(t, t.TempDir(), now), pki.Request{Name: "n1", Node: true})
	for _, k := range []struct {
		presented string
		more      []string
		fine      bool
	}{
		{node.Dir, []string{"-purpose", "sslserver", "-verify_ip", "10.0.0.1"}, true},
		{node.Dir, []string{"-purpose", "sslserver", "-verify_ip", "fd00::1"}, true},
		{node.Dir, []string{"-purpose", "sslserver", "-verify_hostname", "n1.example"}, true},
		{node.Dir, []string{"-purpose", "sslserver", "-verify_hostname", "a.sessions.example"}, true},
		{node.Dir, []string{"-purpose", "sslserver", "-verify_hostname", "localhost"}, true},
		{node.Dir, []string{"-purpose", "sslclient"}, true},
		{node.Dir, []string{"-purpose", "sslserver", "-verify_ip", "10.0.0.2"}, false},
		{client.Dir, []string{"-purpose", "sslclient"}, true},
		{client.Dir, []string{"-purpose", "sslserver"}, false},
		{foreign.Dir, nil, false},
	} {
		if err := verify(t, client.Dir, k.presented, k.more...); (err == nil) != k.fine {
			t.Errorf("%s %v: %v", k.presented, k.more, err)
		}
	}
}

// Renewal extends the validity period but keeps the CA and the addresses. It also keeps the key,
// unless NewKey is set.
func TestRenewalKeepsKeysAndAddresses(t *testing.T) {
	dir, now := t.TempDir(), time.Now().Add(-year/2)
	first := issue(t, open(t, dir, now), pki.Request{Name: "n1", Node: true, Addresses: []string{"10.0.0.1", "n1.example"}})
	authority, key := read(t, dir, "authority", "ca.crt"), read(t, first.Dir, pki.KeyFile)

	later := open(t, dir, now.Add(year/2))
	if later.Created() {
		t.Error("a second CA was created")
	}
	requests, err := later.Existing()
	if err != nil || len(requests) != 1 {
		t.Fatalf("got %v, %v", requests, err)
	}
	second := issue(t, later, requests[0])
	if !second.Until.After(first.Until) || strings.Join(second.Addresses, " ") != "10.0.0.1 n1.example" || !second.Node {
		t.Errorf("got %+v after %+v", second, first)
	}
	if !bytes.Equal(authority, read(t, dir, "authority", "ca.crt")) || !bytes.Equal(key, read(t, first.Dir, pki.KeyFile)) {
		t.Error("the authority or the private key has changed")
	}
	requests[0].NewKey = true
	issue(t, later, requests[0])
	if bytes.Equal(key, read(t, first.Dir, pki.KeyFile)) {
		t.Error("the private key was not replaced")
	}
	if err := verify(t, first.Dir, first.Dir); err != nil {
		t.Error(err)
	}
}

// Only the owner can read private keys.
func TestPrivateKeysArePrivate(t *testing.T) {
	dir := t.TempDir()
	issue(t, open(t, dir, time.Now()), pki.Request{Name: "app"})
	for _, path := range []string{"authority/ca.key", "app/tls.key"} {
		if info, err := os.Stat(filepath.Join(dir, path)); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("%s: %v, %v", path, info, err)
		}
	}
}

// The CA can be replaced online: hosts with old certificates and hosts with new ones trust each
// other until the previous CA is removed.
func TestCAIsReplacedWithoutDowntime(t *testing.T) {
	dir, now := t.TempDir(), time.Now()
	subdir := issue(t, open(t, dir, now), pki.Request{Name: "n1", Node: true}).Dir
	old := filepath.Join(t.TempDir(), "old")
	if err := os.CopyFS(old, os.DirFS(subdir)); err != nil {
		t.Fatal(err)
	}
	a := open(t, dir, now)
	if err := a.Replace(); err != nil {
		t.Fatal(err)
	}
	issue(t, a, pki.Request{Name: "n1", Node: true})
	for _, pair := range [][2]string{{old, subdir}, {subdir, old}, {subdir, subdir}} {
		if err := verify(t, pair[0], pair[1], "-purpose", "sslserver"); err != nil {
			t.Errorf("verifying %s against the CAs of %s: %v", pair[1], pair[0], err)
		}
	}
	if err := open(t, dir, now).Replace(); err == nil {
		t.Error("the CA was replaced again before the rollout finished")
	}

	for _, name := range []string{"previous.crt", "previous.key"} {
		if err := os.Remove(filepath.Join(dir, "authority", name)); err != nil {
			t.Fatal(err)
		}
	}
	issue(t, open(t, dir, now), pki.Request{Name: "n1", Node: true})
	if err := verify(t, subdir, subdir); err != nil {
		t.Error(err)
	}
	if verify(t, subdir, old) == nil || verify(t, old, subdir) == nil {
		t.Error("the removed CA is still trusted")
	}
}

// If Replace is interrupted between any two file writes, the CA still works.
func TestInterruptedReplacementRecovers(t *testing.T) {
	now := time.Now()
	whole := t.TempDir()
	issue(t, open(t, whole, now), pki.Request{Name: "n1", Node: true})
	before := filepath.Join(t.TempDir(), "before")
	if err := os.CopyFS(before, os.DirFS(whole)); err != nil {
		t.Fatal(err)
	}
	if err := open(t, whole, now).Replace(); err != nil {
		t.Fatal(err)
	}
	// The files, in the order in which Replace writes them.
	steps := []string{"previous.key", "previous.crt", "ca.key", "ca.crt"}
	for n := range len(steps) + 1 {
		dir := filepath.Join(t.TempDir(), "dir")
		if err := os.CopyFS(dir, os.DirFS(before)); err != nil {
			t.Fatal(err)
		}
		for _, name := range steps[:n] {
			if err := os.WriteFile(filepath.Join(dir, "authority", name), read(t, whole, "authority", name), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		issued := issue(t, open(t, dir, now), pki.Request{Name: "n1", Node: true})
		if err := errors.Join(verify(t, issued.Dir, issued.Dir), verify(t, filepath.Join(before, "n1"), issued.Dir)); err != nil {
			t.Errorf("after %v: %v", steps[:n], err)
		}
	}
}

// If the CA's files are missing, OpenAuthority fails instead of creating a new CA.
func TestMissingCAIsAnError(t *testing.T) {
	dir, now := t.TempDir(), time.Now()
	issue(t, open(t, dir, now), pki.Request{Name: "app"})
	for _, name := range []string{"ca.key", "ca.crt"} {
		if err := os.Remove(filepath.Join(dir, "authority", name)); err != nil {
			t.Fatal(err)
		}
		if _, err := pki.OpenAuthority(dir, now); err == nil || !strings.Contains(err.Error(), "is missing") {
			t.Errorf("without %s: %v", name, err)
		}
	}
}

// No certificate outlives its CA, and an expired CA cannot sign.
func TestCertificatesExpireWithTheirCA(t *testing.T) {
	dir, now := t.TempDir(), time.Now()
	end := open(t, dir, now).Until()
	if got := issue(t, open(t, dir, end.Add(-time.Hour)), pki.Request{Name: "app"}); got.Until.After(end) {
		t.Errorf("a certificate is valid until %v, but its CA only until %v", got.Until, end)
	}
	if _, err := open(t, dir, end.Add(time.Hour)).Issue(pki.Request{Name: "app", Validity: year}); err == nil {
		t.Error("an expired CA issued a certificate")
	}
}

// Invalid names and addresses are rejected before anything is written. A client's directory cannot
// be reused for a node.
func TestInvalidNamesAreRejected(t *testing.T) {
	dir := t.TempDir()
	a := open(t, dir, time.Now())
	issue(t, a, pki.Request{Name: "app"})
	for _, o := range []pki.Request{
		{Name: ""},
		{Name: "../n1"},
		{Name: ".."},
		{Name: "a/b"},
		{Name: "-rf"},
		{Name: "authority"},
		{Name: strings.Repeat("n", 65)},
		{Name: "n1", Node: true, Addresses: []string{""}},
		{Name: "n1", Node: true, Addresses: []string{"10.0.0.1 "}},
		{Name: "n1", Node: true, Addresses: []string{"a..b"}},
		{Name: "n1", Node: true, Addresses: []string{"a.*.b"}},
		{Name: "n1", Node: true, Addresses: []string{"10.0.0.1:6379"}},
		{Name: "app", Node: true},
	} {
		o.Validity = year
		if _, err := a.Issue(o); err == nil {
			t.Errorf("%+v was accepted", o)
		}
	}
	if _, err := os.Stat(filepath.Join(dir, "n1")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a directory was created: %v", err)
	}
}
