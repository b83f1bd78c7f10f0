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
	Together bool   // the node waits for a second node before it bootstraps a cluster

	Secret            string // configured cluster secret; a stored one takes precedence
	Password          string // used to derive the initial secret if Secret is empty
	EncryptionKeyFile string // master key file; "" for no encryption at rest

	LogDriver    raftlog.Driver
	LogStore     string // raftlog.WAL or raftlog.Bolt
	SegmentBytes int    // size of a log segment; 0 derives it from the volume
	Space        SpaceConfig
	FSM          raft.FSM               // used only to restore snapshots
	CheckEntry   func(cmd []byte) error // used by Recover as raftlog.Config.Check; may be nil
	Logger       *slog.Logger

	// WrapStore and AdjustFree are optional hooks that inject log store and free space faults.
	WrapStore  func(raftlog.Store) raftlog.Store
	AdjustFree func(bytes int64) int64
}

// listed reports whether the initial members are configured statically.
func (o *Options) listed() bool { return len(o.Peers) > 1 }

// ownPeer returns this node's entry for a Raft configuration. Raft requires a non-empty address, so
// the node ID is used as a fallback.
func (o *Options) ownPeer() Peer { return Peer{o.NodeID, cmp.Or(o.Addr, o.NodeID)} }

// Dir is an open, locked data directory.
type Dir struct {
	Secrets   *Keyring
	Disk      raftlog.Store // the on-disk store underlying Logs
	Logs      *raftlog.Log
	Stable    *raftlog.Stable
	Snapshots *raftlog.Snapshots

	opts     *Options
	log      *slog.Logger
	dir      *directory // nil after OpenMemory
	key      *seal.Key  // data encryption key; nil without encryption at rest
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

func newDir(opts *Options) *Dir { return &Dir{opts: opts, log: opts.Logger} }

// Identity returns the node's current identity, which must not be modified.
func (s *Dir) Identity() *Identity { return s.identity.Load() }

func (s *Dir) open(log *raftlog.Config, onStable func(*raftlog.Stable) error) error {
	err := s.lock()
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
	if err := errors.Join(s.completeRecovery(), s.syncDirs()); err != nil {
		return err
	}
	return s.checkState()
}

func (s *Dir) lock() error {
	var err error
	if s.dir, err = openDirectory(s.opts.Dir); err != nil {
		return err
	}
	switch open, err := s.dir.restrict(); {
	case err != nil:
		s.log.Warn("failed to restrict data directory permissions; other users may be able to read it", "dir", s.dir.path, "err", err)
	case open:
		s.log.Info("restricted data directory permissions to the owner only", "dir", s.dir.path)
	}
	id, err := s.dir.readIdentity(s.opts)
	s.identity.Store(&id)
	if err != nil {
		return err
	}
	return s.openKey()
}

func (s *Dir) openFiles(log *raftlog.Config, onStable func(*raftlog.Stable) error) error {
	var err error
	if s.Stable, err = raftlog.OpenStable(s.dir.raftPath(), s.key, log.Fail); err != nil {
		return fmt.Errorf("term and vote: %w", err)
	}
	if onStable != nil {
		if err := onStable(s.Stable); err != nil {
			return err
		}
	}
	logger := loglimit.Raft(s.log)
	if s.Snapshots, err = raftlog.OpenSnapshots(s.dir.raftPath(), s.key, logger); err != nil {
		return err
	}
	size := cmp.Or(s.opts.SegmentBytes, segmentSize(s.opts.Space.volumeOf(s.dir.raftPath())))
	openLog := func() (raftlog.Store, error) {
		return s.opts.LogDriver.Open(s.opts.LogStore, s.dir.raftPath(), size, logger.ResetNamed(loglimit.LogStoreName))
	}
	disk, err := openLog()
	if err != nil && s.dropLostSegments() {
		disk, err = openLog()
	}
	if err != nil {
		return fmt.Errorf("log: %w", err)
	}
	if s.Disk = raftlog.WithIntegrity(disk, s.key); s.opts.WrapStore != nil {
		s.Disk = s.opts.WrapStore(s.Disk)
	}
	s.Logs = raftlog.New(s.Disk, *log)
	return nil
}

// Start must be called before Raft's goroutines use the stores. From then on a store failure
// terminates the calling goroutine, because Raft would panic on the error.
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

// syncDirs fsyncs the directories that contain new files. Not all stores do so themselves, and a
// power failure could otherwise lose the file that holds the vote.
func (s *Dir) syncDirs() error {
	err := errors.Join(durable.Sync(s.dir.raftPath()), durable.Sync(s.dir.path))
	parent := durable.Sync(filepath.Dir(s.dir.path))
	if parent != nil && !errors.Is(parent, fs.ErrPermission) { // the parent may belong to another user
		err = errors.Join(err, parent)
	}
	if err != nil {
		return fmt.Errorf("data directory: %w", err)
	}
	return nil
}

// WriteError indicates a failed write to the data directory.
type WriteError struct{ Err error }

// Error returns the message of the underlying error.
func (e *WriteError) Error() string { return e.Err.Error() }

// Unwrap returns the underlying error.
func (e *WriteError) Unwrap() error { return e.Err }

// Update applies a change to a copy of the identity and persists that copy. Calls must not overlap.
func (s *Dir) Update(change func(id *Identity)) error {
	id := *s.identity.Load()
	change(&id)
	if err := s.dir.writeIdentity(id); err != nil {
		return &WriteError{err}
	}
	s.identity.Store(&id)
	return nil
}

// ClusterID returns the ID of the node's cluster, or "" if it does not belong to one yet.
func (s *Dir) ClusterID() string {
	if id := s.identity.Load(); id.HasCluster() {
		return id.ClusterID
	}
	return ""
}

// checkPeers rejects a peer list on the node that bootstrapped a single-node cluster. Editing the
// list does not change the membership, so the cluster would only appear to be replicated.
func (s *Dir) checkPeers() error {
	if id := s.identity.Load(); id.Stage == StageFormed && id.JoinIndex == 0 && len(id.Peers) == 1 && s.opts.listed() {
		return fmt.Errorf("%s belongs to a single-node cluster, but \"peers\" is set: remove that directive "+
			"or start with an empty data directory to bootstrap a new cluster", identityFile)
	}
	return nil
}

// checkFiles returns an error if a member's vote or log is missing. It must run before new files
// are created. The node could otherwise vote twice in a term, or vote for a candidate that lacks
// entries that the node has acknowledged.
func (s *Dir) checkFiles() error {
	if s.identity.Load().Stage != StageFormed {
		return nil
	}
	vote, log, err := raftlog.DetectFiles(s.dir.raftPath())
	switch {
	case err != nil:
		return fmt.Errorf("read Raft state: %w", err)
	case !vote:
		return s.missingError("term and vote")
	case !log:
		return s.missingError("log")
	}
	return nil
}

func (s *Dir) missingError(what string) error {
	return fmt.Errorf("%s lists this node as a cluster member, but its %s in %s is missing; restore the files or empty the whole data directory",
		identityFile, what, s.dir.raftPath())
}

func (s *Dir) checkState() error {
	last, err := s.Logs.LastIndex()
	if err != nil {
		return fmt.Errorf("read Raft state: %w", err)
	}
	snapshots, err := s.Snapshots.List()
	if err != nil {
		return fmt.Errorf("read Raft state: %w", err)
	}
	logged := last > 0 || len(snapshots) > 0
	voted, candidate := s.Stable.Vote()
	switch stage := s.identity.Load().Stage; {
	case candidate != "" && !peerconn.ValidID(candidate):
		return fmt.Errorf("%w: vote for invalid node ID %q", raftlog.ErrCorrupt, candidate)
	case stage == StageFormed && s.Stable.Term() == 0:
		return s.missingError("term and vote")
	case stage == StageFormed && !logged:
		return s.missingError("log")
	// An interrupted attempt to join leaves only a term, which is allowed.
	case stage == StageEmpty && (logged || voted > 0):
		return fmt.Errorf("%s is missing, but %s contains Raft state; restore the file", identityFile, s.dir.raftPath())
	}
	return nil
}

// dropLostSegments discards the retained history up to and including any missing log segments,
// provided that the newest snapshot covers them. It reports whether it discarded anything.
func (s *Dir) dropLostSegments() bool {
	list, err := s.Snapshots.List()
	if err != nil || len(list) == 0 {
		return false
	}
	lost, err := s.opts.LogDriver.DropLostSegments(s.dir.raftPath(), list[0].Index+1)
	if lost > 0 && err == nil {
		s.log.Warn("old log segments are missing or corrupt; the node can start, but point-in-time recovery to an earlier time is no longer possible", "files", lost)
	}
	return lost > 0 && err == nil
}

// Check validates a data directory as Open does, but it does not lock or modify the directory, and
// it does not read the log or snapshots. It is safe to call while a node is running.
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
	switch {
	case err != nil:
	case stored == nil:
		err = opts.checkSecret(&id)
	default:
		err = opts.checkCopy(&id, stored)
	}
	return errors.Join(err, s.checkPeers(), s.checkFiles())
}

// checkSecret validates the configured secret of a node that has no stored secret.
func (o *Options) checkSecret(id *Identity) error {
	switch {
	case len(o.Secret) > MaxSecretBytes:
		return fmt.Errorf("cluster secret is too long: %d bytes, maximum %d",
			len(o.Secret), MaxSecretBytes)
	case o.Secret != "" || o.Password != "":
	case o.listed() || o.Join || o.Discover || o.Together || len(id.Peers) > 1:
		return errNoSecret
	}
	return nil
}
