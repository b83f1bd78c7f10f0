package raftlog

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc64"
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
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/security/seal"
	"github.com/holdfast/holdfast/internal/sys/durable"
)

// Snapshots is a raft.SnapshotStore with one directory per snapshot. Unlike the hashicorp/raft
// v1.7.3 file store that it wraps, it cleans up after failed snapshots, checksums the metadata
// (configuration and log position), and optionally encrypts the contents. It is safe for concurrent
// use.
type Snapshots struct {
	raft.SnapshotStore
	// Keep returns how many snapshots to retain, given a list sorted newest first. It is called
	// after each snapshot and must be set before the first one is taken. If it is nil, the newest
	// MinSnapshots snapshots are retained.
	Keep func(list []*raft.SnapshotMeta) int
	// Pacer paces the writing and reading of snapshots. It may be nil, and must not be set while
	// the store is in use.
	Pacer *durable.Pacer

	dir     string      // "" if the snapshots are in memory; see MemorySnapshots
	key     *seal.Key   // nil for plaintext
	stopped atomic.Bool // see Stop

	mu     sync.Mutex     // held by Create until the new snapshot is in inUse
	inUse  map[string]int // number of writers and readers, by snapshot ID
	opened string         // ID of the most recently opened snapshot
}

// MinSnapshots is the minimum number of snapshots to keep. It lets a node fall back to the older
// snapshot if the newest is corrupt.
const MinSnapshots = 2

// OpenSnapshots opens the snapshot store in the Raft directory. key is the data key from OpenKey.
func OpenSnapshots(raftDir string, key *seal.Key, log hclog.Logger) (*Snapshots, error) {
	// Disable Raft's own retention limit; prune removes old snapshots instead.
	store, err := raft.NewFileSnapshotStoreWithLogger(raftDir, math.MaxInt, log)
	if err != nil {
		return nil, fmt.Errorf("snapshots: %w", err)
	}
	s := &Snapshots{SnapshotStore: store, dir: filepath.Join(raftDir, snapshotDir), inUse: map[string]int{}}
	if key != nil {
		s.key = key.For(forSnapshots)
	}
	_, err = durable.Restrict(s.dir) // created by Raft with default permissions
	return s, errors.Join(err, checkMetas(s.dir))
}

// Create starts a new snapshot.
func (s *Snapshots) Create(version raft.SnapshotVersion, index, term uint64,
	c raft.Configuration, configIndex uint64, trans raft.Transport,
) (raft.SnapshotSink, error) {
	if s.dir == "" {
		return s.SnapshotStore.Create(version, index, term, c, configIndex, trans)
	}
	// Raft names a snapshot after its index and the current millisecond. Without this delay, a
	// repeated SAVE on a fast disk could reuse the previous snapshot's name.
	time.Sleep(time.Millisecond) //nolint:forbidigo // waits for the clock itself
	s.mu.Lock()
	defer s.mu.Unlock()
	sink, err := s.SnapshotStore.Create(version, index, term, c, configIndex, trans)
	if err != nil {
		return nil, errors.Join(err, s.cleanLocked())
	}
	s.inUse[sink.ID()]++
	wrapper := &snapshotSink{SnapshotSink: sink, store: s}
	wrapper.release = sync.OnceValue(func() error { return errors.Join(wrapper.writeback.Close(), s.release(sink.ID())) })
	path := filepath.Join(s.dir, sink.ID()+UnfinishedSuffix)
	wrapper.writeback = durable.Writeback{To: sink, Path: filepath.Join(path, contentsFile), Pacer: s.Pacer}
	if _, err := durable.Restrict(path); err != nil {
		delete(s.inUse, sink.ID())
		return nil, errors.Join(err, sink.Cancel())
	}
	if s.key != nil {
		wrapper.sealed = s.key.Writer(&wrapper.writeback, associatedData(&raft.SnapshotMeta{
			ID: sink.ID(), Index: index, Term: term, Configuration: c, ConfigurationIndex: configIndex,
		}))
	}
	return wrapper, nil
}

var errStopped = errors.New("the node is shutting down")

// Stop makes the next write to any unfinished snapshot fail, so that Raft's shutdown does not have
// to wait for the snapshot.
func (s *Snapshots) Stop() { s.stopped.Store(true) }

// cleanLocked removes incomplete and deleted snapshots that are no longer in use.
func (s *Snapshots) cleanLocked() error {
	if s.stopped.Load() {
		return removeUnfinished(s.dir, s.inUse, os.RemoveAll) // no need to throttle during shutdown
	}
	return removeUnfinished(s.dir, s.inUse, durable.Remove)
}

// associatedData returns the data that binds an encrypted snapshot to its metadata.
func associatedData(m *raft.SnapshotMeta) []byte {
	data := fmt.Appendf(nil, "%s %d %d %d ", m.ID, m.Index, m.Term, m.ConfigurationIndex)
	return append(data, raft.EncodeConfiguration(m.Configuration)...)
}

// Open returns a snapshot's metadata and contents. The contents remain readable even if the
// snapshot is removed meanwhile.
func (s *Snapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if s.dir == "" {
		return s.SnapshotStore.Open(id)
	}
	s.mu.Lock()
	s.opened = id
	s.inUse[id]++
	s.mu.Unlock()
	m, from, err := s.openVerified(id)
	if err != nil {
		return nil, nil, errors.Join(err, s.release(id))
	}
	if s.key != nil {
		m.Size = seal.PlainSize(m.Size) // Raft sends exactly this many bytes
		from = s.decrypt(m, from)
	}
	return m, &reader{ReadCloser: from, store: s, meta: m, release: sync.OnceValue(func() error { return s.release(id) })}, nil
}

var errSnapshotCRC = errors.New("CRC mismatch")

// openVerified opens a snapshot's file after verifying its checksum. It replaces the Open method of
// Raft's store, which reads the whole file at full speed.
func (s *Snapshots) openVerified(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	text, err := os.ReadFile(filepath.Join(s.dir, id, metaFile)) //nolint:gosec // in the data directory
	if err != nil {
		return nil, nil, err
	}
	var meta struct {
		raft.SnapshotMeta
		CRC []byte
	}
	if err := json.Unmarshal(text, &meta); err != nil {
		return nil, nil, err
	}

	f, err := os.Open(filepath.Join(s.dir, id, contentsFile)) //nolint:gosec // in the data directory
	if err != nil {
		return nil, nil, err
	}
	sum := crc64.New(crc64.MakeTable(crc64.ECMA))
	if _, err := io.Copy(sum, durable.NewReader(f, s.Pacer)); err != nil {
		return nil, nil, errors.Join(err, f.Close())
	}
	if !bytes.Equal(sum.Sum(nil), meta.CRC) {
		return nil, nil, errors.Join(errSnapshotCRC, f.Close())
	}

	return &meta.SnapshotMeta, readCloser{durable.NewReader(f, s.Pacer), f}, nil
}

type readCloser struct {
	io.Reader
	io.Closer
}

type reader struct {
	io.ReadCloser
	store   *Snapshots
	meta    *raft.SnapshotMeta
	release func() error // idempotent
}

// Size returns the length of the contents in bytes.
func (r *reader) Size() int64 { return r.meta.Size }

// Reopen returns a new reader for the same snapshot. The caller must close it.
func (r *reader) Reopen() (io.ReadCloser, error) { return r.store.Peek(r.meta) }

// Close closes the reader. Both the FSM and Raft call it; the second call returns a harmless error.
func (r *reader) Close() error { return errors.Join(r.ReadCloser.Close(), r.release()) }

func (s *Snapshots) decrypt(m *raft.SnapshotMeta, from io.ReadCloser) io.ReadCloser {
	return readCloser{s.key.Reader(from, associatedData(m)), from}
}

// Peek returns the contents of a listed snapshot. Unlike Open, it does not verify the whole file
// first, so it is meant for callers that read only the beginning and do their own verification.
// Peek does not support snapshots in memory.
func (s *Snapshots) Peek(m *raft.SnapshotMeta) (io.ReadCloser, error) {
	f, err := os.Open(filepath.Join(s.dir, m.ID, contentsFile))
	if err != nil || s.key == nil {
		return f, err
	}
	return s.decrypt(m, f), nil
}

// Time returns the cluster time of a listed snapshot in milliseconds. The read function extracts
// the time from the reader that Peek returns.
func (s *Snapshots) Time(m *raft.SnapshotMeta, read func(from io.Reader) (int64, error)) (int64, error) {
	from, err := s.Peek(m)
	if err != nil {
		return 0, err
	}
	at, err := read(from)
	return at, errors.Join(err, from.Close())
}

// OpenNewest opens the newest snapshot. The metadata is nil if there is none.
func (s *Snapshots) OpenNewest() (*raft.SnapshotMeta, io.ReadCloser, error) {
	list, err := s.List()
	if err != nil || len(list) == 0 {
		return nil, nil, err
	}
	return s.Open(list[0].ID)
}

// OpenBefore opens the newest snapshot that precedes index, falling back to the oldest one. first
// is the log's first index; a snapshot is ignored if there is a gap between it and the log. If no
// snapshot qualifies, the returned metadata is nil. In that case the log can be replayed from an
// empty state, provided that it starts at index 1.
func (s *Snapshots) OpenBefore(index, first uint64) (*raft.SnapshotMeta, io.ReadCloser, error) {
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

// release drops a writer's or reader's reference to a snapshot and removes unused leftovers.
func (s *Snapshots) release(name string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.inUse[name]--; s.inUse[name] == 0 {
		delete(s.inUse, name)
	}
	return s.cleanLocked()
}

// RemoveOld removes all but the newest snapshot.
func (s *Snapshots) RemoveOld() error {
	return s.retain(func([]*raft.SnapshotMeta) int { return 1 })
}

// retain removes all but the newest n snapshots, where n is the result of keep.
func (s *Snapshots) retain(keep func(list []*raft.SnapshotMeta) int) error {
	list, err := s.List()
	if err != nil {
		return nil //nolint:nilerr // Raft reports the error when it needs a snapshot
	}
	return s.remove(list[min(keep(list), len(list)):])
}

// remove deletes the snapshots in list. A snapshot that is being read is deleted when its last
// reader is closed. Some snapshots may already be gone, because pruning and low-disk cleanup can
// select the same ones.
func (s *Snapshots) remove(list []*raft.SnapshotMeta) (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range list {
		path := filepath.Join(s.dir, m.ID)
		// Raft does not list directories with this suffix.
		if otherErr := os.Rename(path, path+UnfinishedSuffix); !errors.Is(otherErr, fs.ErrNotExist) {
			err = errors.Join(err, otherErr)
		}
	}
	return errors.Join(err, s.cleanLocked())
}

// RemoveNewer removes the snapshots in list that are newer than the most recently opened one and
// returns their IDs. At startup Raft opens an older snapshot only if the newer ones are corrupt.
func (s *Snapshots) RemoveNewer(list []*raft.SnapshotMeta) (names []string, err error) {
	s.mu.Lock()
	opened := s.opened
	s.mu.Unlock()
	at := slices.IndexFunc(list, func(m *raft.SnapshotMeta) bool { return m.ID == opened })
	if at <= 0 {
		return nil, nil
	}
	for _, m := range list[:at] {
		names = append(names, m.ID)
	}
	return names, s.remove(list[:at])
}

// RemoveFrom removes the snapshots that include the entry at index.
func (s *Snapshots) RemoveFrom(index uint64) error {
	list, err := s.List()
	if err != nil {
		return err
	}
	return s.remove(slices.DeleteFunc(list, func(m *raft.SnapshotMeta) bool { return m.Index < index }))
}

func (s *Snapshots) prune() error {
	if s.Keep != nil {
		return s.retain(s.Keep)
	}
	return s.retain(func([]*raft.SnapshotMeta) int { return MinSnapshots })
}

type snapshotSink struct {
	raft.SnapshotSink
	store     *Snapshots
	sealed    *seal.Writer // nil for plaintext
	writeback durable.Writeback
	pruned    bool         // Close has already pruned older snapshots
	release   func() error // idempotent
}

// Write appends to the snapshot.
func (s *snapshotSink) Write(p []byte) (int, error) {
	if s.store.stopped.Load() {
		return 0, errStopped
	}
	if s.sealed != nil {
		return s.sealed.Write(p)
	}
	return s.writeback.Write(p)
}

// Close finishes the snapshot. It may be called more than once.
func (s *snapshotSink) Close() error {
	if s.sealed != nil {
		if err := s.sealed.Close(); err != nil {
			return errors.Join(err, s.Cancel())
		}
	}
	err := s.SnapshotSink.Close()
	if err == nil {
		err = signMeta(filepath.Join(s.store.dir, s.ID()))
		if errors.Is(err, fs.ErrNotExist) {
			err = nil // already pruned in favor of newer snapshots
		}
	}
	if err == nil && !s.pruned {
		s.pruned = true
		err = s.store.prune()
	}
	return errors.Join(err, s.release())
}

// Cancel abandons the snapshot.
func (s *snapshotSink) Cancel() error {
	return errors.Join(s.SnapshotSink.Cancel(), s.release())
}

// File names in a snapshot directory. A directory without metadata is a partly removed snapshot.
const (
	metaFile     = "meta.json"
	contentsFile = "state.bin"
)

// snapshotName matches Raft's snapshot directories, whose names end in .tmp while being written.
var snapshotName = regexp.MustCompile(`^\d+-\d+-\d+(\.tmp)?$`)

func removeUnfinished(dir string, inUse map[string]int, remove func(path string) error) error {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, e := range entries {
		name, unfinished := strings.CutSuffix(e.Name(), UnfinishedSuffix)
		if !snapshotName.MatchString(e.Name()) || inUse[name] > 0 {
			continue
		}
		path := filepath.Join(dir, e.Name())
		if !unfinished {
			_, otherErr := os.Stat(filepath.Join(path, metaFile))
			unfinished = errors.Is(otherErr, fs.ErrNotExist)
		}
		if unfinished {
			err = errors.Join(err, remove(path))
		}
	}
	return err
}
