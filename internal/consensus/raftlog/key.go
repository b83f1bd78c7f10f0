package raftlog

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/holdfast/holdfast/internal/security/seal"
)

// The files in the Raft directory are encrypted with a data key. It is stored alongside them,
// wrapped with the master key, which the operator keeps elsewhere. Rotating the master key
// therefore takes one small write. See docs/adr/0033-encryption.md.

// Labels for deriving subkeys from the data key.
const (
	forEntries   = "entries"
	forSnapshots = "snapshots"
	forVotes     = "votes"
)

const keyFormat = 1

type wrappedKey struct {
	Format int    `json:"format"`
	Key    []byte `json:"key"` // the data key, encrypted with the master key
}

var errWrongKey = errors.New("the data files were encrypted with a different key: set encryption-key-file to the key they were encrypted with")

// ErrNoKey means that the files are encrypted but no master key was provided.
var ErrNoKey = errors.New("the data files are encrypted but no key is configured: set encryption-key-file")

var errNotEncrypted = errors.New(`the data files are not encrypted but encryption-key-file is set: stop the node and run "holdfast rekey"`)

// OpenKey returns the Raft directory's data key, or nil if the files are not encrypted. The master
// key may be nil. If a master key is given and the directory has no files yet, OpenKey generates
// and stores a data key; otherwise it writes nothing.
func OpenKey(dir string, master *seal.Key) (*seal.Key, error) {
	key, err := StoredKey(dir, master)
	if key != nil || master == nil || err != nil {
		return key, err
	}
	key = seal.NewKey()
	return key, writeKey(dir, master, key)
}

// StoredKey is like OpenKey but never writes. It returns nil if there are no files yet.
func StoredKey(dir string, master *seal.Key) (*seal.Key, error) {
	w, err := readKey(dir)
	switch {
	case err != nil:
		return nil, err
	case w != nil && master == nil:
		return nil, fmt.Errorf("%s: %w", dir, ErrNoKey)
	case w != nil:
		return w.open(dir, master)
	case master == nil:
		return nil, nil //nolint:nilnil // unencrypted files have no key
	}
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, e := range entries {
		if !e.IsDir() || !isEmpty(filepath.Join(dir, e.Name())) {
			return nil, fmt.Errorf("%s: %w", dir, errNotEncrypted)
		}
	}
	return nil, nil //nolint:nilnil // no key has been generated yet
}

func readKey(dir string) (*wrappedKey, error) {
	w := new(wrappedKey)
	err := ReadObject(filepath.Join(dir, keyFile), keyFormat, w)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil //nolint:nilnil // no key file
	case err != nil:
		return nil, err
	}
	return w, nil
}

func (w *wrappedKey) open(dir string, master *seal.Key) (*seal.Key, error) {
	key, err := master.Unwrap(w.Key, []byte(keyFile))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", dir, errWrongKey)
	}
	return key, nil
}

func writeKey(dir string, master, key *seal.Key) error {
	return WriteObject(filepath.Join(dir, keyFile), wrappedKey{keyFormat, master.Wrap(key, []byte(keyFile))})
}
