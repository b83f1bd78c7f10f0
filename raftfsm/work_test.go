package raftfsm_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/redis/rdb"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/raftfsm"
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

// Reads in a transaction see the preceding writes. All nodes run them, and so remove the same
// expired keys (P6).
func TestReadsInTransactionsRunOnAllNodes(t *testing.T) {
	table := dataTable(t)
	r := newMasterWithTable(t, table)
	end := r.fsm.Now() + 1000
	r.submit(requestWithNumber(t, table, "set expiring v pxat", end))
	r.clock.Advance(2 * 1e9)

	reads := calls(t, table, "get expiring", "exists expiring", "get a", "randomkey", "keys *", "getrange a 0 x")
	b := r.submit(transaction(nil, slices.Concat(calls(t, table, "set a 1"), reads, calls(t, table, "incr a"), reads[2:3])...))
	wantOutcomes(t, b, "*9\r\n"+ok+null+":0\r\n$1\r\n1\r\n$1\r\na\r\n*1\r\n$1\r\na\r\n-ERR value is not an integer or out of range\r\n:2\r\n$1\r\n2\r\n")
	if n := r.replay(table).fsm.Stats().Expired; n != 1 {
		t.Errorf("%d keys expired on the replica", n)
	}
}

// aborted returns the reply to a transaction that was rolled back for the given reason.
func aborted(reason error) string { return "-" + string(resp.ExecAborted(reason)) + "\r\n" }

func TestReadPanicRollsBackTheTransaction(t *testing.T) {
	r := newMaster(t)
	b := r.submit(transaction(nil, set("a", "1"), req(raftfsm.SpecBad), incr("a")), incr("a"))
	wantOutcomes(t, b, aborted(resp.ErrInternal), ":1\r\n")
}

// P5: a failure that cannot occur in Redis rolls back the whole transaction, on all nodes.
func TestLimitsRollBackTheTransaction(t *testing.T) {
	table := dataTable(t)
	repeat := func(n int, line string) []command.Request {
		return slices.Repeat(calls(t, table, line), n)
	}
	eval := func(name, text string) []command.Request {
		return []command.Request{newRequest(t, table, name, text, "0")}
	}
	tooLong := fmt.Sprintf("setrange k %d xx", maxOffset)
	for name, c := range map[string]struct {
		queue  []command.Request
		reason resp.Error
	}{
		"many writes":        {append(repeat(1, fmt.Sprintf("setrange k %d x", maxOffset)), repeat(6, "bitop not k k")...), resp.ErrWork},
		"many arguments":     {repeat(1, "mset"+strings.Repeat(" k v", 110_000)), resp.ErrWork},
		"many reads":         {append(repeat(1, "setrange k 3000000 x"), repeat(1000, "bitcount k")...), resp.ErrWork},
		"a long script":      {eval("eval", strings.Repeat(" ", 2<<20)), resp.ErrScriptTooLong},
		"a script":           {eval("eval", "redis.call('incr', 'n') while true do end"), resp.ErrWork},
		"a read-only script": {eval("eval_ro", "while true do end"), resp.ErrWork},
		"script memory":      {eval("eval", "return ('x'):rep(7e7)"), resp.ErrScriptMemory},
		"pattern depth":      {eval("eval", "pcall(string.find, ('a'):rep(1e5), ('a?'):rep(1e5))"), resp.ErrScriptMemory},
		"name size":          {repeat(1, "xgroup create k "+strings.Repeat("g", 513)+" 0 mkstream"), resp.ErrStreamName},
		"name size, caught":  {eval("eval", "redis.pcall('xack', 'k', ('g'):rep(513), '1-1')"), resp.ErrStreamName},
		"name size, RESTORE": {[]command.Request{newRequest(t, table, "restore", "k", "0", streamWithLongGroupName())}, resp.ErrStreamName},
		"per-node reply":     {eval("eval", "redis.call('object', 'idletime', 'n')"), resp.ErrScriptPerNode},
		"value size":         {repeat(1, tooLong), resp.ErrTooBig},
		"value size, caught": {eval("eval", fmt.Sprintf("redis.pcall('setrange', 'k', %d, 'xx')", maxOffset)), resp.ErrTooBig},
	} {
		t.Run(name, func(t *testing.T) {
			r := newMasterWithTable(t, table)
			r.submit(calls(t, table, "set n 1", "rpush list a b", "set old 1")...)
			before := calls(t, table, "incr n", "lpop list", "del old", "set new 1", "flushall", "set n 5")
			b := r.submit(append([]command.Request{transaction(nil, slices.Concat(before, c.queue, repeat(1, "set last 1"))...)},
				calls(t, table, "incr n", "llen list", "exists old", "exists new last k")...)...)
			wantOutcomes(t, b, aborted(c.reason), ":2\r\n", ":2\r\n", ":1\r\n", ":0\r\n")
			r.replay(table)
		})
	}
}

// streamWithLongGroupName returns a DUMP payload that only Redis can produce.
func streamWithLongGroupName() string {
	s := collection.StreamOf(collection.Body{}, 0)
	s.SetGroup(collection.Group{Name: make([]byte, collection.MaxStreamName+1)})
	return string(rdb.StreamPayload(&s, 0))
}

// Errors that also occur in Redis do not stop a transaction, even if they look like a limit.
func TestRedisErrorsDoNotRollBackTheTransaction(t *testing.T) {
	table := dataTable(t)
	r := newMasterWithTable(t, table)
	queue := append(calls(t, table, "set a 1", "lpop a", "setrange a 536870912 x", "incr a"),
		newRequest(t, table, "eval", "return redis.error_reply(ARGV[1])", "0", string(resp.ErrWork)))
	wantOutcomes(t, r.submit(transaction(nil, queue...)),
		"*5\r\n"+ok+"-"+string(resp.ErrWrongType)+"\r\n-"+string(resp.ErrTooBig)+"\r\n:2\r\n"+tooMuch)
	r.replay(table)
}

// Scripts probe for commands such as INFO replication, and continue if they are not available.
func TestScriptCanCatchPerNodeError(t *testing.T) {
	table := dataTable(t)
	r := newMasterWithTable(t, table)
	b := r.submit(newRequest(t, table, "eval", "redis.pcall('object', 'idletime', 'n') return redis.call('incr', 'n')", "0"))
	wantOutcomes(t, b, ":1\r\n")
}

// A command with too many keys is rejected before it runs (P7).
func TestCommandWorkIsLimited(t *testing.T) {
	table := dataTable(t)
	r := newMasterWithTable(t, table)
	b := r.submit(call(t, table, "mset"+strings.Repeat(" k v", 110_000)), call(t, table, "get k"))
	wantOutcomes(t, b, tooMuch, null)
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
		for range 1000 {
			all = append(all, calls(t, table, lines...)...)
		}
		wantOutcomes(t, r.submit(transaction(nil, all...)), aborted(resp.ErrWork))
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
	if newFSM(t).apply(1, raftfsm.Entry(1, 1, get("k"))) == nil {
		t.Error("a read was applied")
	}
}
