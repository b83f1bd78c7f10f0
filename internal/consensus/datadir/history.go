package datadir

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"
	"golang.org/x/sys/unix"

	"github.com/holdfast/holdfast/internal/consensus/loglimit"
	"github.com/holdfast/holdfast/internal/consensus/raftlog"
)

// History is the past of a node that does not run: the snapshots and the log in its data directory,
// or in a copy of it. The directory is only read.
type History struct {
	*raftlog.History
	Cluster string // its id

	lock *os.File // nil if a copy has none
}

// ErrNoNode is a directory that is not the data directory of a node.
var ErrNoNode = errors.New("no node of a cluster")

// OpenHistory opens the data directory dir. keyFile has the master key, "" if the files are in plain
// text. While the history is open the node cannot start. Close must be called in the end.
func OpenHistory(dir, keyFile string, log *slog.Logger) (*History, error) {
	id, err := (&directory{path: dir}).stored()
	if errors.Is(err, fs.ErrNotExist) || err == nil && !id.HasCluster() {
		return nil, fmt.Errorf("%s holds %w", dir, ErrNoNode)
	}
	if err != nil {
		return nil, err
	}
	master, err := readKey(keyFile)
	if err != nil {
		return nil, err
	}
	h := &History{Cluster: id.ClusterID}
	if h.lock, err = lockForReading(dir); err != nil {
		return nil, err
	}
	h.History, err = raftlog.OpenHistory(id.LogStore, filepath.Join(dir, raftDir), master, loglimit.Raft(cmp.Or(log, slog.New(slog.DiscardHandler))))
	if err != nil {
		return nil, errors.Join(err, h.unlock())
	}
	return h, nil
}

// lockForReading keeps a node from starting in a directory. It refuses one that a node uses.
func lockForReading(dir string) (*os.File, error) {
	f, err := os.Open(filepath.Join(dir, lockFile)) //nolint:gosec // the caller's directory
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil //nolint:nilnil // a copy needs no lock
	}
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_SH|unix.LOCK_NB); err != nil {
		_ = f.Close() // the reason to fail is the lock
		return nil, fmt.Errorf("%s is in use by a node that runs: stop it, or use a copy of the directory", dir)
	}
	return f, nil
}

func (h *History) unlock() error {
	if h.lock == nil {
		return nil
	}
	return h.lock.Close()
}

// Close closes the files.
func (h *History) Close() error { return errors.Join(h.History.Close(), h.unlock()) }

// Beginning is the state with which a new cluster begins.
type Beginning struct {
	Cluster     string // the id of the cluster that had the state
	Index, Term uint64 // of its last entry
	Write       func(to io.Writer) error
}

// Begin makes the data directory of a node that is a cluster of its own and has a state already. The
// directory must be empty or missing. As after Recover, the cluster's id has a new incarnation, so
// that no node of the old cluster can connect. After an error the directory must be emptied.
func Begin(cfg *Options, b *Beginning) (err error) {
	if entries, err := os.ReadDir(cfg.Dir); err == nil && len(entries) > 0 {
		return fmt.Errorf("%s is not empty: name a new directory", cfg.Dir)
	}
	s := newDir(cfg)
	defer func() { err = errors.Join(err, s.Close()) }()
	if err := s.take(); err != nil {
		return err
	}
	if err := s.openFiles(&raftlog.Config{Fail: func(error) {}}, nil); err != nil { // errors are returned too
		return err
	}
	only := raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(cfg.NodeID), Address: raft.ServerAddress(s.cfg.ownPeer().Addr)}}}
	_, trans := raft.NewInmemTransport("") // it encodes addresses as the one between nodes does
	sink, err := s.Snapshots.Create(1, b.Index, b.Term, only, b.Index, trans)
	if err != nil {
		return fmt.Errorf("snapshot: %w", err)
	}
	if err := b.Write(sink); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	if err := errors.Join(sink.Close(), s.syncNames()); err != nil {
		return err
	}
	id := *s.identity.Load()
	id.Stage = StageFormed
	s.identity.Store(&id) // the next step stores it
	_, err = s.beginAgain(&Recovery{Cluster: b.Cluster, Index: b.Index, Term: b.Term})
	return err
}
