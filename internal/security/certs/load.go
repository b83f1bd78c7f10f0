package certs

import (
	"crypto"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/holdfast/holdfast/internal/config"
)

// maxFile bounds what is read of one file, and maxAuthorities the certificates of authorities.
const maxFile, maxAuthorities = 4 << 20, 4096

// set is what the files of a port contain. It is not changed.
type set struct {
	from           Use
	sum            [sha256.Size]byte // of the contents of all files
	server, client pair
	authorities    []*x509.Certificate
	pool           *x509.CertPool // of authorities
	signers        []string       // those of authorities that have signed the server's certificate

	clients, monitors *tls.Config

	before *set // what it has replaced, as long as other nodes may still use that; or nil
}

// pair is a certificate with its private key.
type pair struct {
	tls.Certificate
	file string
}

// alone is s without what it has replaced.
func (s *set) alone() *set {
	own := *s
	own.before = nil
	return &own
}

// load reads the files that u names, and checks that they can be used.
func load(u Use) (*set, error) {
	t := &u.TLS
	s := &set{from: u, pool: x509.NewCertPool()}
	sum := sha256.New()
	var err error
	if s.server, err = loadPair("tls-", t.CertFile, t.KeyFile, t.KeyFilePass, sum); err != nil {
		return nil, err
	}
	s.client = s.server
	if t.ClientCertFile != "" || t.ClientKeyFile != "" {
		if s.client, err = loadPair("tls-client-", t.ClientCertFile, t.ClientKeyFile, t.ClientKeyFilePass, sum); err != nil {
			return nil, err
		}
	}
	if s.authorities, err = loadAuthorities(t, sum); err != nil {
		return nil, err
	}
	for _, c := range s.authorities {
		s.pool.AddCert(c)
	}
	s.signers = s.signersOf(&s.server)
	sum.Sum(s.sum[:0])
	return s, s.configure()
}

// errNoAuthority is why certificates of others cannot be checked.
var errNoAuthority = errors.New("tls-ca-cert-file or tls-ca-cert-dir is needed")

// configure makes the configurations for clients.
func (s *set) configure() error {
	versions, err := parseProtocols(s.from.Protocols)
	if err != nil {
		return err
	}
	suites, err := parseCiphers(s.from.Ciphers)
	if err != nil && versions.low < tls.VersionTLS13 { // TLS 1.3 has its own suites
		return err
	}
	auth := tls.RequireAndVerifyClientCert
	switch s.from.AuthClients {
	case config.AuthNo:
		auth = tls.NoClientCert
	case config.AuthOptional:
		auth = tls.VerifyClientCertIfGiven
	}
	switch {
	case len(s.authorities) > 0:
	case s.from.Nodes:
		return fmt.Errorf("%w for TLS between nodes", errNoAuthority)
	case auth != tls.NoClientCert:
		return fmt.Errorf("%w, unless tls-auth-clients is no", errNoAuthority)
	}
	s.clients = &tls.Config{
		Certificates: []tls.Certificate{s.server.Certificate}, ClientAuth: auth, ClientCAs: s.pool,
		MinVersion: versions.low, MaxVersion: versions.high, CipherSuites: suites,
		DynamicRecordSizingDisabled: true, // replies are small, or wanted as a whole
	}
	s.monitors = s.clients.Clone()
	if auth == tls.RequireAndVerifyClientCert {
		s.monitors.ClientAuth = tls.VerifyClientCertIfGiven
	}
	return nil
}

// loadPair reads a certificate and its key. The directives that name them begin with prefix.
func loadPair(prefix, certFile, keyFile, password string, sum io.Writer) (pair, error) {
	if certFile == "" || keyFile == "" {
		return pair{}, fmt.Errorf("%scert-file and %skey-file are needed", prefix, prefix)
	}
	cert, err := readFile(certFile, sum)
	if err != nil {
		return pair{}, fmt.Errorf("%scert-file: %w", prefix, err)
	}
	key, err := readFile(keyFile, sum)
	if err == nil {
		key, err = plainKey(key, password)
	}
	if err != nil {
		return pair{}, fmt.Errorf("%skey-file: %w", prefix, err)
	}
	made, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return pair{}, fmt.Errorf("%scert-file %s with %skey-file %s: %w", prefix, certFile, prefix, keyFile, err)
	}
	if key, ok := made.PrivateKey.(crypto.Signer); ok {
		made.PrivateKey = throttle(key)
	}
	return pair{made, certFile}, nil
}

// readFile reads a file, and adds it to the sum.
func readFile(path string, sum io.Writer) ([]byte, error) {
	f, err := os.Open(path) //nolint:gosec // the operator's own path
	if err != nil {
		return nil, err
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, maxFile+1))
	if err != nil {
		return nil, err
	}
	if len(text) > maxFile {
		return nil, fmt.Errorf("%s is larger than %d bytes", path, maxFile)
	}
	_, _ = io.WriteString(sum, strconv.Itoa(len(text))+":") // a hash never fails
	_, _ = sum.Write(text)                                  // likewise
	return text, nil
}

// loadAuthorities reads the certificates of authorities, from a file and from a directory.
func loadAuthorities(t *config.TLS, sum io.Writer) ([]*x509.Certificate, error) {
	var all []*x509.Certificate
	if t.CACertFile != "" {
		text, err := readFile(t.CACertFile, sum)
		if err == nil {
			all, err = parseAuthorities(text)
		}
		if err == nil && len(all) == 0 {
			err = fmt.Errorf("%s has no certificate", t.CACertFile)
		}
		if err != nil {
			return nil, fmt.Errorf("tls-ca-cert-file: %w", err)
		}
	}
	if t.CACertDir == "" {
		return all, nil
	}
	more, err := readDirectory(t.CACertDir, sum)
	if err == nil && len(more) == 0 {
		err = fmt.Errorf("%s has no certificate", t.CACertDir)
	}
	if err != nil {
		return nil, fmt.Errorf("tls-ca-cert-dir: %w", err)
	}
	return append(all, more...), nil
}

// readDirectory reads the certificates in the files of a directory. Other files may be there, too.
func readDirectory(dir string, sum io.Writer) (all []*x509.Certificate, err error) {
	entries, err := os.ReadDir(dir) // ordered by name
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
			continue // a directory of Kubernetes, or a link to nowhere
		}
		text, err := readFile(path, sum)
		if err != nil {
			return nil, err
		}
		more, err := parseAuthorities(text)
		if err != nil {
			continue // it holds something else
		}
		if all = append(all, more...); len(all) > maxAuthorities {
			return nil, fmt.Errorf("%s has more than %d certificates", dir, maxAuthorities)
		}
	}
	return all, nil
}

// parseAuthorities returns the certificates in a PEM text.
func parseAuthorities(text []byte) (list []*x509.Certificate, err error) {
	for {
		var block *pem.Block
		if block, text = pem.Decode(text); block == nil {
			return list, nil
		}
		if block.Type != "CERTIFICATE" {
			continue
		}
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, err
		}
		if list = append(list, c); len(list) > maxAuthorities {
			return nil, errors.New("too many certificates")
		}
	}
}

// nextToEnd is the authority that ends first. One that has ended counts only if all have: its
// successor is there already.
func (s *set) nextToEnd(now time.Time) (first *x509.Certificate) {
	for _, c := range s.authorities {
		switch {
		case first == nil,
			now.After(first.NotAfter) && c.NotAfter.After(first.NotAfter),
			now.Before(c.NotAfter) && c.NotAfter.Before(first.NotAfter):
			first = c
		}
	}
	return first
}
