package raftfsm_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/store"
)

// tooMuch is the reply to a command or transaction that exceeds the work limit.
const tooMuch = "-" + string(resp.ErrWork) + "\r\n"

// maxOffset is the largest SETRANGE offset that the test settings allow.
const maxOffset = 32<<20 - 1

// newMasterWithTable returns a master that uses the real commands and retains its log.
func newMasterWithTable(t *testing.T, table *command.Table) *rig {
	t.Helper()
	r := newFSMWithTable(t, table)
	r.run()
	r.loop.Record()
	r.establish(1)
	return r
}

// call returns the request for a command line.
func call(t *testing.T, table *command.Table, line string) command.Request {
	t.Helper()
	var args [][]byte
	for w := range strings.FieldsSeq(line) {
		args = append(args, []byte(w))
	}
	spec, err := table.Lookup(args)
	if err != nil {
		t.Fatal(err)
	}
	return command.Request{Call: command.Call{Spec: spec, Args: args}}
}

func calls(t *testing.T, table *command.Table, lines ...string) (reqs []command.Request) {
	t.Helper()
	for _, line := range lines {
		reqs = append(reqs, call(t, table, line))
	}
	return reqs
}

// replay applies the master's log to a node without clients and compares the digests.
func (r *rig) replay(table *command.Table) *rig {
	r.t.Helper()
	other := newFSMWithTable(r.t, table)
	for _, l := range r.loop.Log() {
		if err := other.fsm.Apply(l); err != nil {
			r.t.Fatal(err)
		}
	}
	if other.fsm.Digest() != r.fsm.Digest() {
		r.t.Error("the replica's state differs from the master's")
	}
	return other
}

// Reads in a transaction see the preceding writes and have no side effects: they hide an expired
// key without removing it, and neither their cost nor a panic affects later writes. Replicas do not
// run them (P6).
func TestReadsInTransactionsHaveNoSideEffects(t *testing.T) {
	table := dataTable(t)
	r := newMasterWithTable(t, table)
	end := r.fsm.Now() + 1000
	r.submit(requestWithNumber(t, table, "set expiring v pxat", end))
	before := r.replay(table).fsm.Digest()
	r.clock.Advance(2 * 1e9)

	reads := calls(t, table, "get expiring", "exists expiring", "get a", "randomkey", "keys *", "getrange a 0 x")
	b := r.submit(transaction(nil, slices.Concat(calls(t, table, "set a 1"), reads, calls(t, table, "incr a"), reads[2:3])...))
	wantOutcomes(t, b, "*9\r\n"+ok+null+":0\r\n$1\r\n1\r\n$1\r\na\r\n*1\r\n$1\r\na\r\n-ERR value is not an integer or out of range\r\n:2\r\n$1\r\n2\r\n")
	r.fsm.View(0, func(rd *store.Reader) {
		if rd.Len() != 2 {
			t.Errorf("%d keys: a read removed an expired key", rd.Len())
		}
	})
	eventually(t, "the reads are counted", func() bool { return r.fsm.Stats().Reads == 7 })
	if n := r.fsm.Stats().Expired; n != 0 {
		t.Errorf("%d keys expired", n)
	}
	other := r.replay(table)
	if other.fsm.Digest() == before || other.fsm.Stats().Reads != 0 {
		t.Errorf("the replica executed %d reads", other.fsm.Stats().Reads)
	}
}

func TestReadsDoNotChangeTransactionEffect(t *testing.T) {
	table := dataTable(t)
	with, without := newMasterWithTable(t, table), newMasterWithTable(t, table)
	writes := calls(t, table, "set a 1", "append a 2", "incr a", "del b")
	costly := calls(t, table, "keys *", "mget a b c", "randomkey")
	var mixed []command.Request
	for _, w := range writes {
		mixed = append(append(mixed, w), costly...)
	}
	for range 3 {
		with.submit(transaction(nil, mixed...))
		without.submit(transaction(nil, writes...))
	}
	if with.fsm.Digest() != without.fsm.Digest() {
		t.Error("reads changed the state")
	}
	if a, b := with.loop.Log(), without.loop.Log(); len(a[3].Data) != len(b[3].Data) {
		t.Errorf("an entry has %d bytes with reads and %d without", len(a[3].Data), len(b[3].Data))
	}
}

func TestReadPanicDoesNotAffectLaterWrites(t *testing.T) {
	r := newMaster(t)
	b := r.submit(transaction(nil, set("a", "1"), req(raftfsm.SpecBad), incr("a")))
	wantOutcomes(t, b, "*3\r\n"+ok+"-"+string(resp.ErrInternal)+"\r\n:2\r\n")
}

// All nodes enforce the same work limit on a transaction. The command that exceeds the limit is
// rolled back, earlier ones take effect, and later ones are not attempted (P7).
func TestTransactionWorkIsLimited(t *testing.T) {
	table := dataTable(t)
	r := newMasterWithTable(t, table)
	lines := []string{"set a 1"}
	want := "*8\r\n" + ok
	for i := range 6 {
		lines = append(lines, fmt.Sprintf("setrange k%d %d x", i, maxOffset))
		if i < 3 {
			want += fmt.Sprintf(":%d\r\n", maxOffset+1)
		} else {
			want += tooMuch
		}
	}
	b := r.submit(transaction(nil, calls(t, table, append(lines, "set b 1")...)...))
	wantOutcomes(t, b, want+tooMuch)
	if r.value("a") != "1" || r.value("b") != null || r.value("k3") != null {
		t.Error("the state does not match the replies")
	}
	r.replay(table)
}

// A command with too many keys is rejected before it runs, and so are later writes in the same
// transaction (P7).
func TestCommandWorkIsLimited(t *testing.T) {
	table := dataTable(t)
	r := newMasterWithTable(t, table)
	pairs := strings.Repeat(" k v", store.MaxWork/store.KeyWork+1)
	b := r.submit(transaction(nil, calls(t, table, "set k 1", "mset"+pairs, "set b 1")...), call(t, table, "msetnx"+pairs), call(t, table, "get k"))
	wantOutcomes(t, b, "*3\r\n"+ok+tooMuch+tooMuch, tooMuch, "$1\r\n1\r\n")
	r.replay(table)
}

// Some commands are short but slow, so they are charged extra work: arithmetic on numbers with
// thousands of digits, and writes to a database that was just flushed (P7).
func TestShortButSlowCommandsCountAsWork(t *testing.T) {
	table := dataTable(t)
	for _, lines := range [][]string{
		{"incrbyfloat n 1e4900"},
		{"set k v", "flushall"},
		{"set k v", "del k", "flushdb"},
	} {
		r := newMasterWithTable(t, table)
		var all []command.Request
		for range 2000 {
			all = append(all, calls(t, table, lines...)...)
		}
		b := r.submit(transaction(nil, all...))
		rejected := 0
		for _, v := range b.Requests[0].Reply.Elems() {
			if wire(v) == tooMuch {
				rejected++
			}
		}
		if rejected < len(all)/2 {
			t.Errorf("%q: only %d of %d were rejected", lines, rejected, len(all))
		}
	}
}

// All transactions in an entry share one work limit for their reads, but cheap reads are never
// rejected (P7).
func TestReadWorkPerEntryIsLimited(t *testing.T) {
	testkit.SkipIfRace(t)
	table := dataTable(t)
	r := newMasterWithTable(t, table)
	r.submit(call(t, table, "setrange large 30000000 x"), call(t, table, "set small 1"))
	var requests []command.Request
	for range 20 {
		requests = append(requests, transaction(nil, calls(t, table, "incr n", "get small", "bitcount large")...))
	}
	counted := 0
	for _, q := range r.submit(requests...).Requests {
		replies := q.Reply.Elems()
		if replies[0].IsError() || replies[1].IsError() {
			t.Fatalf("EXEC returned %.200s", wire(q.Reply))
		}
		if !replies[2].IsError() {
			counted++
		}
	}
	if counted < 2 || counted > 7 {
		t.Errorf("one entry read 30 MB %d times", counted)
	}
}

// A transaction has separate work limits for its reads and its writes (P7).
func TestReadWorkPerTransactionIsLimited(t *testing.T) {
	testkit.SkipIfRace(t)
	table := dataTable(t)
	r := newMasterWithTable(t, table)
	const keys = 30_000
	lines := make([]string, 0, keys)
	for i := range keys {
		lines = append(lines, fmt.Sprintf("set key:%d v", i))
	}
	r.submit(calls(t, table, lines...)...)
	limit := store.MaxWork / (keys * store.LookupWork) / 2
	queue := calls(t, table, "set a 1")
	for range 2 * limit {
		queue = append(queue, call(t, table, "keys *"))
	}
	reply := r.submit(transaction(nil, append(queue, calls(t, table, "set b 1")...)...)).Requests[0].Reply.Elems()
	replied := 0
	for _, v := range reply[1 : 2*limit+1] {
		if !v.IsError() && len(v.Elems()) == keys+1 {
			replied++
		} else if wire(v) != tooMuch {
			t.Fatalf("KEYS returned %.60s", wire(v))
		}
	}
	if replied == 0 || replied > limit {
		t.Errorf("%d of %d KEYS commands succeeded", replied, 2*limit)
	}
	if wire(reply[2*limit+1]) != ok || r.value("b") != "1" {
		t.Error("the cost of the reads prevented a write")
	}
}

// Each entry does a bounded amount of work and defers the rest to the next entry, without rejecting
// or repeating anything. A cheap command waits for at most one expensive command from each of the
// other clients, not for their whole pipelines (P7).
func TestExpensiveCommandsTakeTurnsWithOthers(t *testing.T) {
	testkit.SkipIfRace(t)
	table := dataTable(t)
	for name, line := range map[string]string{
		"cost known from the arguments": fmt.Sprintf("setrange big %d x", maxOffset),
		"cost known only after running": "copy big k replace",
	} {
		r := newMasterWithTable(t, table)
		r.submit(call(t, table, fmt.Sprintf("setrange big %d x", maxOffset)))
		applied := r.fsm.Applied()
		r.loop.Hold()
		first := batch(call(t, table, "incr n"))
		r.prop.Submit(first)
		eventually(t, "an entry is in flight", func() bool { return r.loop.Pending() == 1 })

		const many = 8
		var large []*command.Batch
		for range 2 {
			var reqs []command.Request
			for range many {
				reqs = append(reqs, calls(t, table, line, "incr n")...)
			}
			b := batch(reqs...)
			large = append(large, b)
			r.prop.Submit(b)
		}
		small := batch(call(t, table, "incr n"))
		r.prop.Submit(small)
		r.loop.Release()
		waitDone(t, small)
		if got := outcomes(small)[0]; !slices.Contains([]string{":2\r\n", ":3\r\n", ":4\r\n"}, got) {
			t.Errorf("%s: the small command ran too late: counter %q", name, got)
		}
		for _, b := range large {
			waitDone(t, b)
			for i := range b.Requests {
				if b.Requests[i].Outcome != command.Replied || b.Requests[i].Reply.IsError() {
					t.Fatalf("%s: %s", name, outcomes(b)[i])
				}
			}
		}
		if got := r.value("n"); got != fmt.Sprint(2*many+2) {
			t.Errorf("%s: counter is %s, want %d", name, got, 2*many+2)
		}
		if n := r.fsm.Applied() - applied; n < 2*many || n > 6*many {
			t.Errorf("%s: %d entries", name, n)
		}
		r.replay(table)
	}
}

// If leadership is lost before deferred requests are proposed again, they are rejected rather than
// left in doubt (P5).
func TestDeferredRequestsAreRejectedOnLeadershipLoss(t *testing.T) {
	table := dataTable(t)
	r := newMasterWithTable(t, table)
	r.submit(call(t, table, fmt.Sprintf("setrange big %d x", maxOffset)))
	b := batch(calls(t, table, "copy big k", "incr n", "incr n")...)
	r.loop.Hold()
	r.prop.Submit(b)
	eventually(t, "the entry is in flight", func() bool { return r.loop.Pending() == 1 })
	r.loop.Fail(raft.ErrNotLeader)
	r.loop.Release()
	waitDone(t, b)
	wantOutcomes(t, b, ":1\r\n", rejected, rejected)
	if r.value("n") != null {
		t.Error("a rejected request was executed")
	}
}

func TestEntryContainingReadIsRejected(t *testing.T) {
	for _, entry := range [][]byte{raftfsm.Entry(1, 1, get("k")), raftfsm.ExecEntry(get("k").Call)} {
		r := newFSM(t)
		if r.apply(1, entry) == nil {
			t.Error("a read was applied")
		}
	}
}
