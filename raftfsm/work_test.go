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

// tooMuch is the reply to what costs more than one command or transaction may.
const tooMuch = "-" + string(resp.ErrWork) + "\r\n"

// far is the largest offset that the settings of the tests allow SETRANGE.
const far = 32<<20 - 1

// newCounting is a master with the product's commands, in a cluster that counts work.
func newCounting(t *testing.T, table *command.Table) *rig {
	t.Helper()
	r := newProduct(t, table)
	r.run()
	r.loop.Keep()
	r.establish(1)
	return r
}

// call is a command of the product as a request, from its words.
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

// replay applies the log of a master on a node that has no clients, and compares the two.
func (r *rig) replay(table *command.Table) *rig {
	r.t.Helper()
	other := newProduct(r.t, table)
	for _, l := range r.loop.Log() {
		if err := other.fsm.Apply(l); err != nil {
			r.t.Fatal(err)
		}
	}
	if other.fsm.Digest() != r.fsm.Digest() {
		r.t.Error("a node that answered nobody has another state")
	}
	return other
}

// Property: P6. The reads of a transaction see the writes before them, and leave nothing behind. A
// due key is absent to them and is not removed. Neither their cost nor a panic changes what a later
// write does. A node without clients runs none of them.
func TestReadsInTransactionsLeaveNothingBehind(t *testing.T) {
	table := product(t)
	r := newCounting(t, table)
	end := r.fsm.Instant() + 1000
	r.submit(phraseOf(t, table, "set due v pxat", end))
	before := r.replay(table).fsm.Digest()
	r.clock.Advance(2 * 1e9)

	reads := calls(t, table, "get due", "exists due", "get a", "randomkey", "keys *", "getrange a 0 x")
	b := r.submit(transaction(nil, slices.Concat(calls(t, table, "set a 1"), reads, calls(t, table, "incr a"), reads[2:3])...))
	wantEndings(t, b, "*9\r\n"+ok+null+":0\r\n$1\r\n1\r\n$1\r\na\r\n*1\r\n$1\r\na\r\n-ERR value is not an integer or out of range\r\n:2\r\n$1\r\n2\r\n")
	r.fsm.View(0, func(rd *store.Reader) {
		if rd.Len() != 2 {
			t.Errorf("%d keys: a read has removed one that is due", rd.Len())
		}
	})
	eventually(t, "the reads are counted", func() bool { return r.fsm.Stats().Reads == 7 })
	if n := r.fsm.Stats().Expired; n != 0 {
		t.Errorf("%d keys expired", n)
	}
	other := r.replay(table)
	if other.fsm.Digest() == before || other.fsm.Stats().Reads != 0 {
		t.Errorf("a node that answers nobody made %d reads", other.fsm.Stats().Reads)
	}
}

// Property: a transaction leaves the same behind with and without its reads.
func TestTransactionsMeanTheSameWithoutTheirReads(t *testing.T) {
	table := product(t)
	with, without := newCounting(t, table), newCounting(t, table)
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
		t.Error("reads have changed the state")
	}
	if a, b := with.loop.Log(), without.loop.Log(); len(a[3].Data) != len(b[3].Data) {
		t.Errorf("an entry has %d bytes with reads and %d without", len(a[3].Data), len(b[3].Data))
	}
}

// Property: a panic in a read between the writes of a transaction concerns its reply only.
func TestPanicInAReadSparesTheWritesAfterIt(t *testing.T) {
	r := newMaster(t)
	b := r.submit(transaction(nil, set("a", "1"), req(raftfsm.SpecBad), incr("a")))
	wantEndings(t, b, "*3\r\n"+ok+"-"+string(resp.ErrInternal)+"\r\n:2\r\n")
}

// Property: P7. What a transaction may cost is bounded, by the same count on all nodes: the
// command that passes the bound leaves nothing behind, those before it stand, and those
// after it are not even tried.
func TestTransactionsHaveABound(t *testing.T) {
	table := product(t)
	r := newCounting(t, table)
	lines := []string{"set a 1"}
	want := "*8\r\n" + ok
	for i := range 6 {
		lines = append(lines, fmt.Sprintf("setrange k%d %d x", i, far))
		if i < 3 {
			want += fmt.Sprintf(":%d\r\n", far+1)
		} else {
			want += tooMuch
		}
	}
	b := r.submit(transaction(nil, calls(t, table, append(lines, "set b 1")...)...))
	wantEndings(t, b, want+tooMuch)
	if r.value("a") != "1" || r.value("b") != null || r.value("k3") != null {
		t.Error("something else stands than what was answered")
	}
	r.replay(table)
}

// Property: P7. Commands that name more keys than one may are refused before they are run,
// and so are the writes after them in a transaction.
func TestCommandsHaveABound(t *testing.T) {
	table := product(t)
	r := newCounting(t, table)
	pairs := strings.Repeat(" k v", store.MaxWork/store.KeyWork+1)
	b := r.submit(transaction(nil, calls(t, table, "set k 1", "mset"+pairs, "set b 1")...), call(t, table, "msetnx"+pairs), call(t, table, "get k"))
	wantEndings(t, b, "*3\r\n"+ok+tooMuch+tooMuch, tooMuch, "$1\r\n1\r\n")
	r.replay(table)
}

// Property: P7. Numbers of thousands of digits are slow to calculate with, and emptied
// databases to begin anew: they are counted as what they are.
func TestSlowCommandsOfFewWordsAreCounted(t *testing.T) {
	table := product(t)
	for _, lines := range [][]string{
		{"incrbyfloat n 1e4900"},
		{"set k v", "flushall"},
		{"set k v", "del k", "flushdb"},
	} {
		r := newCounting(t, table)
		var all []command.Request
		for range 2000 {
			all = append(all, calls(t, table, lines...)...)
		}
		b := r.submit(transaction(nil, all...))
		refused := 0
		for _, v := range b.Requests[0].Reply.Elems() {
			if text(v) == tooMuch {
				refused++
			}
		}
		if refused < len(all)/2 {
			t.Errorf("%q: %d of %d were refused", lines, refused, len(all))
		}
	}
}

// P7: the reads of all transactions in one entry are bounded together, but cheap ones are never refused.
func TestReadsOfAnEntryHaveABound(t *testing.T) {
	testkit.NoRace(t)
	table := product(t)
	r := newCounting(t, table)
	r.submit(call(t, table, "setrange large 30000000 x"), call(t, table, "set small 1"))
	var requests []command.Request
	for range 20 {
		requests = append(requests, transaction(nil, calls(t, table, "incr n", "get small", "bitcount large")...))
	}
	counted := 0
	for _, q := range r.submit(requests...).Requests {
		replies := q.Reply.Elems()
		if replies[0].IsError() || replies[1].IsError() {
			t.Fatalf("EXEC answers %.200s", text(q.Reply))
		}
		if !replies[2].IsError() {
			counted++
		}
	}
	if counted < 2 || counted > 7 {
		t.Errorf("one entry has read 30 MB %d times", counted)
	}
}

// Property: P7. Reads of a transaction have a bound of their own.
func TestReadsInTransactionsHaveABound(t *testing.T) {
	testkit.NoRace(t)
	table := product(t)
	r := newCounting(t, table)
	const keys = 30_000
	lines := make([]string, 0, keys)
	for i := range keys {
		lines = append(lines, fmt.Sprintf("set key:%d v", i))
	}
	r.submit(calls(t, table, lines...)...)
	most := store.MaxWork / (keys * store.LookWork) / 2
	queue := calls(t, table, "set a 1")
	for range 2 * most {
		queue = append(queue, call(t, table, "keys *"))
	}
	reply := r.submit(transaction(nil, append(queue, calls(t, table, "set b 1")...)...)).Requests[0].Reply.Elems()
	answered := 0
	for _, v := range reply[1 : 2*most+1] {
		if !v.IsError() && len(v.Elems()) == keys+1 {
			answered++
		} else if text(v) != tooMuch {
			t.Fatalf("KEYS is answered with %.60s", text(v))
		}
	}
	if answered == 0 || answered > most {
		t.Errorf("%d of %d searches were carried out", answered, 2*most)
	}
	if text(reply[2*most+1]) != ok || r.value("b") != "1" {
		t.Error("what the reads cost has kept a write from being carried out")
	}
}

// Property: P7. One entry carries out a bounded amount of work, and what is left of it waits
// for the next: nothing is refused or done twice, and a client with one small command waits
// for one of the others' large ones, not for all.
func TestExpensiveCommandsTakeTurnsWithOthers(t *testing.T) {
	testkit.NoRace(t)
	table := product(t)
	for name, line := range map[string]string{
		"known by its words":     fmt.Sprintf("setrange big %d x", far),
		"known by the work only": "copy big k replace",
	} {
		r := newCounting(t, table)
		r.submit(call(t, table, fmt.Sprintf("setrange big %d x", far)))
		applied := r.fsm.Applied()
		r.loop.Hold()
		first := batch(call(t, table, "incr n"))
		r.prop.Submit(first)
		eventually(t, "an entry is on its way", func() bool { return r.loop.Waiting() == 1 })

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
		if got := endings(small)[0]; !slices.Contains([]string{":2\r\n", ":3\r\n", ":4\r\n"}, got) {
			t.Errorf("%s: before a small command, others had counted to %q", name, got)
		}
		for _, b := range large {
			waitDone(t, b)
			for i := range b.Requests {
				if b.Requests[i].Outcome != command.Replied || b.Requests[i].Reply.IsError() {
					t.Fatalf("%s: %s", name, endings(b)[i])
				}
			}
		}
		if got := r.value("n"); got != fmt.Sprint(2*many+2) {
			t.Errorf("%s: %s of %d were counted", name, got, 2*many+2)
		}
		if n := r.fsm.Applied() - applied; n < 2*many || n > 6*many {
			t.Errorf("%s: %d entries", name, n)
		}
		r.replay(table)
	}
}

// Property: P5. What an entry had no room for is refused, not in doubt, when the
// leadership ends before it could be proposed again.
func TestWhatAnEntryLeftIsRefusedWithTheLeadership(t *testing.T) {
	table := product(t)
	r := newCounting(t, table)
	r.submit(call(t, table, fmt.Sprintf("setrange big %d x", far)))
	b := batch(calls(t, table, "copy big k", "incr n", "incr n")...)
	r.loop.Hold()
	r.prop.Submit(b)
	eventually(t, "the entry is on its way", func() bool { return r.loop.Waiting() == 1 })
	r.loop.Fail(raft.ErrNotLeader)
	r.loop.Release()
	waitDone(t, b)
	wantEndings(t, b, ":1\r\n", refused, refused)
	if r.value("n") != null {
		t.Error("carried out, though refused")
	}
}

// Property: an entry has no place for reads.
func TestEntriesHaveNoReads(t *testing.T) {
	for _, entry := range [][]byte{raftfsm.Entry(1, 1, get("k")), raftfsm.ExecEntry(get("k").Call)} {
		r := newFSM(t)
		if r.apply(1, entry) == nil {
			t.Error("a read was applied")
		}
	}
}
