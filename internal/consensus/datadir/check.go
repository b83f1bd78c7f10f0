package datadir

import (
	"errors"
	"fmt"

	"github.com/holdfast/holdfast/internal/consensus/raftlog"
	"github.com/holdfast/holdfast/internal/sys/durable"
)

// Check validates a data directory as Open does, but without locking or modifying it, and without
// reading the log or snapshots. It is safe to call while a node is running.
func Check(opts *Options) error {
	if err := durable.CheckDir(opts.Dir); err != nil {
		return fmt.Errorf("data directory: %w", err)
	}
	master, err := readKey(opts.EncryptionKeyFile)
	if err != nil {
		return err
	}
	s := newDir(opts)
	s.dir = &directory{path: opts.Dir}
	if id, err := s.dir.loadIdentity(); err == nil && id.Left { // Open would clear the directory
		return opts.checkSecret(&Identity{})
	}
	id, err := s.dir.readIdentity(opts)
	if err != nil {
		return err
	}
	s.identity.Store(&id)
	if s.key, err = raftlog.StoredKey(s.dir.raftPath(), master); err != nil {
		return err
	}
	var stored *SecretSet
	if id.Stage != StageEmpty {
		stored, _, err = s.dir.readSecrets(s.key)
	}
	if stored == nil && err == nil {
		err = opts.checkSecret(&id)
	}
	return errors.Join(err, s.checkPeers(), s.checkFiles())
}

// checkSecret validates the configured secret of a node that has no stored secret.
func (c *Options) checkSecret(id *Identity) error {
	switch {
	case len(c.Secret) > MaxSecretBytes:
		return fmt.Errorf("cluster secret is too long: %d bytes, maximum %d",
			len(c.Secret), MaxSecretBytes)
	case c.Secret != "" || c.Password != "":
	case c.listed() || c.Join || c.Discover || c.Together || len(id.Peers) > 1:
		return errNoSecret
	}
	return nil
}
