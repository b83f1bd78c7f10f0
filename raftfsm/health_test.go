package raftfsm_test

import (
	"errors"
	"maps"
	"testing"

	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/store"
)

// recordedHealth returns the node health in the replicated state.
func (r *rig) recordedHealth() (health map[string]store.Health) {
	r.fsm.View(0, func(rd *store.Reader) { health = rd.System().Health })
	return health
}

// PutHealth replaces the health records of all nodes. The records are included in snapshots and in
// the digest.
func TestHealthIsRecorded(t *testing.T) {
	r := newMaster(t)
	first := map[string]store.Health{"n1": {Process: 7}, "n2": {Down: true, Deposed: true, Process: 1 << 63}}
	before := r.fsm.Digest()
	if err := r.prop.PutHealth(t.Context(), first); err != nil {
		t.Fatal(err)
	}
	if got := r.recordedHealth(); !maps.Equal(got, first) || r.fsm.Digest() == before {
		t.Errorf("recorded health: %v", got)
	}
	if u := r.updatesThrough(2); !u[1].SystemChanged {
		t.Error("the sink was not notified of the health change")
	}
	twin := newFSM(t)
	if err := twin.restore(r.snapshot()); err != nil {
		t.Fatal(err)
	}
	if got := twin.recordedHealth(); !maps.Equal(got, first) || twin.fsm.Digest() != r.fsm.Digest() {
		t.Errorf("restored health: %v", got)
	}
	if err := r.prop.PutHealth(t.Context(), map[string]store.Health{"n3": {}}); err != nil {
		t.Fatal(err)
	}
	if got := r.recordedHealth(); len(got) != 1 {
		t.Errorf("health was merged instead of replaced: %v", got)
	}
	r.prop.StepDown()
	if err := r.prop.PutHealth(t.Context(), first); !errors.Is(err, raftfsm.ErrRefused) {
		t.Errorf("after stepping down: %v", err)
	}
}

// An establishing entry identifies the new master and records the health of each node as seen by
// that master.
func TestEstablishingEntryRecordsHealth(t *testing.T) {
	seen := map[string]store.Health{"n1": {Process: 1}, "n2": {Down: true, Deposed: true}}
	r := newMaster(t, func(c *raftfsm.ProposerConfig) { c.Health = func() map[string]store.Health { return seen } })
	if u := r.updatesThrough(1); u[0].Master != "n1" || !u[0].Establishing || !maps.Equal(r.recordedHealth(), seen) {
		t.Errorf("in the first term: %+v, %v", u[0], r.recordedHealth())
	}
	r.prop.StepDown()
	r.establish(r.loop.Elect())
	if got := r.recordedHealth(); !maps.Equal(got, seen) {
		t.Errorf("recorded health: %v", got)
	}
	u := r.updatesThrough(2)
	if last := u[len(u)-1]; last.Index != 2 || last.Master != "n1" || !last.Establishing {
		t.Errorf("the sink received %+v", u)
	}
	r.submit(set("a", "1"))
	if got := r.updatesThrough(3); got[2].Master != "" {
		t.Errorf("an ordinary entry names master %s", got[2].Master)
	}
}
