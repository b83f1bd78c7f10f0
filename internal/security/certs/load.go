package certs

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/holdfast/holdfast/internal/config"
)

// Limits on the size of one file and on the number of CA certificates.
const maxFile, maxAuthorities = 4 << 20, 4096

// set is an immutable snapshot of a port's certificate files.
type set struct {
	from           Options
	sum            [sha256.Size]byte // hash of all file contents
	server, client pair
	authorities    []*x509.Certificate
	pool           *x509.CertPool // the CA certificates above, as a pool
	trusted        []string       // IDs of the CAs above, sorted and without duplicates
	signers        []string       // IDs of the CAs that signed the server certificate

	clients, monitors *tls.Config

	previous *set // the set that this one replaced; nil outside the overlap period
}

// pair is a certificate with its private key.
type pair struct {
	tls.Certificate
	file string
}

// withoutPrevious returns a copy of s that no longer refers to the replaced set.
func (s *set) withoutPrevious() *set {
	own := *s
	own.previous = nil
	return &own
}

func load(u Options) (*set, error) {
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
		s.trusted = append(s.trusted, caID(c))
	}
	slices.Sort(s.trusted)
	s.trusted = slices.Compact(s.trusted)

	s.signers = s.signersOf(&s.server)
	sum.Sum(s.sum[:0])
	return s, s.configure()
}

var errNoAuthority = errors.New("tls-ca-cert-file or tls-ca-cert-dir is required")

// configure builds the TLS configurations for client connections.
func (s *set) configure() error {
	versions, err := parseProtocols(s.from.Protocols)
	if err != nil {
		return err
	}
	suites, err := parseCiphers(s.from.Ciphers)
	if err != nil && versions.low < tls.VersionTLS13 { // tls-ciphers does not apply to TLS 1.3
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
		return fmt.Errorf("%w, unless tls-auth-clients is set to 'no'", errNoAuthority)
	}
	s.clients = &tls.Config{
		Certificates: []tls.Certificate{s.server.Certificate}, ClientAuth: auth, ClientCAs: s.pool,
		MinVersion: versions.low, MaxVersion: versions.high, CipherSuites: suites,
		// Clients wait for complete replies, so small TLS records would not reduce latency.
		DynamicRecordSizingDisabled: true,
	}
	s.monitors = s.clients.Clone()
	if auth == tls.RequireAndVerifyClientCert {
		s.monitors.ClientAuth = tls.VerifyClientCertIfGiven
	}
	return nil
}

// loadPair reads a certificate and its key. The prefix is prepended to the directive names in error
// messages.
func loadPair(prefix, certFile, keyFile, password string, sum io.Writer) (pair, error) {
	if certFile == "" || keyFile == "" {
		return pair{}, fmt.Errorf("%scert-file and %skey-file are required", prefix, prefix)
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
	keyPair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return pair{}, fmt.Errorf("%scert-file %s with %skey-file %s: %w", prefix, certFile, prefix, keyFile, err)
	}
	return pair{keyPair, certFile}, nil
}

// readFile reads a file and also writes its contents to sum.
func readFile(path string, sum io.Writer) ([]byte, error) {
	f, err := os.Open(path) //nolint:gosec // the path comes from the configuration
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
	_, _ = io.WriteString(sum, strconv.Itoa(len(text))+":") // writing to a hash never fails
	_, _ = sum.Write(text)
	return text, nil
}

func loadAuthorities(t *config.TLS, sum io.Writer) ([]*x509.Certificate, error) {
	var all []*x509.Certificate
	if t.CACertFile != "" {
		text, err := readFile(t.CACertFile, sum)
		if err == nil {
			all, err = parseAuthorities(text)
		}
		if err == nil && len(all) == 0 {
			err = fmt.Errorf("%s contains no certificate", t.CACertFile)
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
		err = fmt.Errorf("%s contains no certificate", t.CACertDir)
	}
	if err != nil {
		return nil, fmt.Errorf("tls-ca-cert-dir: %w", err)
	}
	return append(all, more...), nil
}

// readDirectory reads all certificates in a directory and ignores other files.
func readDirectory(dir string, sum io.Writer) (all []*x509.Certificate, err error) {
	entries, err := os.ReadDir(dir) // sorted by name, so the checksum is stable
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
			continue // e.g. a Kubernetes ..data directory or a dangling symlink
		}
		text, err := readFile(path, sum)
		if err != nil {
			return nil, err
		}
		more, err := parseAuthorities(text)
		if err != nil {
			continue // not a certificate
		}
		if all = append(all, more...); len(all) > maxAuthorities {
			return nil, fmt.Errorf("%s has more than %d certificates", dir, maxAuthorities)
		}
	}
	return all, nil
}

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
			return nil, fmt.Errorf("the file has more than %d certificates", maxAuthorities)
		}
	}
}

// firstToExpire returns the CA certificate that expires first. If any CA is still valid, expired
// ones are ignored, since they have presumably been superseded.
func (s *set) firstToExpire(now time.Time) (first *x509.Certificate) {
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
