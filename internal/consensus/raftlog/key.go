package raftlog

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/holdfast/holdfast/internal/security/seal"
)

// The files in raft's directory are encrypted with a key of their own. It is stored beside them,
// encrypted with the master key, which the operator keeps elsewhere. So another master key needs
// one small write. See docs/adr/0033-encryption.md.

// What the key of the files is used for.
const (
	forEntries   = "entries"
	forSnapshots = "snapshots"
	forVotes     = "votes"
)

// keyFormat is the format of keyFile.
const keyFormat = 1

// wrapped is what keyFile holds.
type wrapped struct {
	Format int    `json:"format"`
	Key    []byte `json:"key"` // encrypted with the master key
}

// errOtherKey says that the master key is not the right one.
var errOtherKey = errors.New("the files were encrypted with another key: set encryption-key-file to that one")

// ErrNoKey says that the files are encrypted and no master key was given.
var ErrNoKey = errors.New("the files are encrypted, and no key is given: set encryption-key-file")

// errPlain says that a master key was given and the files are not encrypted.
var errPlain = errors.New(`the files are not encrypted, but encryption-key-file is set: stop the node and run "holdfast rekey"`)

// OpenKey returns the key of the files in raft's directory, nil if they are in plain text. master
// is the operator's key, nil for none. If there are no files yet and master is given, OpenKey draws
// the key and stores it. Otherwise it changes nothing.
func OpenKey(dir string, master *seal.Key) (*seal.Key, error) {
	key, err := StoredKey(dir, master)
	if key != nil || master == nil || err != nil {
		return key, err
	}
	key = seal.NewKey()
	return key, writeKey(dir, master, key)
}

// StoredKey is OpenKey without changes to the directory: it returns nil if there are no files yet.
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
		return nil, nil //nolint:nilnil // plain text has no key
	}
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, e := range entries {
		if !e.IsDir() || !isEmpty(filepath.Join(dir, e.Name())) {
			return nil, fmt.Errorf("%s: %w", dir, errPlain)
		}
	}
	return nil, nil //nolint:nilnil // no key has been generated yet
}

// readKey reads the encrypted key, nil if there is none.
func readKey(dir string) (*wrapped, error) {
	w := new(wrapped)
	err := ReadObject(filepath.Join(dir, keyFile), keyFormat, w)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil //nolint:nilnil // see above
	case err != nil:
		return nil, err
	}
	return w, nil
}

func (w *wrapped) open(dir string, master *seal.Key) (*seal.Key, error) {
	key, err := master.Unwrap(w.Key, []byte(keyFile))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", dir, errOtherKey)
	}
	return key, nil
}

// writeKey stores a key, encrypted with the master key.
func writeKey(dir string, master, key *seal.Key) error {
	return WriteObject(filepath.Join(dir, keyFile), wrapped{keyFormat, master.Wrap(key, []byte(keyFile))})
}
