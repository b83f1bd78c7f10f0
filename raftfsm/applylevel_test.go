package raftfsm_test

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/testkit/loopback"
	"github.com/holdfast/holdfast/raftfsm"
)

// levelRecorder records the apply level of each entry passed to the FSM.
type levelRecorder struct {
	loopback.FSM
	seen []uint64
}

func (l *levelRecorder) Apply(e *raft.Log) any {
	l.seen = append(l.seen, raftfsm.LevelOf(e.Data))
	return l.FSM.Apply(e)
}

// Entries use level 1 until an entry raises the cluster's level. That entry and all later ones use
// the new level. RaiseLevel rejects a level that is unsupported or no higher than the current one.
func TestEntriesUseClusterLevel(t *testing.T) {
	r := newFSM(t)
	l := &levelRecorder{FSM: r.fsm}
	r.runOver(l)
	r.establish(1)
	r.submit(set("a", "1"))
	if got := r.fsm.Level(); got != 1 {
		t.Fatalf("initial level is %d, want 1", got)
	}
	for _, level := range []int{0, 1, raftfsm.Level + 1} {
		if r.prop.RaiseLevel(t.Context(), level) == nil {
			t.Errorf("level %d was accepted", level)
		}
	}
	before := r.fsm.Digest()
	if err := r.prop.RaiseLevel(t.Context(), 2); err != nil {
		t.Fatal(err)
	}
	if r.fsm.Level() != 2 || r.fsm.Digest() == before {
		t.Errorf("level is %d, want 2 and a changed digest", r.fsm.Level())
	}
	r.submit(set("b", "1"))
	if updates := r.updatesThrough(4); !updates[2].SystemChanged || updates[3].SystemChanged {
		t.Error("the sink was not notified of the level change")
	}
	want := []uint64{1, 1, 2, 2}
	for i, level := range want {
		if l.seen[i] != level {
			t.Errorf("entry levels are %v, want %v", l.seen, want)
			break
		}
	}
	if r.prop.RaiseLevel(t.Context(), 2) == nil {
		t.Error("raising to the current level succeeded")
	}
	r.exclusively(func() {
		if err := r.apply(50, raftfsm.Entry(wall, 1, set("c", "1"))); err != nil || r.fsm.Level() != 2 {
			t.Errorf("applying an in-flight entry of the previous level: %v, level %d", err, r.fsm.Level())
		}
	})
}

func TestSnapshotPreservesLevel(t *testing.T) {
	for _, level := range []int{1, 2} {
		r := newMaster(t)
		r.submit(set("a", "1"))
		if level > 1 {
			if err := r.prop.RaiseLevel(t.Context(), level); err != nil {
				t.Fatal(err)
			}
		}
		twin := newFSM(t)
		if err := twin.restore(r.snapshot()); err != nil {
			t.Fatal(err)
		}
		if twin.fsm.Level() != level || twin.fsm.Digest() != r.fsm.Digest() {
			t.Errorf("level %d became %d, digests %x and %x", level, twin.fsm.Level(), r.fsm.Digest(), twin.fsm.Digest())
		}
		if got := raftfsm.New(raftfsm.Config{Store: twin.store, Lookup: raftfsm.Lookup, Clock: twin.clock, Log: quiet()}).Level(); got != level {
			t.Errorf("new FSM on the restored store has level %d", got)
		}
	}
}

func TestReplicaCannotRaiseLevel(t *testing.T) {
	r := newRig(t)
	if err := r.prop.RaiseLevel(t.Context(), 2); !errors.Is(err, raftfsm.ErrRefused) {
		t.Errorf("got %v", err)
	}
}
