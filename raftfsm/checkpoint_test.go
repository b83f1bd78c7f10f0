package raftfsm_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/store"
)

// checkpoint records a call to Checkpoints.Take.
type checkpoint struct{ index, digest uint64 }

// newWithCheckpoints returns an FSM that appends its checkpoints to the given list.
func newWithCheckpoints(t *testing.T, every uint64, checkpoints *[]checkpoint) *rig {
	t.Helper()
	r := &rig{t: t, store: store.New(16), sink: &sink{}}
	clocked := newFSM(t)
	r.clock = clocked.clock
	r.fsm = raftfsm.New(raftfsm.Config{
		Store: r.store, Lookup: raftfsm.Lookup, Clock: r.clock, Log: quiet(), Sink: r.sink,
		Checkpoints: raftfsm.Checkpoints{Every: every, Take: func(index uint64, freeze func() *store.Frozen) {
			view := freeze()
			defer view.Release()
			*checkpoints = append(*checkpoints, checkpoint{index, view.Digest()})
		}},
	})
	return r
}

type logged struct {
	index uint64
	data  []byte
}

// randomLog returns n random entries, with gaps for Raft's internal entries.
func randomLog(rnd *rand.Rand, n int) []logged {
	log := []logged{{1, raftfsm.EstablishEntry(wall, "c1", settings)}}
	for i := 1; i < n; i++ {
		request := set(fmt.Sprint("k", rnd.IntN(50)), fmt.Sprint(rnd.Uint64()))
		index := log[i-1].index + 1 + uint64(rnd.IntN(3)/2)
		log = append(log, logged{index, raftfsm.Entry(wall+int64(i), rnd.Uint64(), request)})
	}
	return log
}

// Nodes that apply the same log take the same checkpoints with the same digests, no matter how
// often they restore snapshots. A node whose checkpoint interval is a multiple of the others' takes
// a subset of their checkpoints.
func TestCheckpointsAgreeAcrossNodes(t *testing.T) {
	rnd := rand.New(rand.NewPCG(7, 8))
	log := randomLog(rnd, 900)
	var straight, restored, wider []checkpoint
	a, c := newWithCheckpoints(t, 50, &straight), newWithCheckpoints(t, 150, &wider)
	b := newWithCheckpoints(t, 50, &restored)
	for _, e := range log {
		for _, r := range []*rig{a, b, c} {
			if err := r.apply(e.index, e.data); err != nil {
				t.Fatal(err)
			}
		}
		if rnd.IntN(100) == 0 {
			encoded := b.snapshot()
			b = newWithCheckpoints(t, 50, &restored)
			if err := b.restore(encoded); err != nil {
				t.Fatal(err)
			}
		}
	}
	if want := int(log[len(log)-1].index / 50); len(straight) != want {
		t.Errorf("%d checkpoints, want %d", len(straight), want)
	}
	if !slices.Equal(straight, restored) {
		t.Errorf("restored: %v\nwant %v", restored, straight)
	}
	if len(wider) < 5 {
		t.Errorf("only %d checkpoints with the longer interval", len(wider))
	}
	for _, p := range wider {
		if !slices.Contains(straight, p) {
			t.Errorf("checkpoint %v is missing with the shorter interval", p)
		}
	}
}

// The interval doubles with the data size, so the checkpoints for a larger dataset are a subset of
// those for a smaller one. Nodes on either side of a size threshold therefore still share some
// checkpoints.
func TestCheckpointIntervalGrowsWithDataSize(t *testing.T) {
	c := raftfsm.Checkpoints{Every: 10}
	count := func(used int64) (n int) {
		for i := uint64(1); i <= 640; i++ {
			if raftfsm.Crossed(&c, i-1, i, used) {
				n++
			}
		}
		return n
	}
	for used, want := range map[int64]int{0: 64, 64 << 20: 64, 65 << 20: 32, 200 << 20: 16, 1 << 30: 4} {
		if got := count(used); got != want {
			t.Errorf("%d checkpoints with %d bytes, want %d", got, used, want)
		}
	}
	if raftfsm.Crossed(&c, 3, 9, 0) || !raftfsm.Crossed(&c, 9, 25, 0) || raftfsm.Crossed(&raftfsm.Checkpoints{}, 0, 1<<40, 0) {
		t.Error("checkpoints do not match the multiples of the interval")
	}
}

func TestPanicTriggersCheckpoint(t *testing.T) {
	var checkpoints []checkpoint
	r := newWithCheckpoints(t, 1_000_000, &checkpoints)
	r.run()
	r.establish(1)
	r.submit(set("k", "v"))
	if len(checkpoints) != 0 {
		t.Fatalf("unexpected checkpoint: %v", checkpoints)
	}
	b := r.submit(req(raftfsm.SpecBoom, "k"))
	if got := outcomes(b); !strings.Contains(got[0], "internal error") {
		t.Fatal(got)
	}
	r.updatesThrough(3)
	r.submit(set("k", "w"))
	r.updatesThrough(4)
	if len(checkpoints) != 1 || checkpoints[0].index != 3 {
		t.Errorf("checkpoints %v, want one at 3", checkpoints)
	}
}
