package datadir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/holdfast/holdfast/internal/consensus/raftlog"
	"github.com/holdfast/holdfast/internal/security/seal"
	"github.com/holdfast/holdfast/internal/sys/durable"
)

// secretFile holds the secret set. It is encrypted if encryption at rest is enabled.
const secretFile = "secret.json"

// sealedSecrets is the content of an encrypted secretFile.
type sealedRing struct {
	Format int    `json:"format"`
	Sealed []byte `json:"sealed"`
}

func (d *directory) ring() string { return filepath.Join(d.path, secretFile) }

// readSecrets returns the stored set, or nil if there is none, and whether it is encrypted. key is
// the data encryption key, or nil without encryption.
func (d *directory) readRing(key *seal.Key) (r *SecretSet, sealed bool, err error) {
	var stored struct {
		SecretSet
		Sealed []byte `json:"sealed"`
	}
	err = raftlog.ReadObject(d.ring(), ringFormat, &stored)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, false, nil
	case err != nil:
		return nil, false, err
	case stored.Sealed == nil:
		r, err = &stored.SecretSet, stored.check()
	case key == nil:
		err = raftlog.ErrNoKey
	default:
		var text []byte
		if text, err = key.For(secretFile).Open(stored.Sealed, nil); err == nil {
			r, err = ParseSecretSet(text)
		}
	}
	if err != nil {
		return nil, false, fmt.Errorf("%s: %w", d.ring(), err)
	}
	return r, stored.Sealed != nil, nil
}

// ParseSecretSet decodes and validates a JSON-encoded set.
func ParseSecretSet(text []byte) (*SecretSet, error) {
	r := new(SecretSet)
	if err := json.Unmarshal(text, r); err != nil {
		return nil, fmt.Errorf("%w: %w", raftlog.ErrDamaged, err)
	}
	return r, r.check()
}

// writeSecrets atomically replaces the stored set.
func (d *directory) writeRing(r *SecretSet, key *seal.Key) error {
	var stored any = r
	if key != nil {
		text, err := json.Marshal(r)
		if err != nil {
			return err
		}
		stored = sealedRing{ringFormat, key.For(secretFile).Seal(nil, text, nil)}
	}
	if err := raftlog.WriteObject(d.ring(), stored); err != nil {
		return fmt.Errorf("store cluster secret: %w", err)
	}
	return nil
}

// rewriteSecrets encrypts or decrypts the stored set for Rekey. It changes nothing if the master
// key is wrong.
func (d *directory) rewriteRing(master *seal.Key, sealed bool) error {
	if _, err := os.Stat(d.ring()); err != nil || master == nil {
		return nil //nolint:nilerr // nothing to rewrite
	}
	key, err := raftlog.OpenKey(d.raft(), master)
	if err != nil {
		return nil //nolint:nilerr // raftlog.Rekey reports the error
	}
	r, is, err := d.readRing(key)
	if err != nil || is == sealed {
		return err
	}
	if !sealed {
		key = nil
	}
	if err := d.writeRing(r, key); err != nil {
		return err
	}
	return durable.SameOwner(d.ring(), filepath.Join(d.path, lockFile))
}
