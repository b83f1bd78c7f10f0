package raftlog

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/hashicorp/raft"
)

// MemoryStore returns an empty log store that keeps its entries in memory.
func MemoryStore() Store { return memoryStore{raft.NewInmemStore()} }

// MemoryStable returns an empty Stable that keeps the term and vote in memory.
func MemoryStable() *Stable { return &Stable{} }

// MemorySnapshots returns an empty store that keeps only the newest snapshot, in memory.
func MemorySnapshots() *Snapshots { return &Snapshots{SnapshotStore: &memorySnapshots{}} }

type memoryStore struct{ *raft.InmemStore }

// StoreLog appends one entry.
func (s memoryStore) StoreLog(entry *raft.Log) error { return s.StoreLogs([]*raft.Log{entry}) }

// StoreLogs appends copies of the entries. A leader's entry is part of a Raft future, so storing
// the entry itself would also retain the replies to its commands.
func (s memoryStore) StoreLogs(entries []*raft.Log) error {
	copies := make([]*raft.Log, len(entries))
	for i, e := range entries {
		c := *e
		c.Data = slices.Clone(e.Data)
		copies[i] = &c
	}
	return s.InmemStore.StoreLogs(copies)
}

// DeleteRange removes the entries from first to last, inclusive. Raft passes 0 as the first index
// of an empty log, which would make InmemStore's last index wrap around.
func (s memoryStore) DeleteRange(first, last uint64) error {
	return s.InmemStore.DeleteRange(max(first, 1), last)
}

// Close does nothing.
func (memoryStore) Close() error { return nil }

// memorySnapshots is a raft.SnapshotStore that holds one snapshot. raft.InmemSnapshotStore cannot
// be used, because it lists a snapshot before it is complete and even after it is canceled.
type memorySnapshots struct {
	mu     sync.Mutex
	newest *memorySink // guarded by mu; nil until a snapshot is complete
}

// Create starts a new snapshot.
func (s *memorySnapshots) Create(version raft.SnapshotVersion, index, term uint64,
	c raft.Configuration, configIndex uint64, _ raft.Transport,
) (raft.SnapshotSink, error) {
	return &memorySink{store: s, meta: raft.SnapshotMeta{
		Version: version, ID: fmt.Sprintf("%d-%d", term, index), Index: index, Term: term,
		Configuration: c, ConfigurationIndex: configIndex,
	}}, nil
}

// List returns the newest snapshot, if there is one.
func (s *memorySnapshots) List() ([]*raft.SnapshotMeta, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.newest == nil {
		return nil, nil
	}
	return []*raft.SnapshotMeta{new(s.newest.meta)}, nil
}

// Open returns a snapshot's metadata and contents.
func (s *memorySnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.newest == nil || s.newest.meta.ID != id {
		return nil, nil, fmt.Errorf("snapshot %s has been replaced by a newer one", id)
	}
	return new(s.newest.meta), io.NopCloser(bytes.NewReader(s.newest.contents.Bytes())), nil
}

// memorySink is a snapshot in memory. It is immutable once it is closed.
type memorySink struct {
	store    *memorySnapshots
	meta     raft.SnapshotMeta
	contents bytes.Buffer
	finished bool // closed or canceled
}

// ID implements raft.SnapshotSink.
func (s *memorySink) ID() string { return s.meta.ID }

// Write appends to the snapshot.
func (s *memorySink) Write(p []byte) (int, error) { return s.contents.Write(p) }

// Cancel abandons the snapshot, unless it is already closed.
func (s *memorySink) Cancel() error {
	s.finished = true
	return nil
}

// Close stores the snapshot, unless a newer one was completed first. It may be called more than
// once.
func (s *memorySink) Close() error {
	if s.finished {
		return nil
	}
	s.finished, s.meta.Size = true, int64(s.contents.Len())
	s.store.mu.Lock()
	defer s.store.mu.Unlock()
	old := s.store.newest
	if old == nil || cmp.Or(cmp.Compare(s.meta.Term, old.meta.Term), cmp.Compare(s.meta.Index, old.meta.Index)) > 0 {
		s.store.newest = s
	}
	return nil
}
