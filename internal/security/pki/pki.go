// Package pki creates a cluster's certificate authority (CA) and issues certificates for nodes and
// clients. Each node and client gets a subdirectory with everything that its host needs.
//
//	authority/ca.crt ca.key             the CA; not copied to any host
//	NAME/tls.crt     tls.key  ca.crt    one node or client; file names as in Kubernetes
//
// The package is independent of the server and its configuration.
package pki

import (
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/holdfast/holdfast/internal/sys/durable"
)

// File names in the directory of a node or client.
const (
	CertFile      = "tls.crt" // the certificate, and the cross-certificate after a CA change
	KeyFile       = "tls.key" // its private key
	AuthorityFile = "ca.crt"  // the trusted CA certificates
)

// Issued describes an issued certificate.
type Issued struct {
	Dir       string   // directory that holds the files
	Node      bool     // whether the certificate is valid for server authentication
	Addresses []string // for a node, the IP addresses and host names that clients may use
	Until     time.Time
}

// Request describes a certificate to issue.
type Request struct {
	Name string // node or client name; also names the directory
	Node bool
	// Addresses lists the node's IP addresses and host names. If it is empty, the existing
	// certificate's addresses are kept or, if there is no certificate yet, Name is used as the
	// address.
	Addresses []string
	Validity  time.Duration
	NewKey    bool // replace an existing private key
}

// Issue writes a node or client certificate to its directory. An existing private key is reused
// unless NewKey is set.
func (a *Authority) Issue(o Request) (Issued, error) {
	if err := checkName(o.Name); err != nil {
		return Issued{}, err
	}
	for _, address := range o.Addresses {
		if err := checkAddress(address); err != nil {
			return Issued{}, fmt.Errorf("%s: %w", o.Name, err)
		}
	}
	subdir := filepath.Join(a.dir, o.Name)
	old, err := readCert(filepath.Join(subdir, CertFile))
	switch {
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return Issued{}, err
	case old != nil && isNode(old) != o.Node:
		return Issued{}, fmt.Errorf("%s already belongs to %s; choose another name", subdir, kindOf(old))
	case len(o.Addresses) == 0 && old != nil:
		o.Addresses = addressesOf(old)
	case len(o.Addresses) == 0 && o.Node:
		o.Addresses = []string{o.Name}
	}
	if err := os.MkdirAll(subdir, ownerOnly); err != nil {
		return Issued{}, err
	}
	key, err := loadOrCreateKey(filepath.Join(subdir, KeyFile), o.NewKey)
	if err != nil {
		return Issued{}, err
	}
	until, chain, err := a.sign(o, key.Public())
	if err != nil {
		return Issued{}, err
	}
	err = errors.Join(
		writeCerts(filepath.Join(subdir, AuthorityFile), a.trusted()...),
		writeCerts(filepath.Join(subdir, CertFile), chain...),
	)
	return Issued{Dir: subdir, Node: o.Node, Addresses: o.Addresses, Until: until}, err
}

// Empty reports whether a directory is empty or does not exist.
func Empty(dir string) bool {
	entries, _ := os.ReadDir(dir)
	return len(entries) == 0
}

// Existing returns a renewal request for each node and client that has a certificate, sorted by
// name.
func (a *Authority) Existing() ([]Request, error) {
	entries, err := os.ReadDir(a.dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	var list []Request
	for _, e := range entries {
		if !e.IsDir() || checkName(e.Name()) != nil {
			continue
		}
		cert, err := readCert(filepath.Join(a.dir, e.Name(), CertFile))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, err
		}
		list = append(list, Request{Name: e.Name(), Node: isNode(cert), Addresses: addressesOf(cert)})
	}
	return list, nil
}

func isNode(cert *x509.Certificate) bool {
	return slices.Contains(cert.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
}

func kindOf(cert *x509.Certificate) string {
	if isNode(cert) {
		return "a node"
	}
	return "a client"
}

// loopbackAddresses are included in every node certificate, for local clients.
var loopbackAddresses = []string{"localhost", "127.0.0.1", "::1"}

// addressesOf returns the subject alternative names of cert, excluding those in loopbackAddresses.
func addressesOf(cert *x509.Certificate) []string {
	var list []string
	for _, ip := range cert.IPAddresses {
		list = append(list, ip.String())
	}
	list = append(list, cert.DNSNames...)
	return slices.DeleteFunc(list, func(a string) bool { return slices.Contains(loopbackAddresses, a) })
}

func setAddresses(cert *x509.Certificate, addresses []string) {
	for _, a := range addresses {
		if ip := net.ParseIP(a); ip != nil {
			cert.IPAddresses = append(cert.IPAddresses, ip)
		} else {
			cert.DNSNames = append(cert.DNSNames, a)
		}
	}
}

const ownerOnly = 0o700

// writeCerts writes a world-readable certificate file.
func writeCerts(path string, certs ...[]byte) error {
	const readable = 0o644
	if err := durable.WriteFile(path, encodeCerts(certs)); err != nil {
		return err
	}
	return os.Chmod(path, readable)
}
