package migration_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// runImport runs a subcommand of "holdfast import" and returns its output.
func runImport(t *testing.T, subcommand string, node *testkit.Node, args ...string) (string, error) {
	t.Helper()
	args = append([]string{"import", subcommand, "--server", node.Addr()}, args...)
	out, err := exec.CommandContext(t.Context(), testkit.Binary(t), args...).CombinedOutput()
	return string(out), err
}

// incrementer continuously increments a key and checks every reply.
type incrementer struct {
	addr  atomic.Pointer[string]
	count atomic.Int64 // acknowledged increments
	wrong atomic.Pointer[string]
}

// run increments the key until ctx is canceled. It assumes that a command was not executed if the
// server rejects it or closes the connection.
func (c *incrementer) run(ctx context.Context) {
	for ctx.Err() == nil && c.wrong.Load() == nil {
		client, err := testkit.Dial(*c.addr.Load(), harness.Timeout) //nolint:contextcheck // Dial has its own timeout
		for err == nil && ctx.Err() == nil {
			var r testkit.Reply
			if r, err = client.Do("INCR", "counter"); err != nil {
				break
			}
			if n := c.count.Add(1); r.Int() != n {
				text := fmt.Sprintf("acknowledged increment %d returned %d", n, r.Int())
				c.wrong.Store(&text)
			}
			testkit.Pause(ctx, harness.Pick(20*time.Millisecond, 2*time.Millisecond))
		}
		if client != nil {
			_ = client.Close()
		}
		testkit.Pause(ctx, 20*time.Millisecond)
	}
}

// importedReads lists reads that must return the same replies on Redis and on the cluster.
var importedReads = []string{
	"GET session:7", "PEXPIRETIME session:7", "PEXPIRETIME session:199", "HMGET hash f g", "LRANGE list 0 -1", "SCARD set",
	"ZRANGE sorted 0 -1 WITHSCORES", "GET kept", "PTTL kept", "EXISTS short gone", "GET moved", "GET a", "GET b", "PFCOUNT visits",
	"FCALL_RO answer 0", "DBSIZE",
}

// P1, P4: a cluster replicates from a live Redis server and then takes over. Its master is killed
// once during replication and once during the cutover. Each acknowledged increment is applied once,
// and all keys keep their values and expire times.
func TestLiveImportAndCutover(t *testing.T) {
	t.Parallel()
	old := testkit.StartRedis(t)
	c := harness.StartStableCluster(t, testkit.ClusterOptions{})
	h := &importTarget{c, t}
	app := testkit.MustDial(t, old.Addr())
	do := func(line string) { app.MustDo(t, strings.Fields(line)...) }
	for i := range 200 {
		do(fmt.Sprintf("SET session:%d user-%d PX %d", i, i, 600_000+i))
	}
	for _, line := range []string{
		"HSET hash f 1 g 2", "RPUSH list a b c", "SADD set 1 2 3 x", "ZADD sorted 1.5 a -2 b", "SET kept v EX 100", "PFADD visits a b",
		"SELECT 1", "SET other db", "SELECT 0",
	} {
		do(line)
	}
	app.MustDo(t, "FUNCTION", "LOAD", "#!lua name=l\nredis.register_function{function_name='answer', callback=function() return 42 end, flags={'no-writes'}}")

	count := &incrementer{}
	addr := old.Addr()
	count.addr.Store(&addr)
	ctx, stop := context.WithCancel(t.Context())
	var wait sync.WaitGroup
	wait.Go(func() { count.run(ctx) })
	defer func() { stop(); wait.Wait() }()

	if out, err := runImport(t, "start", c.Nodes[0], "--from", old.Addr()); err != nil || out != "OK\n" {
		t.Fatalf("start: %s (%v)", out, err)
	}
	h.await("phase", "following")
	for _, line := range []string{
		"MULTI", "INCR a", "SELECT 1", "INCR b", "SELECT 0", "INCR b", "EXEC", "SPOP set 2", "PERSIST kept", "SET short v PX 30", "SET gone v", "DEL gone",
		"RENAME list moved-list", "RENAME moved-list list", "SET moved v", "EXPIRE session:7 1000", "PFADD visits c", "EVAL redis.call('RPUSH','list',ARGV[1]) 0 z",
	} {
		do(line)
	}
	killed := c.Nodes[c.WaitMaster(harness.Timeout)]
	killed.Kill9()
	before := count.count.Load()
	h.await("phase", "following")
	killed.Start()
	c.WaitHealthy(harness.Timeout)
	if count.count.Load() == before {
		t.Error("Redis stopped serving its clients during the failover")
	}

	// Kill the master at a random point in the cutover. Afterward either the cluster has taken over
	// or Redis is still the writer.
	killed = c.Nodes[c.WaitMaster(harness.Timeout)]
	delay := time.Duration(rand.Int64N(int64(15 * time.Millisecond)))
	if err := testkit.MustDial(t, killed.Addr()).Send("IMPORT", "CUTOVER"); err != nil {
		t.Fatal(err)
	}
	testkit.Pause(t.Context(), delay)
	killed.Kill9()
	phase := h.awaitStatus("the cutover is complete or undone", func(s map[string]string) bool {
		return s["phase"] == "following" || s["phase"] == "primary"
	})["phase"]
	t.Logf("killed the master %v into the cutover; import phase is now %s", delay, phase)
	killed.Start()
	c.WaitHealthy(harness.Timeout)
	if phase == "following" {
		testkit.Eventually(t, harness.Timeout, "Redis accepts writes", func() error {
			_, err := queryData(old.Addr(), "SET", "moved", "again")
			return err
		})
		if out, err := runImport(t, "cutover", c.Nodes[1]); err != nil {
			t.Fatalf("cutover: %s (%v)", out, err)
		}
	}

	h.await("confirmed", "yes") // Redis's clients have been disconnected
	now := harness.DialMaster(t, c)
	if r, err := queryData(old.Addr(), "INCR", "counter"); err == nil {
		t.Errorf("Redis still accepts writes: %v", r)
	}

	// The cluster disconnects clients that keep using Redis, so send all reads at once.
	var reads [][]string
	for _, line := range importedReads {
		reads = append(reads, strings.Fields(line))
	}
	was, err := testkit.MustDial(t, old.Addr()).Pipeline(reads...)
	if err != nil {
		t.Fatal(err)
	}
	for i, line := range importedReads {
		want, got := was[i].String(), now.MustDo(t, reads[i]...).String()
		if got != want {
			t.Errorf("%s: got %s, Redis has %s", line, got, want)
		}
	}
	at, moved := c.Nodes[c.WaitMaster(harness.Timeout)].Addr(), count.count.Load()
	count.addr.Store(&at) // repoint the client, as an operator would
	testkit.Eventually(t, harness.Timeout, "increments on the cluster", func() error {
		n := count.count.Load()
		return testkit.Check(n > moved+50 || count.wrong.Load() != nil, "%d increments", n)
	})
	stop()
	wait.Wait()
	if wrong := count.wrong.Load(); wrong != nil {
		t.Error(*wrong)
	}
	t.Logf("%d increments, %d of them on Redis", count.count.Load(), moved)
}

// P1: an import starts only if all data can be imported, and client writes are rejected while it
// runs. Aborting the import leaves Redis unchanged and the cluster empty and fenced.
func TestImportIsRejectedOrAborted(t *testing.T) {
	t.Parallel()
	old := testkit.StartRedis(t, "--repl-diskless-sync", "no")
	h := startImportTargetWith(t, testkit.ClusterOptions{Size: 1})
	app, holdfast, node := testkit.MustDial(t, old.Addr()), harness.DialMaster(t, h.Cluster), h.Nodes[0]
	app.MustDo(t, "SET", "k", "v")
	app.MustDo(t, "XGROUP", "CREATE", "queue", strings.Repeat("g", 513), "0", "MKSTREAM")
	h.refuse("1 × stream with a group or consumer name longer than 512 bytes", "start", "--from", old.Addr())
	app.MustDo(t, "DEL", "queue")
	holdfast.MustDo(t, "SET", "own", "v")
	h.refuse("FLUSHALL", "start", "--from", old.Addr())
	holdfast.MustDo(t, "DEL", "own")
	h.follow("--from", old.Addr())
	checkRejectsWrites(t, node.Addr())
	if out := h.run("abort"); !strings.Contains(out, "empty and fenced") {
		t.Fatal(out)
	}
	h.await("phase", "fenced")
	checkRejectsWrites(t, node.Addr())
	h.do("STANDBY", "UNFENCE", "ACCEPTLOSS")
	h.await("phase", "standalone")
	holdfast = harness.DialMaster(t, h.Cluster)
	if n := holdfast.MustDo(t, "DBSIZE").Int(); n != 0 {
		t.Errorf("%d keys are left", n)
	}
	holdfast.MustDo(t, "SET", "k", "other")
	if got := string(app.MustDo(t, "GET", "k").Text); got != "v" {
		t.Errorf("value on Redis = %s", got)
	}
	app.MustDo(t, "SET", "k", "new")
}

// P1: if the cluster's master dies during the cutover's final scan, Redis accepts writes again, and
// the next cutover includes all of those writes.
func TestFinalScanSurvivesFailover(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	gate := &commandGate{t: t}
	redis, h := startRedisSource(t, 1, gate), startImportTarget(t, 3)
	h.follow(append(redis.flags(), "--by-scan")...)
	book := startWriteBook(t, redis.addr(), h.Nodes[0].Addr(), h.Nodes[1].Addr(), h.Nodes[2].Addr())
	book.awaitWrites(redis.addr())
	held, wait := gate.hold(setFence, "SCAN"), h.begin("cutover")
	held.await()
	h.master().Kill9()
	_, _ = wait()
	h.await("confirmed", "yes")
	book.awaitWrites(redis.addr())
	h.runCleanly("cutover")
	book.check(h.master().Addr())
}
