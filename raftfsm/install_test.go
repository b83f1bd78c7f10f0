package raftfsm_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"testing"

	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/store"
)

// snapshotFile is a snapshot that can be reopened. Reopen returns the second reader.
type snapshotFile struct {
	io.Reader
	second io.Reader
}

func (snapshotFile) Close() error                     { return nil }
func (f snapshotFile) Reopen() (io.ReadCloser, error) { return io.NopCloser(f.second), nil }

// onRead is an empty reader that calls a function when it is read.
type onRead func()

func (f onRead) Read([]byte) (int, error) {
	f()
	return 0, io.EOF
}

// follower returns an FSM with one key.
func follower(t *testing.T) *rig {
	t.Helper()
	r := newFSM(t)
	r.apply(1, raftfsm.Entry(1000, 1, set("mine", "1")))
	return r
}

// putWideHash stores a hash with n expiring fields of 64 KiB each.
func putWideHash(s *store.Store, n int, expireTime int64) {
	s.Update(0, 0, func(tx *store.Tx) {
		tx.Begin(0)
		h := tx.Hash(nil)
		for i := range n {
			h.Set(collection.Field{Name: fmt.Append(nil, i), Value: make([]byte, 64<<10), ExpireTime: expireTime})
		}
		tx.Set([]byte("wide"), store.CollectionValue(store.TypeHash, h.Body()), 0)
	})
}

// The old keys are dropped before the first new key is loaded. This holds for all value types,
// including collections that are too large to build in the verification pass.
func TestInstallDropsTheOldKeysBeforeLoading(t *testing.T) {
	for name, fields := range map[string]int{"small": 1, "oversized": 300} {
		t.Run(name, func(t *testing.T) {
			leader, r := filled(t), follower(t)
			expireTime := leader.fsm.Now() + 3_600_000
			leader.exclusively(func() {
				putValues(leader.store, 1000, expireTime)
				putWideHash(leader.store, fields, expireTime)
			})
			encoded, checked := leader.snapshot(), false
			check := onRead(func() {
				checked = true
				if used := r.store.Used(); used != 0 || !r.store.Unloaded() {
					t.Errorf("at the start of the load: %d bytes of keys, unloaded %t", used, r.store.Unloaded())
				}
			})
			err := r.fsm.Restore(snapshotFile{bytes.NewReader(encoded), io.MultiReader(check, bytes.NewReader(encoded))})
			if err != nil || !checked || r.store.Unloaded() || r.fsm.Digest() != leader.fsm.Digest() {
				t.Errorf("error %v, second pass %t, unloaded %t, digest %x, want %x",
					err, checked, r.store.Unloaded(), r.fsm.Digest(), leader.fsm.Digest())
			}
		})
	}
}

// A corrupt snapshot is rejected before the old keys are dropped.
func TestInstallVerifiesBeforeDropping(t *testing.T) {
	leader := filled(t)
	good := leader.snapshot()
	flipped := bytes.Clone(good)
	flipped[len(flipped)/2] ^= 1
	// Corrupt the leader's memory rather than the file, so that the checksums stay valid.
	leader.exclusively(func() {
		leader.store.Update(0, 0, func(tx *store.Tx) {
			tx.Begin(0)
			shared := make([]byte, store.MaxCopied+1)
			tx.Set([]byte("k"), store.StringValue(shared), 0)
			shared[0] ^= 1
		})
	})
	for name, encoded := range map[string][]byte{
		"truncated": good[:len(good)-1], "flipped bit": flipped, "wrong digest": leader.snapshot(),
	} {
		r := follower(t)
		digest := r.fsm.Digest()
		err := r.fsm.Restore(snapshotFile{bytes.NewReader(encoded), bytes.NewReader(encoded)})
		if !errors.Is(err, raftfsm.ErrBadSnapshot) || r.fatal != nil || r.store.Unloaded() || r.fsm.Digest() != digest {
			t.Errorf("%s: error %v, fatal %v, unloaded %t", name, err, r.fatal, r.store.Unloaded())
		}
	}
}

// If a node has dropped its keys and then cannot read the snapshot, it stops instead of applying
// entries to an empty state.
func TestFailedLoadStopsTheNode(t *testing.T) {
	r, broken := follower(t), errors.New("broken disk")
	err := r.fsm.Restore(snapshotFile{bytes.NewReader(filled(t).snapshot()), failing{broken}})
	if !errors.Is(err, broken) || !errors.Is(r.fatal, broken) || !r.store.Unloaded() {
		t.Errorf("error %v, fatal %v, unloaded %t", err, r.fatal, r.store.Unloaded())
	}
}

// Loading does not start while a frozen view pins the old keys in memory.
func TestInstallWaitsForFrozenViews(t *testing.T) {
	r, encoded := follower(t), filled(t).snapshot()
	view, released := r.store.Freeze(), make(chan struct{})
	check := onRead(func() {
		select {
		case <-released:
		default:
			t.Error("the load began before the view was released")
		}
	})
	done := make(chan error)
	go func() {
		done <- r.fsm.Restore(snapshotFile{bytes.NewReader(encoded), io.MultiReader(check, bytes.NewReader(encoded))})
	}()
	eventually(t, "the keys are dropped", r.store.Unloaded)
	keys := 0
	if err := view.Each(0, func(store.Record) error { keys++; return nil }); err != nil || keys != 1 {
		t.Errorf("the view has %d keys, %v", keys, err)
	}
	close(released)
	view.Release()
	if err := <-done; err != nil {
		t.Error(err)
	}
}
