// Package pki makes the certificates of a cluster: an authority, and certificates for nodes and
// clients that it signs. They are files of one directory, which has a folder for each node and each
// client. The folder is what this machine needs, and is copied there as a whole.
//
//	authority/ca.crt ca.key             the authority, which stays where it is
//	NAME/tls.crt     tls.key  ca.crt    of a node or client, named as in Kubernetes
//
// The package knows neither servers nor their configuration.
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

// The names of the files in the folder of a node or client.
const (
	CertFile      = "tls.crt" // the certificate, and what lies between it and an older authority
	KeyFile       = "tls.key" // its private key
	AuthorityFile = "ca.crt"  // the certificates of the authorities to trust
)

// Issued is a certificate with its folder.
type Issued struct {
	Name      string   // of the node or client
	Folder    string   // path of its folder
	Node      bool     // whether it is a node's, which others connect to
	Addresses []string // of a node: the IP addresses and host names that clients may use
	Until     time.Time
}

// Order asks for a certificate.
type Order struct {
	Name string // of the node or client, and of its folder
	Node bool
	// Addresses are the node's IP addresses and host names. Without any, those of its present
	// certificate stay; the first certificate is then for the name itself.
	Addresses []string
	Life      time.Duration
	NewKey    bool // replaces the private key; otherwise it stays if there is one
}

// Issue writes a certificate for a node or a client into its folder. A private key that is there
// stays, unless the order says otherwise.
func (a *Authority) Issue(o Order) (Issued, error) {
	if err := checkName(o.Name); err != nil {
		return Issued{}, err
	}
	for _, address := range o.Addresses {
		if err := checkAddress(address); err != nil {
			return Issued{}, fmt.Errorf("%s: %w", o.Name, err)
		}
	}
	folder := filepath.Join(a.dir, o.Name)
	old, err := readCert(filepath.Join(folder, CertFile))
	switch {
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return Issued{}, err
	case old != nil && isNode(old) != o.Node:
		return Issued{}, fmt.Errorf("%s is the folder of %s already: choose another name", folder, kindOf(old))
	case len(o.Addresses) == 0 && old != nil:
		o.Addresses = addressesOf(old)
	case len(o.Addresses) == 0 && o.Node:
		o.Addresses = []string{o.Name}
	}
	if err := os.MkdirAll(folder, ownerOnly); err != nil {
		return Issued{}, err
	}
	key, err := keyAt(filepath.Join(folder, KeyFile), o.NewKey)
	if err != nil {
		return Issued{}, err
	}
	until, chain, err := a.sign(o, key.Public())
	if err != nil {
		return Issued{}, err
	}
	err = errors.Join(
		writeCerts(filepath.Join(folder, AuthorityFile), a.trusted()...),
		writeCerts(filepath.Join(folder, CertFile), chain...),
	)
	return Issued{Name: o.Name, Folder: folder, Node: o.Node, Addresses: o.Addresses, Until: until}, err
}

// Empty reports whether a directory has no files, or does not exist.
func Empty(dir string) bool {
	entries, _ := os.ReadDir(dir)
	return len(entries) == 0
}

// Present returns an order for each node and client that has a certificate, in the order of their
// names.
func (a *Authority) Present() ([]Order, error) {
	entries, err := os.ReadDir(a.dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	var list []Order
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
		list = append(list, Order{Name: e.Name(), Node: isNode(cert), Addresses: addressesOf(cert)})
	}
	return list, nil
}

// isNode reports whether a certificate is for a server. Those of clients are not.
func isNode(cert *x509.Certificate) bool {
	return slices.Contains(cert.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
}

func kindOf(cert *x509.Certificate) string {
	if isNode(cert) {
		return "a node"
	}
	return "a client"
}

// ownAddresses are in the certificate of every node, for programs on its own machine.
var ownAddresses = []string{"localhost", "127.0.0.1", "::1"}

// addressesOf returns the addresses of a certificate without those that every node has.
func addressesOf(cert *x509.Certificate) []string {
	var list []string
	for _, ip := range cert.IPAddresses {
		list = append(list, ip.String())
	}
	list = append(list, cert.DNSNames...)
	return slices.DeleteFunc(list, func(a string) bool { return slices.Contains(ownAddresses, a) })
}

// setAddresses puts addresses into a certificate.
func setAddresses(cert *x509.Certificate, addresses []string) {
	for _, a := range addresses {
		if ip := net.ParseIP(a); ip != nil {
			cert.IPAddresses = append(cert.IPAddresses, ip)
		} else {
			cert.DNSNames = append(cert.DNSNames, a)
		}
	}
}

// ownerOnly is the mode of directories.
const ownerOnly = 0o700

// writeCerts writes certificates, which everybody may read.
func writeCerts(path string, certs ...[]byte) error {
	const readable = 0o644
	if err := durable.WriteFile(path, encodeCerts(certs)); err != nil {
		return err
	}
	return os.Chmod(path, readable)
}
