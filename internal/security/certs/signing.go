package certs

import (
	"crypto"
	"io"
	"runtime"
)

// Strangers can have a node sign as often as they begin TLS with it, on every port. With an RSA key
// that takes a millisecond each time. So one processor is left to those who are served.
var signing = make(chan struct{}, max(1, runtime.GOMAXPROCS(0)-1))

// patientKey is a private key that waits for its turn.
type patientKey struct{ crypto.Signer }

// throttle returns a key whose operations wait for a free signing slot. The result implements
// crypto.Decrypter only if key does: TLS 1.2 rejects a Decrypter that is not an RSA key.
func throttle(key crypto.Signer) crypto.Signer {
	if d, ok := key.(crypto.Decrypter); ok {
		return decryptingKey{patientKey{key}, d}
	}
	return patientKey{key}
}

// Sign signs a digest.
func (k patientKey) Sign(random io.Reader, digest []byte, opts crypto.SignerOpts) ([]byte, error) {
	signing <- struct{}{}
	defer func() { <-signing }()
	return k.Signer.Sign(random, digest, opts)
}

// decryptingKey is a throttled RSA key.
type decryptingKey struct {
	patientKey
	decrypter crypto.Decrypter
}

// Decrypt is for the old suites of TLS 1.2 without forward secrecy.
func (k decryptingKey) Decrypt(random io.Reader, text []byte, opts crypto.DecrypterOpts) ([]byte, error) {
	signing <- struct{}{}
	defer func() { <-signing }()
	return k.decrypter.Decrypt(random, text, opts)
}
