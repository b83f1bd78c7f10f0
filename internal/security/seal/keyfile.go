package seal

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
)

// errNoKey is returned for a malformed key. It does not quote the file's contents, which may be
// secret.
var errNoKey = fmt.Errorf("the key must be %d random bytes, either raw or encoded as base64 or hex", KeySize)

// errPassphrase is returned for a key of 32 printable characters, which is probably a passphrase.
var errPassphrase = errors.New("the key must be random bytes, not text; generate one with: openssl rand -base64 32")

// ReadKey reads a key from a file.
func ReadKey(path string) (*Key, error) {
	f, err := os.Open(path) //nolint:gosec // the path comes from the configuration
	if err != nil {
		return nil, err
	}
	const limit = 1 << 10 // the path may name a device such as /dev/zero
	text, err := io.ReadAll(io.LimitReader(f, limit))
	if err = errors.Join(err, f.Close()); err != nil {
		return nil, err
	}
	key, err := ParseKey(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return key, nil
}

// ParseKey parses a raw, base64 or hex key. Whitespace around an encoded key is ignored.
func ParseKey(text []byte) (*Key, error) {
	if len(text) == KeySize {
		if !slices.ContainsFunc(text, func(b byte) bool { return b < ' ' || b > '~' }) {
			return nil, errPassphrase
		}
		return keyOf(bytes.Clone(text)), nil
	}
	text = bytes.TrimSpace(text)
	raw, err := hex.DecodeString(string(text))
	if err != nil {
		raw, err = base64.RawStdEncoding.DecodeString(string(bytes.TrimRight(text, "=")))
	}
	if err != nil || len(raw) != KeySize {
		return nil, errNoKey
	}
	return keyOf(raw), nil
}
