package raftlog

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/security/seal"
	"github.com/holdfast/holdfast/internal/sys/durable"
)

// Snapshots are raft's snapshots, each in a directory of its own. They correct two things in the
// store of raft v1.7.3: the remains of a snapshot that failed are removed, and the description of a
// snapshot, with the members and the place in the log, has a checksum too. The contents can be
// encrypted. Snapshots are safe for concurrent use.
type Snapshots struct {
	*raft.FileSnapshotStore
	// Keep says how many snapshots to keep of a list, the newest first; nil keeps two. It is set before
	// the first snapshot is made, and called after each.
	Keep func(list []*raft.SnapshotMeta) int

	dir     string
	key     *seal.Key   // nil for plain text
	stopped atomic.Bool // see Stop

	mu     sync.Mutex     // held until a new snapshot's name is in inUse
	inUse  map[string]int // by name: 1 while it is written, and 1 for each reader
	opened string         // the snapshot that was opened last
}

// MinSnapshots is how many snapshots a node needs for itself. If the newest one is damaged, it uses
// the other one.
const MinSnapshots = 2

// OpenSnapshots opens the snapshots in raft's directory. They are encrypted with key, which OpenKey
// has returned.
func OpenSnapshots(raftDir string, key *seal.Key, log hclog.Logger) (*Snapshots, error) {
	store, err := raft.NewFileSnapshotStoreWithLogger(raftDir, math.MaxInt, log) // prune removes them
	if err != nil {
		return nil, fmt.Errorf("snapshots: %w", err)
	}
	s := &Snapshots{FileSnapshotStore: store, dir: filepath.Join(raftDir, snapshotDir), inUse: map[string]int{}}
	if key != nil {
		s.key = key.For(forSnapshots)
	}
	_, err = durable.Restrict(s.dir) // raft has made it
	return s, errors.Join(err, checkDescriptions(s.dir))
}

// Create begins a snapshot.
func (s *Snapshots) Create(version raft.SnapshotVersion, index, term uint64, //nolint:revive // raft's interface
	c raft.Configuration, configIndex uint64, trans raft.Transport,
) (raft.SnapshotSink, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	sink, err := s.FileSnapshotStore.Create(version, index, term, c, configIndex, trans)
	if err != nil {
		return nil, errors.Join(err, s.clean())
	}
	s.inUse[sink.ID()]++
	begun := &snapshotSink{SnapshotSink: sink, store: s}
	begun.end = sync.OnceValue(func() error { return errors.Join(begun.steady.Close(), s.ended(sink.ID())) })
	path := filepath.Join(s.dir, sink.ID()+unfinishedSuffix)
	begun.steady.Path = filepath.Join(path, contentsFile)
	if _, err := durable.Restrict(path); err != nil {
		delete(s.inUse, sink.ID())
		return nil, errors.Join(err, sink.Cancel())
	}
	if s.key != nil {
		begun.sealed = s.key.Writer(sink, contextOf(&raft.SnapshotMeta{
			ID: sink.ID(), Index: index, Term: term, Configuration: c, ConfigurationIndex: configIndex,
		}))
	}
	return begun, nil
}

// errStopped is why a snapshot is not finished.
var errStopped = errors.New("the node stops")

// Stop has the snapshots that are being written fail at their next write. raft ends only when they have ended,
// and the next process makes others.
func (s *Snapshots) Stop() { s.stopped.Store(true) }

// clean removes the remains of snapshots that are in use no more. The lock is held.
func (s *Snapshots) clean() error {
	if s.stopped.Load() {
		return removeUnfinished(s.dir, s.inUse, os.RemoveAll) // nothing waits for the disk any more
	}
	return removeUnfinished(s.dir, s.inUse, durable.Remove)
}

// contextOf is what an encrypted snapshot belongs to. It cannot be read with another description.
func contextOf(m *raft.SnapshotMeta) []byte {
	text := fmt.Appendf(nil, "%s %d %d %d ", m.ID, m.Index, m.Term, m.ConfigurationIndex)
	return append(text, raft.EncodeConfiguration(m.Configuration)...)
}

// Open returns the description and the contents of a snapshot. They can be read to the end even if the
// snapshot is removed meanwhile.
func (s *Snapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	s.mu.Lock()
	s.opened = id
	s.inUse[id]++
	s.mu.Unlock()
	m, from, err := s.FileSnapshotStore.Open(id)
	if err != nil {
		return nil, nil, errors.Join(err, s.ended(id))
	}
	if s.key != nil {
		m.Size = seal.PlainSize(m.Size) // raft sends so many bytes
		from = s.plain(m, from)
	}
	return m, &reader{ReadCloser: from, store: s, meta: m, end: sync.OnceValue(func() error { return s.ended(id) })}, nil
}

// reader reads a snapshot.
type reader struct {
	io.ReadCloser
	store *Snapshots
	meta  *raft.SnapshotMeta
	end   func() error // has an effect once
}

// Reopen returns a second reader of the same snapshot, from its beginning. The caller closes it.
func (r *reader) Reopen() (io.ReadCloser, error) { return r.store.Peek(r.meta) }

// Close ends the reading. raft calls it after a state machine has; that is an error and changes nothing.
func (r *reader) Close() error { return errors.Join(r.ReadCloser.Close(), r.end()) }

// plain decrypts the contents of a snapshot.
func (s *Snapshots) plain(m *raft.SnapshotMeta, from io.ReadCloser) io.ReadCloser {
	return struct {
		io.Reader
		io.Closer
	}{s.key.Reader(from, contextOf(m)), from}
}

// Peek returns the contents of a snapshot of the list. Open first reads and checks all of them; Peek is
// for who needs only the beginning, and can check that.
func (s *Snapshots) Peek(m *raft.SnapshotMeta) (io.ReadCloser, error) {
	f, err := os.Open(filepath.Join(s.dir, m.ID, contentsFile))
	if err != nil || s.key == nil {
		return f, err
	}
	return s.plain(m, f), nil
}

// OpenNewest returns the description and the contents of the newest snapshot. The description is nil if
// there is none.
func (s *Snapshots) OpenNewest() (*raft.SnapshotMeta, io.ReadCloser, error) {
	list, err := s.List()
	if err != nil || len(list) == 0 {
		return nil, nil, err
	}
	return s.Open(list[0].ID)
}

// OpenPast opens the newest snapshot from before an entry, or else the oldest one. A log that begins with
// the entry first must lead on from it. The description is nil if there is none: if first is 1, the log
// leads on from the empty state.
func (s *Snapshots) OpenPast(index, first uint64) (*raft.SnapshotMeta, io.ReadCloser, error) {
	list, err := s.List()
	if err != nil {
		return nil, nil, err
	}
	at := -1
	for at+1 < len(list) && list[at+1].Index+1 >= first && (at < 0 || list[at].Index >= index) {
		at++
	}
	if at < 0 || first == 1 && list[at].Index >= index {
		return nil, nil, nil
	}
	return s.Open(list[at].ID)
}

// ended says that a snapshot is not written any more, or that one reader has ended. It removes the remains
// of snapshots that are in use no more.
func (s *Snapshots) ended(name string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.inUse[name]--; s.inUse[name] == 0 {
		delete(s.inUse, name)
	}
	return s.clean()
}

// RemoveOld removes all but the newest snapshot.
func (s *Snapshots) RemoveOld() error {
	return s.removeBehind(func([]*raft.SnapshotMeta) int { return 1 })
}

// removeBehind removes all snapshots but the newest ones; keep says how many of a list.
func (s *Snapshots) removeBehind(keep func(list []*raft.SnapshotMeta) int) error {
	list, err := s.List()
	if err != nil {
		return nil //nolint:nilerr // it shows when raft needs the snapshot
	}
	return s.remove(list[min(keep(list), len(list)):])
}

// remove removes snapshots. One that is being read goes when its last reader ends. Others may have removed
// some of the list already: a new snapshot and a disk that is low have the same ones removed.
func (s *Snapshots) remove(list []*raft.SnapshotMeta) (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range list {
		path := filepath.Join(s.dir, m.ID)
		if bad := os.Rename(path, path+unfinishedSuffix); !errors.Is(bad, fs.ErrNotExist) { // raft ignores this name
			err = errors.Join(err, bad)
		}
	}
	return errors.Join(err, s.clean())
}

// RemoveNewer removes the snapshots of a list that are newer than the one that was opened last, and
// returns their names. Raft opens the newest one first when it starts, and an older one only if that is
// damaged.
func (s *Snapshots) RemoveNewer(list []*raft.SnapshotMeta) (names []string, err error) {
	s.mu.Lock()
	begun := s.opened
	s.mu.Unlock()
	at := slices.IndexFunc(list, func(m *raft.SnapshotMeta) bool { return m.ID == begun })
	if at <= 0 {
		return nil, nil
	}
	for _, m := range list[:at] {
		names = append(names, m.ID)
	}
	return names, s.remove(list[:at])
}

// RemoveFrom removes the snapshots that hold an entry.
func (s *Snapshots) RemoveFrom(index uint64) error {
	list, err := s.List()
	if err != nil {
		return err
	}
	return s.remove(slices.DeleteFunc(list, func(m *raft.SnapshotMeta) bool { return m.Index < index }))
}

// prune removes the snapshots that are not needed any more.
func (s *Snapshots) prune() error {
	if s.Keep != nil {
		return s.removeBehind(s.Keep)
	}
	return s.removeBehind(func([]*raft.SnapshotMeta) int { return MinSnapshots })
}

// snapshotSink is a snapshot that is being written.
type snapshotSink struct {
	raft.SnapshotSink
	store  *Snapshots
	sealed *seal.Writer // encrypts; nil for plain text
	steady durable.Steady
	pruned bool         // Close has removed older snapshots
	end    func() error // has an effect once
}

// Write appends to the snapshot.
func (s *snapshotSink) Write(p []byte) (int, error) {
	if s.store.stopped.Load() {
		return 0, errStopped
	}
	defer s.steady.Wrote(len(p))
	if s.sealed != nil {
		return s.sealed.Write(p)
	}
	return s.SnapshotSink.Write(p)
}

// Close finishes the snapshot. It may be called again.
func (s *snapshotSink) Close() error {
	if s.sealed != nil {
		if err := s.sealed.Close(); err != nil {
			return errors.Join(err, s.Cancel())
		}
	}
	err := s.SnapshotSink.Close()
	if err == nil {
		err = signDescription(filepath.Join(s.store.dir, s.ID()))
		if errors.Is(err, fs.ErrNotExist) {
			err = nil // newer ones have replaced it already
		}
	}
	if err == nil && !s.pruned {
		s.pruned = true
		err = s.store.prune()
	}
	return errors.Join(err, s.end())
}

// Cancel gives the snapshot up.
func (s *snapshotSink) Cancel() error {
	return errors.Join(s.SnapshotSink.Cancel(), s.end())
}

// Raft's names for the files of a snapshot. One without a description was being removed.
const (
	descriptionFile = "meta.json"
	contentsFile    = "state.bin"
)

// snapshotName matches the directories that raft makes. It writes a snapshot under the longer name.
var snapshotName = regexp.MustCompile(`^\d+-\d+-\d+(\.tmp)?$`)

// removeUnfinished removes the incomplete snapshots in dir, except those in use.
func removeUnfinished(dir string, inUse map[string]int, remove func(path string) error) error {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, e := range entries {
		name, unfinished := strings.CutSuffix(e.Name(), unfinishedSuffix)
		if !snapshotName.MatchString(e.Name()) || inUse[name] > 0 {
			continue
		}
		path := filepath.Join(dir, e.Name())
		if !unfinished {
			_, bad := os.Stat(filepath.Join(path, descriptionFile))
			unfinished = errors.Is(bad, fs.ErrNotExist)
		}
		if unfinished {
			err = errors.Join(err, remove(path))
		}
	}
	return err
}
