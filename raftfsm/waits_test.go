package raftfsm_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/dice"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/store"
)

// waitRecorder records the outcomes of waiters.
type waitRecorder struct {
	mu   sync.Mutex
	list []string
	lost int
}

func (w *waitRecorder) Ended(id store.WaitID, o command.Outcome, reply resp.Value) {
	w.mu.Lock()
	defer w.mu.Unlock()
	how := "nothing"
	if o == command.Replied {
		how = wire(reply)
	}
	w.list = append(w.list, fmt.Sprintf("%d: %s", id.Seq, how))
}

func (w *waitRecorder) Lost() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lost++
}

// take returns the outcomes since the last call. Waiters released by one unit may be in any order.
func (w *waitRecorder) take() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	list := w.list
	w.list = nil
	return list
}

// waitRig is a rig whose node is the master and uses the real command table.
type waitRig struct {
	*rig
	table *command.Table
}

func newWaitRig(tb testing.TB) *waitRig {
	tb.Helper()
	table := fullTable(tb)
	r := &waitRig{newFSMWith(tb, table.ByName), table}
	r.run()
	r.loop.Record()
	r.establish(1)
	return r
}

func fullTable(tb testing.TB) *command.Table {
	tb.Helper()
	table, err := command.Join(command.DataSpecs(), command.InternalSpecs())
	if err != nil {
		tb.Fatal(err)
	}
	return table
}

// elect makes the node the master of the next term.
func (r *waitRig) elect() {
	r.t.Helper()
	r.loop.Elect()
	r.establish(r.loop.Term())
}

// request returns the request for a command line. A nonzero seq allows it to block.
func (r *waitRig) request(seq uint64, line string) command.Request {
	r.t.Helper()
	args := bytes.Fields([]byte(line))
	spec, err := r.table.Lookup(args)
	if err != nil {
		r.t.Fatal(err)
	}
	q := command.Request{Call: command.Call{Spec: spec, Args: args}}
	if seq != 0 {
		q.Wait = store.WaitID{Process: 1 + seq%3, Seq: seq}
	}
	return q
}

func (r *waitRig) do(seq uint64, line string) string {
	r.t.Helper()
	b := r.submit(r.request(seq, line))
	if b.Requests[0].Outcome == command.Waiting {
		return "waits"
	}
	return outcomes(b)[0]
}

// digestIsValid reports whether the incremental digest matches a full recomputation.
func (r *rig) digestIsValid() bool {
	f := r.store.Freeze()
	defer f.Release()
	sum, err := f.Recompute(func() error { return nil })
	return err == nil && sum == f.Digest()
}

// A blocking command that finds nothing becomes a waiter in the replicated state. A unit that adds
// an element serves the waiter before any later command runs. The waiter completes exactly once:
// with an element, or with nothing if it is canceled.
func TestWaitersAreReplicated(t *testing.T) {
	r := newWaitRig(t)
	step := func(seq uint64, line, reply string, ended ...string) {
		t.Helper()
		if got := r.do(seq, line); got != reply {
			t.Errorf("%s: %q, want %q", line, got, reply)
		}
		if got := r.waits.take(); !slices.Equal(got, ended) {
			t.Errorf("%s: released %q, want %q", line, got, ended)
		}
	}
	x := "*2\r\n$1\r\nk\r\n$1\r\nx\r\n"
	step(0, "BLPOP k 0", "*-1\r\n")
	step(1, "BLPOP k 0", "waits")
	step(2, "BLPOP j k 0", "waits")
	step(0, "RPUSH k x", ":1\r\n", "1: "+x)
	step(0, "LPOP k", "$-1\r\n")
	if err := r.prop.EndWaits(t.Context(), store.WaitID{Process: 3, Seq: 2}); err != nil {
		t.Fatal(err)
	}
	step(0, "RPUSH k x", ":1\r\n", "2: nothing")
	step(3, "BLPOP k 0", x)
	for seq := uint64(4); seq < 10; seq++ {
		step(seq, "BLPOP k 0", "waits")
	}
	if got := r.store.WaitIDs(); len(got) != 6 || !slices.Contains(got, store.WaitID{Process: 2, Seq: 7}) {
		t.Errorf("waiters are %v, want 6", got)
	}
	// Cancel waiters 4 and 7.
	if err := r.prop.EndWaits(t.Context(), store.WaitID{Process: 2}); err != nil {
		t.Fatal(err)
	}
	if got := r.waits.take(); len(got) != 2 || r.store.WaiterCount() != 4 {
		t.Errorf("released %q, %d still waiting", got, r.store.WaiterCount())
	}
	r.elect()
	if got := r.waits.take(); len(got) != 4 || r.store.WaiterCount() != 0 || !r.digestIsValid() {
		t.Errorf("after an election: released %q, %d still waiting", got, r.store.WaiterCount())
	}
}

// No element is popped for a client that disconnected before its entry was proposed (P5).
func TestDisconnectedClientPopsNothing(t *testing.T) {
	r := newWaitRig(t)
	r.do(0, "RPUSH k x")
	b := batch(r.request(1, "BLPOP k 0"))
	b.Abandoned = func() bool { return true }
	r.prop.Submit(b)
	waitDone(t, b)
	if got := r.do(0, "LPOP k"); got != "$1\r\nx\r\n" {
		t.Errorf("the element was lost: %q", got)
	}
}

func TestWaiterMemoryIsBounded(t *testing.T) {
	r := newWaitRig(t)
	long := "BLPOP " + strings.Repeat("k", 5<<20) + " 0"
	seq := uint64(1)
	for ; seq < 10; seq++ {
		if got := r.do(seq, long); got != "waits" {
			break
		}
	}
	if seq < 2 || seq > 7 {
		t.Errorf("%d waiters of 10 MiB each were accepted", seq-1)
	}
	if got := r.do(99, "BLPOP k 0"); got != "waits" {
		t.Errorf("small waiter: %q", got)
	}
}

// Small waiters are subject only to a limit on their number, so large waiters cannot crowd them out
// (P7).
func TestLargeWaitersLeaveSpaceForSmallOnes(t *testing.T) {
	r := newWaitRig(t)
	seq := uint64(1)
	for size := 8 << 20; size > store.WaiterAllowance; size /= 2 {
		for ; r.do(seq, "BLPOP "+strings.Repeat("k", size)+" 0") == "waits"; seq++ {
			if seq > 1000 {
				t.Fatal("large waiters are not limited")
			}
		}
	}
	if got := r.do(seq+1, "BLPOP k 0"); got != "waits" {
		t.Errorf("small waiter after %d large ones: %q", seq, got)
	}
}

// SWAPDB checks every key that has a waiter. These checks count toward the work budget, so only a
// few SWAPDB commands fit into one entry (P7).
func TestSwapDBWithManyWaitersIsBounded(t *testing.T) {
	r := newWaitRig(t)
	var keys strings.Builder
	for i := range 50_000 {
		fmt.Fprintf(&keys, " %d", i)
	}
	r.do(0, "SET a 1")
	if got := r.do(1, "BLPOP"+keys.String()+" 0"); got != "waits" {
		t.Fatalf("%.100q", got)
	}
	before := r.fsm.Stats().Entries
	var swaps []command.Request
	for range 100 {
		swaps = append(swaps, r.request(0, "SWAPDB 0 1"))
	}
	for i, got := range outcomes(r.submit(swaps...)) {
		if got != ok {
			t.Fatalf("request %d: %q", i, got)
		}
	}
	if n := r.fsm.Stats().Entries - before; n < 20 {
		t.Errorf("100 SWAPDB commands used only %d entries", n)
	}
}

// No waiter stays blocked on a key that has elements, no matter which command added them.
func TestNoWaiterBlocksOnAvailableData(t *testing.T) {
	testkit.SkipIfRace(t)
	r, d := newWaitRig(t), dice.New(testkit.Seed(t))
	waited := 0
	blocking := []string{
		"BLPOP l1 x1 l2 0", "BZPOPMIN z1 z2 0", "BLMOVE l3 l1 LEFT LEFT 0", "BZPOPMAX x1 z3 0",
		"XREADGROUP GROUP g alice BLOCK 0 STREAMS t1 >", "XREADGROUP GROUP G2 bob COUNT 1 BLOCK 0 STREAMS t1 >", "XGROUP CREATE t1 g $ MKSTREAM",
	}
	for seq := uint64(1); seq <= 4000; seq++ {
		line := d.Command()
		if d.IntN(3) == 0 {
			line = strings.Fields(blocking[d.IntN(len(blocking))])
		}
		q, ok := parseRequest(r.table, line)
		if !ok {
			continue
		}
		q.DB = d.IntN(2)
		if q.MayBecomeWaiter() {
			q.Wait = store.WaitID{Process: 1, Seq: seq}
		}
		if r.submit(q).Requests[0].Outcome == command.Waiting {
			waited++
		}
		f := r.store.Freeze()
		for _, w := range f.Waiters() {
			for _, key := range w.Keys {
				r.fsm.View(w.DB, func(rd *store.Reader) {
					if !mustWait(rd, w, key) {
						t.Fatalf("after %q in database %d: %s is blocked on ready key %s in database %d", line, q.DB, w.Command, key, w.DB)
					}
				})
			}
		}
		f.Release()
	}
	if waited < 100 {
		t.Errorf("only %d commands blocked", waited)
	}
}

// mustWait reports whether w has a reason to stay blocked on key.
func mustWait(r *store.Reader, w *store.Waiter, key string) bool {
	e := r.Peek([]byte(key))
	if hasType := e != nil && e.Type() == w.Type; !hasType || w.Type != store.TypeStream {
		return !hasType && w.Type != store.TypeStream
	}
	s := r.Stream(e)
	g, found := s.Group(w.Group)
	return found && (s.Len() == 0 || !g.LastID.Less(s.IDAt(s.Len()-1)))
}

// action is one step of a random scenario: some requests, a blocking command or an operation.
type action struct {
	seq    uint64 // waiter to create or cancel
	lines  []string
	cancel bool
	term   bool // start a new term
}

func randomActions(rnd *rand.Rand, length int) (actions []action) {
	of := func(choices ...string) string { return choices[rnd.IntN(len(choices))] }
	key := func() string { return of("a", "b", "c", "d") }
	for seq := uint64(1); len(actions) < length; seq++ {
		switch rnd.IntN(14) {
		case 0, 1, 2:
			actions = append(actions, action{seq: seq, lines: []string{of("BLPOP ", "BRPOP ", "BZPOPMIN ") + key() + " " + key() + " 0"}})
		case 3:
			actions = append(actions, action{seq: seq, lines: []string{"BLMOVE " + key() + " " + key() + " LEFT RIGHT 0"}})
		case 4:
			actions = append(actions, action{seq: seq, lines: []string{"BLMPOP 0 2 " + key() + " " + key() + " LEFT COUNT 2"}})
		case 7, 8:
			stream, group := of("s", "t"), of("g", "h")
			actions = append(actions, action{lines: []string{"XGROUP CREATE " + stream + " " + group + " $ MKSTREAM"}},
				action{seq: seq, lines: []string{"XREADGROUP GROUP " + group + " c COUNT 1 BLOCK 0 STREAMS " + stream + " >"}})
		case 5:
			actions = append(actions, action{seq: 1 + rnd.Uint64N(seq), cancel: true})
		case 6:
			if rnd.IntN(10) == 0 {
				actions = append(actions, action{term: true})
			}
		default:
			var lines []string
			for range 1 + rnd.IntN(5) {
				lines = append(lines, of("RPUSH "+key()+" x y", "RPUSH "+key()+" z", "LPOP "+key(), "ZADD "+key()+" 1 m 2 n", "DEL "+key(), "SET "+key()+" v",
					"RENAME "+key()+" "+key(), "SWAPDB 0 1", "INCR n", "XADD s 1-* f v", "XADD t 1-* f v", "XGROUP DESTROY s g"))
			}
			actions = append(actions, action{lines: lines})
		}
	}
	return actions
}

// play runs a scenario. For each action, it calls full to decide whether to send the action's
// requests as one batch.
func (r *waitRig) play(actions []action, full func() bool, pause func()) (seen []string) {
	r.t.Helper()
	for _, a := range actions {
		switch {
		case a.term:
			r.elect()
		case a.cancel:
			if err := r.prop.EndWaits(r.t.Context(), store.WaitID{Process: 1 + a.seq%3, Seq: a.seq}); err != nil {
				r.t.Fatal(err)
			}
		case a.seq != 0:
			seen = append(seen, r.do(a.seq, a.lines[0]))
		case full():
			var reqs []command.Request
			for _, line := range a.lines {
				reqs = append(reqs, r.request(0, line))
			}
			seen = append(seen, outcomes(r.submit(reqs...))...)
		default:
			for _, line := range a.lines {
				seen = append(seen, r.do(0, line))
			}
		}
		ended := r.waits.take()
		slices.Sort(ended)
		seen = append(seen, ended...)
		pause()
	}
	return seen
}

// Even with waiters, the same requests produce the same replies, outcomes and digest on every node,
// regardless of batching and snapshots (P6).
func TestWaitersAreIndependentOfBatchingAndSnapshots(t *testing.T) {
	testkit.SkipIfRace(t)
	seed := testkit.Seed(t)
	served := 0
	for round := range uint64(10) {
		rnd := rand.New(rand.NewPCG(seed, round))
		actions := randomActions(rnd, 120)
		straight := newWaitRig(t)
		want := straight.play(actions, func() bool { return true }, func() {})
		twin := newWaitRig(t)
		got := twin.play(actions, func() bool { return rnd.IntN(2) == 0 }, func() {
			if rnd.IntN(5) == 0 {
				if err := twin.restore(twin.snapshot()); err != nil {
					t.Fatal(err)
				}
			}
		})
		if !slices.Equal(got, want) {
			t.Fatalf("round %d:\n got %q\nwant %q", round, got, want)
		}
		for _, s := range want {
			if strings.Contains(s, ": *") {
				served++
			}
		}
		if twin.fsm.Digest() != straight.fsm.Digest() || !straight.digestIsValid() {
			t.Fatalf("round %d: digest differs", round)
		}
		straight.replayWaits(rnd)
	}
	if served < 20 {
		t.Errorf("only %d waiters were served", served)
	}
}

// replayWaits applies the master's log to another node, starting from a snapshot taken at a random
// entry.
func (r *waitRig) replayWaits(rnd *rand.Rand) {
	r.t.Helper()
	log := append([]*raft.Log{{Index: 1, Term: 1, Data: raftfsm.EstablishEntry(wall, "c1", settings)}}, r.loop.Log()...)
	first, second := newFSMWith(r.t, r.table.ByName), newFSMWith(r.t, r.table.ByName)
	at := rnd.IntN(len(log))
	for i, l := range log {
		if i == at {
			if err := second.restore(first.snapshot()); err != nil {
				r.t.Fatal(err)
			}
			first.waits.take()
			if second.waits.lost != 1 {
				r.t.Error("restoring a snapshot did not call Waits.Lost")
			}
		}
		if first.fsm.Apply(l); i >= at {
			second.fsm.Apply(l)
		}
	}
	a, b := first.waits.take(), second.waits.take()
	slices.Sort(a)
	slices.Sort(b)
	if !slices.Equal(a, b) || first.fsm.Digest() != second.fsm.Digest() || !bytes.Equal(first.snapshot(), second.snapshot()) {
		r.t.Fatalf("restored at entry %d of %d: state differs", at, len(log))
	}
}

func TestSnapshotWithInvalidWaiterIsRejected(t *testing.T) {
	r := newWaitRig(t)
	r.do(1, "BLPOP k 0")
	good := r.snapshot()
	if !bytes.Contains(good, []byte("\x05blpop\x03")) {
		t.Fatal("the waiter is not in the snapshot")
	}
	for _, name := range []string{"rpush", "nosuc", "brpop"} {
		twin := newFSMWith(t, r.table.ByName)
		err := twin.restore(raftfsm.FixChecksums(bytes.Replace(good, []byte("\x05blpop\x03"), []byte("\x05"+name+"\x03"), 1)))
		if err == nil {
			// BRPOP is a valid blocking command, so only the digest check catches it.
			t.Errorf("restored a waiter for %s", name)
		}
		if twin.store.WaiterCount() != 0 {
			t.Error("the state has changed")
		}
	}
}
