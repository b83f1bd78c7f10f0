package replicator_test

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/store"
	"github.com/holdfast/holdfast/store/primacy"
)

// P1: Commands that exceed the work limit of a log entry are applied exactly once, even while the
// import record is updated concurrently.
func TestExpensiveCommandsAreAppliedOnce(t *testing.T) {
	t.Parallel()
	addr := testkit.StartRedis(t, "--databases", "20").Addr()
	testkit.MustDial(t, addr).MustDo(t, "EVAL", "for i = 1, 1000 do redis.call('SADD', 's', 'member' .. i) end", "0")
	run(t, addr, "RPUSH list a", "XADD queue 1 f v")
	c := following(t, primacy.Redis, addr)
	const halfLimit, overLimit = 50, 100 // number of times that the set is read
	intersect := func(to string, times int) string { return "sinterstore " + to + strings.Repeat(" s", times) }
	for times, want := range map[int]bool{halfLimit: false, overLimit: true} {
		args := bytes.Fields([]byte(intersect("a", times)))
		if reply := c.apply(args); reply.IsError() != want {
			t.Fatalf("reading the set %d times returns %s; adjust the sizes to the work limit", times, reply.Append(nil, 2))
		}
	}
	c.apply(bytes.Fields([]byte("del a")))
	ctx, cancel := context.WithCancel(t.Context())
	var updates sync.WaitGroup
	updates.Go(func() {
		for c.Update(ctx, func(*store.Import) error { return nil }) == nil {
		}
	})
	run(t, addr, "INCR n", intersect("a", overLimit), "INCR n",
		"MULTI", "INCR n", intersect("b", halfLimit), intersect("c", halfLimit), "DEL list", "PEXPIREAT b "+expireTime,
		"XGROUP CREATE queue g 0", "EXEC", "INCR n")
	c.checkEqual()
	cancel()
	updates.Wait()
	if syncs := info(t, addr, "sync_full"); syncs != "1" {
		t.Errorf("%s full syncs, want 1", syncs)
	}

	// SWAPDB does not name its keys, so it cannot be executed in a scratch store.
	run(t, addr, "MULTI", "INCR n", "SWAPDB 1 2", intersect("a", halfLimit), intersect("d", halfLimit), "EXEC")
	c.checkEqual()
	run(t, addr, "MULTI", intersect("a", halfLimit), intersect("b", halfLimit), "SELECT 17", "SET k v", "EXEC")
	c.checkHalts("DB index")
}

// P1: A primary cluster sends a new stream as one RESTORE, which may exceed max-entry-bytes. The
// standby applies it without a full sync.
func TestStandbyAppliesLargeStream(t *testing.T) {
	t.Parallel()
	addr, _ := startPrimary(t, t.TempDir())
	fillCollections(t, addr)
	c := following(t, primacy.Holdfast, addr)
	run(t, addr, "COPY stream copy", "XREADGROUP GROUP g d COUNT 5 STREAMS copy >", "XADD copy MAXLEN 3 * f v")
	c.checkEqual()
	if syncs := info(t, addr, "sync_full"); syncs != "1" {
		t.Errorf("%s full syncs, want 1", syncs)
	}
}

// P1: Released entries, and the gaps that trimming with ACKED leaves, reach a standby both in the
// full sync and as changes.
func TestStandbyAppliesReferenceCommands(t *testing.T) {
	t.Parallel()
	addr, _ := startPrimary(t, t.TempDir())
	for i := range 9 {
		run(t, addr, fmt.Sprintf("XADD s %d f v", i+1))
	}
	run(t, addr, "XGROUP CREATE s g 0", "XREADGROUP GROUP g c COUNT 7 STREAMS s >", "XNACK s g FATAL IDS 2 1 7")
	c := following(t, primacy.Holdfast, addr)
	for _, line := range []string{
		"XACK s g 2 3 7", "XADD s ACKED MAXLEN 8 10 f v", "XNACK s g SILENT IDS 2 4 9 FORCE", "XCLAIM s g d 0 1",
		"XTRIM s MAXLEN 6 DELREF", "XACKDEL s g IDS 1 9",
	} {
		run(t, addr, line)
		c.checkEqual()
	}
	if syncs := info(t, addr, "sync_full"); syncs != "1" {
		t.Errorf("%s full syncs, want 1", syncs)
	}
}

// setKeys sets n keys to values of the given size in one transaction.
func setKeys(t *testing.T, addr string, n, size int, fill string) {
	t.Helper()
	const script = "local v = string.rep(ARGV[3], ARGV[2]) for i = 1, ARGV[1] do redis.call('SET', 'k' .. i, v) end redis.call('DEL', 'gone')"
	testkit.MustDial(t, addr).MustDo(t, "EVAL", script, "0", fmt.Sprint(n), fmt.Sprint(size), fill)
}

// P7: A transaction that does not fit in the memory budget is replaced by a full sync.
func TestMemoryBudgetForcesFullSync(t *testing.T) {
	t.Parallel()
	value := strings.Repeat("x", 900_000)
	set := func(key string) string { return "SET " + key + " " + value }
	for name, lines := range map[string][]string{
		"long transaction": {set("a"), set("a"), set("a"), set("a"), set("a")},
		"large result":     {set("a"), set("b"), set("c"), set("d"), "SETRANGE e 999999 x"},
		"large collection": {set("a"), set("a"), set("a"), "RPUSH list " + value},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			addr := testkit.StartRedis(t).Addr()
			testkit.MustDial(t, addr).MustDo(t, "EVAL", "for i = 1, 35 do redis.call('RPUSH', 'list', string.rep('x', 100000)) end", "0")
			c := newCluster(t)
			c.budget = 4 << 20
			c.start(primacy.Redis, addr)
			c.drain()
			run(t, addr, append(append([]string{"MULTI"}, lines...), "EXEC")...)
			c.checkEqual()
			if syncs := info(t, addr, "sync_full"); syncs != "2" {
				t.Errorf("%s full syncs, want 2", syncs)
			}
		})
	}
}

// P1: A step whose outcome is unknown may be applied after the next session has requested the
// stream from the offset before that step. The step must not be applied twice.
func TestStepInDoubtIsAppliedOnce(t *testing.T) {
	t.Parallel()
	addr := testkit.StartRedis(t).Addr()
	c := following(t, primacy.Redis, addr)
	var late [][]byte
	var applied atomic.Bool
	c.onOperation(func(op [][]byte) bool {
		if late == nil {
			for _, arg := range op {
				late = append(late, []byte(string(arg)))
			}
			return true
		}
		if !applied.Swap(true) && c.apply(late).IsError() {
			t.Error("the late step was rejected")
		}
		return false
	})
	run(t, addr, "INCR n")
	c.checkEqual()
	if !applied.Load() {
		t.Error("the late step was not applied")
	}
}

// pauseAt calls write, and calls Pause while the nth operation that mentions prefix is in flight.
// It then promotes the cluster.
func (c *cluster) pauseAt(prefix string, n int, write func()) {
	c.t.Helper()
	reached, proceed := make(chan struct{}), make(chan struct{})
	c.onOperation(func(op [][]byte) bool {
		if mentions(op, prefix) {
			if n--; n == 0 {
				close(reached)
				<-proceed
			}
		}
		return false
	})
	write()
	<-reached
	paused := make(chan []command.Effect)
	go func() {
		cleanup, _ := c.Pause(c.t.Context())
		paused <- cleanup
	}()
	awaitInfo(c.t, c.store.Primacy().Peer.Addr, "connected_slaves", "0")
	close(proceed)
	c.setPrimacy(func(s *primacy.State) { s.Phase = primacy.Primary }, nil, <-paused...)
}

const stagedPrefix = "holdfast:staged"

// P1: A promotion discards a transaction that has been staged only in part.
func TestPauseDiscardsStagedTransaction(t *testing.T) {
	t.Parallel()
	addr := testkit.StartRedis(t).Addr()
	run(t, addr, "MSET k1 old k2 old gone old")
	c, before := following(t, primacy.Redis, addr), sourceKeys(t, addr)
	c.pauseAt(stagedPrefix, 1, func() { setKeys(t, addr, 8, 600_000, "x") })
	if c.checkKeys(before); c.store.Import().Copying {
		t.Error("the record says Copying")
	}
}

// P1, P5: No step applies part of a transaction. One with too many keys to be staged is replaced by
// a full sync.
func TestLargeTransactionsAreAtomic(t *testing.T) {
	t.Parallel()
	addr := testkit.StartRedis(t).Addr()
	run(t, addr, "SET gone old")
	c := following(t, primacy.Redis, addr)
	const keys = 12_000
	c.onOperation(func([][]byte) bool {
		c.View(0, func(r *store.Reader) {
			if first, last := r.Peek([]byte("k1")), r.Peek(fmt.Append(nil, "k", keys)); (first == nil) != (last == nil) {
				t.Error("the transaction is visible in part")
			}
		})
		return false
	})
	setKeys(t, addr, keys, 400, "x")
	c.checkEqual()
	if syncs := info(t, addr, "sync_full"); syncs != "1" {
		t.Errorf("%s full syncs, want 1", syncs)
	}
	setKeys(t, addr, 2*keys, 200, "y")
	c.checkEqual()
	if syncs := info(t, addr, "sync_full"); syncs != "2" {
		t.Errorf("%s full syncs, want 2", syncs)
	}
}

// P1: A promotion during a full resync keeps the previous value of a partly copied collection.
func TestPauseDiscardsStagedCollection(t *testing.T) {
	t.Parallel()
	addr := testkit.StartRedis(t, "--rdbcompression", "no").Addr()
	run(t, addr, "HSET hash f v", "SADD set m", "ZADD zset 1 m", "RPUSH list e")
	c, before := following(t, primacy.Redis, addr), sourceKeys(t, addr)
	_, resume := c.Pause(c.t.Context())
	fillCollections(t, addr) // overflows the backlog
	c.pauseAt(stagedPrefix, 1, resume)
	if c.checkKeys(before); !c.store.Import().Copying {
		t.Error("the record does not say Copying")
	}
}

// P1: If the master fails while it stages a transaction, the next master resumes the stream.
func TestStagedTransactionSurvivesFailover(t *testing.T) {
	t.Parallel()
	addr := testkit.StartRedis(t, "--repl-backlog-size", "16mb").Addr()
	run(t, addr, "SELECT 1", "SET k v")
	c := following(t, primacy.Redis, addr)
	var failed atomic.Bool
	c.onOperation(func(op [][]byte) bool { return mentions(op, "RENAME") && !failed.Swap(true) })
	setKeys(t, addr, 8, 600_000, "x")
	testkit.Eventually(t, timeout, "the last step fails", func() error { return testkit.Check(failed.Load(), "not yet") })
	c.failOver()
	c.checkEqual()
	if syncs := info(t, addr, "sync_full"); syncs != "1" {
		t.Errorf("%s full syncs, want 1", syncs)
	}
}
