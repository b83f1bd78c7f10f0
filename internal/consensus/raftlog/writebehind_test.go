package raftlog

import (
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/testkit"
)

// gatedStore blocks each append until it receives a value from gate.
type gatedStore struct {
	Store
	gate chan error
	last atomic.Uint64 // the highest durable index
}

func (g *gatedStore) StoreLogs(entries []*raft.Log) error {
	if err := <-g.gate; err != nil {
		return err
	}
	if err := g.Store.StoreLogs(entries); err != nil {
		return err
	}
	g.last.Store(entries[len(entries)-1].Index)
	return nil
}

// leading returns the log of a leader that cannot commit alone, and the gatedStore beneath it. The
// log contains entry 1.
func leading(t *testing.T, failed *error) (*Log, *gatedStore) {
	t.Helper()
	s := mustOpen(t, WAL, t.TempDir(), failed)
	s.cfg.MaxBytes, s.cache = maxPendingBytes, newCache(64, 2*maxPendingBytes)
	t.Cleanup(func() { _ = s.disk.Close() })
	must(t, s.StoreLogs(entries(1, 1)))
	g := &gatedStore{Store: s.disk, gate: make(chan error)}
	g.last.Store(1)
	s.disk = g
	s.cfg.Leads, s.cfg.NeedsOthers = func() bool { return true }, func() bool { return true }
	return s, g
}

// waits checks that f returns only after the gate has let one append pass.
func (g *gatedStore) waits(t *testing.T, what string, f func() error) {
	t.Helper()
	done := make(chan error, 1)
	go func() { done <- f() }()
	select {
	case err := <-done:
		t.Fatalf("%s did not wait: %v", what, err)
	case <-time.After(20 * time.Millisecond): // long enough for f to return if it did not block
	}
	g.gate <- nil
	must(t, <-done)
}

// A leader can proceed and read back its commands before they are on disk. Operations that need the
// commands to be durable still wait (P1).
func TestLeaderWritesBehind(t *testing.T) {
	for name, wait := range map[string]func(s *Log) error{
		"settle":        func(s *Log) error { return s.Await(2) },
		"last index":    func(s *Log) error { _, err := s.LastIndex(); return err },
		"truncation":    func(s *Log) error { return s.DeleteRange(1, 2) },
		"not in memory": func(s *Log) error { s.cache.clear(); return s.GetLog(2, new(raft.Log)) },
		"read by a follower": func(s *Log) error {
			s.cfg.Leads = func() bool { return false }
			return s.GetLog(2, new(raft.Log))
		},
	} {
		t.Run(name, func(t *testing.T) {
			var failed error
			s, g := leading(t, &failed)
			must(t, s.StoreLogs(entries(2, 2)))
			var l raft.Log
			if err := s.GetLog(2, &l); err != nil || l.Index != 2 || g.last.Load() != 1 {
				t.Fatalf("entry %d, %v, durable up to %d", l.Index, err, g.last.Load())
			}
			must(t, s.Await(1))
			g.waits(t, name, func() error { return wait(s) })
			if failed != nil || g.last.Load() != 2 {
				t.Errorf("durable up to %d, stopped with %v", g.last.Load(), failed)
			}
		})
	}
}

// P1: if an entry is not a command, the node is a follower, or the leader can commit alone,
// StoreLogs waits until the new entries and all earlier ones are on disk.
func TestWriteBehindIsLimitedToLeaderCommands(t *testing.T) {
	no := func() bool { return false }
	for name, change := range map[string]func(s *Log, e *raft.Log){
		"configuration": func(_ *Log, e *raft.Log) {
			e.Type, e.Data = raft.LogConfiguration, raft.EncodeConfiguration(raft.Configuration{})
		},
		"barrier":    func(_ *Log, e *raft.Log) { e.Type = raft.LogBarrier },
		"follower":   func(s *Log, _ *raft.Log) { s.cfg.Leads = no },
		"alone":      func(s *Log, _ *raft.Log) { s.cfg.NeedsOthers = no },
		"many bytes": func(_ *Log, e *raft.Log) { e.Data = make([]byte, maxPendingBytes+1) },
	} {
		t.Run(name, func(t *testing.T) {
			var failed error
			s, g := leading(t, &failed)
			must(t, s.StoreLogs(entries(2, 2)))
			next := entries(3, 3)
			change(s, next[0])
			done := make(chan error)
			go func() { done <- s.StoreLogs(next) }()
			g.gate <- nil
			select {
			case <-done:
				t.Fatal("StoreLogs did not wait for the disk")
			case g.gate <- nil:
			}
			must(t, <-done)
			if failed != nil || g.last.Load() != 3 {
				t.Errorf("durable up to %d, stopped with %v", g.last.Load(), failed)
			}
			if !s.cache.get(2, new(raft.Log)) || !s.cache.get(3, new(raft.Log)) {
				t.Error("the latest entries are not cached")
			}
		})
	}
}

// If queued entries cannot be written, the node stops, Await fails, and no further appends are
// accepted (P1).
func TestWriteBehindFailureIsPermanent(t *testing.T) {
	var failed error
	s, g := leading(t, &failed)
	must(t, s.StoreLogs(entries(2, 2)))
	g.gate <- errors.New("input/output error")
	if err := s.Await(2); !errors.Is(err, errBroken) || failed == nil {
		t.Fatalf("Await returned %v, stopped with %v", err, failed)
	}
	must(t, s.Await(1))
	if err := s.StoreLogs(entries(3, 3)); !errors.Is(err, errBroken) {
		t.Errorf("append: %v", err)
	}
	if _, err := s.LastIndex(); !errors.Is(err, errBroken) {
		t.Errorf("last index: %v", err)
	}
	if g.last.Load() != 1 {
		t.Errorf("durable up to %d", g.last.Load())
	}
}

// An append that races with a disk failure must not make the failed entries appear durable (P1).
func TestEnqueueAfterFailureIsRejected(t *testing.T) {
	var b writeBehind
	none := func() {}
	if !b.enqueue(entries(2, 3), 2, none) || len(b.next(0)) != 2 {
		t.Fatal("entries 2 and 3 are not being written")
	}
	b.abandon()
	if b.enqueue(entries(4, 4), 1, none) {
		t.Error("an entry was accepted after the failure")
		b.next(0)
		b.abandon() // the writer would fail on this entry too
	}
	for index, want := range map[uint64]bool{1: true, 2: false, 3: false, 4: false} {
		if b.wait(index) != want {
			t.Errorf("entry %d: durable %v, want %v", index, !want, want)
		}
	}
}

// For any mix of appends, waits and reads, entries are durable once Await returns, and the log
// matches the appends in order.
func TestWriteBehindAgreesWithModel(t *testing.T) {
	var failed error
	s, g := leading(t, &failed)
	done := make(chan struct{})
	go func() {
		for {
			select {
			case g.gate <- nil:
			case <-done:
				return
			}
		}
	}()
	last := uint64(1)
	var waiters sync.WaitGroup
	rnd := testkit.Rand(t)
	for range 2000 {
		batch := entries(last+1, last+1+rnd.Uint64N(4))
		if rnd.IntN(10) == 0 {
			batch[0].Type = raft.LogBarrier
		}
		must(t, s.StoreLogs(batch))
		last = batch[len(batch)-1].Index
		index := 1 + rnd.Uint64N(last)
		waiters.Go(func() {
			if err := s.Await(index); err != nil || g.last.Load() < index {
				t.Errorf("Await(%d) returned %v, durable up to %d", index, err, g.last.Load())
			}
		})
		var l raft.Log
		if err := s.GetLog(index, &l); err != nil || l.Index != index {
			t.Fatalf("entry %d is %d, %v", index, l.Index, err)
		}
	}
	waiters.Wait()
	must(t, s.Await(last))
	close(done)
	if end, err := g.LastIndex(); end != last || err != nil || failed != nil {
		t.Errorf("the log ends at %d, %v; appended up to %d; stopped with %v", end, err, last, failed)
	}
}
