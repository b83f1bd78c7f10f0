package certs

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/testkit/authority"
)

// optionsFor returns the settings for the certificates in dir.
func optionsFor(dir string) Options {
	return Options{TLS: config.TLS{
		CertFile: filepath.Join(dir, authority.CertFile), KeyFile: filepath.Join(dir, authority.KeyFile),
		CACertFile: filepath.Join(dir, authority.CAFile), AuthClients: config.AuthYes,
	}, Nodes: true}
}

// newReloader returns a Reloader with fresh certificates signed by ca.
func newReloader(t *testing.T, ca *authority.Authority, w authority.CertSpec) (k *Reloader, dir string, log *strings.Builder) {
	t.Helper()
	dir, log = t.TempDir(), new(strings.Builder)
	ca.Write(t, dir, w)
	fake := &clock.Fake{}
	fake.SetWall(time.Now().UnixMilli())
	fake.Advance(time.Hour)
	k, err := New("data port", func() Options { return optionsFor(dir) }, fake, slog.New(slog.NewTextHandler(log, nil)))
	if err != nil {
		t.Fatal(err)
	}
	return k, dir, log
}

// handshake performs a TLS handshake and returns the error of each side.
func handshake(t *testing.T, client, server *tls.Config) (clientErr, serverErr error) {
	t.Helper()
	a, b := net.Pipe()
	defer a.Close()
	defer b.Close()
	done := make(chan error, 1)
	go func() {
		s := tls.Server(b, server)
		err := s.Handshake()
		if err == nil {
			_, err = s.Write([]byte("x"))
		}
		_ = b.Close()
		done <- err
	}()
	c := tls.Client(a, client)
	_, clientErr = c.Read(make([]byte, 1))
	_ = a.Close()
	return clientErr, <-done
}

func mustConnect(t *testing.T, client, server *tls.Config) {
	t.Helper()
	if err := errors.Join(handshake(t, client, server)); err != nil {
		t.Error(err)
	}
}

func mustNotConnect(t *testing.T, why string, client, server *tls.Config) {
	t.Helper()
	if a, b := handshake(t, client, server); a == nil || b == nil && !strings.Contains(a.Error(), "certificate") {
		t.Errorf("%s: accepted: %v, %v", why, a, b)
	}
}

// New files are used as soon as the certificate matches the key. Until then, the current
// certificate stays in use and a single warning is logged.
func TestChangedFilesAreReloadedWhenTheyMatch(t *testing.T) {
	ca := authority.New(t)
	k, dir, log := newReloader(t, ca, authority.CertSpec{})
	before := k.current.Load().server.Leaf
	k.Reload()
	if k.current.Load().server.Leaf != before {
		t.Error("unchanged files were reloaded")
	}
	cert, key := ca.Issue(t, authority.CertSpec{Names: []string{"127.0.0.1"}})
	write(t, filepath.Join(dir, authority.CertFile), cert)
	for range 4 {
		k.Reload()
	}
	if k.current.Load().server.Leaf != before || strings.Count(log.String(), "failed to load") != 1 {
		t.Errorf("a certificate without its key: %s", log)
	}
	write(t, filepath.Join(dir, authority.KeyFile), key)
	k.Reload()
	if k.current.Load().server.Leaf.Equal(before) {
		t.Errorf("the new certificate is not used: %s", log)
	}
	mustConnect(t, ca.Client(t), k.Clients())
}

func write(t *testing.T, path string, text []byte) {
	t.Helper()
	if err := os.WriteFile(path, text, 0o600); err != nil {
		t.Fatal(err)
	}
}

// Invalid settings are rejected with an error that names the directive.
func TestInvalidSettingsNameTheDirective(t *testing.T) {
	ca, dir := authority.New(t), t.TempDir()
	ca.Write(t, dir, authority.CertSpec{})
	good := optionsFor(dir)
	if err := Check(good); err != nil {
		t.Fatal(err)
	}
	for want, spoil := range map[string]func(u *Options){
		"tls-cert-file and tls-key-file are required": func(u *Options) { u.CertFile = "" },
		"tls-key-file: ": func(u *Options) { u.KeyFile = dir + "/none" },
		"tls-client-cert-file and tls-client-key-file are required":                               func(u *Options) { u.ClientKeyFile = u.KeyFile },
		"tls-ca-cert-file or tls-ca-cert-dir is required for TLS between nodes":                   func(u *Options) { u.CACertFile = "" },
		"tls-ca-cert-file or tls-ca-cert-dir is required, unless tls-auth-clients is set to 'no'": func(u *Options) { u.CACertFile, u.Nodes = "", false },
		"tls-ca-cert-dir: " + dir + "/empty contains no certificate":                              func(u *Options) { u.CACertDir = dir + "/empty" },
		"tls-ca-cert-file: " + filepath.Join(dir, authority.KeyFile) + " contains no certificate": func(u *Options) { u.CACertFile = u.KeyFile },
		"tls-ciphers: ":   func(u *Options) { u.Ciphers = "RC4-SHA" },
		"tls-protocols: ": func(u *Options) { u.Protocols = "SSLv3" },
	} {
		_ = os.Mkdir(dir+"/empty", 0o700)
		u := good
		spoil(&u)
		if err := Check(u); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	u := good
	u.CACertFile, u.CACertDir = "", dir
	u.Ciphers, u.Protocols = "RC4-SHA", "TLSv1.3" // TLS 1.3 ignores tls-ciphers
	if err := Check(u); err != nil {
		t.Error(err)
	}
}

// tls-auth-clients determines whether a client certificate is required.
func TestClientsAreAskedForCertificates(t *testing.T) {
	ca, other := authority.New(t), authority.New(t)
	k, dir, _ := newReloader(t, ca, authority.CertSpec{Names: []string{"127.0.0.1"}})
	u := optionsFor(dir)
	k.options = func() Options { return u }
	own, none := ca.Client(t), ca.Client(t)
	none.Certificates = nil
	foreign := ca.Client(t)
	// By default, a crypto/tls client does not send its certificate unless the server lists the
	// issuing CA as acceptable.
	foreign.Certificates = nil
	foreign.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		return &other.Client(t).Certificates[0], nil
	}
	for auth, accepts := range map[string][3]bool{
		config.AuthYes: {true, false, false}, config.AuthOptional: {true, true, false}, config.AuthNo: {true, true, true},
	} {
		u.AuthClients = auth
		k.Reload()
		for i, client := range []*tls.Config{own, none, foreign} {
			if a, b := handshake(t, client, k.Clients()); (a == nil && b == nil) != accepts[i] {
				t.Errorf("tls-auth-clients %s, client %d: %v, %v", auth, i, a, b)
			}
		}
		mustConnect(t, none, k.Monitors())
	}
}

// P7: a peer's certificate must be signed by a trusted CA, have the right key usage, and be valid
// for the host.
func TestPeersMustPresentAValidCertificate(t *testing.T) {
	ca := authority.New(t)
	a, _, _ := newReloader(t, ca, authority.CertSpec{Names: []string{"127.0.0.1", "a.example"}})
	b, _, _ := newReloader(t, ca, authority.CertSpec{})
	mustConnect(t, a.PeerClient("127.0.0.1"), b.PeerServer())
	mustConnect(t, a.PeerClient("b.example"), b.PeerServer()) // b's certificate has no host names
	mustConnect(t, b.PeerClient("127.0.0.1"), a.PeerServer())
	mustConnect(t, b.PeerClient("a.example"), a.PeerServer())
	mustNotConnect(t, "another address", b.PeerClient("127.0.0.2"), a.PeerServer())
	mustNotConnect(t, "another name", b.PeerClient("b.example"), a.PeerServer())

	foreign, _, _ := newReloader(t, authority.New(t), authority.CertSpec{})
	mustNotConnect(t, "a client from another cluster", foreign.PeerClient("a.example"), a.PeerServer())
	mustNotConnect(t, "a server from another cluster", a.PeerClient("a.example"), foreign.PeerServer())

	client, _, _ := newReloader(t, ca, authority.CertSpec{Usages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}})
	mustNotConnect(t, "a client's certificate as a server", a.PeerClient("a.example"), client.PeerServer())
	server, _, _ := newReloader(t, ca, authority.CertSpec{Usages: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}})
	mustConnect(t, server.PeerClient("a.example"), a.PeerServer())
	other, _, _ := newReloader(t, ca, authority.CertSpec{Usages: []x509.ExtKeyUsage{x509.ExtKeyUsageEmailProtection}})
	mustNotConnect(t, "a certificate for another purpose", other.PeerClient("a.example"), a.PeerServer())

	anonymous := a.PeerClient("b.example")
	anonymous.GetClientCertificate = nil
	mustNotConnect(t, "no certificate", anonymous, b.PeerServer())
}

// A new CA is rolled out one node at a time. Nodes with old and new certificates can connect in
// both directions during the overlap period, but not afterwards.
func TestOldAndNewAuthoritiesOverlap(t *testing.T) {
	old, next := authority.New(t), authority.New(t)
	first, dir, _ := newReloader(t, old, authority.CertSpec{})
	second, _, _ := newReloader(t, old, authority.CertSpec{})
	next.Write(t, dir, authority.CertSpec{})
	first.Reload()
	if !first.current.Load().server.Leaf.NotAfter.After(time.Now()) || first.current.Load().authorities[0].Equal(old.Cert) {
		t.Fatal("the new certificates are not used")
	}
	mustConnect(t, first.PeerClient("a"), second.PeerServer())
	mustConnect(t, second.PeerClient("a"), first.PeerServer())
	fresh, _, _ := newReloader(t, next, authority.CertSpec{}) // started after the rollout
	mustConnect(t, first.PeerClient("a"), fresh.PeerServer())
	mustConnect(t, fresh.PeerClient("a"), first.PeerServer())

	first.clock.(*clock.Fake).Advance(overlap + time.Minute)
	first.Reload()
	mustNotConnect(t, "an old certificate", second.PeerClient("a"), first.PeerServer())
	mustNotConnect(t, "an old certificate", first.PeerClient("a"), second.PeerServer())
	mustConnect(t, first.PeerClient("a"), fresh.PeerServer())
}

// Expiries reports the remaining validity, and a warning is logged daily before expiry.
func TestExpiringCertificatesAreReported(t *testing.T) {
	k, _, log := newReloader(t, authority.New(t), authority.CertSpec{Validity: 10*24*time.Hour + 2*time.Hour})
	list := k.Expiries()
	if len(list) != 2 || list[0].Kind != "server" || list[1].Kind != "ca" || int(list[0].Left.Hours())/24 != 10 {
		t.Errorf("got %v", list)
	}
	k.Reload()
	if strings.Count(log.String(), "expires soon") != 1 || !strings.Contains(log.String(), "days=10") {
		t.Errorf("unexpected log: %s", log)
	}
	k.clock.(*clock.Fake).Advance(warnPeriod + time.Minute)
	k.Reload()
	if strings.Count(log.String(), "expires soon") != 2 {
		t.Errorf("unexpected log a day later: %s", log)
	}
	k.clock.(*clock.Fake).Advance(9 * 24 * time.Hour) // two hours are left
	k.Reload()
	k.clock.(*clock.Fake).Advance(3 * time.Hour)
	k.Reload()
	k.Reload()
	if strings.Count(log.String(), "certificate has expired") != 1 {
		t.Errorf("unexpected log after expiry: %s", log)
	}
}
