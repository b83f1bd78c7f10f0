package certs

import (
	"crypto"
	"io"
	"runtime"
)

// signing limits concurrent private key operations so that one CPU stays free for connected
// clients. Any unauthenticated peer can trigger a signing operation, which takes a millisecond with
// RSA.
var signing = make(chan struct{}, max(1, runtime.GOMAXPROCS(0)-1))

type throttledKey struct{ crypto.Signer }

// throttle returns a key whose operations wait for a free signing slot. The result implements
// crypto.Decrypter only if the original key does, because TLS 1.2 rejects a Decrypter that is not
// an RSA key.
func throttle(key crypto.Signer) crypto.Signer {
	if d, ok := key.(crypto.Decrypter); ok {
		return decryptingKey{throttledKey{key}, d}
	}
	return throttledKey{key}
}

// Sign implements crypto.Signer.
func (k throttledKey) Sign(random io.Reader, digest []byte, opts crypto.SignerOpts) ([]byte, error) {
	signing <- struct{}{}
	defer func() { <-signing }()
	return k.Signer.Sign(random, digest, opts)
}

// decryptingKey is a throttledKey that can also decrypt, as RSA keys can.
type decryptingKey struct {
	throttledKey
	decrypter crypto.Decrypter
}

// Decrypt implements crypto.Decrypter, for TLS 1.2 suites without forward secrecy.
func (k decryptingKey) Decrypt(random io.Reader, text []byte, opts crypto.DecrypterOpts) ([]byte, error) {
	signing <- struct{}{}
	defer func() { <-signing }()
	return k.decrypter.Decrypt(random, text, opts)
}
