package raftfsm_test

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/store"
)

// newLimited is a master whose keys may take most bytes.
func newLimited(t *testing.T, policy string, most int64) *rig {
	t.Helper()
	r := newMaster(t)
	r.loop.Keep()
	r.limit(policy, most)
	return r
}

func (r *rig) limit(policy string, most int64) {
	r.t.Helper()
	s := settings
	s.MaxMemory, s.Policy = most, policy
	if err := r.prop.PutSettings(r.t.Context(), s); err != nil {
		r.t.Fatal(err)
	}
}

// The data set never exceeds maxmemory by more than what two entries add, however much is written and
// however large the values are, and other nodes evict the same keys from the log.
func TestWritesMakeTheirOwnRoom(t *testing.T) {
	testkit.NoRace(t)
	const most = 4 << 20
	r := newLimited(t, "allkeys-lru", most)
	for i := range 300 {
		size, n := 300, 100
		if i%50 == 49 {
			size, n = 1<<20, 1
		}
		var reqs []command.Request
		for k := range n {
			reqs = append(reqs, set(fmt.Sprint("k", i, ".", k), strings.Repeat("v", size)))
		}
		r.submit(reqs...)
		if used, slack := r.store.Used(), 2*int64(n*(size+300)); used > most+slack {
			t.Fatalf("after %d batches keys take %d bytes", i+1, used)
		}
	}
	follower := newFSM(t)
	follower.fsm.Apply(&raft.Log{Index: 1, Term: 1, Data: raftfsm.EstablishEntry(wall, "c1", settings)})
	for _, l := range r.loop.Log() {
		follower.fsm.Apply(l)
	}
	evicted := follower.fsm.Stats().Evicted
	if evicted < 20_000 || evicted > 30_000 {
		t.Errorf("evicted %d keys of 29,406", evicted)
	}
	if follower.fsm.Digest() != r.fsm.Digest() {
		t.Error("another node has evicted other keys")
	}
	eventually(t, "this node counts as many", func() bool { return r.fsm.Stats().Evicted == evicted })
}

// After a value that needs the room of more keys than one entry evicts, requests wait until there is
// room again. The first one is on its way before that is known.
func TestRequestsWaitForEvictions(t *testing.T) {
	const most = 8 << 20
	r := newLimited(t, "allkeys-random", most)
	for i := range 40 {
		var reqs []command.Request
		for k := range 1000 {
			reqs = append(reqs, set(fmt.Sprint("k", i, ".", k), "v"))
		}
		r.submit(reqs...)
	}
	r.submit(set("large", strings.Repeat("v", 6<<20)))
	r.submit(set("first", "v"))
	r.submit(set("second", "v"))
	if used := r.store.Used(); used > most+1000 {
		t.Errorf("keys take %d bytes when the second request is answered", used)
	}
}

// shrink has keys take ten times as much as they may.
func (r *rig) shrink() (most int64) {
	r.t.Helper()
	for i := range 40 {
		var reqs []command.Request
		for k := range 1000 {
			reqs = append(reqs, set(fmt.Sprint("k", i, ".", k), "v"))
		}
		r.submit(reqs...)
	}
	most = r.store.Used() / 10
	r.limit("allkeys-lru", most)
	return most
}

// Requests go on while the data set shrinks to a new limit, which can take long.
func TestRequestsGoOnBelowALowerLimit(t *testing.T) {
	r := newLimited(t, "", 0)
	r.shrink()
	r.loop.Hold()
	first := r.send(set("first", "v"))
	eventually(t, "an entry is on its way", func() bool { return r.loop.Waiting() == 1 })
	second := r.send(set("second", "v"))
	r.loop.Release()
	waitDone(t, first)
	waitDone(t, second)
	at := map[string]int{}
	for i, l := range r.loop.Log() {
		for _, name := range []string{"first", "second"} {
			if bytes.Contains(l.Data, []byte(name)) {
				at[name] = i
			}
		}
	}
	if n := at["second"] - at["first"]; n != 1 {
		t.Errorf("the second request was %d entries after the first", n)
	}
	eventually(t, "keys are evicted", func() bool { return r.fsm.Stats().Evicted > 0 })
}

// A pause, as for a handover, does not wait until the data set has shrunk.
func TestPauseDoesNotWaitForEvictions(t *testing.T) {
	r := newLimited(t, "", 0)
	most := r.shrink()
	r.loop.Hold()
	first := r.send(set("first", "v"))
	eventually(t, "an entry is on its way", func() bool { return r.loop.Waiting() == 1 })
	paused := make(chan error, 1)
	go func() { paused <- r.prop.Pause(t.Context()) }()
	eventually(t, "it refuses", r.refuses)
	r.loop.Release()
	if err := <-paused; err != nil {
		t.Fatal(err)
	}
	waitDone(t, first)
	if used := r.store.Used(); used <= most {
		t.Errorf("the pause has waited until keys take %d bytes", used)
	}
}

// The first entry of a term evicts nothing: the new master may not have applied what the one before has
// evicted, or a higher limit.
func TestNewMastersKnowTheStateBeforeTheyEvict(t *testing.T) {
	r := newLimited(t, "", 0)
	r.shrink()
	r.prop.StepDown()
	r.establish(r.loop.Elect())
	if n := r.fsm.Stats().Evicted; n != 0 {
		t.Errorf("the first entry has evicted %d keys", n)
	}
	r.submit(set("k", "v")) // answered before the evictions are counted
	eventually(t, "the next one evicts", func() bool { return r.fsm.Stats().Evicted > 0 })
}

// P6: an entry that removes very many due keys leaves out requests, but not its evictions: the node that
// has proposed it carries these out.
func TestEvictionsAreNeverLeftOut(t *testing.T) {
	const due = 60_000
	r := newFSM(t)
	entry := func(index uint64, data []byte) {
		t.Helper()
		if err := r.apply(index, data); err != nil {
			t.Fatal(err)
		}
	}
	s := settings
	s.MaxMemory, s.Policy = 1, "allkeys-lru"
	entry(1, raftfsm.EstablishEntry(wall, "c1", settings))
	entry(2, raftfsm.Entry(wall, 1))
	r.store.Update(wall, 1, func(tx *store.Tx) {
		tx.ChangeSystem(func(sys *store.System) { sys.Settings = s })
	})
	entry(3, raftfsm.Entry(wall, 1, set("evicted", "v")))
	chosen, _ := store.NewEvictor(r.store, 1).Choose(wall, 1, 1, 1)
	var reqs []command.Request
	var victims []store.ExpiredKey
	for i := range due {
		reqs = append(reqs, setUntil(fmt.Sprint(i), wall+1))
		victims = append(victims, store.ExpiredKey{Key: fmt.Sprint(i), Deadline: wall + 1})
	}
	index := uint64(4)
	for chunk := range slices.Chunk(reqs, 10_000) {
		entry(index, raftfsm.Entry(wall, 1, chunk...))
		index++
	}
	entry(index, raftfsm.SweepEntry(wall+1, victims, chosen...))
	if n := r.fsm.Stats(); n.Expired != due || n.Evicted != 1 {
		t.Errorf("%d keys have expired, and %d are evicted", n.Expired, n.Evicted)
	}
}

// A lower limit is reached without any write.
func TestIdleMastersEvict(t *testing.T) {
	r := newLimited(t, "", 0)
	var reqs []command.Request
	for i := range 1000 {
		reqs = append(reqs, set(fmt.Sprint("k", i), "v"))
	}
	r.submit(reqs...)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- r.prop.RunTicks(ctx, nil) }()
	defer func() {
		cancel()
		<-ended
	}()
	const most = 50_000
	r.limit("allkeys-lfu", most)
	eventually(t, "keys take less than the limit", func() bool { return r.store.Used() <= most })
	if r.store.Used() < most-1000 {
		t.Errorf("only %d bytes are left", r.store.Used())
	}
}

// Snapshots contain maxmemory and its policy.
func TestSnapshotsCarryMaxmemory(t *testing.T) {
	r, twin := newLimited(t, "allkeys-lru", 1000), newFSM(t)
	if err := twin.restore(r.snapshot()); err != nil {
		t.Fatal(err)
	}
	if got := twin.settled; got.MaxMemory != 1000 || got.Policy != "allkeys-lru" || twin.fsm.Digest() != r.fsm.Digest() {
		t.Errorf("a snapshot has %+v", got)
	}
}
