package pki

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"math/big"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/holdfast/holdfast/internal/sys/durable"
)

// The CA's directory and files.
const (
	authorityDir = "authority"
	authorityKey = "ca.key"
	// The files of a replaced CA. Certificates that it signed remain trusted while these files
	// exist.
	previousCert = "previous.crt"
	previousKey  = "previous.key"
)

const (
	// authorityValidity is long because replacing the CA requires work on every host.
	authorityValidity = 10 * 365 * 24 * time.Hour
	// clockSkew is how far certificates are backdated, to allow for hosts whose clocks are behind.
	clockSkew = time.Hour
)

// Authority is the CA that signs the certificates in a directory.
type Authority struct {
	dir string
	now time.Time
	current,
	previous *signer // nil unless the CA was replaced
	created bool // whether this Authority created the current CA
}

// signer is a CA certificate with its private key.
type signer struct {
	cert *x509.Certificate
	key  crypto.Signer
}

// OpenAuthority opens the CA in dir. It creates one if dir has neither a CA nor certificates.
func OpenAuthority(dir string, now time.Time) (*Authority, error) {
	a := &Authority{dir: dir, now: now}
	var err error
	if a.previous, err = readSigner(a.path(previousCert), a.path(previousKey)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	cert, err := readCert(a.path(AuthorityFile))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if existing, err := a.Existing(); err != nil || len(existing) > 0 {
			return nil, errors.Join(err, fmt.Errorf("%s contains certificates, but the CA that issued them is missing from %s; restore the CA from a backup", dir, a.path("")))
		}
		if err := os.MkdirAll(a.path(""), ownerOnly); err != nil {
			return nil, err
		}
		return a, a.create(false)
	case err != nil:
		return nil, err
	}
	a.current, err = readSigner(a.path(AuthorityFile), a.path(authorityKey))
	switch {
	case a.previous != nil && cert.Equal(a.previous.cert):
		if err != nil { // Replace was interrupted after writing the new key
			return a, a.create(false)
		}
		a.previous = nil // Replace was interrupted before writing the new key
	case errors.Is(err, fs.ErrNotExist):
		return nil, fmt.Errorf("the CA's private key %s is missing; restore it from a backup", a.path(authorityKey))
	case err != nil:
		return nil, err
	}
	return a, nil
}

// Created reports whether the CA was newly created rather than loaded from disk.
func (a *Authority) Created() bool { return a.created }

// KeyPath returns the path of the private key.
func (a *Authority) KeyPath() string { return a.path(authorityKey) }

// Until returns the CA's expiry time. No certificate signed by the CA is valid beyond this time.
func (a *Authority) Until() time.Time { return a.current.cert.NotAfter }

// Previous returns the path of the previous CA's certificate, or "" if no previous CA is trusted.
func (a *Authority) Previous() string {
	if a.previous == nil {
		return ""
	}
	return a.path(previousCert)
}

func (a *Authority) path(file string) string { return filepath.Join(a.dir, authorityDir, file) }

// Replace creates a new CA, cross-signed by the current one. Hosts with old certificates and hosts
// with new ones trust each other, so the new files can be rolled out in any order. This overlap
// ends when the previous CA's files are deleted. If Replace is interrupted, OpenAuthority recovers.
func (a *Authority) Replace() error {
	if a.created {
		return nil
	}
	if a.previous != nil {
		return fmt.Errorf("cannot replace the CA again while the previous CA is still trusted; remove %s and %s first", a.path(previousCert), a.path(previousKey))
	}
	key, err := encodeKey(a.current.key)
	if err != nil {
		return err
	}
	if err := durable.WriteFile(a.path(previousKey), key); err != nil {
		return err
	}
	if err := writeCerts(a.path(previousCert), a.current.cert.Raw); err != nil {
		return err
	}
	a.previous = a.current
	return a.create(true)
}

// create writes a new CA certificate. It generates a private key if there is none or if newKey is
// set.
func (a *Authority) create(newKey bool) error {
	key, err := loadOrCreateKey(a.path(authorityKey), newKey)
	if err != nil {
		return err
	}
	cert, err := a.template(authorityName())
	if err != nil {
		return err
	}
	cert.NotAfter = a.now.Add(authorityValidity)
	cert.IsCA = true
	cert.KeyUsage = x509.KeyUsageCertSign | x509.KeyUsageCRLSign
	der, err := x509.CreateCertificate(rand.Reader, cert, cert, key.Public(), key)
	if err != nil {
		return err
	}
	if cert, err = x509.ParseCertificate(der); err != nil {
		return err
	}
	a.current, a.created = &signer{cert: cert, key: key}, true
	return writeCerts(a.path(AuthorityFile), der)
}

// authorityName returns a unique common name, so that tools can distinguish CAs.
func authorityName() string {
	var some [4]byte
	_, _ = rand.Read(some[:]) // never fails
	return "Holdfast authority " + hex.EncodeToString(some[:])
}

// template returns the fields common to all certificates.
func (a *Authority) template(name string) (*x509.Certificate, error) {
	const serialBits = 127 // RFC 5280 requires a positive serial number of at most 20 bytes
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), serialBits))
	return &x509.Certificate{
		SerialNumber:          serial,
		Subject:               pkix.Name{CommonName: name},
		NotBefore:             a.now.Add(-clockSkew),
		BasicConstraintsValid: true,
	}, err
}

// trusted returns the CA certificates that hosts should trust.
func (a *Authority) trusted() [][]byte {
	list := [][]byte{a.current.cert.Raw}
	if a.previous != nil {
		list = append(list, a.previous.cert.Raw)
	}
	return list
}

// sign issues a certificate for key. If there is a previous CA, the returned chain also includes
// the cross-certificate.
func (a *Authority) sign(o Request, key crypto.PublicKey) (until time.Time, chain [][]byte, err error) {
	cert, err := a.template(o.Name)
	if err != nil {
		return until, nil, err
	}
	if cert.NotAfter = a.now.Add(o.Validity); a.Until().Before(cert.NotAfter) {
		cert.NotAfter = a.Until()
	}
	if !cert.NotAfter.After(a.now) {
		return until, nil, fmt.Errorf("the CA %s has expired and must be replaced", a.path(AuthorityFile))
	}
	cert.KeyUsage = x509.KeyUsageDigitalSignature
	cert.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	if o.Node { // a node acts as both a server and a client to its peers
		cert.ExtKeyUsage = append(cert.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
		setAddresses(cert, slices.Concat(o.Addresses, loopbackAddresses))
	}
	der, err := x509.CreateCertificate(rand.Reader, cert, a.current.cert, key, a.current.key)
	if err != nil || a.previous == nil {
		return cert.NotAfter, [][]byte{der}, err
	}
	bridge := *a.current.cert
	if a.previous.cert.NotAfter.Before(bridge.NotAfter) {
		bridge.NotAfter = a.previous.cert.NotAfter
	}
	cross, err := x509.CreateCertificate(rand.Reader, &bridge, a.previous.cert, a.current.key.Public(), a.previous.key)
	return cert.NotAfter, [][]byte{der, cross}, err
}

// loadOrCreateKey reads the private key at path. It generates a new key if the file is missing or
// if replace is true.
func loadOrCreateKey(path string, replace bool) (crypto.Signer, error) {
	if !replace {
		key, err := readKey(path)
		if !errors.Is(err, fs.ErrNotExist) {
			return key, err
		}
	}
	// P-256 is used because Redis and all client libraries support it.
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	text, err := encodeKey(key)
	if err != nil {
		return nil, err
	}
	return key, durable.WriteFile(path, text)
}
