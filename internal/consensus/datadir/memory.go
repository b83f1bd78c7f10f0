package datadir

import "github.com/holdfast/holdfast/internal/consensus/raftlog"

// OpenMemory is like Open, but returns an empty Dir that keeps everything in memory and accesses no
// file. opts.Dir and opts.Password are ignored, and opts.Space must be zero. onStable must not be
// nil.
func OpenMemory(opts *Options, log *raftlog.Config, onStable func(*raftlog.Stable) error) (*Dir, error) {
	s := newDir(opts)
	s.identity.Store(&Identity{NodeID: opts.NodeID, Stage: StageEmpty})
	s.Secrets = &Keyring{opts: opts, log: s.log, store: s}
	var secrets SecretSet
	if opts.Secret != "" {
		secrets = SecretSet{Format: secretFormat, Secrets: [][]byte{[]byte(opts.Secret)}}
	}
	s.Secrets.activate(secrets)
	s.Disk, s.Stable, s.Snapshots = raftlog.MemoryStore(), raftlog.MemoryStable(), raftlog.MemorySnapshots()
	s.Logs = raftlog.New(s.Disk, *log)
	return s, onStable(s.Stable)
}
