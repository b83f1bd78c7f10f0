// Package authority provides a certificate authority for tests.
package authority

import (
	"cmp"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// Authority signs certificates.
type Authority struct {
	Cert *x509.Certificate
	PEM  []byte // Cert, PEM-encoded
	key  *ecdsa.PrivateKey
}

// CertSpec describes a certificate. The zero value describes a one-year certificate for both server
// and client use that has no subject alternative names.
type CertSpec struct {
	Names      []string // DNS names, IP addresses and URIs
	CommonName string   // "" for a unique one
	Usages     []x509.ExtKeyUsage
	Validity   time.Duration
	RSA        bool // use an RSA-2048 key instead of P-256
}

// New creates a self-signed certificate authority.
func New(tb testing.TB) *Authority {
	tb.Helper()
	a := &Authority{key: newKey(tb)}
	t := template(tb, "authority", 0)
	t.IsCA, t.KeyUsage = true, x509.KeyUsageCertSign
	a.Cert = sign(tb, t, t, &a.key.PublicKey, a.key)
	a.PEM = encode("CERTIFICATE", a.Cert.Raw)
	return a
}

// Issue returns a new certificate and its private key, both PEM-encoded.
func (a *Authority) Issue(tb testing.TB, w CertSpec) (cert, key []byte) {
	tb.Helper()
	var private crypto.Signer = newKey(tb)
	if w.RSA {
		private = newRSAKey(tb)
	}

	t := template(tb, "test", w.Validity)
	t.Subject.CommonName = cmp.Or(w.CommonName, t.Subject.CommonName)
	t.KeyUsage = x509.KeyUsageDigitalSignature
	t.ExtKeyUsage = w.Usages
	if w.Usages == nil {
		t.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	}
	for _, name := range w.Names {
		if ip := net.ParseIP(name); ip != nil {
			t.IPAddresses = append(t.IPAddresses, ip)
		} else if uri, err := url.Parse(name); err == nil && uri.IsAbs() {
			t.URIs = append(t.URIs, uri)
		} else {
			t.DNSNames = append(t.DNSNames, name)
		}
	}
	der, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		tb.Fatal(err)
	}
	return encode("CERTIFICATE", sign(tb, t, a.Cert, private.Public(), a.key).Raw), encode("PRIVATE KEY", der)
}

// Names of the files created by Write.
const (
	CertFile = "node.crt"
	KeyFile  = "node.key"
	CAFile   = "ca.crt"
)

// Write issues a certificate and writes it to dir, along with its private key and the CA
// certificate.
func (a *Authority) Write(tb testing.TB, dir string, w CertSpec) {
	tb.Helper()
	cert, key := a.Issue(tb, w)
	for name, text := range map[string][]byte{CertFile: cert, KeyFile: key, CAFile: a.PEM} {
		if err := os.WriteFile(filepath.Join(dir, name), text, 0o600); err != nil {
			tb.Fatal(err)
		}
	}
}

// Directives returns the TLS directives for the files in dir as alternating names and values.
func Directives(dir string) []string {
	return []string{
		"tls-cert-file", filepath.Join(dir, CertFile), "tls-key-file", filepath.Join(dir, KeyFile), "tls-ca-cert-file", filepath.Join(dir, CAFile),
	}
}

// Client returns a client TLS configuration that trusts the authority and presents a certificate
// issued by it.
func (a *Authority) Client(tb testing.TB) *tls.Config {
	tb.Helper()
	c := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "127.0.0.1", MinVersion: tls.VersionTLS12}
	c.RootCAs.AddCert(a.Cert)
	pair, err := tls.X509KeyPair(a.Issue(tb, CertSpec{Usages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}))
	if err != nil {
		tb.Fatal(err)
	}
	c.Certificates = []tls.Certificate{pair}
	return c
}

func newKey(tb testing.TB) *ecdsa.PrivateKey {
	tb.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		tb.Fatal(err)
	}
	return key
}

func newRSAKey(tb testing.TB) *rsa.PrivateKey {
	tb.Helper()
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		tb.Fatal(err)
	}
	return key
}

func template(tb testing.TB, name string, validity time.Duration) *x509.Certificate {
	tb.Helper()
	serial, err := rand.Int(rand.Reader, big.NewInt(1<<62))
	if err != nil {
		tb.Fatal(err)
	}
	now := time.Now()
	if validity == 0 {
		validity = 365 * 24 * time.Hour
	}
	return &x509.Certificate{
		SerialNumber: serial, Subject: pkix.Name{CommonName: name + " " + serial.Text(16)},
		NotBefore: now.Add(-24 * time.Hour), NotAfter: now.Add(validity), BasicConstraintsValid: true,
	}
}

func sign(tb testing.TB, t, by *x509.Certificate, key crypto.PublicKey, signer *ecdsa.PrivateKey) *x509.Certificate {
	tb.Helper()
	der, err := x509.CreateCertificate(rand.Reader, t, by, key, signer)
	if err != nil {
		tb.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		tb.Fatal(err)
	}
	return cert
}

func encode(kind string, der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
}
