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

type sealedSecrets struct {
	Format int    `json:"format"`
	Sealed []byte `json:"sealed"`
}

func (d *directory) secretPath() string { return filepath.Join(d.path, secretFile) }

// readSecrets returns the stored secret set (nil if there is none) and whether it is encrypted. key
// is the data encryption key, or nil if encryption is disabled.
func (d *directory) readSecrets(key *seal.Key) (r *SecretSet, sealed bool, err error) {
	var stored struct {
		SecretSet
		Sealed []byte `json:"sealed"`
	}
	err = raftlog.ReadObject(d.secretPath(), secretFormat, &stored)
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
		var data []byte
		if data, err = key.For(secretFile).Open(stored.Sealed, nil); err == nil {
			r, err = ParseSecretSet(data)
		}
	}
	if err != nil {
		return nil, false, fmt.Errorf("%s: %w", d.secretPath(), err)
	}
	return r, stored.Sealed != nil, nil
}

// ParseSecretSet decodes and validates a JSON-encoded set.
func ParseSecretSet(data []byte) (*SecretSet, error) {
	r := new(SecretSet)
	if err := json.Unmarshal(data, r); err != nil {
		return nil, fmt.Errorf("%w: %w", raftlog.ErrCorrupt, err)
	}
	return r, r.check()
}

func (d *directory) writeSecrets(r *SecretSet, key *seal.Key) error {
	if d == nil {
		return nil
	}
	var stored any = r
	if key != nil {
		data, err := json.Marshal(r)
		if err != nil {
			return err
		}
		stored = sealedSecrets{secretFormat, key.For(secretFile).Seal(nil, data, nil)}
	}
	if err := raftlog.WriteObject(d.secretPath(), stored); err != nil {
		return fmt.Errorf("store cluster secret: %w", err)
	}
	return nil
}

// rewriteSecrets encrypts or decrypts the stored set. It does nothing if the master key is wrong.
func (d *directory) rewriteSecrets(master *seal.Key, sealed bool) error {
	if _, err := os.Stat(d.secretPath()); err != nil || master == nil {
		return nil //nolint:nilerr // nothing to rewrite
	}
	key, err := raftlog.OpenKey(d.raftPath(), master)
	if err != nil {
		return nil //nolint:nilerr // raftlog.Rekey reports the error
	}
	r, wasSealed, err := d.readSecrets(key)
	if err != nil || wasSealed == sealed {
		return err
	}
	if !sealed {
		key = nil
	}
	if err := d.writeSecrets(r, key); err != nil {
		return err
	}
	return durable.CopyOwner(d.secretPath(), filepath.Join(d.path, lockFile))
}
