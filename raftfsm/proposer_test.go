package raftfsm_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/store"
)

func TestEverythingIsRejectedBeforeEstablish(t *testing.T) {
	r := newRig(t)
	wantOutcomes(t, r.submit(set("k", "v"), get("k")), rejected, rejected)
	for name, err := range map[string]error{
		"expire":   r.prop.Expire(t.Context(), []store.ExpiredKey{{Key: "k", ExpireTime: 1}}),
		"member":   r.prop.PutMember(t.Context(), store.Member{ID: "n1"}),
		"settings": r.prop.PutSettings(t.Context(), settings),
	} {
		if !errors.Is(err, raftfsm.ErrRefused) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if r.fsm.Applied() != 0 {
		t.Fatal("an entry was proposed")
	}
}

// The establishing entry opens the gate and sets the established term, but only if it is applied in
// the requested term.
func TestEstablishOpensTheGateForItsTermOnly(t *testing.T) {
	r := newRig(t)
	if err := r.prop.Establish(t.Context(), 7); !errors.Is(err, raftfsm.ErrRefused) {
		t.Fatalf("establishing term 7 while Raft is in term 1: %v", err)
	}
	wantOutcomes(t, r.submit(set("k", "v")), rejected)
	r.establish(1)
	r.establish(1) // idempotent
	wantOutcomes(t, r.submit(set("k", "v")), ok)
	if r.prop.Established() != 1 {
		t.Fatalf("term %d", r.prop.Established())
	}
	// Requests complete before their entry is fully applied.
	eventually(t, "three entries applied", func() bool { return r.fsm.Applied() == 3 })
	r.establish(r.loop.Elect())
	if r.prop.Established() != 2 {
		t.Fatalf("term %d", r.prop.Established())
	}
}

// cancelEstablish returns a rig in which the establishing entry is applied after Establish has
// stopped waiting for it, as happens when there is a long backlog.
func cancelEstablish(t *testing.T) *rig {
	t.Helper()
	r := newRig(t)
	r.loop.Hold()
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- r.prop.Establish(ctx, 1) }()
	eventually(t, "in flight", func() bool { return r.loop.Pending() == 1 })
	cancel()
	if err := <-ended; !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
	r.loop.Release()
	return r
}

func TestCanceledEstablishLeavesGateClosed(t *testing.T) {
	r := cancelEstablish(t)
	if err := r.fsm.WaitApplied(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	wantOutcomes(t, r.submit(set("k", "v")), rejected)
	r.establish(1)
	wantOutcomes(t, r.submit(set("k", "v")), ok)
}

// After a Raft error, requests are rejected only if they are known not to have been executed;
// otherwise they are in doubt (P5).
func TestOutcomeForEachRaftError(t *testing.T) {
	for _, c := range []struct {
		err    error
		want   string
		closes bool // the error closes the gate
	}{
		{raft.ErrNotLeader, rejected, true},
		{raft.ErrEnqueueTimeout, rejected, false},
		{raft.ErrLeadershipTransferInProgress, rejected, false},
		{raft.ErrRaftShutdown, rejected, true},
		{raft.ErrLeadershipLost, doubt, true},
		{raft.ErrAbortedByRestore, doubt, true},
		{errors.New("disk I/O error"), doubt, true},
	} {
		r := newMaster(t)
		r.loop.Fail(c.err)
		wantOutcomes(t, r.submit(set("k", "v"), get("k")), c.want, c.want)
		if r.value("k") != null {
			t.Errorf("%v: executed", c.err)
		}
		if c.closes {
			eventually(t, "the gate is closed", func() bool { return outcomes(r.submit(set("k", "v")))[0] == rejected })
			r.establish(r.loop.Elect())
		}
		wantOutcomes(t, r.submit(set("k", "v")), ok)
	}
}

// An entry that Raft never resolves is marked as in doubt after the timeout and frees its in-flight
// slot.
func TestUnresolvedEntryTimesOutInDoubt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newMaster(t)
		for range 3 {
			r.loop.Drop()
			wantOutcomes(t, r.submit(set("k", "v")), late)
		}
		wantOutcomes(t, r.submit(set("k", "v")), ok)
		// The reply is sent before the statistics are updated.
		eventually(t, "no entry is in flight", func() bool { return r.prop.Stats().InFlight == 0 })
		if s := r.prop.Stats(); s.Timeouts != 3 || s.InDoubt != 3 {
			t.Fatalf("%+v", s)
		}
	})
}

func TestHaltedFSMLeavesRequestsInDoubt(t *testing.T) {
	r := newMaster(t)
	// Apply an unknown command, as if a newer release had written it.
	r.loop.Apply(raftfsm.Entry(1, 1, req(&command.Spec{Name: "future"}, "k")), 0)
	wantOutcomes(t, r.submit(set("k", "v")), doubt)
	eventually(t, "the gate is closed", func() bool { return outcomes(r.submit(set("k", "v")))[0] == rejected })
	if !errors.Is(r.fatal, raftfsm.ErrNewerEntry) {
		t.Fatal(r.fatal)
	}
}

// fat is a value large enough to be sent while another entry is in flight.
var fat = strings.Repeat("f", 130<<10)

// At most two entries are in flight. Requests that arrive meanwhile share the next entry.
func TestTwoEntriesInFlight(t *testing.T) {
	r := newMaster(t)
	r.loop.Hold()
	var waiting []*command.Batch
	for i := range 20 {
		b := batch(incr("n"))
		if i < 2 {
			b.Requests = append(b.Requests, set("k", fat))
		}
		r.prop.Submit(b)
		waiting = append(waiting, b)
		if i < 2 {
			eventually(t, "in flight", func() bool { return r.loop.Pending() == i+1 })
		}
	}
	fatter := batch(set("k", fat))
	r.prop.Submit(fatter)
	if s := r.prop.Stats(); s.InFlight != 2 || s.Queued != 19 {
		t.Fatalf("%+v", s)
	}
	r.loop.Release()
	for i, b := range waiting {
		waitDone(t, b)
		if got := outcomes(b)[0]; got != fmt.Sprintf(":%d\r\n", i+1) {
			t.Errorf("request %d: got %q", i, got)
		}
	}
	waitDone(t, fatter)
	// Expect the establishing entry, two large entries, and one entry for the remaining requests.
	if s := r.prop.Stats(); s.Entries != 4 {
		t.Fatalf("%+v", s)
	}
}

// Without a ResolveTimeout, every request completes immediately and exactly once: unsent ones are
// rejected, and sent ones are in doubt. Nothing is accepted until the next establishing entry (P5).
func TestStepDownCompletesEverythingImmediately(t *testing.T) {
	r := newMaster(t)
	r.loop.Hold()
	sent := []*command.Batch{batch(set("a", "1"), get("a")), batch(set("b", fat))}
	for i, b := range sent {
		r.prop.Submit(b)
		eventually(t, "in flight", func() bool { return r.loop.Pending() == i+1 })
	}
	unsent := batch(set("c", "1"))
	r.prop.Submit(unsent)
	expire := make(chan error, 1)
	go func() { expire <- r.prop.Expire(t.Context(), []store.ExpiredKey{{Key: "k", ExpireTime: 1}}) }()

	r.prop.StepDown()
	waitDone(t, sent[0])
	waitDone(t, sent[1])
	waitDone(t, unsent)
	wantOutcomes(t, sent[0], doubt, doubt)
	wantOutcomes(t, sent[1], doubt)
	wantOutcomes(t, unsent, rejected)
	if err := <-expire; !errors.Is(err, raftfsm.ErrRefused) {
		t.Fatal(err)
	}
	wantOutcomes(t, r.submit(set("d", "1")), rejected)

	r.loop.Release() // the in-doubt entries are applied after all
	r.establish(r.loop.Elect())
	if r.value("a") != "1" || r.value("b") != fat || r.value("c") != null {
		t.Fatal("the state does not match the outcomes")
	}
	wantOutcomes(t, r.submit(set("d", "1")), ok)
}

// P5, P8: after a step-down, the next leader's log decides the requests in flight. They are in
// doubt only if this node does not see that log.
func TestNextLeaderResolvesRequestsInFlight(t *testing.T) {
	for name, k := range map[string]struct {
		next func(r *rig)
		want string
	}{
		"committed": {func(r *rig) {
			r.loop.LoseLeadership(true)
			r.loop.Release()
		}, ok},
		"overwritten": {func(r *rig) {
			r.loop.LoseLeadership(false)
			r.loop.Release()
			r.establish(r.loop.Elect())
		}, rejected},
		"covered by a snapshot": {func(r *rig) {
			r.loop.LoseLeadership(false)
			leader := newMaster(r.t)
			leader.submit(set("a", "1"))
			if err := r.restore(leader.snapshot()); err != nil {
				r.t.Fatal(err)
			}
		}, doubt},
		"isolated": {func(r *rig) { r.prop.Abandon() }, doubt},
	} {
		t.Run(name, func(t *testing.T) {
			r := newMaster(t, func(c *raftfsm.ProposerConfig) { c.ResolveTimeout = time.Hour })
			r.loop.Hold()
			b := batch(set("a", "1"))
			r.prop.Submit(b)
			eventually(t, "the request is in flight", func() bool { return r.loop.Pending() == 1 })

			r.prop.StepDown()
			k.next(r)
			waitDone(t, b)
			wantOutcomes(t, b, k.want)
		})
	}
}

// A batch that spans several entries is executed in order and never has two entries in flight.
func TestLongBatchKeepsItsOrder(t *testing.T) {
	r := newMaster(t)
	var reqs []command.Request
	for range 3000 {
		reqs = append(reqs, incr("n"), get("n"))
	}
	b := r.submit(reqs...)
	for i := range 3000 {
		n := strconv.Itoa(i + 1)
		if got := wire(b.Requests[2*i].Reply); got != ":"+n+"\r\n" {
			t.Fatalf("incr %d: %q", i, got)
		}
		if got := wire(b.Requests[2*i+1].Reply); got != fmt.Sprintf("$%d\r\n%s\r\n", len(n), n) {
			t.Fatalf("get %d: %q", i, got)
		}
	}
	eventually(t, "all requests are counted", func() bool { return r.prop.Stats().Requests == 6000 })
	if s := r.prop.Stats(); s.Entries < 7 {
		t.Fatalf("%+v", s)
	}
}

// After one entry is rejected, no later request of the same batch executes. Other connections are
// unaffected.
func TestRejectedRequestIsNotOvertaken(t *testing.T) {
	for _, c := range []struct {
		err   error
		first string
	}{{raft.ErrEnqueueTimeout, rejected}, {raft.ErrLeadershipTransferInProgress, rejected}} {
		r := newMaster(t)
		var reqs []command.Request
		for range 3000 {
			reqs = append(reqs, incr("n"))
		}
		r.loop.Fail(c.err)
		b := r.submit(reqs...)
		for i, e := range outcomes(b) {
			if e != rejected {
				t.Fatalf("request %d: %q", i, e)
			}
		}
		if r.value("n") != null {
			t.Fatalf("n is %s", r.value("n"))
		}
		wantOutcomes(t, r.submit(incr("n")), ":1\r\n")
	}
}

func TestRemainderOfInDoubtBatchIsRejected(t *testing.T) {
	r := newMaster(t)
	var reqs []command.Request
	for range 1500 {
		reqs = append(reqs, incr("n"))
	}
	r.loop.Fail(raft.ErrLeadershipLost)
	got := outcomes(r.submit(reqs...))
	if got[0] != doubt || got[1023] != doubt || got[1024] != rejected || got[1499] != rejected {
		t.Fatalf("%q %q %q %q", got[0], got[1023], got[1024], got[1499])
	}
}

// Entries stay within their size limit, and a larger request is sent alone.
func TestEntriesStayWithinTheirLimits(t *testing.T) {
	r := newMaster(t)
	r.loop.Record()
	r.loop.Hold()
	big := strings.Repeat("x", 200<<10)
	var waiting []*command.Batch
	for _, reqs := range [][]command.Request{
		{set("x", fat)}, {set("x", fat)}, // occupy both in-flight slots
		{set("a", big)}, {set("b", big)}, {set("c", big)}, // two fit into one entry
		{set("d", strings.Repeat(big, 5))}, // too large to share an entry
		{set("e", big), set("f", big), set("g", big), set("h", "1")}, {incr("n")},
	} {
		b := batch(reqs...)
		r.prop.Submit(b)
		waiting = append(waiting, b)
		if len(waiting) <= 2 {
			eventually(t, "in flight", func() bool { return r.loop.Pending() == len(waiting) })
		}
	}
	r.loop.Release()
	for _, b := range waiting {
		waitDone(t, b)
	}
	var sizes []int
	for _, l := range r.loop.Log() {
		sizes = append(sizes, len(l.Data)>>10)
	}
	// The last batch may share an entry with the second part of the long batch, or precede it.
	if got := fmt.Sprint(sizes); got != "[130 130 400 200 1000 400 0 200]" && got != "[130 130 400 200 1000 400 200]" {
		t.Fatalf("entries of %v KiB", sizes)
	}
	if len(r.value("g")) != len(big) || r.value("h") != "1" {
		t.Fatal("the long batch was not applied completely")
	}
}

// A request too large for the log store is rejected along with its whole batch.
func TestOversizedRequestIsRejected(t *testing.T) {
	r := newMaster(t)
	tooBig := "rejected " + wire(resp.Err(resp.ErrEntryTooBig))
	wantOutcomes(t, r.submit(set("a", "1"), set("k", strings.Repeat("x", 61<<20))), tooBig, tooBig)
	wantOutcomes(t, r.submit(get("a")), null)
}

// A command that the FSM would be unable to apply is rejected up front, because it would halt every
// node.
func TestUnreplicableCommandIsRejected(t *testing.T) {
	r := newMaster(t)
	internal := "rejected " + wire(resp.Err(resp.ErrInternal))
	copied := *raftfsm.SpecSet // not the spec that Lookup returns
	for _, bad := range []command.Request{
		req(raftfsm.SpecPing), req(raftfsm.SpecSub), req(&copied, "k", "v"), req(&command.Spec{Name: "future", Do: raftfsm.SpecSet.Do}, "k", "v"),
		transaction(nil, set("k", "v"), req(raftfsm.SpecPing)),
	} {
		wantOutcomes(t, r.submit(set("k", "v"), bad), internal, internal)
	}
	if r.value("k") != null || r.fatal != nil {
		t.Fatal("the batch was not rejected as a whole")
	}
	wantOutcomes(t, r.submit(set("k", "v")), ok)
}

// When submissions race with losing and regaining leadership, every request completes exactly once,
// acknowledged writes are applied, and rejected ones are not.
func TestOutcomesAreAccurateUnderRaces(t *testing.T) {
	r := newMaster(t)
	var wg sync.WaitGroup
	results := r.write(&wg, 8, 100)
	stop := make(chan struct{})
	var chaos sync.WaitGroup
	chaos.Go(func() {
		for i := 0; ; i++ {
			select {
			case <-stop:
				return
			default:
			}
			if i%2 == 0 { // lose leadership with an entry in flight, unless the writers are done
				r.loop.Hold()
				for n := 0; n < 1000 && r.loop.Pending() == 0; n++ {
					runtime.Gosched()
				}
			}
			switch i % 3 {
			case 0:
				r.prop.StepDown()
			case 1:
				r.loop.LoseLeadership(i%4 == 0)
			}
			r.loop.Release()
			_ = r.prop.Establish(t.Context(), r.loop.Elect())
			for range i % 4 {
				r.submit(set("x", "1"))
			}
		}
	})
	wg.Wait()
	close(stop)
	chaos.Wait()
	r.establish(r.loop.Elect())
	results.check(t, r)
}

func TestEverythingIsRejectedAfterRunReturns(t *testing.T) {
	r := newFSM(t)
	var prop *raftfsm.Proposer
	t.Run("run", func(t *testing.T) {
		r.t = t
		r.run()
		r.establish(1)
		prop = r.prop
	})
	r.t = t
	wantOutcomes(t, r.submit(set("k", "v")), rejected)
	if err := prop.Establish(t.Context(), 1); !errors.Is(err, raftfsm.ErrRefused) {
		t.Fatal(err)
	}
}

// Each tick removes up to 512 keys. A key is removed only if it has expired and its expire time is
// unchanged.
func TestExpireRemovesOnlyExpiredKeys(t *testing.T) {
	r := newMaster(t)
	end := r.fsm.Now() + 1000
	var reqs []command.Request
	var keys []store.ExpiredKey
	for i := range 1200 {
		reqs = append(reqs, setUntil(fmt.Sprint(i), end))
		keys = append(keys, store.ExpiredKey{Key: fmt.Sprint(i), ExpireTime: end})
	}
	reqs = append(reqs, setUntil("moved", end+5000))
	r.submit(reqs...)
	keys = append(keys, store.ExpiredKey{Key: "moved", ExpireTime: end}, store.ExpiredKey{Key: "none", ExpireTime: end}, store.ExpiredKey{DB: 99, Key: "x", ExpireTime: 1})

	if err := r.prop.Expire(t.Context(), keys); err != nil {
		t.Fatal(err)
	}
	if got := r.fsm.Stats().Expired; got != 0 {
		t.Fatalf("%d keys were removed before they expired", got)
	}
	r.clock.Advance(time.Second)
	if err := r.prop.Expire(t.Context(), keys); err != nil {
		t.Fatal(err)
	}
	if got := r.fsm.Stats().Expired; got != 1200 {
		t.Fatalf("%d keys removed", got)
	}
	if r.value("moved") != "v" {
		t.Fatal("a key whose TTL was extended was removed")
	}
	if got := r.prop.Stats().Ticks; got != 6 {
		t.Fatalf("%d ticks", got)
	}
}

// Members and settings are replicated, but the database count cannot change.
func TestMembersAndSettingsAreReplicated(t *testing.T) {
	r := newMaster(t)
	m := store.Member{ID: "n2", RunID: "abc", DataHost: "::1", DataPort: 6379, SentinelHost: "h", SentinelPort: 26379, Version: "v", Level: 1}
	if err := r.prop.PutMember(t.Context(), m); err != nil {
		t.Fatal(err)
	}
	if err := r.prop.PutSettings(t.Context(), store.Settings{Databases: 99, MaxEntryBytes: 5, MaxBulkBytes: 4}); err != nil {
		t.Fatal(err)
	}
	r.fsm.View(0, func(rd *store.Reader) {
		sys := rd.System()
		if sys.Members["n2"] != m || sys.Settings != (store.Settings{Databases: 16, MaxEntryBytes: 5, MaxBulkBytes: 4}) {
			t.Fatalf("%+v", sys)
		}
	})
}

// Established returns a nonzero term if and only if the gate is open. The node relies on this to
// know when to propose another establishing entry, and to keep clients away from a master that
// rejects every write (P8).
func TestEstablishedOnlyWhileGateIsOpen(t *testing.T) {
	r := cancelEstablish(t)
	r.updatesThrough(1)
	if got := r.prop.Established(); got != 0 {
		t.Fatalf("established in term %d although the gate is closed", got)
	}
	r.establish(1)
	if got := r.prop.Established(); got != 1 {
		t.Fatalf("established in term %d", got)
	}
	r.prop.StepDown() // simulates a brief loss of quorum
	if got := r.prop.Established(); got != 0 {
		t.Fatalf("established in term %d after stepping down", got)
	}
	r.establish(1)
	wantOutcomes(t, r.submit(set("k", "v")), ok)
	r.loop.Fail(raft.ErrNotLeader)
	wantOutcomes(t, r.submit(set("k", "w")), rejected)
	eventually(t, "the gate is closed", func() bool { return r.prop.Established() == 0 })
}

// An entry too large for the log store would halt every node. Ticks must not produce one, even with
// very long keys or alongside a large request. Ticks and requests do not starve each other (P7).
func TestTicksKeepEntriesWithinTheirLimits(t *testing.T) {
	r := newMaster(t)
	end := r.fsm.Now() + 1000
	var keys []store.ExpiredKey
	for i := range 40 {
		key := fmt.Sprint(i) + strings.Repeat("k", 100<<10)
		r.submit(setUntil(key, end))
		keys = append(keys, store.ExpiredKey{Key: key, ExpireTime: end})
	}
	huge := strings.Repeat("h", 5<<20)
	r.submit(setUntil(huge, end))
	keys = append(keys, store.ExpiredKey{Key: huge, ExpireTime: end})
	r.clock.Advance(time.Second)
	r.loop.Record()
	r.loop.Hold()
	var first []*command.Batch
	for i := range 2 { // occupy both in-flight slots, so that the rest queues up
		b := batch(set("n", fat))
		r.prop.Submit(b)
		first = append(first, b)
		eventually(t, "in flight", func() bool { return r.loop.Pending() == i+1 })
	}
	big := batch(set("big", strings.Repeat("x", 5<<20)), set("small", "1"))
	r.prop.Submit(big)
	expired := make(chan error, 1)
	go func() { expired <- r.prop.Expire(t.Context(), keys) }()
	eventually(t, "ticks are waiting", func() bool { return raftfsm.WaitingTicks(r.prop) > 0 })
	r.loop.Release()
	if err := <-expired; err != nil {
		t.Fatal(err)
	}
	for _, b := range append(first, big) {
		waitDone(t, b)
	}
	wantOutcomes(t, big, ok, ok)
	if got := r.fsm.Stats().Expired; got != 41 {
		t.Fatalf("%d keys removed", got)
	}
	alone := 0
	for i, l := range r.loop.Log() {
		switch n := len(l.Data); {
		case n > 5<<20+1000:
			t.Errorf("entry %d has %d bytes: a large unit was not sent alone", i, n)
		case n > 5<<20:
			alone++
		case n > 512<<10:
			t.Errorf("entry %d has %d bytes", i, n)
		}
	}
	if alone != 2 {
		t.Errorf("%d big entries", alone)
	}
}

// A write whose client has left is dropped only after a long time in the queue, and never as if it
// had been rejected, so that the connection's later commands cannot overtake it (P5).
func TestBacklogOfDisconnectedClientsIsDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const timeout = time.Second
		r := newMaster(t, func(c *raftfsm.ProposerConfig) {
			c.Timeout, c.Alone = timeout, func() bool { return true }
		})
		submit := func(key string, left bool) *command.Batch {
			b := batch(set(key, fat))
			b.Abandoned = func() bool { return left }
			r.prop.Submit(b)
			synctest.Wait()
			return b
		}

		r.loop.Hold()
		submit("in flight", false)
		submit("also in flight", false)
		stale, patient := submit("stale", true), submit("patient", false)
		clock.Sleep(t.Context(), 2*timeout)
		recent := submit("recent", true)
		r.loop.Release()

		for _, b := range []*command.Batch{stale, patient, recent} {
			waitDone(t, b)
		}
		wantOutcomes(t, stale, doubt)
		for key, want := range map[string]bool{"stale": false, "patient": true, "recent": true} {
			if got := r.value(key) == fat; got != want {
				t.Errorf("%s: written %t, want %t", key, got, want)
			}
		}
	})
}
