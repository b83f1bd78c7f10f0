// Package seal encrypts what lies on disk, so that it can neither be read nor changed without the
// key. It knows keys, single records and streams, and no file but that of a key.
//
// Everything is encrypted with XChaCha20-Poly1305 and random nonces. Each record and each stream
// has a context: text that is not stored, and without which it cannot be opened. A record that is
// put in the place of another one is noticed, because the other one has another context.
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

// KeySize is how many bytes a key has.
const KeySize = chacha20poly1305.KeySize

// Overhead is how much longer a record is than its contents.
const Overhead = chacha20poly1305.NonceSizeX + chacha20poly1305.Overhead

// ErrChanged says that something was not encrypted with this key and this context, or that it has
// changed since.
var ErrChanged = errors.New("the encrypted data are not what was written with this key")

// Key encrypts. It is safe for concurrent use, and never shown by package fmt.
type Key struct {
	raw  []byte
	aead cipher.AEAD
}

// NewKey draws a key.
func NewKey() *Key {
	raw := make([]byte, KeySize)
	rand.Read(raw)
	return keyOf(raw)
}

// keyOf is the key with these bytes, which it owns from then on.
func keyOf(raw []byte) *Key {
	aead, err := chacha20poly1305.NewX(raw)
	if err != nil {
		panic("seal: " + err.Error()) //nolint:forbidigo // the callers have checked the length
	}
	return &Key{raw, aead}
}

// For is a key of its own for one purpose. The same purpose has the same key.
func (k *Key) For(purpose string) *Key {
	raw, err := hkdf.Expand(sha256.New, k.raw, purpose, KeySize)
	if err != nil {
		panic("seal: " + err.Error()) //nolint:forbidigo // it could only be too long
	}
	return keyOf(raw)
}

// Format keeps the key out of logs and errors, whatever verb is used.
func (*Key) Format(s fmt.State, _ rune) { _, _ = io.WriteString(s, "(key)") }

// Seal appends plain to dst, encrypted as one record.
func (k *Key) Seal(dst, plain, context []byte) []byte {
	at := len(dst)
	dst = slices.Grow(dst, len(plain)+Overhead)[:at+chacha20poly1305.NonceSizeX]
	nonce := dst[at:]
	rand.Read(nonce)
	return k.aead.Seal(dst, nonce, plain, context)
}

// Open decrypts a record in place: the result is a part of it.
func (k *Key) Open(record, context []byte) ([]byte, error) {
	if len(record) < Overhead {
		return nil, ErrChanged
	}
	nonce, text := record[:chacha20poly1305.NonceSizeX], record[chacha20poly1305.NonceSizeX:]
	plain, err := k.aead.Open(text[:0], nonce, text, context)
	if err != nil {
		return nil, ErrChanged
	}
	return plain, nil
}

// Wrap encrypts another key.
func (k *Key) Wrap(other *Key, context []byte) []byte { return k.Seal(nil, other.raw, context) }

// Unwrap decrypts another key, and leaves wrapped as it is.
func (k *Key) Unwrap(wrapped, context []byte) (*Key, error) {
	raw, err := k.Open(slices.Clone(wrapped), context)
	if err == nil && len(raw) != KeySize {
		err = ErrChanged
	}
	if err != nil {
		return nil, err
	}
	return keyOf(raw), nil
}
