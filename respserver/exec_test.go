package respserver_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/frontend/topology"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/respserver"
)

const (
	execAbort  = "!EXECABORT Transaction discarded because of previous errors."
	execTooBig = "!EXECABORT Transaction discarded because of: command exceeds max-entry-bytes"
)

// A transaction that contains a write is submitted as a single request, including its reads.
func TestExecWithWritesIsOneEntry(t *testing.T) {
	t.Parallel()
	r := start(t)
	p := r.dial(t)
	p.send("MULTI", "SET a 1", "GET a", "KEYS *", "INCR a", "EXEC", "GET a")
	p.wantAll("OK", "QUEUED", "QUEUED", "QUEUED", "QUEUED", "[OK 1 :1 :2]", "2")
	if got := r.node.batchSizes(); !slices.Equal(got, []int{2}) {
		t.Errorf("got batch sizes %v, want one with EXEC and GET", got)
	}
}

// Transactions in the same pipeline are submitted together.
func TestPipelinedTransactionsShareABatch(t *testing.T) {
	t.Parallel()
	r := start(t)
	p := r.dial(t)
	p.send("MULTI", "INCR a", "EXEC", "MULTI", "INCR a", "INCR a", "EXEC", "GET a")
	p.wantAll("OK", "QUEUED", "[:1]", "OK", "QUEUED", "QUEUED", "[:2 :3]", "3")
	if got := r.node.batchSizes(); !slices.Equal(got, []int{3}) {
		t.Errorf("got batch sizes %v", got)
	}
}

// A read-only transaction bypasses the log. It needs one leadership confirmation on the master and
// none on a replica.
func TestExecWithReadsIsARead(t *testing.T) {
	t.Parallel()
	r := start(t)
	p := r.dial(t)
	p.want("SET a 1", "OK")
	lines := []string{"MULTI", "GET a", "PING", "MGET a b", "EXEC"}
	replies := []string{"OK", "QUEUED", "QUEUED", "QUEUED", "[1 PONG [1 null]]"}
	p.send(lines...)
	p.wantAll(replies...)
	if b, c := r.node.batches.Load(), r.node.confirms.Load(); b != 1 || c != 1 {
		t.Errorf("%d batches, %d confirmations", b, c)
	}
	r.node.setRole(topology.Role{LinkUp: true})
	p.send(lines...)
	p.wantAll(replies...)
	if c := r.node.confirms.Load(); c != 1 {
		t.Error("a replica requested a confirmation")
	}
	r.node.setRole(topology.Role{Master: true})
	r.node.loseTerm(errNotMaster)
	p.send(lines...)
	p.wantAll(append(slices.Clone(replies[:4]), noMaster)...)
}

// Replies of local commands appear in command order, and local commands do not run if the
// transaction is aborted.
func TestLocalCommandsInsideMulti(t *testing.T) {
	t.Parallel()
	r := start(t)
	p := r.dial(t)
	p.send("MULTI", "PING", "SET a zero", "SELECT 1", "SET a one", "SELECT 99", "CLIENT SETNAME me", "GET a", "ECHO x", "EXEC", "GET a", "CLIENT GETNAME")
	p.wantAll("OK", "QUEUED", "QUEUED", "QUEUED", "QUEUED", "QUEUED", "QUEUED", "QUEUED", "QUEUED",
		"[PONG OK OK OK !ERR DB index is out of range OK one x]", "one", "me")

	p.want("SELECT 0", "OK")
	p.want("WATCH a", "OK")
	r.dial(t).want("SET a other", "OK")
	p.send("MULTI", "SELECT 2", "SET a 1", "CLIENT SETNAME changed", "EXEC", "GET a", "CLIENT GETNAME")
	p.wantAll("OK", "QUEUED", "QUEUED", "QUEUED", "null[]", "other", "me")

	p.send("MULTI", "SELECT 3", "PING", "EXEC", "GET a", "SELECT 0", "MULTI", "EXEC")
	p.wantAll("OK", "QUEUED", "QUEUED", "[OK PONG]", "null", "OK", "OK", "[]")
}

// A replica rejects a write as soon as it is queued, so EXEC is aborted.
func TestMultiOnReplica(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.node.setRole(topology.Role{LinkUp: true})
	p := r.dial(t)
	p.send("MULTI", "SET a 1", "GET a", "EXEC", "GET a")
	p.wantAll("OK", readOnly, "QUEUED", execAbort, "null")
}

// EXEC, DISCARD and errors leave the transaction in the expected state.
func TestMultiBookkeeping(t *testing.T) {
	t.Parallel()
	p := start(t).dial(t)
	runExchanges(t, p, []exchange{
		{"EXEC", "!ERR EXEC without MULTI"},
		{"DISCARD", "!ERR DISCARD without MULTI"},
		{"EXEC x", "!EXECABORT Transaction discarded because of: wrong number of arguments for 'exec' command"},
		{"MULTI", "OK"},
		{"MULTI", "!ERR MULTI calls can not be nested"},
		{"WATCH a", "!ERR WATCH inside MULTI is not allowed"},
		{"SET a 1", "QUEUED"},
		{"EXEC", "[OK]"},
		{"MULTI", "OK"},
		{"SET a 2", "QUEUED"},
		{"NOSUCH", "!ERR unknown command 'NOSUCH', with args beginning with: "},
		{"SET a 3", "QUEUED"},
		{"EXEC", execAbort},
		{"EXEC", "!ERR EXEC without MULTI"},
		{"GET a", "1"},
		{"MULTI", "OK"},
		{"SAVE", "!ERR Command not allowed inside a transaction"},
		{"EXEC", execAbort},
		{"MULTI", "OK"},
		{"SET a 1 EX", "QUEUED"},
		{"SET b x", "QUEUED"},
		{"INCR b", "QUEUED"},
		{"EXEC", "[!ERR syntax error OK !ERR value is not an integer or out of range]"},
		{"GET b", "x"},
		{"MULTI", "OK"},
		{"GET b", "QUEUED"},
		{"DISCARD", "OK"},
		{"GET b", "x"},
	})
}

// WATCH detects changes by any client and by expiration. EXEC and UNWATCH clear the watched keys.
func TestWatch(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name   string
		before func(r *testServer, p, other *peer)
		reply  string
	}{
		{"nothing happens", func(*testServer, *peer, *peer) {}, "[1]"},
		{"another writes", func(_ *testServer, _, other *peer) { other.want("SET a 2", "OK") }, "null[]"},
		{"own write", func(_ *testServer, p, _ *peer) { p.want("SET a 2", "OK") }, "null[]"},
		{"the same value", func(_ *testServer, _, other *peer) { other.want("SET a 1", "OK") }, "null[]"},
		{"another key", func(_ *testServer, _, other *peer) { other.want("SET z 2", "OK") }, "[1]"},
		{"unwatch", func(_ *testServer, p, other *peer) { other.want("SET a 1", "OK"); p.want("UNWATCH", "OK") }, "[1]"},
		{"the key expires", func(r *testServer, _, _ *peer) { r.node.clock.Advance(time.Minute) }, "null[]"},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			for _, write := range []string{"", "SET b 1"} {
				r := start(t)
				p, other := r.dial(t), r.dial(t)
				p.want("SET a 1 PX 30000", "OK")
				p.want("WATCH a none", "OK")
				test.before(r, p, other)
				p.want("MULTI", "OK")
				p.want("GET a", "QUEUED")
				reply := test.reply
				if write != "" {
					p.want(write, "QUEUED")
					reply = strings.Replace(reply, "]", " OK]", 1)
					reply = strings.Replace(reply, "null[ OK]", "null[]", 1)
				}
				p.want("EXEC", reply)
				p.send("MULTI", "PING", "EXEC")
				p.wantAll("OK", "QUEUED", "[PONG]")
			}
		})
	}
}

// WATCH runs after the writes that precede it in the pipeline.
func TestWatchRunsAfterEarlierWrites(t *testing.T) {
	t.Parallel()
	p := start(t).dial(t)
	p.send("SET a 1", "WATCH a", "MULTI", "INCR a", "EXEC", "GET a")
	p.wantAll("OK", "OK", "OK", "QUEUED", "[:2]", "2")
}

// The transaction queue has a size limit and holds copies of the arguments.
func TestQueueIsBoundedAndCopied(t *testing.T) {
	t.Parallel()
	r := start(t, func(c *respserver.Config) { c.Runtime.MaxEntryBytes = 10_000 })
	p := r.dial(t)
	p.want("MULTI", "OK")
	p.want("SET a first", "QUEUED")
	p.want("SET b "+strings.Repeat("x", 900), "QUEUED") // overwrites the reader's buffer
	p.want("EXEC", "[OK OK]")
	p.want("GET a", "first")
	p.want("MULTI", "OK")
	replies := map[string]int{}
	for range 20 {
		replies[p.do("SET c "+strings.Repeat("x", 900))]++
	}
	if replies["!ERR command exceeds max-entry-bytes"] != 1 || len(replies) != 2 {
		t.Errorf("replies %v", replies)
	}
	p.want("EXEC", execTooBig)
}

// An EXEC that is in doubt gets no reply.
func TestExecInDoubt(t *testing.T) {
	t.Parallel()
	r := start(t)
	p := r.dial(t)
	r.node.setOutcome(command.InDoubt)
	p.send("MULTI", "SET a 1", "PING", "EXEC")
	p.wantAll("OK", "QUEUED", "QUEUED")
	p.wantClosed()
}

// Once local replies exceed their budget, commands with long replies fail but the rest take effect.
func TestLocalRepliesInMultiAreLimited(t *testing.T) {
	t.Parallel()
	const reports = 2000
	p := start(t, func(c *respserver.Config) { c.PendingBudget = 1 << 20 }).dial(t)
	queue := append(slices.Repeat([]string{"COMMAND LIST"}, reports), "SELECT 1", "SET a 1")
	p.want("MULTI", "OK")
	p.send(queue...)
	p.wantAll(slices.Repeat([]string{"QUEUED"}, len(queue))...)
	if got, want := p.do("EXEC"), " !"+string(resp.ErrReplyMemory)+" OK OK]"; !strings.HasSuffix(got, want) {
		t.Errorf("the reply ends in %q, want %q", got[max(0, len(got)-200):], want)
	}
	p.want("GET a", "1")

	// The confirmations of a subscription cannot be dropped, so the transaction is discarded.
	subscribe := "SUBSCRIBE" + strings.Repeat(" c", 10_000)
	p.send("MULTI", "SET a 2", subscribe, subscribe, "EXEC", "GET a")
	p.wantAll("OK", "QUEUED", "QUEUED", "QUEUED", "!"+string(resp.ExecAborted(resp.ErrReplyMemory)), "1")
}

// A connection command that exceeds a limit discards its transaction, and EXEC names the limit.
func TestNameAndPrefixLimitsDiscardTheTransaction(t *testing.T) {
	t.Parallel()
	p := startFullStack(t).dialRESP3(t)
	long := strings.Repeat("x", 1025)
	track := func(group string) string {
		line := []string{"CLIENT TRACKING ON BCAST"}
		for i := range 400 {
			line = append(line, fmt.Sprintf("PREFIX %s%03d", group, i))
		}
		return strings.Join(line, " ")
	}
	p.want(track("a"), "OK")
	for _, test := range []struct {
		before, command string
		want            resp.Error
	}{
		{"PING", "CLIENT SETNAME " + long, resp.ErrClientAttrTooLong},
		{"PING", "CLIENT SETINFO LIB-VER " + long, resp.ErrClientAttrTooLong},
		{"PING", "HELLO 3 SETNAME " + long + " AUTH default x", resp.ErrClientAttrTooLong},
		{"PING", "CLIENT TRACKING ON BCAST PREFIX " + long, resp.ErrPrefixTooLong},
		{track("b"), track("c"), resp.ErrTooManyPrefixes},
	} {
		p.send("MULTI", "SET k v", test.before, test.command, "EXEC", "EXISTS k")
		p.wantAll("OK", "QUEUED", "QUEUED", "!"+string(test.want), "!"+string(resp.ExecAborted(test.want)), ":0")
	}
	p.send("MULTI", "CLIENT TRACKING OFF", track("b"), track("c"), "EXEC")
	p.wantAll("OK", "QUEUED", "QUEUED", "QUEUED", "[OK OK OK]")
	p.want("HELLO 3 AUTH nobody "+long, "!"+string(resp.ErrWrongPass)) // a password is not a name
}

// Transactions that execute at the same time share the budget for local replies.
func TestLocalReplyBudgetIsShared(t *testing.T) {
	t.Parallel()
	r := start(t, func(c *respserver.Config) { c.PendingBudget = 1 << 20 })
	large := "COMMAND DOCS" + strings.Repeat(" c", 10_000) // more than half the budget
	p, q := r.dial(t), r.dial(t)
	r.node.setHold(true)
	p.send("MULTI", "SET a 1", large, "EXEC")
	r.node.awaitHeld(t)
	q.send("MULTI", large, "EXEC", "MULTI", "SELECT 1", "EXEC")
	q.wantAll("OK", "QUEUED", "!"+string(resp.ExecAborted(resp.ErrReplyMemory)), "OK", "QUEUED", "[OK]")
	r.node.release(command.Replied)
	p.wantAll("OK", "QUEUED", "QUEUED", "[OK []]")
	p.send("MULTI", large, "EXEC")
	p.wantAll("OK", "QUEUED", "[[]]")
}
