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

// The folder of the authority and its files.
const (
	authorityFolder = "authority"
	authorityKey    = "ca.key"
	// What an authority leaves behind that was replaced: as long as these files are there, its
	// certificates are valid.
	previousCert = "previous.crt"
	previousKey  = "previous.key"
)

const (
	// authorityLife is long, because a new authority is work on every machine.
	authorityLife = 10 * 365 * 24 * time.Hour
	// clockSkew is how far the clock of another machine may be behind this one.
	clockSkew = time.Hour
)

// Authority signs the certificates of a directory.
type Authority struct {
	dir string
	now time.Time
	current,
	previous *signer // previous is nil, unless the authority was replaced
	made bool // current is new
}

// signer is a certificate of an authority with its private key.
type signer struct {
	cert *x509.Certificate
	key  crypto.Signer
}

// OpenAuthority returns the authority of a directory. It makes one if the directory has neither an
// authority nor certificates.
func OpenAuthority(dir string, now time.Time) (*Authority, error) {
	a := &Authority{dir: dir, now: now}
	var err error
	if a.previous, err = readSigner(a.path(previousCert), a.path(previousKey)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	cert, err := readCert(a.path(AuthorityFile))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if present, err := a.Present(); err != nil || len(present) > 0 {
			return nil, errors.Join(err, fmt.Errorf("%s has certificates, but the authority that signed them is not in %s: put it back", dir, a.path("")))
		}
		if err := os.MkdirAll(a.path(""), ownerOnly); err != nil {
			return nil, err
		}
		return a, a.begin(false)
	case err != nil:
		return nil, err
	}
	a.current, err = readSigner(a.path(AuthorityFile), a.path(authorityKey))
	switch {
	case a.previous != nil && cert.Equal(a.previous.cert):
		if err != nil { // Replace was interrupted after it had written the new key
			return a, a.begin(false)
		}
		a.previous = nil // it was interrupted before
	case errors.Is(err, fs.ErrNotExist):
		return nil, fmt.Errorf("the private key of the authority is not in %s: put it back", a.path(authorityKey))
	case err != nil:
		return nil, err
	}
	return a, nil
}

// Made reports whether the authority is new.
func (a *Authority) Made() bool { return a.made }

// KeyPath returns the path of the private key.
func (a *Authority) KeyPath() string { return a.path(authorityKey) }

// Until returns the end of the authority. No certificate that it signs is valid for longer.
func (a *Authority) Until() time.Time { return a.current.cert.NotAfter }

// Previous returns the path of the certificate of the authority before, "" if there is none that is
// still trusted.
func (a *Authority) Previous() string {
	if a.previous == nil {
		return ""
	}
	return a.path(previousCert)
}

func (a *Authority) path(file string) string { return filepath.Join(a.dir, authorityFolder, file) }

// Replace makes another authority. The certificates of the present one stay valid, and machines
// that know only the present one accept those of the new one. So new folders can be copied in any
// order. This ends when the files of the previous authority are removed. OpenAuthority finds out
// what to do if Replace is interrupted.
func (a *Authority) Replace() error {
	if a.made {
		return nil
	}
	if a.previous != nil {
		return fmt.Errorf("the authority before this one is still trusted: remove %s and %s first", a.path(previousCert), a.path(previousKey))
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
	return a.begin(true)
}

// begin makes the certificate of the authority, and its private key if there is none or if it should
// be new.
func (a *Authority) begin(newKey bool) error {
	key, err := keyAt(a.path(authorityKey), newKey)
	if err != nil {
		return err
	}
	cert, err := a.template(authorityName())
	if err != nil {
		return err
	}
	cert.NotAfter = a.now.Add(authorityLife)
	cert.IsCA = true
	cert.KeyUsage = x509.KeyUsageCertSign | x509.KeyUsageCRLSign
	der, err := x509.CreateCertificate(rand.Reader, cert, cert, key.Public(), key)
	if err != nil {
		return err
	}
	if cert, err = x509.ParseCertificate(der); err != nil {
		return err
	}
	a.current, a.made = &signer{cert: cert, key: key}, true
	return writeCerts(a.path(AuthorityFile), der)
}

// authorityName is different for each authority, so that programs can tell them apart.
func authorityName() string {
	var some [4]byte
	_, _ = rand.Read(some[:]) // it never fails
	return "Holdfast authority " + hex.EncodeToString(some[:])
}

// template returns what all certificates have in common.
func (a *Authority) template(name string) (*x509.Certificate, error) {
	const serialBits = 127 // positive, and at most 20 bytes long
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), serialBits))
	return &x509.Certificate{
		SerialNumber:          serial,
		Subject:               pkix.Name{CommonName: name},
		NotBefore:             a.now.Add(-clockSkew),
		BasicConstraintsValid: true,
	}, err
}

// trusted returns the certificates of the authorities that a machine should trust.
func (a *Authority) trusted() [][]byte {
	list := [][]byte{a.current.cert.Raw}
	if a.previous != nil {
		list = append(list, a.previous.cert.Raw)
	}
	return list
}

// sign returns a certificate, followed by what leads from it to the previous authority.
func (a *Authority) sign(o Order, key crypto.PublicKey) (until time.Time, chain [][]byte, err error) {
	cert, err := a.template(o.Name)
	if err != nil {
		return until, nil, err
	}
	if cert.NotAfter = a.now.Add(o.Life); a.Until().Before(cert.NotAfter) {
		cert.NotAfter = a.Until()
	}
	if !cert.NotAfter.After(a.now) {
		return until, nil, fmt.Errorf("the authority %s has ended: it needs to be replaced", a.path(AuthorityFile))
	}
	cert.KeyUsage = x509.KeyUsageDigitalSignature
	cert.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	if o.Node { // which connects to other nodes, too
		cert.ExtKeyUsage = append(cert.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
		setAddresses(cert, slices.Concat(o.Addresses, ownAddresses))
	}
	der, err := x509.CreateCertificate(rand.Reader, cert, a.current.cert, key, a.current.key)
	if err != nil || a.previous == nil {
		return cert.NotAfter, [][]byte{der}, err
	}
	bridge := *a.current.cert
	if a.previous.cert.NotAfter.Before(bridge.NotAfter) {
		bridge.NotAfter = a.previous.cert.NotAfter
	}
	between, err := x509.CreateCertificate(rand.Reader, &bridge, a.previous.cert, a.current.key.Public(), a.previous.key)
	return cert.NotAfter, [][]byte{der, between}, err
}

// keyAt returns the private key in a file. It makes one if there is none, or if it should be new.
func keyAt(path string, anew bool) (crypto.Signer, error) {
	if !anew {
		key, err := readKey(path)
		if !errors.Is(err, fs.ErrNotExist) {
			return key, err
		}
	}
	// Redis and all client libraries know this curve.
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
