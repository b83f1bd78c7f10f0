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

// newLimited returns a master with the given maxmemory settings.
func newLimited(t *testing.T, policy string, limit int64) *rig {
	t.Helper()
	r := newMaster(t)
	r.loop.Record()
	r.limit(policy, limit)
	return r
}

func (r *rig) limit(policy string, limit int64) {
	r.t.Helper()
	s := settings
	s.MaxMemory, s.Policy = limit, policy
	if err := r.prop.PutSettings(r.t.Context(), s); err != nil {
		r.t.Fatal(err)
	}
}

// The dataset never exceeds maxmemory by more than the size of two entries, regardless of write
// volume and value size. Followers evict the same keys as the master.
func TestWritesEvictToMakeSpace(t *testing.T) {
	testkit.SkipIfRace(t)
	const limit = 4 << 20
	r := newLimited(t, "allkeys-lru", limit)
	written := 0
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
		written += n
		if used, slack := r.store.Used(), 2*int64(n*(size+300)); used > limit+slack {
			t.Fatalf("after %d batches, keys use %d bytes", i+1, used)
		}
	}
	if err := r.prop.Pause(t.Context()); err != nil { // no further evictions
		t.Fatal(err)
	}
	// Eviction stops as soon as enough memory is free, so it overshoots by at most one value.
	if used := r.store.Used(); used < limit/2 {
		t.Errorf("keys use only %d bytes", used)
	}
	follower := newFSM(t)
	follower.fsm.Apply(&raft.Log{Index: 1, Term: 1, Data: raftfsm.EstablishEntry(wall, "c1", settings)})
	for _, l := range r.loop.Log() {
		follower.fsm.Apply(l)
	}
	evicted := follower.fsm.Stats().Evicted
	if left := follower.store.Stats(wall).Databases[0].Keys; int(evicted)+left != written {
		t.Errorf("of %d keys, %d were evicted and %d remain", written, evicted, left)
	}
	if follower.fsm.Digest() != r.fsm.Digest() {
		t.Error("the follower evicted different keys")
	}
	eventually(t, "the master reports the same eviction count", func() bool { return r.fsm.Stats().Evicted == evicted })
}

// If a large value requires more evictions than fit into one entry, later requests wait until
// enough memory is free. The first of those requests is an exception, because it is already in
// flight.
func TestRequestsWaitForEvictions(t *testing.T) {
	const limit = 8 << 20
	r := newLimited(t, "allkeys-random", limit)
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
	if used := r.store.Used(); used > limit+1000 {
		t.Errorf("keys use %d bytes when the second request completes", used)
	}
}

// shrink fills the store and lowers maxmemory to a tenth of the data size.
func (r *rig) shrink() (limit int64) {
	r.t.Helper()
	for i := range 40 {
		var reqs []command.Request
		for k := range 1000 {
			reqs = append(reqs, set(fmt.Sprint("k", i, ".", k), "v"))
		}
		r.submit(reqs...)
	}
	limit = r.store.Used() / 10
	r.limit("allkeys-lru", limit)
	return limit
}

// Requests are not held up while the dataset shrinks to a new limit, which can take a long time.
func TestRequestsProceedAfterLoweringMaxmemory(t *testing.T) {
	r := newLimited(t, "", 0)
	r.shrink()
	r.loop.Hold()
	first := r.send(set("first", "v"))
	eventually(t, "an entry is in flight", func() bool { return r.loop.Pending() == 1 })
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

// A pause, such as the one during a handover, does not wait for the dataset to shrink.
func TestPauseDoesNotWaitForEvictions(t *testing.T) {
	r := newLimited(t, "", 0)
	limit := r.shrink()
	r.loop.Hold()
	first := r.send(set("first", "v"))
	eventually(t, "an entry is in flight", func() bool { return r.loop.Pending() == 1 })
	paused := make(chan error, 1)
	go func() { paused <- r.prop.Pause(t.Context()) }()
	eventually(t, "the Proposer rejects new work", r.rejects)
	r.loop.Release()
	if err := <-paused; err != nil {
		t.Fatal(err)
	}
	waitDone(t, first)
	if used := r.store.Used(); used <= limit {
		t.Errorf("the pause waited until keys used only %d bytes", used)
	}
}

// The establishing entry evicts nothing, because the new master may not yet have applied the
// previous master's evictions or an increase in maxmemory.
func TestEstablishingEntryEvictsNothing(t *testing.T) {
	r := newLimited(t, "", 0)
	r.shrink()
	r.prop.StepDown()
	r.establish(r.loop.Elect())
	if n := r.fsm.Stats().Evicted; n != 0 {
		t.Errorf("the establishing entry evicted %d keys", n)
	}
	r.submit(set("k", "v")) // completes before the evictions are counted
	eventually(t, "the next entry evicts", func() bool { return r.fsm.Stats().Evicted > 0 })
}

// If a tick exhausts an entry's work budget, the requests are deferred but the evictions are not.
// The proposing node always executes the evictions, so the other nodes must too (P6).
func TestEvictionsAreNeverDeferred(t *testing.T) {
	const expiring = 60_000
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
	var expired []store.ExpiredKey
	for i := range expiring {
		reqs = append(reqs, setUntil(fmt.Sprint(i), wall+1))
		expired = append(expired, store.ExpiredKey{Key: fmt.Sprint(i), ExpireTime: wall + 1})
	}
	index := uint64(4)
	for chunk := range slices.Chunk(reqs, 10_000) {
		entry(index, raftfsm.Entry(wall, 1, chunk...))
		index++
	}
	entry(index, raftfsm.TickAndEvictionEntry(wall+1, expired, chosen...))
	if n := r.fsm.Stats(); n.Expired == expiring || n.Evicted != 1 { // the tick ran out of work
		t.Errorf("%d keys expired and %d were evicted", n.Expired, n.Evicted)
	}
}

// After maxmemory is lowered, the master evicts keys even if no writes arrive.
func TestIdleMasterEvicts(t *testing.T) {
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
	const limit = 50_000
	r.limit("allkeys-lfu", limit)
	eventually(t, "memory use is below the limit", func() bool { return r.store.Used() <= limit })
	if r.store.Used() < limit-1000 {
		t.Errorf("only %d bytes are left", r.store.Used())
	}
}

func TestSnapshotPreservesMaxmemory(t *testing.T) {
	r, twin := newLimited(t, "allkeys-lru", 1000), newFSM(t)
	if err := twin.restore(r.snapshot()); err != nil {
		t.Fatal(err)
	}
	if got := twin.settings; got.MaxMemory != 1000 || got.Policy != "allkeys-lru" || twin.fsm.Digest() != r.fsm.Digest() {
		t.Errorf("restored settings: %+v", got)
	}
}
