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

// files are the settings for the certificates in a directory.
func files(dir string) Use {
	return Use{TLS: config.TLS{
		CertFile: filepath.Join(dir, authority.CertFile), KeyFile: filepath.Join(dir, authority.KeyFile),
		CACertFile: filepath.Join(dir, authority.CAFile), AuthClients: config.AuthYes,
	}, Nodes: true}
}

// keeper has new certificates of an authority.
func keeper(t *testing.T, ca *authority.Authority, w authority.Want) (k *Keeper, dir string, log *strings.Builder) {
	t.Helper()
	dir, log = t.TempDir(), new(strings.Builder)
	ca.Write(t, dir, w)
	fake := &clock.Fake{}
	fake.SetWall(time.Now().UnixMilli())
	fake.Advance(time.Hour)
	k, err := New("data port", func() Use { return files(dir) }, fake, slog.New(slog.NewTextHandler(log, nil)))
	if err != nil {
		t.Fatal(err)
	}
	return k, dir, log
}

// shake has a client and a server shake hands, and returns the error of each.
func shake(t *testing.T, client, server *tls.Config) (clientErr, serverErr error) {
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

func mustShake(t *testing.T, client, server *tls.Config) {
	t.Helper()
	if err := errors.Join(shake(t, client, server)); err != nil {
		t.Error(err)
	}
}

func mustNotShake(t *testing.T, why string, client, server *tls.Config) {
	t.Helper()
	if a, b := shake(t, client, server); a == nil || b == nil && !strings.Contains(a.Error(), "certificate") {
		t.Errorf("%s: accepted: %v, %v", why, a, b)
	}
}

// New certificates are used as soon as certificate and key belong together. Until then the present
// ones stay, and the log says so once.
func TestChangedFilesAreTakenWhenTheyMatch(t *testing.T) {
	ca := authority.New(t)
	k, dir, log := keeper(t, ca, authority.Want{})
	before := k.now.Load().server.Leaf
	k.Look()
	if k.now.Load().server.Leaf != before {
		t.Error("unchanged files were taken")
	}
	cert, key := ca.Issue(t, authority.Want{Names: []string{"127.0.0.1"}})
	write(t, filepath.Join(dir, authority.CertFile), cert)
	for range 4 {
		k.Look()
	}
	if k.now.Load().server.Leaf != before || strings.Count(log.String(), "cannot be used") != 1 {
		t.Errorf("a certificate without its key: %s", log)
	}
	write(t, filepath.Join(dir, authority.KeyFile), key)
	k.Look()
	if k.now.Load().server.Leaf.Equal(before) {
		t.Errorf("the new certificate is not used: %s", log)
	}
	mustShake(t, ca.Client(t), k.Clients())
}

func write(t *testing.T, path string, text []byte) {
	t.Helper()
	if err := os.WriteFile(path, text, 0o600); err != nil {
		t.Fatal(err)
	}
}

// Settings that cannot work are refused with the name of the directive.
func TestUnusableSettingsAreExplained(t *testing.T) {
	ca, dir := authority.New(t), t.TempDir()
	ca.Write(t, dir, authority.Want{})
	good := files(dir)
	if err := Check(good); err != nil {
		t.Fatal(err)
	}
	for want, spoil := range map[string]func(u *Use){
		"tls-cert-file and tls-key-file are needed": func(u *Use) { u.CertFile = "" },
		"tls-key-file: ": func(u *Use) { u.KeyFile = dir + "/none" },
		"tls-client-cert-file and tls-client-key-file are needed":                            func(u *Use) { u.ClientKeyFile = u.KeyFile },
		"tls-ca-cert-file or tls-ca-cert-dir is needed for TLS between nodes":                func(u *Use) { u.CACertFile = "" },
		"tls-ca-cert-file or tls-ca-cert-dir is needed, unless tls-auth-clients is no":       func(u *Use) { u.CACertFile, u.Nodes = "", false },
		"tls-ca-cert-dir: " + dir + "/empty has no certificate":                              func(u *Use) { u.CACertDir = dir + "/empty" },
		"tls-ca-cert-file: " + filepath.Join(dir, authority.KeyFile) + " has no certificate": func(u *Use) { u.CACertFile = u.KeyFile },
		"tls-ciphers: ":   func(u *Use) { u.Ciphers = "RC4-SHA" },
		"tls-protocols: ": func(u *Use) { u.Protocols = "SSLv3" },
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
	u.Ciphers, u.Protocols = "RC4-SHA", "TLSv1.3" // which has no such suites
	if err := Check(u); err != nil {
		t.Error(err)
	}
}

// Clients need a certificate, or not, as tls-auth-clients says.
func TestClientsAreAskedForCertificates(t *testing.T) {
	ca, other := authority.New(t), authority.New(t)
	k, dir, _ := keeper(t, ca, authority.Want{Names: []string{"127.0.0.1"}})
	u := files(dir)
	k.use = func() Use { return u }
	own, none := ca.Client(t), ca.Client(t)
	none.Certificates = nil
	foreign := ca.Client(t)
	foreign.Certificates = nil // those are sent only if the server's list has their authority
	foreign.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		return &other.Client(t).Certificates[0], nil
	}
	for auth, accepts := range map[string][3]bool{
		config.AuthYes: {true, false, false}, config.AuthOptional: {true, true, false}, config.AuthNo: {true, true, true},
	} {
		u.AuthClients = auth
		k.Look()
		for i, client := range []*tls.Config{own, none, foreign} {
			if a, b := shake(t, client, k.Clients()); (a == nil && b == nil) != accepts[i] {
				t.Errorf("tls-auth-clients %s, client %d: %v, %v", auth, i, a, b)
			}
		}
		mustShake(t, none, k.Monitors())
	}
}

// P7: a node talks only to nodes with a certificate of its own authorities, for this purpose and
// for this host.
func TestNodesAcceptOnlyTheirOwn(t *testing.T) {
	ca := authority.New(t)
	a, _, _ := keeper(t, ca, authority.Want{Names: []string{"127.0.0.1", "a.example"}})
	b, _, _ := keeper(t, ca, authority.Want{})
	mustShake(t, a.Dialing("127.0.0.1"), b.Accepting())
	mustShake(t, a.Dialing("b.example"), b.Accepting()) // it has no names
	mustShake(t, b.Dialing("127.0.0.1"), a.Accepting())
	mustShake(t, b.Dialing("a.example"), a.Accepting())
	mustNotShake(t, "another address", b.Dialing("127.0.0.2"), a.Accepting())
	mustNotShake(t, "another name", b.Dialing("b.example"), a.Accepting())

	foreign, _, _ := keeper(t, authority.New(t), authority.Want{})
	mustNotShake(t, "a dialer of another cluster", foreign.Dialing("a.example"), a.Accepting())
	mustNotShake(t, "an acceptor of another cluster", a.Dialing("a.example"), foreign.Accepting())

	client, _, _ := keeper(t, ca, authority.Want{Purposes: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}})
	mustNotShake(t, "a client's certificate as a server", a.Dialing("a.example"), client.Accepting())
	server, _, _ := keeper(t, ca, authority.Want{Purposes: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}})
	mustShake(t, server.Dialing("a.example"), a.Accepting())
	other, _, _ := keeper(t, ca, authority.Want{Purposes: []x509.ExtKeyUsage{x509.ExtKeyUsageEmailProtection}})
	mustNotShake(t, "a certificate for another purpose", other.Dialing("a.example"), a.Accepting())

	anonymous := a.Dialing("b.example")
	anonymous.GetClientCertificate = nil
	mustNotShake(t, "no certificate", anonymous, b.Accepting())
}

// A new authority reaches the nodes one after the other. Meanwhile nodes with the old certificates
// and nodes with the new ones talk to each other, in both directions; after a day they do not.
func TestOldAndNewAuthoritiesOverlap(t *testing.T) {
	old, next := authority.New(t), authority.New(t)
	first, dir, _ := keeper(t, old, authority.Want{})
	second, _, _ := keeper(t, old, authority.Want{})
	next.Write(t, dir, authority.Want{})
	first.Look()
	if !first.now.Load().server.Leaf.NotAfter.After(time.Now()) || first.now.Load().authorities[0].Equal(old.Cert) {
		t.Fatal("the new certificates are not used")
	}
	mustShake(t, first.Dialing("a"), second.Accepting())
	mustShake(t, second.Dialing("a"), first.Accepting())
	fresh, _, _ := keeper(t, next, authority.Want{}) // a node that was started later
	mustShake(t, first.Dialing("a"), fresh.Accepting())
	mustShake(t, fresh.Dialing("a"), first.Accepting())

	first.clock.(*clock.Fake).Advance(overlap + time.Minute)
	first.Look()
	mustNotShake(t, "an old certificate", second.Dialing("a"), first.Accepting())
	mustNotShake(t, "an old certificate", first.Dialing("a"), second.Accepting())
	mustShake(t, first.Dialing("a"), fresh.Accepting())
}

// Certificates are warned of before they end, once a day, and their ends are shown.
func TestExpiringCertificatesAreReported(t *testing.T) {
	k, _, log := keeper(t, authority.New(t), authority.Want{Life: 10*24*time.Hour + 2*time.Hour})
	list := k.Expiries()
	if len(list) != 2 || list[0].Kind != "server" || list[1].Kind != "ca" || int(list[0].Left.Hours())/24 != 10 {
		t.Errorf("got %v", list)
	}
	k.Look()
	if strings.Count(log.String(), "expires soon") != 1 || !strings.Contains(log.String(), "days=10") {
		t.Errorf("the log says %s", log)
	}
	k.clock.(*clock.Fake).Advance(warnPeriod + time.Minute)
	k.Look()
	if strings.Count(log.String(), "expires soon") != 2 {
		t.Errorf("a day later the log says %s", log)
	}
	k.clock.(*clock.Fake).Advance(9 * 24 * time.Hour) // two hours are left
	k.Look()
	k.clock.(*clock.Fake).Advance(3 * time.Hour)
	k.Look()
	k.Look()
	if strings.Count(log.String(), "a certificate has expired") != 1 {
		t.Errorf("after the end the log says %s", log)
	}
}
