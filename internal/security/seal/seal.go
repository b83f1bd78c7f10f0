// Package seal provides authenticated encryption for data at rest, as single records or as streams.
//
// It uses XChaCha20-Poly1305 with random nonces. Every record and stream is bound to a context:
// associated data that is not stored but is required for decryption. As a result, substituting one
// record for another is detected.
package seal

import (
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"

	"golang.org/x/crypto/chacha20poly1305"
)

// KeySize is the size of a key in bytes.
const KeySize = chacha20poly1305.KeySize

// Overhead is the number of bytes that Seal adds to the plaintext.
const Overhead = chacha20poly1305.NonceSizeX + chacha20poly1305.Overhead

// ErrAuthentication means that the data was modified or was encrypted with a different key or
// context.
var ErrAuthentication = errors.New("decryption failed: wrong key or corrupt data")

// Key is an encryption key. It is safe for concurrent use, and formatting it with package fmt never
// reveals the key material.
type Key struct {
	raw  []byte
	aead cipher.AEAD
}

// NewKey generates a random key.
func NewKey() *Key {
	raw := make([]byte, KeySize)
	rand.Read(raw)
	return keyOf(raw)
}

// keyOf returns a Key that takes ownership of raw.
func keyOf(raw []byte) *Key {
	aead, err := chacha20poly1305.NewX(raw)
	if err != nil {
		panic("seal: " + err.Error()) //nolint:forbidigo // callers validate the length
	}
	return &Key{raw, aead}
}

// For derives a subkey for the given purpose. The derivation uses HKDF and is deterministic.
func (k *Key) For(purpose string) *Key {
	raw, err := hkdf.Expand(sha256.New, k.raw, purpose, KeySize)
	if err != nil {
		panic("seal: " + err.Error()) //nolint:forbidigo // fails only for an excessive output length
	}
	return keyOf(raw)
}

// Format keeps the key out of logs and errors, whatever verb is used.
func (*Key) Format(s fmt.State, _ rune) { _, _ = io.WriteString(s, "(key)") }

// Seal encrypts the plaintext as one record and appends the record to dst.
func (k *Key) Seal(dst, plain, context []byte) []byte {
	at := len(dst)
	dst = slices.Grow(dst, len(plain)+Overhead)[:at+chacha20poly1305.NonceSizeX]
	nonce := dst[at:]
	rand.Read(nonce)
	return k.aead.Seal(dst, nonce, plain, context)
}

// Open decrypts a record in place; the result aliases record.
func (k *Key) Open(record, context []byte) ([]byte, error) {
	if len(record) < Overhead {
		return nil, ErrAuthentication
	}
	nonce, text := record[:chacha20poly1305.NonceSizeX], record[chacha20poly1305.NonceSizeX:]
	plain, err := k.aead.Open(text[:0], nonce, text, context)
	if err != nil {
		return nil, ErrAuthentication
	}
	return plain, nil
}

// Wrap encrypts another key.
func (k *Key) Wrap(other *Key, context []byte) []byte { return k.Seal(nil, other.raw, context) }

// Unwrap decrypts a wrapped key. It does not modify its input.
func (k *Key) Unwrap(wrapped, context []byte) (*Key, error) {
	raw, err := k.Open(slices.Clone(wrapped), context)
	if err == nil && len(raw) != KeySize {
		err = ErrAuthentication
	}
	if err != nil {
		return nil, err
	}
	return keyOf(raw), nil
}
