package pki

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
)

// PEM block types.
const (
	certBlock = "CERTIFICATE"
	keyBlock  = "PRIVATE KEY" // PKCS #8
)

func encodeCerts(certs [][]byte) (text []byte) {
	for _, der := range certs {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: certBlock, Bytes: der})...)
	}
	return text
}

func encodeKey(key crypto.Signer) ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	return pem.EncodeToMemory(&pem.Block{Type: keyBlock, Bytes: der}), err
}

// readBlock returns the contents of the first PEM block in a file. The block must be of type kind.
func readBlock(path, kind string) ([]byte, error) {
	text, err := os.ReadFile(path) //nolint:gosec // the operator chose the directory
	if err != nil {
		return nil, err
	}
	block, _ := pem.Decode(text)
	if block == nil || block.Type != kind {
		return nil, fmt.Errorf("%s contains no PEM-encoded %s", path, strings.ToLower(kind))
	}
	return block.Bytes, nil
}

func readCert(path string) (*x509.Certificate, error) {
	der, err := readBlock(path, certBlock)
	if err != nil {
		return nil, err
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return cert, nil
}

// readKey returns the private key in a file. Its errors never include file contents.
func readKey(path string) (crypto.Signer, error) {
	der, err := readBlock(path, keyBlock)
	if err != nil {
		return nil, err
	}
	key, err := x509.ParsePKCS8PrivateKey(der)
	if err != nil {
		return nil, fmt.Errorf("%s does not contain a valid private key", path)
	}
	signer, ok := key.(crypto.Signer)
	if !ok {
		return nil, fmt.Errorf("%s does not contain a signing key", path)
	}
	return signer, nil
}

func readSigner(certPath, keyPath string) (*signer, error) {
	cert, err := readCert(certPath)
	if err != nil {
		return nil, err
	}
	key, err := readKey(keyPath)
	if err != nil {
		return nil, err
	}
	if public, ok := key.Public().(*ecdsa.PublicKey); !cert.IsCA || ok && !public.Equal(cert.PublicKey) {
		return nil, fmt.Errorf("%s and %s do not match", certPath, keyPath)
	}
	return &signer{cert: cert, key: key}, nil
}

// checkName rejects names that cannot be used as a directory name or as a certificate's common
// name.
func checkName(name string) error {
	const longest = 64 // limit of an X.509 common name
	invalid := func(r rune) bool {
		return !strings.ContainsRune("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.", r)
	}
	switch {
	case name == "" || len(name) > longest || strings.ContainsFunc(name, invalid) || name[0] == '.' || name[0] == '-':
		return errors.New("a name must consist of 1 to 64 letters, digits, dots, dashes or underscores")
	case name == authorityDir:
		return fmt.Errorf("%q is reserved for the CA's directory", name)
	}
	return nil
}

// checkAddress accepts an IP address or a host name, optionally with a leading wildcard label.
func checkAddress(address string) error {
	const longestName, longestPart = 253, 63
	if net.ParseIP(address) != nil {
		return nil
	}
	for part := range strings.SplitSeq(strings.TrimPrefix(address, "*."), ".") {
		if part == "" || len(part) > longestPart || checkName(part) != nil {
			return fmt.Errorf("%q is neither an IP address nor a host name", address)
		}
	}
	if len(address) > longestName {
		return fmt.Errorf("%q is too long for a host name", address)
	}
	return nil
}
