package datadir

import (
	"errors"
	"fmt"

	"github.com/holdfast/holdfast/internal/consensus/raftlog"
	"github.com/holdfast/holdfast/internal/sys/durable"
)

// Check runs the validation of Open on the configuration and the data directory. It neither locks
// nor changes the directory, and does not read the log or the snapshots, so it is safe while a node
// runs there. FSM and Source may be nil.
func Check(cfg *Options) error {
	if err := durable.CheckDir(cfg.Dir); err != nil {
		return fmt.Errorf("data directory: %w", err)
	}
	master, err := readKey(cfg.EncryptionKeyFile)
	if err != nil {
		return err
	}
	s := newDir(cfg)
	s.dir = &directory{path: cfg.Dir}
	if id, err := s.dir.stored(); err == nil && id.Left { // Open empties the directory
		return cfg.checkSecret(&Identity{})
	}
	id, err := s.dir.readIdentity(cfg)
	if err != nil {
		return err
	}
	s.identity.Store(&id)
	if s.key, err = raftlog.StoredKey(s.dir.raft(), master); err != nil {
		return err
	}
	var stored *SecretSet
	if id.Stage != StageEmpty {
		stored, _, err = s.dir.readRing(s.key)
	}
	if stored == nil && err == nil {
		err = cfg.checkSecret(&id)
	}
	return errors.Join(err, s.checkPeers(), s.checkFiles())
}

// checkSecret checks the configured secret of a node whose directory has none.
func (c *Options) checkSecret(id *Identity) error {
	switch {
	case len(c.Secret) > MaxSecretBytes:
		return fmt.Errorf("the secret between nodes has %d bytes, at most %d are possible",
			len(c.Secret), MaxSecretBytes)
	case c.Secret != "" || c.Password != "":
	case c.listed() || c.Join || c.Discover || c.Together || len(id.Peers) > 1:
		return errSecret
	}
	return nil
}
