// Package datadir manages a node's data directory: its lock, identity and cluster secret, the Raft
// stores, and free disk space. It does not run Raft, so offline tools use it to inspect, recover,
// restore and rekey the directory of a stopped node.
package datadir

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/loglimit"
	"github.com/holdfast/holdfast/internal/consensus/peerconn"
	"github.com/holdfast/holdfast/internal/consensus/raftlog"
	"github.com/holdfast/holdfast/internal/security/seal"
	"github.com/holdfast/holdfast/internal/sys/durable"
)

// Options describes the node that owns a data directory.
type Options struct {
	Dir    string
	NodeID string
	Addr   string // advertised Raft address; "" if unknown

	Peers    []Peer // static peer list including this node, sorted by ID; may be empty
	Join     bool   // the node is configured with addresses of a cluster to join
	Discover bool   // the node discovers the cluster to join at run time
	Together bool   // the node bootstraps a cluster only together with a second node

	Secret            string // configured cluster secret; a stored one takes precedence
	Password          string // the initial secret is derived from it if Secret is empty
	EncryptionKeyFile string // master key file; "" for no encryption at rest

	LogStore   string // raftlog.WAL or raftlog.Bolt
	Space      SpaceConfig
	FSM        raft.FSM               // used only to restore snapshots
	CheckEntry func(cmd []byte) error // raftlog.Config.Check for Recover; may be nil
	Logger     *slog.Logger

	// WrapStore and AdjustFree inject faults into the log store and the measured free space. Both may be
	// nil.
	WrapStore  func(raftlog.Store) raftlog.Store
	AdjustFree func(bytes int64) int64
}

// listed reports whether the initial members are configured statically.
func (o *Options) listed() bool { return len(o.Peers) > 1 }

// ownPeer returns this node's entry in a Raft configuration, which requires a non-empty address.
func (o *Options) ownPeer() Peer { return Peer{o.NodeID, cmp.Or(o.Addr, o.NodeID)} }

// Dir is an open, locked data directory.
type Dir struct {
	Secrets   *Keyring
	Disk      raftlog.Store // the on-disk store underlying Logs
	Logs      *raftlog.Log
	Stable    *raftlog.Stable
	Snapshots *raftlog.Snapshots

	cfg      *Options
	log      *slog.Logger
	dir      *directory
	key      *seal.Key // data encryption key; nil without encryption at rest
	identity atomic.Pointer[Identity]
}

// Open locks, validates and opens the data directory, creating it if necessary. If onStable is not
// nil, it is called as soon as the stable store is open, before the log is read.
func Open(opts *Options, log *raftlog.Config, onStable func(*raftlog.Stable) error) (*Dir, error) {
	s := newDir(opts)
	if err := s.open(log, onStable); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

func newDir(opts *Options) *Dir { return &Dir{cfg: opts, log: opts.Logger} }

// Identity returns the node's current identity, which must not be modified.
func (s *Dir) Identity() *Identity { return s.identity.Load() }

func (s *Dir) open(log *raftlog.Config, onStable func(*raftlog.Stable) error) error {
	err := s.take()
	if err == nil {
		s.Secrets, err = openKeyring(s)
	}
	if err != nil {
		return err
	}
	if err := errors.Join(s.checkPeers(), s.checkFiles()); err != nil {
		return err
	}
	if err := s.openFiles(log, onStable); err != nil {
		return err
	}
	if err := errors.Join(s.completeRecovery(), s.syncNames()); err != nil {
		return err
	}
	return s.checkState()
}

// take locks the directory, and reads the identity in it and the key of the files.
func (s *Dir) take() error {
	var err error
	if s.dir, err = openDirectory(s.cfg.Dir); err != nil {
		return err
	}
	switch open, err := s.dir.restrict(); {
	case err != nil:
		s.log.Warn("others may be able to read the node's files", "dir", s.dir.path, "err", err)
	case open:
		s.log.Info("others could read the node's files; now only their owner can", "dir", s.dir.path)
	}
	id, err := s.dir.readIdentity(s.cfg)
	s.identity.Store(&id)
	if err != nil {
		return err
	}
	return s.openKey()
}

func (s *Dir) openFiles(log *raftlog.Config, onStable func(*raftlog.Stable) error) error {
	var err error
	if s.Stable, err = raftlog.OpenStable(s.dir.raft(), s.key, log.Fail); err != nil {
		return fmt.Errorf("term and vote: %w", err)
	}
	if onStable != nil {
		if err := onStable(s.Stable); err != nil {
			return err
		}
	}
	logger := loglimit.Raft(s.log)
	if s.Snapshots, err = raftlog.OpenSnapshots(s.dir.raft(), s.key, logger); err != nil {
		return err
	}
	size := sizeSegments(s.cfg.Space.volumeOf(s.dir.raft()))
	openLog := func() (raftlog.Store, error) {
		return raftlog.OpenStore(s.cfg.LogStore, s.dir.raft(), size, s.key, logger.ResetNamed(loglimit.LogStoreName))
	}
	disk, err := openLog()
	if err != nil && s.forgetLost() {
		disk, err = openLog()
	}
	if err != nil {
		return fmt.Errorf("log: %w", err)
	}
	if s.Disk = disk; s.cfg.WrapStore != nil {
		s.Disk = s.cfg.WrapStore(disk)
	}
	s.Logs = raftlog.New(s.Disk, *log)
	return nil
}

// Start says that raft's goroutines may call the stores from now on. Then a failure ends the
// goroutine that sees it, because raft would panic.
func (s *Dir) Start() {
	s.Logs.Start()
	s.Stable.Start()
}

// Close closes the stores and releases the lock.
func (s *Dir) Close() error {
	var errs []error
	if s.Logs != nil {
		errs = append(errs, s.Logs.Close())
	}
	if s.Stable != nil {
		errs = append(errs, s.Stable.Close())
	}
	if s.dir != nil {
		errs = append(errs, s.dir.release())
	}
	return errors.Join(errs...)
}

// syncNames syncs the directories in which files were made. The stores sync their files, but not
// all of them the directories: after a crash of the machine a vote could be gone together with its
// file.
func (s *Dir) syncNames() error {
	err := errors.Join(durable.Sync(s.dir.raft()), durable.Sync(s.dir.path))
	around := durable.Sync(filepath.Dir(s.dir.path))
	if around != nil && !errors.Is(around, fs.ErrPermission) { // that directory may not be ours
		err = errors.Join(err, around)
	}
	if err != nil {
		return fmt.Errorf("data directory: %w", err)
	}
	return nil
}

// WriteError says that this node's own directory cannot be written.
type WriteError struct{ Err error }

// Error returns the message of the underlying error.
func (e *WriteError) Error() string { return e.Err.Error() }

// Unwrap returns the underlying error.
func (e *WriteError) Unwrap() error { return e.Err }

// Update changes the identity and stores it. For one goroutine at a time: formation, then settle.
func (s *Dir) Update(change func(id *Identity)) error {
	id := *s.identity.Load()
	change(&id)
	if err := s.dir.writeIdentity(id); err != nil {
		return &WriteError{err}
	}
	s.identity.Store(&id)
	return nil
}

// ClusterID is the cluster this node belongs to, "" if there is none yet.
func (s *Dir) ClusterID() string {
	if id := s.identity.Load(); id.HasCluster() {
		return id.ClusterID
	}
	return ""
}

// checkPeers compares the list of peers with the one that has formed the cluster. Changing the list
// adds and removes no nodes. A cluster of one that looked like one of several would keep every
// write to itself.
func (s *Dir) checkPeers() error {
	id := s.identity.Load()
	if id.Stage != StageFormed || id.Joined > 0 || !s.cfg.listed() {
		return nil
	}
	now := s.cfg.Peers
	if len(id.Peers) == 1 && len(now) > 1 {
		return fmt.Errorf("%s belongs to a cluster of one node, and peers are set: start it without them, "+
			"or with an empty directory to form a new cluster", identityFile)
	}
	if !slices.EqualFunc(id.Peers, now, func(a, b Peer) bool { return a.ID == b.ID }) {
		s.log.Warn("peers names other nodes than those that have formed the cluster; this adds and removes no nodes",
			"formed_of", ids(id.Peers), "peers", ids(now))
	}
	return nil
}

// checkFiles refuses the directory of a member whose vote or log is gone, before new files are
// made: the node would vote a second time, and for candidates that lack what it has acknowledged.
func (s *Dir) checkFiles() error {
	if s.identity.Load().Stage != StageFormed {
		return nil
	}
	vote, log, err := raftlog.Found(s.dir.raft())
	switch {
	case err != nil:
		return fmt.Errorf("look for raft's state: %w", err)
	case !vote:
		return s.lost("term and vote")
	case !log:
		return s.lost("log")
	}
	return nil
}

func (s *Dir) lost(what string) error {
	return fmt.Errorf("%s says that this node is part of a cluster, but its %s in %s is gone; restore it, or empty the whole directory",
		identityFile, what, s.dir.raft())
}

// checkState refuses a directory whose parts do not belong together.
func (s *Dir) checkState() error {
	last, err := s.Logs.LastIndex()
	if err != nil {
		return fmt.Errorf("look for raft's state: %w", err)
	}
	snapshots, err := s.Snapshots.List()
	if err != nil {
		return fmt.Errorf("look for raft's state: %w", err)
	}
	logged := last > 0 || len(snapshots) > 0
	voted, candidate := s.Stable.Vote()
	switch stage := s.identity.Load().Stage; {
	case candidate != "" && !peerconn.ValidID(candidate):
		return fmt.Errorf("%w: the vote is for %q", raftlog.ErrDamaged, candidate)
	case stage == StageFormed && s.Stable.Term() == 0:
		return s.lost("term and vote")
	case stage == StageFormed && !logged:
		return s.lost("log")
	case stage == StageEmpty && (logged || voted > 0): // a term alone is of a join that was interrupted
		return fmt.Errorf("%s is gone, but raft's files in %s are there; restore it", identityFile, s.dir.raft())
	}
	return nil
}

// forgetLost gives up the past before files of the log that are gone, if the newest snapshot replaces
// them. It reports whether there were any.
func (s *Dir) forgetLost() bool {
	list, err := s.Snapshots.List()
	if err != nil || len(list) == 0 {
		return false
	}
	lost, err := raftlog.ForgetLost(s.dir.raft(), list[0].Index+1)
	if lost > 0 && err == nil {
		s.log.Warn("old files of the log are gone or damaged; the node does not need them, but the past before them cannot be restored any more", "files", lost)
	}
	return lost > 0 && err == nil
}

func ids(peers []Peer) string {
	var list []string
	for _, p := range peers {
		list = append(list, p.ID)
	}
	return strings.Join(list, " ")
}
