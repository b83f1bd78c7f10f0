package raftfsm_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/store"
)

func TestBatchRunsInOrderWithInlineReads(t *testing.T) {
	r := newMaster(t)
	b := r.submit(get("k"), set("k", "1"), get("k"), incr("k"), get("k"), req(raftfsm.SpecDel, "k"), get("k"))
	wantOutcomes(t, b, null, ok, "$1\r\n1\r\n", ":2\r\n", "$1\r\n2\r\n", ":1\r\n", null)
	if s := r.fsm.Stats(); s.Commands != 3 || s.Reads != 4 {
		t.Errorf("counted %d writes and %d reads, want 3 and 4", s.Commands, s.Reads)
	}
}

// A client gets its reply while the rest of the entry is being applied, and may send INFO at once.
func TestCommandsAreCountedBeforeTheirEntryEnds(t *testing.T) {
	r := newFSM(t)
	var counted []uint64
	r.fsm = raftfsm.New(raftfsm.Config{
		Store: r.store, Lookup: raftfsm.Lookup, Clock: r.clock, Log: quiet(),
		Trace: func(*raftfsm.Step) { counted = append(counted, r.fsm.Stats().Commands) },
	})

	if err := r.apply(1, raftfsm.Entry(wall, 1, set("k", "1"), incr("k"))); err != nil {
		t.Fatal(err)
	}
	if want := []uint64{1, 2}; !slices.Equal(counted, want) {
		t.Errorf("the count after each command was %v, want %v", counted, want)
	}
}

// A read-only batch is executed inline as part of an empty entry.
func TestReadOnlyBatchCompletes(t *testing.T) {
	r := newMaster(t)
	wantOutcomes(t, r.submit(get("k"), req(raftfsm.SpecLen)), null, ":0\r\n")
}

// Nodes that apply the same entries have the same digest, even if commands use randomness or panic
// (P6).
func TestSameLogGivesSameDigest(t *testing.T) {
	r := newMaster(t)
	r.loop.Record()
	r.submit(set("a", "1"), req(raftfsm.SpecRandom, "b"), req(raftfsm.SpecRandom, "c"), req(raftfsm.SpecBoom, "a"))
	r.submit(transaction(nil, incr("a"), get("a"), req(raftfsm.SpecBoom, "d"), incr("a")))
	if err := r.prop.PutMember(t.Context(), store.Member{ID: "n1", DataPort: 6379}); err != nil {
		t.Fatal(err)
	}
	log := r.loop.Log()

	twin := newFSM(t)
	twin.apply(1, raftfsm.EstablishEntry(wall, "c1", settings))
	other := newFSM(t)
	other.apply(1, raftfsm.EstablishEntry(wall, "c1", settings))
	for _, l := range log {
		twin.fsm.Apply(l)
		other.fsm.Apply(l)
	}
	if twin.fsm.Digest() != other.fsm.Digest() {
		t.Fatal("two replicas differ")
	}
	for _, k := range []string{"a", "b", "c", "d"} {
		if r.value(k) != twin.value(k) {
			t.Fatalf("%s is %q on the master and %q on a replica", k, r.value(k), twin.value(k))
		}
	}
	if r.value("b") == r.value("c") {
		t.Fatal("two commands in one entry got the same random number")
	}
}

// A panicking command is rolled back and returns an internal error without affecting other
// requests. In a transaction, it rolls back all commands.
func TestPanicIsContained(t *testing.T) {
	r := newMaster(t)
	internal := "-ERR internal error\r\n"
	wantOutcomes(t, r.submit(set("k", "before"), req(raftfsm.SpecBoom, "k"), get("k"), req(raftfsm.SpecBad, "k"), incr("n")),
		ok, internal, "$6\r\nbefore\r\n", internal, ":1\r\n")
	wantOutcomes(t, r.submit(transaction(nil, set("k", "in exec"), req(raftfsm.SpecBoom, "k"), get("k")), get("k")),
		aborted(resp.ErrInternal), "$6\r\nbefore\r\n")
	if got := r.fsm.Stats().Panics; got != 3 {
		t.Fatalf("%d panics counted, want 3", got)
	}
	for _, u := range r.updatesThrough(3) {
		for _, e := range u.Events {
			if e.Key == "k" && e.Name != "set" {
				t.Fatalf("event %+v", e)
			}
		}
	}
}

// A transaction runs only if its watched keys are unchanged. Expiration counts as a change.
func TestExecComparesWatchedVersions(t *testing.T) {
	r := newMaster(t)
	version := func(key string) (v uint64) {
		r.fsm.View(0, func(rd *store.Reader) { v = rd.Version([]byte(key)) })
		return v
	}
	watch := func(key string) []command.Watched {
		return []command.Watched{{Key: []byte(key), Version: version(key)}}
	}
	aborted := "*-1\r\n"

	w := watch("absent")
	wantOutcomes(t, r.submit(transaction(w, set("k", "1"))), "*1\r\n"+ok)
	w = watch("k")
	wantOutcomes(t, r.submit(transaction(w, incr("k"))), "*1\r\n:2\r\n")
	wantOutcomes(t, r.submit(transaction(w, incr("k"))), aborted)
	w = watch("absent")
	r.submit(set("absent", "x"))
	wantOutcomes(t, r.submit(transaction(w, incr("k"))), aborted)

	r.submit(setUntil("expiring", r.fsm.Now()+1000))
	w = watch("expiring")
	r.clock.Advance(time.Second)
	wantOutcomes(t, r.submit(transaction(w, incr("k"))), aborted)
	if r.value("k") != "2" {
		t.Fatalf("k is %s", r.value("k"))
	}
}

// A write removes a key that has expired as of the entry's timestamp and emits an expiration event.
// An inline read sees the key as absent, and so do all later reads (P4).
func TestExpiredKeyIsAbsentDuringApply(t *testing.T) {
	r := newMaster(t)
	end := r.fsm.Now() + 1000
	r.submit(setUntil("touched", end), setUntil("read", end))
	r.clock.Advance(time.Second)
	wantOutcomes(t, r.submit(get("read"), req(raftfsm.SpecExpire, "touched", "0"), get("touched"), get("read")), null, ":0\r\n", null, null)
	last := r.updatesThrough(3)[2]
	if len(last.Events) != 1 || last.Events[0].Name != "expired" || last.Events[0].Key != "touched" {
		t.Fatalf("events %+v", last.Events)
	}
	wantOutcomes(t, r.submit(req(raftfsm.SpecExpire, "read", "0"), get("read")), ":0\r\n", null)
}

// An entry with an older timestamp is applied at the highest timestamp seen so far.
func TestTimestampNeverDecreases(t *testing.T) {
	r := newFSM(t)
	r.apply(1, raftfsm.Entry(5000, 1, setUntil("k", 6000)))
	r.apply(2, raftfsm.Entry(7000, 1))
	r.apply(3, raftfsm.Entry(5500, 1, incr("k")))
	if got := r.value("k"); got != "1" {
		t.Fatalf("k is %q: an expired key reappeared", got)
	}
	if r.fsm.Now() < 7000 {
		t.Fatalf("cluster time is %d", r.fsm.Now())
	}
}

// The FSM halts before an entry that it cannot decode, reports the error, and applies nothing
// afterward.
func TestUndecodableEntryHaltsFSM(t *testing.T) {
	good := raftfsm.Entry(1000, 1, set("k", "v"))
	newer := slices.Clone(good)
	newer[0]++
	level := slices.Clone(good)
	level[1] = raftfsm.Level + 1
	obsolete := slices.Clone(good)
	obsolete[0]--
	unknown := raftfsm.Entry(1000, 1, set("k", "v"), req(&command.Spec{Name: "future"}, "x"))
	kind := raftfsm.Entry(1000, 1, set("k", "v"))
	kind[len(kind)-len("\x03set\x00\x00\x02\x01k\x01v")-1] = 99
	for name, c := range map[string]struct {
		data []byte
		want error
	}{
		"format": {newer, raftfsm.ErrNewerEntry}, "level": {level, raftfsm.ErrNewerEntry},
		"command": {unknown, raftfsm.ErrNewerEntry}, "unit": {kind, raftfsm.ErrNewerEntry},
		"truncated": {good[:len(good)-1], raftfsm.ErrBadEntry}, "long": {append(slices.Clone(good), 0), raftfsm.ErrBadEntry},
		"obsolete": {obsolete, raftfsm.ErrObsolete},
		"empty":    {nil, raftfsm.ErrBadEntry},
	} {
		r := newFSM(t)
		before := r.fsm.Digest()
		err, _ := r.apply(1, c.data).(error)
		if !errors.Is(err, c.want) || !errors.Is(r.fatal, c.want) {
			t.Errorf("%s: got %v, reported %v", name, err, r.fatal)
		}
		if r.apply(2, good) == nil || r.fsm.Applied() != 0 || r.fsm.Digest() != before {
			t.Errorf("%s: the FSM kept applying entries", name)
		}
		if _, err := r.fsm.Snapshot(); err == nil {
			t.Errorf("%s: a halted FSM took a snapshot", name)
		}
	}
}

func TestUnknownDatabaseIsAnError(t *testing.T) {
	r := newMaster(t)
	bad := set("k", "v")
	bad.DB = 16
	wantOutcomes(t, r.submit(bad, set("k", "v")), "-ERR DB index is out of range\r\n", ok)
}

// The store must not alias the entry, so that Raft's memory can be freed.
func TestStateDoesNotAliasTheEntry(t *testing.T) {
	r := newFSM(t)
	data := raftfsm.Entry(1000, 1, set("key", "value"), transaction(nil, set("other", "thing")))
	r.apply(1, data)
	for i := range data {
		data[i] = 'x'
	}
	if r.value("key") != "value" || r.value("other") != "thing" {
		t.Fatal("the state changed with the entry's bytes")
	}
}

func TestSinkReceivesEveryEntryInOrder(t *testing.T) {
	r := newMaster(t)
	for range 20 {
		r.submit(set("k", "v"))
	}
	if err := r.prop.PutMember(t.Context(), store.Member{ID: "n1"}); err != nil {
		t.Fatal(err)
	}
	for i, u := range r.updatesThrough(22) {
		if u.Index != uint64(i+1) || u.Term != 1 || u.Establishing != (i == 0) || u.SystemChanged != (i == 0 || i == 21) {
			t.Fatalf("update %d: %+v", i, u)
		}
		if i > 0 && i < 21 && len(u.Events) != 1 {
			t.Fatalf("update %d: %+v", i, u)
		}
	}
}

// WaitApplied returns when the index is reached or the context is canceled.
func TestWaitAppliedWaitsForTheIndex(t *testing.T) {
	r := newFSM(t)
	done := make(chan error, 1)
	go func() { done <- r.fsm.WaitApplied(t.Context(), 3) }()
	for i := range uint64(3) {
		select {
		case err := <-done:
			t.Fatalf("returned at index %d: %v", i, err)
		default:
		}
		r.apply(i+1, raftfsm.Entry(1000, 1))
	}
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := r.fsm.WaitApplied(ctx, 4); !errors.Is(err, context.Canceled) {
		t.Fatalf("got %v", err)
	}
	if err := r.fsm.WaitApplied(ctx, 3); err != nil {
		t.Fatal("WaitApplied failed for an index that is already applied")
	}
}

// The first establishing entry sets the database count, overriding the node's own configuration.
func TestFirstEstablishingEntrySeedsTheState(t *testing.T) {
	r := newFSM(t)
	few := settings
	few.Databases = 4
	r.apply(1, raftfsm.EstablishEntry(1000, "c1", few))
	r.apply(2, raftfsm.EstablishEntry(1000, "c2", settings))
	r.fsm.View(0, func(rd *store.Reader) {
		sys := rd.System()
		if rd.Databases() != 4 || sys.ClusterID != "c1" || sys.Settings != few || sys.HashSeed != [2]uint64{1, 2} {
			t.Fatalf("%d databases, system %+v", rd.Databases(), sys)
		}
	})
}
