package raftfsm_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/loopback"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/store"
)

// pausing is a rig whose node is the master and whose FSM blocks in the middle of an entry.
type pausing struct {
	*rig
	pause  command.Request // the request that blocks
	paused chan struct{}   // closed once the FSM is blocked
	resume chan struct{}   // close to unblock the FSM
}

func newPausing(t *testing.T) pausing {
	t.Helper()
	p := pausing{paused: make(chan struct{}), resume: make(chan struct{})}
	spec := &command.Spec{Name: "pause", Do: command.Handler{Route: command.RouteRead, Read: func(*store.Reader, [][]byte) resp.Value {
		close(p.paused)
		select {
		case <-p.resume:
		case <-t.Context().Done(): // the test has failed
		}
		return resp.OK
	}}}
	p.pause = req(spec)
	p.rig = newFSMOn(t, clock.System{}, spec)
	p.run()
	p.establish(1)
	return p
}

// If leadership is lost while an entry is being applied, the entry's requests are reported as
// executed. StepDown does not wait for the entry, and later requests fail immediately (P5).
func TestStepDownDuringApply(t *testing.T) {
	r := newPausing(t)
	inside := batch(set("a", "1"), r.pause, incr("n"), get("a"))
	second, waiting := batch(set("b", fat)), batch(set("c", "1"))
	r.loop.Hold() // the Proposer sends nothing behind an entry that is slow to apply
	for i, b := range []*command.Batch{inside, second} {
		r.prop.Submit(b)
		eventually(t, "the entry is in flight", func() bool { return r.prop.Stats().InFlight == i+1 && r.loop.Pending() == i+1 })
	}
	r.loop.Release()
	<-r.paused
	r.prop.Submit(waiting)

	r.prop.StepDown()
	waitDone(t, second)
	waitDone(t, waiting)
	wantOutcomes(t, second, doubt)
	wantOutcomes(t, waiting, rejected)
	wantOutcomes(t, r.submit(incr("n")), rejected)
	select {
	case <-inside.Done():
		t.Fatal("the batch completed before its entry was applied")
	default:
	}
	close(r.resume)
	waitDone(t, inside)
	wantOutcomes(t, inside, ok, ok, ":1\r\n", "$1\r\n1\r\n")
	r.establish(r.loop.Elect())
	wantOutcomes(t, r.submit(get("c"), incr("n")), null, ":2\r\n")
	if r.value("b") != fat {
		t.Error("the in-doubt write was not applied")
	}
}

// A master may step down and be reelected while one of its entries is being applied. If the first
// part of a batch belongs to the earlier term, the remainder is rejected (P5).
func TestBatchRemainderDoesNotCrossTerms(t *testing.T) {
	r := newPausing(t)
	reqs := []command.Request{r.pause}
	for range 1500 {
		reqs = append(reqs, incr("n"))
	}
	long := batch(reqs...)
	r.prop.Submit(long)
	<-r.paused
	r.prop.StepDown()
	again := make(chan error, 1)
	go func() { again <- r.prop.Establish(t.Context(), r.loop.Elect()) }()
	eventually(t, "the establishing entry is queued", func() bool { return r.loop.Pending() == 1 })
	close(r.resume)
	waitDone(t, long)
	if err := <-again; err != nil {
		t.Fatal(err)
	}
	got := outcomes(long)
	if got[1023] != ":1023\r\n" || got[1024] != rejected || got[1500] != rejected {
		t.Fatalf("%q %q %q", got[1023], got[1024], got[1500])
	}
	wantOutcomes(t, r.submit(incr("n")), ":1024\r\n")
}

// If the leader steps down before its establishing entry is applied, the gate stays closed and
// Establish returns an error (P5).
func TestStepDownAbandonsEstablish(t *testing.T) {
	r := newRig(t)
	r.loop.Hold()
	ended := make(chan error, 1)
	go func() { ended <- r.prop.Establish(t.Context(), 1) }()
	eventually(t, "in flight", func() bool { return r.loop.Pending() == 1 })
	r.prop.StepDown()
	r.prop.StepDown() // idempotent
	if err := <-ended; !errors.Is(err, raftfsm.ErrUnknown) {
		t.Fatal(err)
	}
	r.loop.Release()
	r.updatesThrough(1)
	if r.prop.Established() != 0 {
		t.Fatal("the gate is open")
	}
	wantOutcomes(t, r.submit(set("k", "v")), rejected)
	r.establish(1)
	wantOutcomes(t, r.submit(set("k", "v")), ok)
}

// stuck is a fake Raft that can simulate a full queue: Apply then blocks until the test releases
// it.
type stuck struct {
	loop   *loopback.Loop
	full   atomic.Bool
	resume chan struct{}
}

func (s *stuck) Apply(cmd []byte, timeout time.Duration) raft.ApplyFuture {
	if s.full.Load() {
		<-s.resume
	}
	return s.loop.Apply(cmd, timeout)
}

// StepDown completes all requests and any queued establishing entry, even while Raft is blocked.
// Nothing carries over into the next term (P5, P8).
func TestStepDownWhileRaftIsBlocked(t *testing.T) {
	r, jam := newFSM(t), &stuck{resume: make(chan struct{})}
	r.run(func(c *raftfsm.ProposerConfig) {
		jam.loop = r.loop
		c.Applier = jam
	})
	r.establish(1)
	jam.full.Store(true)
	handed, waiting := batch(set("a", "1")), batch(set("b", "1"))
	r.prop.Submit(handed)
	eventually(t, "the entry is handed to Raft", func() bool { return r.prop.Stats().Entries == 2 })
	r.prop.Submit(waiting)
	r.prop.StepDown()
	waitDone(t, handed)
	waitDone(t, waiting)
	wantOutcomes(t, handed, doubt)
	wantOutcomes(t, waiting, rejected)
	for range 2 {
		ended := make(chan error, 1)
		go func() { ended <- r.prop.Establish(t.Context(), 1) }()
		eventually(t, "Establish returns", func() bool {
			r.prop.StepDown() // may run before Establish has started
			return len(ended) == 1
		})
		if err := <-ended; !errors.Is(err, raftfsm.ErrRefused) {
			t.Fatal(err)
		}
	}
	jam.full.Store(false)
	close(jam.resume)
	r.establish(r.loop.Elect())
	wantOutcomes(t, r.submit(get("a"), get("b"), incr("n")), "$1\r\n1\r\n", null, ":1\r\n")
	// Expect two establishing entries, the in-doubt entry, and the last write.
	if entries := r.prop.Stats().Entries; entries != 4 {
		t.Fatalf("%d entries were proposed", entries)
	}
}

// If Raft never resolves an entry, other requests are delayed by no more than the timeout (P8).
func TestQueuedRequestsProceedAfterLostEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, began := newMaster(t), time.Now()
		var lost []*command.Batch
		for i := range 2 {
			r.loop.Drop()
			lost = append(lost, batch(set("n", fat)))
			r.prop.Submit(lost[i])
			eventually(t, "in flight", func() bool { return r.prop.Stats().Entries == uint64(i+2) })
		}
		waiting := batch(incr("n"))
		r.prop.Submit(waiting)
		for _, b := range append(lost, waiting) {
			waitDone(t, b)
		}
		if took := time.Since(began); took > 6*time.Second { // the proposal timeout is 5 s
			t.Errorf("requests waited for %v", took)
		}
		wantOutcomes(t, lost[0], late)
		wantOutcomes(t, lost[1], late)
		wantOutcomes(t, waiting, ":1\r\n")
	})
}

// An entry that is applied long after its requests timed out still executes the original commands.
// The FSM touches neither the batch nor its arguments, which the submitter may have reused.
func TestLateEntryDoesNotTouchBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newMaster(t)
		r.loop.Hold()
		value := []byte("asked")
		first := set("k", "")
		first.Args[2] = value
		b := batch(first, get("k"))
		r.prop.Submit(b)
		waitDone(t, b)
		wantOutcomes(t, b, late, late)

		copy(value, "XXXXX")
		b.Reset()
		b.Requests = append(b.Requests, incr("n"), incr("n"), get("k"))
		r.prop.Submit(b)
		r.loop.Release()
		waitDone(t, b)
		wantOutcomes(t, b, ":1\r\n", ":2\r\n", "$5\r\nasked\r\n")
		eventually(t, "both entries are applied", func() bool { return r.value("n") == "2" })
		if r.value("k") != "asked" {
			t.Fatalf("k is %q", r.value("k"))
		}
	})
}

// No matter when leadership is lost, a batch's outcomes are ordered: executed requests first, then
// those in doubt, then rejected ones. At most one of the batch's entries is in doubt, and the state
// matches the outcomes (P2, P5).
func TestBatchOutcomesAreOrdered(t *testing.T) {
	rnd := testkit.Rand(t)
	r := newMaster(t)
	const length = 2600 // three entries
	for round := range 60 {
		name := fmt.Sprint("n", round)
		b := command.NewBatch()
		for range length {
			b.Requests = append(b.Requests, incr(name))
		}
		r.loop.SetDelay(time.Duration(rnd.IntN(400)) * time.Microsecond)
		r.prop.Submit(b)
		<-time.After(time.Duration(rnd.IntN(4000)) * time.Microsecond)
		switch round % 3 {
		case 0:
			r.prop.StepDown()
		case 1:
			r.loop.LoseLeadership(true)
		case 2:
			r.loop.LoseLeadership(false)
		}
		waitDone(t, b)
		count := map[command.Outcome]int{}
		last := command.Replied
		for i := range b.Requests {
			x := &b.Requests[i]
			order := map[command.Outcome]int{command.Replied: 0, command.InDoubt: 1, command.Rejected: 2}
			if order[x.Outcome] < order[last] {
				t.Fatalf("round %d: request %d has outcome %v after outcome %v", round, i, x.Outcome, last)
			}
			last = x.Outcome
			count[last]++
			if last == command.Replied && wire(x.Reply) != fmt.Sprintf(":%d\r\n", i+1) {
				t.Fatalf("round %d: request %d got %q", round, i, wire(x.Reply))
			}
		}
		r.prop.StepDown()
		r.establish(r.loop.Elect())
		n, _ := strconv.Atoi(r.value(name))
		if n < count[command.Replied] || n > count[command.Replied]+count[command.InDoubt] || count[command.InDoubt] > 1024 {
			t.Fatalf("round %d: %d executed, %d in doubt, %d rejected; counter is %d", round,
				count[command.Replied], count[command.InDoubt], count[command.Rejected], n)
		}
	}
}

// flaky is a fake Raft that fails randomly in every possible way.
type flaky struct {
	loop *loopback.Loop
	mu   sync.Mutex
	rnd  *rand.Rand // guarded by mu
}

// swallowed is a future that reports success for an entry that was never applied.
type swallowed struct{}

func (swallowed) Error() error  { return nil }
func (swallowed) Response() any { return nil }
func (swallowed) Index() uint64 { return 1 }

// Apply injects a fault into one in four entries.
func (f *flaky) Apply(cmd []byte, timeout time.Duration) raft.ApplyFuture {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.rnd.IntN(4) != 0 {
		return f.loop.Apply(cmd, timeout)
	}
	switch n := f.rnd.IntN(8); n {
	case 0:
		f.loop.Drop()
	case 1:
		return swallowed{}
	case 2, 3:
		future := f.loop.Apply(cmd, timeout)
		f.loop.LoseLeadership(n == 2)
		return future
	default:
		f.loop.Fail([]error{
			raft.ErrNotLeader, raft.ErrEnqueueTimeout, raft.ErrLeadershipLost, raft.ErrLeadershipTransferInProgress,
		}[n-4])
	}
	return f.loop.Apply(cmd, timeout)
}

// Under random Raft failures, every request and operation completes exactly once, acknowledged
// writes are applied, rejected ones are not, and the statistics add up (P5).
func TestOutcomesAreAccurateOnFlakyRaft(t *testing.T) {
	rnd := testkit.Rand(t)
	r := newFSM(t)
	shaky := &flaky{rnd: rnd}
	r.run(func(c *raftfsm.ProposerConfig) {
		shaky.loop = r.loop
		c.Applier, c.Timeout = shaky, 15*time.Millisecond
	})
	const writers, enough = 6, 100
	var work, monitor sync.WaitGroup
	results := r.write(&work, writers, enough)
	work.Go(func() {
		for i := range enough {
			err := r.prop.PutMember(t.Context(), store.Member{ID: "n1", DataPort: i + 1})
			if err == nil {
				err = r.prop.Expire(t.Context(), []store.ExpiredKey{{Key: "k", ExpireTime: 1}})
			}
			if err != nil && !errors.Is(err, raftfsm.ErrRefused) && !errors.Is(err, raftfsm.ErrUnknown) {
				t.Errorf("operation %d: %v", i, err)
			}
		}
	})
	done := make(chan struct{})
	monitor.Go(func() { // reestablish the term whenever the gate closes, as a real node does
		for {
			select {
			case <-done:
				return
			case <-time.After(100 * time.Microsecond):
			}
			if r.prop.Established() == 0 {
				_ = r.prop.Establish(t.Context(), r.loop.Elect())
			}
		}
	})
	work.Wait()
	close(done)
	monitor.Wait()
	results.check(t, r)
	eventually(t, "the counts add up", func() bool {
		s := r.prop.Stats()
		return s.Requests+s.Rejected+s.InDoubt == results.submitted.Load() && s.InFlight+s.Queued == 0
	})
}

// ledger records the outcomes seen by writers that increment counters.
type ledger struct {
	replied, inDoubt []int // indexed by writer; each has its own counter
	submitted        atomic.Uint64
}

// write starts writers that alternate between increments and reads. Each writer stops when it has
// had enough successes.
func (r *rig) write(wait *sync.WaitGroup, writers, enough int) *ledger {
	k := &ledger{replied: make([]int, writers), inDoubt: make([]int, writers)}
	for w := range writers {
		wait.Go(func() {
			b := command.NewBatch()
			for k.replied[w] < enough {
				b.Reset()
				b.Requests = append(b.Requests, incr(fmt.Sprint(w)), get("x"), incr(fmt.Sprint(w)))
				k.submitted.Add(3)
				r.prop.Submit(b)
				waitDone(r.t, b)
				for _, i := range []int{0, 2} {
					switch b.Requests[i].Outcome {
					case command.Replied:
						k.replied[w]++
					case command.InDoubt:
						k.inDoubt[w]++
					default:
					}
				}
			}
		})
	}
	return k
}

// check waits until everything is applied and compares the counters with the outcomes.
func (k *ledger) check(t *testing.T, r *rig) {
	t.Helper()
	eventually(t, "everything is applied", func() bool { return r.loop.Pending() == 0 })
	r.loop.Do(func() {})
	sure, open := 0, 0
	for w := range k.replied {
		n, _ := strconv.Atoi(r.value(fmt.Sprint(w)))
		if n < k.replied[w] || n > k.replied[w]+k.inDoubt[w] {
			t.Errorf("writer %d: %d replied, %d in doubt, counter %d", w, k.replied[w], k.inDoubt[w], n)
		}
		sure, open = sure+k.replied[w], open+k.inDoubt[w]
	}
	t.Logf("%d replied, %d in doubt", sure, open)
	if sure == 0 || open == 0 {
		t.Error("vacuous test: no successes or no failures")
	}
}
