package cluster

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/raftlog"
	"github.com/holdfast/holdfast/internal/security/seal"
	"github.com/holdfast/holdfast/internal/sys/durable"
)

// storage is what lies in the data directory: the identity of the node, the secret between
// nodes, and what raft stores.
type storage struct {
	*host

	dir      *directory
	key      *seal.Key // of the files, nil for plain text
	identity atomic.Pointer[identity]
	secrets  *keyring
	disk     *hookedStore // below logs
	logs     *raftlog.Log
	stable   *raftlog.Stable
	snaps    *raftlog.Snapshots
}

// open takes the directory and opens the files of a node that is about to run. It calls recall as
// soon as term and vote can be read. If it fails, close must still be called.
func (s *storage) open(log *raftlog.Config, recall func() error) error {
	err := s.take()
	if err == nil {
		s.secrets, err = openKeyring(s)
	}
	if err != nil {
		return err
	}
	if err := errors.Join(s.checkPeers(), s.checkFiles()); err != nil {
		return err
	}
	if err := s.openFiles(log, recall); err != nil {
		return err
	}
	if err := errors.Join(s.completeRecovery(), s.syncNames()); err != nil {
		return err
	}
	return s.checkState()
}

// take locks the directory, and reads the identity in it and the key of the files.
func (s *storage) take() error {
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
	id, err := s.dir.readIdentity(&s.cfg)
	s.identity.Store(&id)
	if err != nil {
		return err
	}
	return s.openKey()
}

func (s *storage) openFiles(log *raftlog.Config, recall func() error) error {
	var err error
	if s.stable, err = raftlog.OpenStable(s.dir.raft(), s.key, log.Fail); err != nil {
		return fmt.Errorf("term and vote: %w", err)
	}
	if err := recall(); err != nil {
		return err
	}
	if s.snaps, err = raftlog.OpenSnapshots(s.dir.raft(), s.key, s.hclog); err != nil {
		return err
	}
	size := sizeSegments(s.cfg.Space.volumeOf(s.dir.raft()))
	openLog := func() (raftlog.Store, error) {
		return raftlog.OpenStore(s.cfg.Log.Store, s.dir.raft(), size, s.key, s.hclog.ResetNamed(storeLog))
	}
	disk, err := openLog()
	if err != nil && s.forgetLost() {
		disk, err = openLog()
	}
	if err != nil {
		return fmt.Errorf("log: %w", err)
	}
	s.disk = &hookedStore{disk, &s.hooks}
	s.logs = raftlog.New(s.disk, *log)
	return nil
}

// raftStarts says that raft's goroutines may call the stores from now on. Then a failure ends the
// goroutine that sees it, because raft would panic.
func (s *storage) raftStarts() {
	s.logs.Start()
	s.stable.Start()
}

func (s *storage) close() error {
	var errs []error
	if s.logs != nil {
		errs = append(errs, s.logs.Close())
	}
	if s.stable != nil {
		errs = append(errs, s.stable.Close())
	}
	if s.dir != nil {
		errs = append(errs, s.dir.release())
	}
	return errors.Join(errs...)
}

// hookedStore is the log on disk, with what tests do to appends.
type hookedStore struct {
	raftlog.Store
	hooks *hooks
}

// StoreLogs appends entries.
func (s *hookedStore) StoreLogs(entries []*raft.Log) error {
	if err := s.hooks.beforeAppend(); err != nil {
		return err
	}
	if err := s.Store.StoreLogs(entries); err != nil {
		return err
	}
	return s.hooks.afterAppend()
}

// syncNames syncs the directories in which files were made. The stores sync their files, but not
// all of them the directories: after a crash of the machine a vote could be gone together with its
// file.
func (s *storage) syncNames() error {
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

// storeError says that this node's own directory cannot be written.
type storeError struct{ err error }

func (e *storeError) Error() string { return e.err.Error() }

func (e *storeError) Unwrap() error { return e.err }

// update changes the identity and stores it. For one goroutine at a time: formation, then settle.
func (s *storage) update(change func(id *identity)) error {
	id := *s.identity.Load()
	change(&id)
	if err := s.dir.writeIdentity(id); err != nil {
		return &storeError{err}
	}
	s.identity.Store(&id)
	return nil
}

// clusterID is the cluster this node belongs to, "" if there is none yet.
func (s *storage) clusterID() string {
	if id := s.identity.Load(); id.entered() {
		return id.ClusterID
	}
	return ""
}

// checkPeers compares the list of peers with the one that has formed the cluster. Changing the list
// adds and removes no nodes. A cluster of one that looked like one of several would keep every
// write to itself.
func (s *storage) checkPeers() error {
	id := s.identity.Load()
	if id.Stage != stageFormed || id.Joined > 0 || !s.cfg.listed() {
		return nil
	}
	now := s.cfg.sortedPeers()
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
func (s *storage) checkFiles() error {
	if s.identity.Load().Stage != stageFormed {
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

func (s *storage) lost(what string) error {
	return fmt.Errorf("%s says that this node is part of a cluster, but its %s in %s is gone; restore it, or empty the whole directory",
		identityFile, what, s.dir.raft())
}

// checkState refuses a directory whose parts do not belong together.
func (s *storage) checkState() error {
	last, err := s.logs.LastIndex()
	if err != nil {
		return fmt.Errorf("look for raft's state: %w", err)
	}
	snapshots, err := s.snaps.List()
	if err != nil {
		return fmt.Errorf("look for raft's state: %w", err)
	}
	logged := last > 0 || len(snapshots) > 0
	voted, candidate := s.stable.Vote()
	switch stage := s.identity.Load().Stage; {
	case candidate != "" && !validID(candidate):
		return fmt.Errorf("%w: the vote is for %q", raftlog.ErrDamaged, candidate)
	case stage == stageFormed && s.stable.Term() == 0:
		return s.lost("term and vote")
	case stage == stageFormed && !logged:
		return s.lost("log")
	case stage == stageEmpty && (logged || voted > 0): // a term alone is of a join that was interrupted
		return fmt.Errorf("%s is gone, but raft's files in %s are there; restore it", identityFile, s.dir.raft())
	}
	return nil
}
