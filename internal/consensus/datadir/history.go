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

// History gives read-only access to a stopped node's snapshots and log, or to a copy of them.
type History struct {
	*raftlog.History
	Cluster string

	lock *os.File // nil if the directory has no lock file
}

// ErrNoNode indicates that a directory is not the data directory of a cluster member.
var ErrNoNode = errors.New("no cluster member data")

// OpenHistory opens the data directory dir. keyFile is the path of the master key, or "" if the
// files are not encrypted. The node cannot start until the History is closed.
func OpenHistory(d raftlog.Driver, dir, keyFile string, log *slog.Logger) (*History, error) {
	id, err := (&directory{path: dir}).loadIdentity()
	if errors.Is(err, fs.ErrNotExist) || err == nil && !id.HasCluster() {
		return nil, fmt.Errorf("%s contains %w", dir, ErrNoNode)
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
	h.History, err = raftlog.OpenHistory(d, id.LogStore, filepath.Join(dir, raftDir), master, loglimit.Raft(cmp.Or(log, slog.New(slog.DiscardHandler))))
	if err != nil {
		return nil, errors.Join(err, h.unlock())
	}
	return h, nil
}

// lockForReading takes a shared lock that prevents a node from starting in dir. It fails if a node
// is running there.
func lockForReading(dir string) (*os.File, error) {
	f, err := os.Open(filepath.Join(dir, lockFile)) //nolint:gosec // the caller's directory
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil //nolint:nilnil // a copy needs no lock
	}
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_SH|unix.LOCK_NB); err != nil {
		_ = f.Close() // the lock error matters more
		return nil, fmt.Errorf("%s is in use by a running node: stop the node or use a copy of the directory", dir)
	}
	return f, nil
}

func (h *History) unlock() error {
	if h.lock == nil {
		return nil
	}
	return unlockAndClose(h.lock)
}

// Close closes the files and releases the lock.
func (h *History) Close() error { return errors.Join(h.History.Close(), h.unlock()) }

// InitialState is the snapshot from which a restored cluster starts.
type InitialState struct {
	Cluster     string // ID of the original cluster
	Index, Term uint64 // index and term of the last entry in the snapshot
	Write       func(to io.Writer) error
}

// Create creates a data directory for a single-node cluster that starts from the given state. The
// directory must be empty or missing. After an error, the caller must empty it. As with Recover,
// the cluster ID gets a new incarnation, so that the original cluster's nodes cannot connect.
func Create(opts *Options, b *InitialState) (err error) {
	if entries, err := os.ReadDir(opts.Dir); err == nil && len(entries) > 0 {
		return fmt.Errorf("%s is not empty: specify a new directory", opts.Dir)
	}
	s := newDir(opts)
	defer func() { err = errors.Join(err, s.Close()) }()
	if err := s.lock(); err != nil {
		return err
	}
	// Fail can be a no-op, because the stores also return their errors.
	if err := s.openFiles(&raftlog.Config{Fail: func(error) {}}, nil); err != nil {
		return err
	}
	only := raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(opts.NodeID), Address: raft.ServerAddress(s.opts.ownPeer().Addr)}}}
	_, trans := raft.NewInmemTransport("") // encodes addresses like the network transport
	sink, err := s.Snapshots.Create(1, b.Index, b.Term, only, b.Index, trans)
	if err != nil {
		return fmt.Errorf("snapshot: %w", err)
	}
	if err := b.Write(sink); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	if err := errors.Join(sink.Close(), s.syncDirs()); err != nil {
		return err
	}
	id := *s.identity.Load()
	id.Stage = StageFormed
	s.identity.Store(&id) // persisted by startIncarnation
	_, err = s.startIncarnation(&Recovery{Cluster: b.Cluster, Index: b.Index, Term: b.Term})
	return err
}
