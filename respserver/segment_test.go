package respserver_test

import (
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/frontend/topology"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/respserver"
	"github.com/holdfast/holdfast/store"
	"github.com/holdfast/holdfast/store/session"
)

const (
	readOnly = "!READONLY You can't write against a read only replica."
	inDoubt  = "!INDOUBT leadership was lost during replication; the command may or may not have been executed"
	noMaster = "!LOADING This node cannot reach a master. The command was not executed and is safe to retry."
	loading  = "!LOADING Redis is loading the dataset in memory"
)

// A pipeline's writes and the short reads between them are submitted as one batch. A read-only
// pipeline needs one leadership confirmation. Its consecutive short reads share a view, and each
// long read gets a separate view.
func TestPipelineIsBatched(t *testing.T) {
	t.Parallel()
	r := start(t)
	p := r.dial(t)
	p.send("SET a 1", "GET a", "INCR a", "PING", "SELECT 1", "SET a 9", "GET a", "SELECT 0", "GET a")
	p.wantAll("OK", "1", ":2", "PONG", "OK", "OK", "9", "OK", "2")
	if got := r.node.batchSizes(); !slices.Equal(got, []int{6}) {
		t.Errorf("got batch sizes %v, want one batch of 6", got)
	}
	if n := r.node.confirms.Load(); n != 0 {
		t.Errorf("%d confirmations for inline reads", n)
	}
	p.send("GET a", "GET b", "MGET a b", "KEYS *", "GET a")
	p.wantAll("2", "null", "[2 null]", ":1", "2")
	if c, v := r.node.confirms.Load(), r.node.views.Load(); c != 1 || v != 3 {
		t.Errorf("%d confirmations and %d views for a pipeline of reads", c, v)
	}
}

// Reads with lazy replies share a view, but do not run inline.
func TestLazyReadsShareView(t *testing.T) {
	t.Parallel()
	w := startFullStack(t)
	p := w.dial(t)
	p.send("HSET h f v", "SADD s m")
	p.wantAll(":1", ":1")
	inline := w.fsm.Stats().Reads
	p.send("HSET h f w", "HGETALL h", "SMEMBERS s", "HKEYS h", "HVALS h", "HSET h f x")
	p.wantAll(":0", "[f w]", "[m]", "[f]", "[w]", ":0")
	if n := w.fsm.Stats().Reads - inline; n != 0 {
		t.Errorf("%d reads ran inline", n)
	}

	r := start(t, func(c *respserver.Config) { c.Table = fullTable(t) })
	p = r.dial(t)
	p.send("HGETALL h", "GET a", "SMEMBERS s", "HKEYS h", "HVALS h")
	p.wantAll("[]", "null", "[]", "[]", "[]")
	if n := r.node.views.Load(); n != 1 {
		t.Errorf("%d views for a pipeline of lazy reads", n)
	}
}

// Long reads between writes cost no extra entry. They do not run inline, where their work would be
// unlimited, and those after the last write stay out of the log.
func TestLongReadsShareEntryWithWrites(t *testing.T) {
	t.Parallel()
	w := startFullStack(t)
	p := w.dial(t)
	before := w.fsm.Stats()

	p.send("SET a 1", "MGET a"+strings.Repeat(" b", 70), "HSET h f v", "HGETALL h", "HGETALL a",
		"MULTI", "GET a", "EXEC", "HSET h f w", "HGETALL h", "GET a")
	p.wantAll("OK", "[1"+strings.Repeat(" null", 70)+"]", ":1", "[f v]", "!"+string(resp.ErrWrongType),
		"OK", "QUEUED", "[1]", ":0", "[f w]", "1")

	after := w.fsm.Stats()
	entries, logged, inline := after.Entries-before.Entries, after.Commands-before.Commands, after.Reads-before.Reads
	if entries != 1 || logged != 7 || inline != 0 {
		t.Errorf("got %d entries, %d logged commands and %d inline reads, want 1, 7 and 0", entries, logged, inline)
	}
}

// A long read that exceeds a limit fails in the same way between writes as on its own.
func TestLoggedReadFailsLikeAnyOther(t *testing.T) {
	t.Parallel()
	p := startFullStack(t).dial(t)
	p.want("SADD s m", ":1")
	const excessive = "SRANDMEMBER s -2000000000"
	alone := p.do(excessive)

	p.send("INCR n", excessive, "INCR n")
	p.wantAll(":1", alone, ":2")
}

// Replies to random pipelines match those of a map-based model, regardless of how the commands are
// grouped.
func TestPipelineAgreesWithModel(t *testing.T) {
	t.Parallel()
	rnd := testkit.Rand(t)
	p := start(t).dial(t)
	model := map[string]string{}
	for range 100 {
		var lines, want []string
		for range 1 + rnd.IntN(40) {
			line, reply := modelCommand(rnd, model)
			lines, want = append(lines, line), append(want, reply)
		}
		p.send(lines...)
		for i := range want {
			if got := formatReply(p.read()); got != want[i] {
				t.Fatalf("%s\n got %s\nwant %s\nof %q", lines[i], got, want[i], lines)
			}
		}
	}
}

// modelCommand returns a random command and its expected reply.
func modelCommand(rnd *rand.Rand, model map[string]string) (line, reply string) {
	key := string(rune('a' + rnd.IntN(4)))
	get := func(k string) string {
		if v, ok := model[k]; ok {
			return v
		}
		return "null"
	}
	switch rnd.IntN(7) {
	case 0:
		v := strconv.Itoa(rnd.IntN(100))
		model[key] = v
		return "SET " + key + " " + v, "OK"
	case 1:
		n, _ := strconv.Atoi(model[key])
		model[key] = strconv.Itoa(n + 1)
		return "INCR " + key, ":" + model[key]
	case 2:
		return "MGET a b", "[" + get("a") + " " + get("b") + "]"
	case 3:
		return "KEYS *", ":" + strconv.Itoa(len(model))
	case 4:
		return "PING " + key, key
	case 5:
		return "SET " + key, "!ERR wrong number of arguments for 'set' command"
	}
	return "GET " + key, get(key)
}

// A replica rejects writes and serves reads locally, without leadership confirmation.
func TestReplicaReadsLocallyAndRejectsWrites(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.dial(t).want("SET a 1", "OK")
	r.node.setRole(topology.Role{MasterHost: "10.0.0.1", MasterPort: 6380, LinkUp: true})
	p := r.dial(t)
	p.send("GET a", "SET a 2", "GET a", "INCR a")
	p.wantAll("1", readOnly, "1", readOnly)
	if n := r.node.confirms.Load(); n != 0 {
		t.Errorf("%d confirmations on a replica", n)
	}
}

// A master that is low on disk space rejects writes before they reach the log, even if they were
// queued in a transaction earlier. It keeps serving reads and accepts writes again once there is
// space.
func TestWritesAreRejectedWithoutDiskSpace(t *testing.T) {
	t.Parallel()
	const misconf = "!MISCONF Not enough disk space for the Raft log. Commands that may modify the data set are disabled until space is freed. Check the node logs for details."
	r := start(t)
	p, q := r.dial(t), r.dial(t)
	p.want("SET a 1", "OK")
	q.send("MULTI", "SET a 2")
	q.wantAll("OK", "QUEUED")
	batches := r.node.batches.Load()
	r.node.setRole(topology.Role{Master: true, DiskLow: true})
	p.send("GET a", "SET a 3", "INCR a", "GET a", "PING")
	p.wantAll("1", misconf, misconf, "1", "PONG")
	q.send("EXEC", "MULTI", "GET a", "EXEC", "MULTI", "SET a 4", "EXEC")
	q.wantAll("!EXECABORT Transaction discarded because of: "+misconf[1:], "OK", "QUEUED", "[1]", "OK", misconf, execAbort)
	if n := r.node.batches.Load(); n != batches {
		t.Errorf("%d batches went to the log", n-batches)
	}
	r.node.setRole(topology.Role{Master: true})
	p.want("SET a 5", "OK")
	q.want("GET a", "5")
}

// A master that cannot confirm leadership fails reads but keeps the connection open.
func TestUnconfirmedReadsFail(t *testing.T) {
	t.Parallel()
	r := start(t)
	p := r.dial(t)
	r.node.loseTerm(errNotMaster)
	p.send("GET a", "PING", "KEYS *", "WATCH a")
	p.wantAll(noMaster, "PONG", noMaster, noMaster)
	p.wantClosed()
	r.node.loseTerm(nil)
	r.dial(t).want("GET a", "null")
}

func TestLocalReadsAreNotConfirmed(t *testing.T) {
	t.Parallel()
	r := start(t, func(c *respserver.Config) { c.ReadMode = "local" })
	p := r.dial(t)
	r.node.loseTerm(errNotMaster)
	p.send("GET a", "WATCH a", "MULTI", "GET a", "EXEC")
	p.wantAll("null", "OK", "OK", "QUEUED", "[null]")
	if n := r.node.confirms.Load(); n != 0 {
		t.Errorf("%d confirmations", n)
	}
}

// P2: even with "read-mode local", a deposed master does not serve a session.
func TestLocalReadsOfSessionsAreConfirmed(t *testing.T) {
	t.Parallel()
	r := start(t, func(c *respserver.Config) {
		c.ReadMode = "local"
		c.Policies = func() session.Policies { return session.Policies{{Scope: session.Scope{Prefix: "sess:"}}} }
	})
	p := r.dial(t)
	r.node.loseTerm(errNotMaster)
	p.want("GET a", "null")
	p.want("GET sess:a", noMaster)
}

// A loading node serves only commands that need no state.
func TestLoadingNodeRejectsCommands(t *testing.T) {
	t.Parallel()
	r := start(t)
	p := r.dial(t)
	r.node.setRole(topology.Role{Loading: true})
	p.send("GET a", "SET a 1", "SELECT 1", "MULTI", "GET a", "EXEC", "WAIT 0 0", "PING")
	p.wantAll(loading, loading, "OK", "OK", loading, "!EXECABORT Transaction discarded because of previous errors.", loading, loading)
	if got := r.dial(t).do("INFO persistence"); !strings.Contains(got, "loading:1\r\n") {
		t.Errorf("INFO persistence: %s", got)
	}
}

// On the master, a read of an expired key is answered only after the deletion is committed. A
// replica reports the key as missing without deleting it.
func TestExpiredKeysAreDeletedBeforeReply(t *testing.T) {
	t.Parallel()
	r := start(t)
	p := r.dial(t)
	p.want("SET a 1 PX 100", "OK")
	p.want("SET b 2", "OK")
	r.node.clock.Advance(200 * time.Millisecond)
	p.send("GET b", "GET a", "MGET a b")
	p.wantAll("2", "null", "[null 2]")
	if n := r.node.expires.Load(); n != 1 {
		t.Errorf("%d deletions for one expired key", n)
	}
	p.want("KEYS *", ":1")

	p.want("SET c 1 PX 100", "OK")
	r.node.clock.Advance(200 * time.Millisecond)
	r.node.setRole(topology.Role{LinkUp: true})
	r.dial(t).want("GET c", "null")
	if n := r.node.expires.Load(); n != 1 {
		t.Error("a replica deleted a key")
	}
}

// Scans of a large database run on a frozen view instead of holding the lock.
func TestLargeScansUseFrozenView(t *testing.T) {
	t.Parallel()
	p := start(t).dial(t)
	var lines []string
	for i := range 1000 {
		lines = append(lines, fmt.Sprintf("SET k%d v", i))
	}
	p.send(lines...)
	for range lines {
		p.wantAll("OK")
	}
	p.want("KEYS *", ":1000")
	p.want("SET more v", "OK")
	p.send("KEYS *", "GET more")
	p.wantAll("frozen 1001", "v")
}

// A write or transaction that exceeds the entry size limit is rejected before it reaches the log.
func TestOversizedEntriesAreRejected(t *testing.T) {
	t.Parallel()
	r := start(t, func(c *respserver.Config) {
		c.Runtime.MaxEntryBytes = 1000
		c.SizeOf = func(r *command.Request) int {
			n := 0
			for _, a := range r.Args {
				n += len(a)
			}
			if r.Exec != nil {
				for _, q := range r.Exec.Queue {
					for _, a := range q.Args {
						n += len(a) + 200
					}
				}
			}
			return n
		}
	})
	p := r.dial(t)
	const tooBig = "!ERR command exceeds max-entry-bytes"
	p.send("SET a 1", "SET a "+strings.Repeat("v", 1000), "GET a", "MULTI", "SET b 1", "SET b 2", "EXEC", "GET b",
		"MULTI", "SET c "+strings.Repeat("v", 1000), "SET c 1", "EXEC")
	p.wantAll("OK", tooBig, "1", "OK", "QUEUED", "QUEUED", execTooBig, "null",
		"OK", tooBig, "QUEUED", execTooBig)
}

// After an unknown outcome nothing more is submitted, and the connection closes without a reply.
func TestInDoubtClosesTheConnection(t *testing.T) {
	t.Parallel()
	r := start(t)
	p := r.dial(t)
	r.node.setOutcome(command.InDoubt)
	p.send("SET a 1", "GET a", "KEYS *", "SET a 2", "PING", "EXEC")
	p.wantClosed()
	if got := r.node.batchSizes(); len(got) != 1 {
		t.Errorf("batches %v: something was submitted after INDOUBT", got)
	}
}

// P8: commands that a deposed master has not executed are resubmitted for the next master. If there
// is none, they fail and the connection closes.
func TestRejectedWritesAreResubmitted(t *testing.T) {
	t.Parallel()
	r := start(t)
	p := r.dial(t)
	r.node.setHold(true)
	p.send("SET a 1", "GET a")
	r.node.awaitHeld(t)
	r.node.setHold(false)
	r.node.release(command.Rejected)
	p.wantAll("OK", "1")

	r.node.setOutcome(command.Rejected)
	p.send("SET a 2", "SET a 3")
	p.wantAll(noMaster, noMaster)
	p.wantClosed()
}

// CloseClients closes idle connections immediately, and busy ones after their
// in-flight commands complete.
func TestCloseClientsAnswersInFlightCommands(t *testing.T) {
	t.Parallel()
	r := start(t)
	idle, half, busy := r.dial(t), r.dial(t), r.dial(t)
	idle.want("PING", "PONG")
	half.want("PING", "PONG")
	half.sendBytes([]byte("*3\r\n$3\r\nSET\r\n$1\r\nx")) // the rest is never sent
	r.node.setHold(true)
	busy.send("SET a 1", "SET a 2")
	r.node.awaitHeld(t)
	busy.send("SET a 3") // arrives too late and is never executed

	r.CloseClients()
	idle.wantClosed()
	half.wantClosed()
	r.node.release(command.Replied)
	busy.wantAll("OK", "OK")
	busy.wantClosed()
	if got := r.node.batchSizes(); len(got) != 1 {
		t.Errorf("got batch sizes %v after the close", got)
	}
	r.node.setHold(false)
	eventually(t, "no connection is left", func() bool { return r.Stats().Connected == 0 })
	r.dial(t).want("PING", "PONG")
}

// A command that the log never completes does not hang its connection forever.
func TestStuckCommandsTimeOut(t *testing.T) {
	t.Parallel()
	short := func(c *respserver.Config) { c.CommandTimeout = 100 * time.Millisecond }
	t.Run("write", func(t *testing.T) {
		t.Parallel()
		synctest.Test(t, func(t *testing.T) {
			r := startInMemory(t, short)
			p := r.dial(t)
			r.node.setHold(true)
			p.send("SET a 1", "PING")
			r.node.awaitHeld(t)
			p.wantClosed()
			r.node.release(command.InDoubt)
		})
	})
	t.Run("read", func(t *testing.T) {
		t.Parallel()
		synctest.Test(t, func(t *testing.T) {
			r := startInMemory(t, short)
			p := r.dial(t)
			r.node.mu.Lock()
			r.node.mu.stuck = true
			r.node.mu.Unlock()
			p.send("GET a")
			p.wantAll(noMaster)
			p.wantClosed()
		})
	})
}

// If no other node can become master, a command waits for the log indefinitely, as in Redis.
func TestSoleMasterHasNoCommandTimeout(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const timeout = 100 * time.Millisecond
		r := startInMemory(t, func(c *respserver.Config) { c.CommandTimeout, c.Runtime.Timeout = timeout, 2*timeout })
		r.node.setRole(topology.Role{Master: true, Alone: true})
		p := r.dial(t)
		r.node.setHold(true)
		p.send("SET a 1")
		r.node.awaitHeld(t)
		r.dial(t).wantClosed() // waits for the idle timeout, which is longer than the command timeout
		r.node.release(command.Pending)
		p.wantAll("OK")
	})
}

// A command does not time out while the timeout clock is paused.
func TestCommandsWaitWhileTimeoutsArePaused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const timeout = 100 * time.Millisecond
		var timeouts clock.Pausable
		timeouts.Pause()
		r := startInMemory(t, func(c *respserver.Config) {
			c.CommandTimeout, c.Runtime.Timeout, c.Timeouts = timeout, 4*timeout, &timeouts
		})
		p := r.dial(t)
		r.node.setHold(true)
		p.send("SET a 1")
		r.node.awaitHeld(t)
		r.dial(t).wantClosed() // waits for the idle timeout, which is longer than the command timeout
		r.node.release(command.Pending)
		p.wantAll("OK")
	})
}

// A panic in a command handler closes only its own connection.
func TestPanicClosesOneConnection(t *testing.T) {
	t.Parallel()
	fault := &command.Spec{
		Name: "fault", Arity: 1, Group: "server",
		Do: command.Locally(func(command.Conn, [][]byte) resp.Value { panic("broken") }),
	}
	r := start(t, func(c *respserver.Config) {
		var err error
		if c.Table, err = command.Join(dataSpecs(), respserver.ConnectionSpecs(), []*command.Spec{fault}); err != nil {
			t.Fatal(err)
		}
	})
	p, q := r.dial(t), r.dial(t)
	q.want("PING", "PONG")
	p.send("FAULT")
	p.wantClosed()
	q.want("SET a 1", "OK")
	if st := r.Stats(); st.Panics != 1 {
		t.Errorf("%d panics counted", st.Panics)
	}
}

// After CloseUnanswered, earlier commands still get their replies but later ones do not.
func TestCloseUnanswered(t *testing.T) {
	t.Parallel()
	bye := &command.Spec{
		Name: "bye", Arity: 1, Group: "server",
		Do: command.Locally(func(c command.Conn, _ [][]byte) resp.Value {
			c.CloseUnanswered()
			return resp.None
		}),
	}
	r := start(t, func(c *respserver.Config) {
		var err error
		if c.Table, err = command.Join(dataSpecs(), respserver.ConnectionSpecs(), []*command.Spec{bye}); err != nil {
			t.Fatal(err)
		}
	})
	p := r.dial(t)
	p.send("SET a 1", "BYE", "SET a 2")
	p.wantAll("OK")
	p.wantClosed()
	r.dial(t).want("GET a", "1")
}

// busyNode makes each read wait as if behind other clients' expensive reads.
type busyNode struct {
	*fakeNode
	wait func()
}

func (n busyNode) View(db int, fn func(*store.Reader)) []store.ExpiredKey {
	n.wait()
	return n.fakeNode.View(db, fn)
}

// P7: after a long wait, a read is executed only if its client is still connected.
func TestQueuedReadOfDisconnectedClientIsCanceled(t *testing.T) {
	t.Parallel()
	halfClosed := make(chan struct{})
	r := start(t, func(c *respserver.Config) {
		c.Data = busyNode{c.Data.(*fakeNode), func() {
			<-halfClosed
			clock.Sleep(t.Context(), 1100*time.Millisecond) // longer than the grace period
		}}
	})

	patient, gone := r.dial(t), r.dial(t)
	patient.send("GET a")
	gone.send("GET a")
	if err := gone.conn.(*net.TCPConn).CloseWrite(); err != nil {
		t.Error(err)
	}
	close(halfClosed)

	patient.wantAll("null")
	gone.wantAll(formatReply(resp.Err(resp.ErrAbandoned)))
}

// P4: a read waits for one tick, however many keys have expired, and shows none of them.
func TestReadOfManyExpiredKeysWaitsOnce(t *testing.T) {
	t.Parallel()
	r := start(t)
	keys := make([]string, 20_000)
	r.node.store.Update(r.node.clock.WallMilli(), 1, func(tx *store.Tx) {
		tx.Begin(0)
		for i := range keys {
			keys[i] = fmt.Sprint("k", i)
			tx.Set([]byte(keys[i]), store.StringValue([]byte("v")), tx.Now()+100)
		}
	})
	r.node.clock.Advance(200 * time.Millisecond)

	got := r.dial(t).do("MGET " + strings.Join(keys, " "))
	if missing, ticks := strings.Count(got, "null"), r.node.expires.Load(); missing != len(keys) || ticks != 1 {
		t.Errorf("%d of %d keys are missing after %d ticks: %.80s", missing, len(keys), ticks, got)
	}
}

// sendsBack is a master that leaves every batch that starts with a read to the forwarding node.
type sendsBack struct{ *fakeNode }

func (n sendsBack) Submit(b *command.Batch) {
	if b.Requests[0].Spec.IsWrite() {
		n.fakeNode.Submit(b)
		return
	}

	b.Start()
	for i := range len(b.Requests) {
		b.Complete(i, command.Rejected, resp.Err(resp.ErrReadLocally))
	}
}

// P5: a write does not overtake a large read that the forwarding node failed to serve.
func TestWriteDoesNotOvertakeFailedLocalRead(t *testing.T) {
	t.Parallel()
	r := start(t, func(c *respserver.Config) { c.Submit = sendsBack{c.Submit.(*fakeNode)} })
	r.node.setRole(topology.Role{Forward: true, LinkUp: true})
	r.node.loseTerm(resp.ErrNoMaster)

	p := r.dial(t)
	p.send("GET a", "SET a 1")

	noMaster := "!" + string(resp.ErrNoMaster)
	p.wantAll(noMaster, noMaster)
}
