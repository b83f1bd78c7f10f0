package cluster

import (
	"errors"
	"fmt"

	"github.com/holdfast/holdfast/internal/consensus/raftlog"
	"github.com/holdfast/holdfast/internal/sys/durable"
)

// Check runs the validation of Open on the configuration and the data directory. It neither locks
// nor changes the directory, and does not read the log or the snapshots, so it is safe while a node
// runs there. FSM and Source may be nil.
func Check(cfg Config) error {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return err
	}
	if err := durable.CheckDir(cfg.Dir); err != nil {
		return fmt.Errorf("data directory: %w", err)
	}
	master, err := readKey(cfg.EncryptionKeyFile)
	if err != nil {
		return err
	}
	s := &storage{host: &host{cfg: cfg, log: cfg.Logger}, dir: &directory{path: cfg.Dir}}
	if id, err := s.dir.stored(); err == nil && id.Left { // Open empties the directory
		return cfg.checkSecret(&identity{})
	}
	id, err := s.dir.readIdentity(&cfg)
	if err != nil {
		return err
	}
	s.identity.Store(&id)
	if s.key, err = raftlog.StoredKey(s.dir.raft(), master); err != nil {
		return err
	}
	var stored *ring
	if id.Stage != stageEmpty {
		stored, _, err = s.dir.readRing(s.key)
	}
	if stored == nil && err == nil {
		err = cfg.checkSecret(&id)
	}
	return errors.Join(err, s.checkPeers(), s.checkFiles())
}

// checkSecret checks the configured secret of a node whose directory has none.
func (c *Config) checkSecret(id *identity) error {
	switch {
	case len(c.Secret) > maxSecret:
		return fmt.Errorf("the secret between nodes has %d bytes, at most %d are possible",
			len(c.Secret), maxSecret)
	case c.Secret != "" || c.Password != "":
	case c.listed() || c.joins() || c.Together || len(id.Peers) > 1:
		return errSecret
	}
	return nil
}
