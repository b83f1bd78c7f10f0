package raftfsm_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/store"
)

// removals returns the number of expiration events for each key.
func (r *rig) removals() map[string]int {
	count := map[string]int{}
	r.sink.mu.Lock()
	defer r.sink.mu.Unlock()
	for _, u := range r.sink.updates {
		for _, e := range u.Events {
			if e.Class == store.ClassExpired {
				count[e.Key]++
			}
		}
	}
	return count
}

// If Raft stalls while a tick is in flight, the tick's keys are removed as soon as Raft recovers,
// and only once (P4).
func TestTicksResumeAfterRaftStall(t *testing.T) {
	inBubble(t, 0, func(t *testing.T, r *rig) {
		t.Helper()
		for i := range 600 { // more than one tick
			r.submit(setUntil(fmt.Sprint(i), r.fsm.Now()+100))
		}
		r.loop.Hold()
		sleep(12 * time.Second) // more than twice the proposal timeout
		if n := len(r.removals()); n != 0 {
			t.Fatalf("%d keys expired while Raft was stalled", n)
		}
		r.loop.Release()
		sleep(150 * time.Millisecond)
		if n := r.fsm.Stats().Expired; n != 600 {
			t.Errorf("%d keys expired, want 600", n)
		}
		for key, n := range r.removals() {
			if n != 1 {
				t.Errorf("%s expired %d times", key, n)
			}
		}
	})
}

// Ticks that were lost in a leadership change are proposed again as soon as there is a new master,
// but no earlier (P4).
func TestTicksResumeAfterLeadershipChange(t *testing.T) {
	for _, committed := range []bool{false, true} {
		inBubble(t, 0, func(t *testing.T, r *rig) {
			t.Helper()
			r.submit(setUntil("k", r.fsm.Now()+100))
			r.loop.Hold()
			sleep(170 * time.Millisecond)
			if r.loop.Pending() != 1 {
				t.Fatalf("%d entries are in flight, want the tick", r.loop.Pending())
			}
			r.prop.StepDown()
			r.loop.LoseLeadership(committed)
			entries := r.prop.Stats().Entries
			sleep(time.Second)
			if got := r.prop.Stats().Entries; got != entries {
				t.Errorf("%d entries were proposed with the gate closed", got-entries)
			}
			r.loop.Release()
			r.establish(r.loop.Elect())
			sleep(60 * time.Millisecond)
			if r.removals()["k"] != 1 {
				t.Errorf("committed %v: the key expired %d times", committed, r.removals()["k"])
			}
		})
	}
}

// A key whose TTL is extended just before a tick survives, because the tick comes later in the
// log and carries the old expire time (P4).
func TestExtendedKeySurvivesTickInFlight(t *testing.T) {
	inBubble(t, 100*time.Millisecond, func(t *testing.T, r *rig) {
		t.Helper()
		end := r.fsm.Now() + 1000
		r.submit(setUntil("k", end), setUntil("other", end))
		sleep(time.Duration(end-10-r.fsm.Now()) * time.Millisecond)
		b := batch(req(raftfsm.SpecExpire, "k", fmt.Sprint(end+5000)))
		r.prop.Submit(b)
		sleep(90 * time.Millisecond)
		if ticks := r.prop.Stats().Ticks; ticks == 0 {
			t.Fatal("no tick is in flight")
		}
		waitDone(t, b)
		wantOutcomes(t, b, ":1\r\n")
		sleep(time.Second)
		if r.value("k") != "v" || r.removals()["k"] != 0 || r.removals()["other"] != 1 {
			t.Errorf("k is %q, removals %v", r.value("k"), r.removals())
		}
		sleep(5 * time.Second)
		if r.value("k") != null || r.removals()["k"] != 1 {
			t.Errorf("k is %q, removals %v", r.value("k"), r.removals())
		}
	})
}

// RunTicks returns on cancellation even if Raft is stalled, and the tick in flight still removes
// its keys.
func TestRunTicksReturnsWhileRaftIsStalled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newFSMOn(t, bubbleClock{start: time.Now()})
		r.run()
		r.establish(1)
		r.submit(setUntil("k", r.fsm.Now()+100))
		r.loop.Hold()
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- r.prop.RunTicks(ctx, nil) }()
		sleep(200 * time.Millisecond)
		cancel()
		synctest.Wait()
		select {
		case err := <-ended:
			if err != nil {
				t.Error(err)
			}
		default:
			t.Error("RunTicks is blocked on Raft")
		}
		r.loop.Release()
		synctest.Wait()
		if r.removals()["k"] != 1 {
			t.Errorf("removals %v", r.removals())
		}
	})
}

// Once an inline read has treated a key as expired, the key stays hidden on every node that applied
// the entry, even before its removal is logged. This is true even on a replica whose clock is hours
// behind, on a node restored from a snapshot, and for a later command with an older timestamp (P4).
func TestKeyHiddenFromInlineReadStaysHidden(t *testing.T) {
	r := newMaster(t)
	r.loop.Record()
	end := r.fsm.Now() + 1000
	r.submit(setUntil("k", end))
	r.clock.Advance(time.Second)
	wantOutcomes(t, r.submit(set("x", "1"), get("k"), get("k")), ok, null, null)
	if n := r.fsm.Stats().Expired; n != 0 {
		t.Fatalf("vacuous test: %d keys were already removed", n)
	}
	if got := r.value("k"); got != null {
		t.Errorf("the master returns %q", got)
	}

	replica, restored := newFSMOn(t, &clock.Fake{}), newFSMOn(t, &clock.Fake{})
	replica.apply(1, raftfsm.EstablishEntry(wall, "c1", settings))
	log := r.loop.Log()
	for i, l := range log {
		if i == len(log)-1 && replica.value("k") != "v" {
			t.Errorf("the replica returns %q before applying the entry", replica.value("k"))
		}
		replica.fsm.Apply(l)
	}
	if err := restored.restore(r.snapshot()); err != nil {
		t.Fatal(err)
	}
	next := log[len(log)-1].Index + 1
	for name, node := range map[string]*rig{"replica": replica, "restored": restored} {
		if got := node.value("k"); got != null {
			t.Errorf("%s: returns %q", name, got)
		}
		node.apply(next, raftfsm.Entry(wall, 1, req(raftfsm.SpecExpire, "k", fmt.Sprint(end+1_000_000))))
		if got, n := node.value("k"), node.removals()["k"]; got != null || n != 1 {
			t.Errorf("%s: value %q and %d removals after extending the TTL", name, got, n)
		}
	}
	if replica.fsm.Digest() != restored.fsm.Digest() {
		t.Error("the nodes differ")
	}
}

// An inline read uses the entry's timestamp rather than the current time. If a key expires while
// the entry is in flight, the read still returns it, because a later master could return it too
// (P4).
func TestInlineReadUsesEntryTimestamp(t *testing.T) {
	r := newMaster(t)
	r.submit(setUntil("k", r.fsm.Now()+1000))
	r.clock.Advance(999 * time.Millisecond)
	r.loop.Hold()
	b := batch(set("x", "1"), get("k"))
	r.prop.Submit(b)
	eventually(t, "in flight", func() bool { return r.loop.Pending() == 1 })
	r.clock.Advance(time.Hour)
	r.loop.Release()
	waitDone(t, b)
	wantOutcomes(t, b, ok, "$1\r\nv\r\n")
	wantOutcomes(t, r.submit(set("x", "2"), get("k")), ok, null)
}

// An inline read that sees an expired key does not wait for the key to be removed. The removal is
// proposed immediately afterward (P4).
func TestInlineReadTriggersExpiration(t *testing.T) {
	inBubble(t, 0, func(t *testing.T, r *rig) {
		t.Helper()
		r.submit(setUntil("k", r.fsm.Now()+130)) // expires between two expire cycles
		sleep(140 * time.Millisecond)
		before := r.fsm.Now()
		b := batch(set("a", "1"), get("k"), set("b", "1"))
		r.prop.Submit(b)
		waitDone(t, b)
		wantOutcomes(t, b, "+OK\r\n", null, "+OK\r\n")
		synctest.Wait()
		if r.removals()["k"] != 1 || r.fsm.Now() != before {
			t.Errorf("the key was removed %d times within %d ms", r.removals()["k"], r.fsm.Now()-before)
		}
	})
}
