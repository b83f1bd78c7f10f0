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

// errNoKey is why a file holds no key. It does not repeat the contents, which may be secret.
var errNoKey = fmt.Errorf("%d random bytes are needed, as they are, in base64 or in hex", KeySize)

// errWords is why 32 characters are no key.
var errWords = errors.New("it holds text, but a key must be random; make one with: openssl rand -base64 32")

// ReadKey reads a key from a file.
func ReadKey(path string) (*Key, error) {
	f, err := os.Open(path) //nolint:gosec // the operator's choice
	if err != nil {
		return nil, err
	}
	const most = 1 << 10 // the file may be a device without end
	text, err := io.ReadAll(io.LimitReader(f, most))
	if err = errors.Join(err, f.Close()); err != nil {
		return nil, err
	}
	key, err := ParseKey(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return key, nil
}

// ParseKey reads a key: its bytes, or base64 or hex with white space around it.
func ParseKey(text []byte) (*Key, error) {
	if len(text) == KeySize {
		if !slices.ContainsFunc(text, func(b byte) bool { return b < ' ' || b > '~' }) {
			return nil, errWords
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
