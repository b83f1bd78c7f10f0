package migration_test

import (
	"crypto/rand"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/deployment"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// forEachSource runs a test with a lone Redis server and, except in short runs, with a Sentinel
// deployment.
func forEachSource(t *testing.T, test func(t *testing.T, redis *redisSource)) {
	t.Helper()
	for name, size := range map[string]int{"lone server": 1, "Sentinel": 3} {
		t.Run(name, func(t *testing.T) {
			if size > 1 {
				testkit.SkipIfShort(t)
			}
			t.Parallel()
			test(t, startRedisSource(t, size, nil))
		})
	}
}

// P1: of two clusters that import from the same source, only one can take over. The other one is
// fenced, and stays fenced when the source is shut down.
func TestOnlyOneOfTwoImportersTakesOver(t *testing.T) {
	t.Parallel()
	forEachSource(t, func(t *testing.T, redis *redisSource) {
		t.Helper()
		first, second := startImportTarget(t, 1), startImportTarget(t, 1)
		first.follow(redis.flags()...)
		second.follow(redis.flags()...)
		book := startWriteBook(t, redis.addr(), first.master().Addr(), second.master().Addr())
		first.refuse("Another cluster is importing", "cutover")
		second.refuse("Another cluster is importing", "cutover")
		first.runCleanly("cutover", "--ignore-preflight")

		second.await("reason", "another cluster took over")
		second.refuse("", append([]string{"start", "--discard"}, redis.flags()...)...)
		redis.Machines[0].Processes[serverProcess].Kill9()
		second.refuse("fenced", "cutover", "--ignore-preflight", "--accept-loss")
		if err := redis.checkNamed(first.master().Addr()); err != nil {
			t.Error(err)
		}
		book.check(first.master().Addr())
	})
}

// P1: if two importers ignore the preflight check and cut over at the same moment, exactly one of
// them takes over.
func TestSimultaneousCutoversHaveOneWinner(t *testing.T) {
	t.Parallel()
	forEachSource(t, func(t *testing.T, redis *redisSource) {
		t.Helper()
		winner, loser := startImportTarget(t, 1), startImportTarget(t, 1)
		winner.follow(redis.flags()...)
		loser.follow(redis.flags()...)
		book := startWriteBook(t, redis.addr(), winner.master().Addr(), loser.master().Addr())
		clients := []*testkit.Client{mustDialData(t, winner.master().Addr()), mustDialData(t, loser.master().Addr())}
		for _, c := range clients {
			if err := c.Send("IMPORT", "CUTOVER", "IGNOREPREFLIGHT"); err != nil {
				t.Fatal(err)
			}
		}
		for _, c := range clients {
			t.Log(c.Read())
		}
		if string(loser.do("IMPORT", "STATUS").Map()["phase"].Text) == "primary" {
			winner, loser = loser, winner
		}
		loser.await("reason", "another cluster took over")
		redis.awaitNamed(winner.master().Addr())
		redis.awaitMinReplicas(fenceReplicas)
		book.check(winner.master().Addr())
	})
}

// P8: a cutover is refused while applications could not log in, the data does not fit, or keyspace
// notifications differ. Start and status report the same findings.
func TestCutoverEnforcesPreflight(t *testing.T) {
	t.Parallel()
	redis := startRedisSource(t, 1, nil, "user app on >p ~* &* +@all", "notify-keyspace-events Egx")
	redis.do("EVAL", "for i=1,1000 do redis.call('SET', 'session:'..i, string.rep('x', 5000)) end", "0")
	h := startImportTarget(t, 1, "--maxmemory", "2mb")
	started := h.run(append([]string{"start"}, redis.flags()...)...)
	h.await("phase", "following")
	status := h.run("status")
	for finding, remedy := range map[string]string{
		`cannot log in to this cluster ("app")`: "ACL SETUSER app on >p ~* &* +@all",
		"maxmemory":                             "CONFIG SET maxmemory 100mb",
		"notify-keyspace-events":                "CONFIG SET notify-keyspace-events Egx",
	} {
		if !strings.Contains(started, finding) || !strings.Contains(status, finding) {
			t.Errorf("%q is not reported:\n%s\n%s", finding, started, status)
		}
		h.refuse(finding, "cutover")
		waitWritable(t, redis.addr())
		h.do(strings.Fields(remedy)...)
	}
	h.runCleanly("cutover")
	app := testkit.MustDial(t, h.master().Addr())
	app.MustDo(t, "AUTH", "app", "p")
	app.MustDo(t, "SET", "probe", "w")
	if n := app.MustDo(t, "DBSIZE").Int(); n != 1001 {
		t.Errorf("DBSIZE = %d, want 1001", n)
	}
}

// P4: a cutover is refused if the cluster's clock is ahead of the source's, because sessions would
// expire early. They remain on Redis.
func TestCutoverIsRefusedIfClocksDiffer(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	redis := startRedisSource(t, 1, nil)
	redis.do("EVAL", "for i=1,200 do redis.call('SET', 'session:'..i, 'in', 'EX', 300) end", "0")
	h := &importTarget{testkit.NewCluster(t, testkit.ClusterOptions{Size: 1, Tags: []string{"faults"}, Args: []string{"--requirepass", deployment.DataPassword}}), t}
	if err := os.MkdirAll(h.Nodes[0].DataDir, 0o700); err != nil {
		t.Fatal(err)
	}
	harness.InjectFaults(t, h.Nodes[0], map[string]any{"wall_offset_ms": (10 * time.Minute).Milliseconds()})
	h.startNodes()
	h.follow(redis.flags()...)
	h.await("preflight", "keys would expire early")
	h.refuse("keys would expire early", "cutover")
	waitWritable(t, redis.addr())
	if n := len(redis.do("KEYS", "session:*").Elems); n != 200 {
		t.Errorf("Redis has %d sessions, want 200", n)
	}
}

// P1: if Redis restarts from an old dump, the import halts and keeps its data. The operator decides
// which side's data survives.
func TestImportHaltsIfRedisLosesWrites(t *testing.T) {
	t.Parallel()
	for _, keep := range []string{"Holdfast", "Redis"} {
		t.Run("keep the data of "+keep, func(t *testing.T) {
			t.Parallel()
			redis, h := startRedisSource(t, 1, nil, "appendonly no"), startImportTarget(t, 1)
			redis.do("SET", "revoked", "in")
			redis.do("SAVE")
			h.follow(redis.flags()...)
			redis.do("EVAL", "redis.call('DEL', 'revoked') for i=1,1000 do redis.call('SET', 'session:'..i, 'in') end", "0")
			testkit.Eventually(t, harness.Timeout, "the sessions are replicated", func() error {
				return testkit.Check(h.do("DBSIZE").Int() == 1000, "not yet")
			})
			redis.Machines[0].Kill()
			redis.Machines[0].Start()
			h.await("halted", "may lack writes")
			h.killNodes()
			h.startNodes()
			h.refuse("--accept-loss", "cutover")
			h.refuse("--discard", "abort")
			h.refuse("--discard", append([]string{"start"}, redis.flags()...)...)

			keys, revoked := int64(1000), int64(0)
			if keep == "Redis" {
				h.follow(append(redis.flags(), "--discard")...)
				h.runCleanly("cutover")
				keys, revoked = 1, 1
			} else {
				h.runCleanly("cutover", "--accept-loss")
			}
			if n, exists := h.do("DBSIZE").Int(), h.do("EXISTS", "revoked").Int(); n != keys || exists != revoked {
				t.Errorf("DBSIZE = %d and EXISTS revoked = %d, want %d and %d", n, exists, keys, revoked)
			}
			checkRejectsWrites(t, redis.addr())
			waitWritable(t, h.master().Addr())
		})
	}
}

// P1: a collection that is larger than a log entry is imported, and returns to Redis in a rollback.
// That rollback is refused, and the cluster keeps serving, while Redis's maxmemory is too small.
func TestLargeCollectionIsImported(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	const fields, fieldBytes = 400, 100 << 10
	redis, h := startRedisSource(t, 1, nil, "appendonly no"), startImportTarget(t, 1)
	app, values := mustDialData(t, redis.addr()), make([]string, fields)
	for i := range values {
		value := make([]byte, fieldBytes)
		_, _ = rand.Read(value) // random values keep Redis from compressing the hash
		values[i] = string(value)
		app.MustDo(t, "HSET", "sessions", strconv.Itoa(i), values[i])
	}
	check := func(addr string) {
		t.Helper()
		c := mustDialData(t, addr)
		for i, want := range values {
			if string(c.MustDo(t, "HGET", "sessions", strconv.Itoa(i)).Text) != want {
				t.Fatalf("field %d differs on %s", i, addr)
			}
		}
	}
	h.follow(redis.flags()...)
	h.runCleanly("cutover")
	redis.do("CONFIG", "SET", "maxmemory", "10mb")
	h.refuse("exceeds the maxmemory", "rollback")
	h.do("SET", "k", "v")
	check(h.master().Addr())
	redis.do("CONFIG", "SET", "maxmemory", "0")
	h.runCleanly("rollback")
	check(redis.addr())
}

// A server that cannot save its fence would lose it in a restart, so the cutover and the rollback
// report the failure. If the server does restart, the cluster fences it again and keeps serving,
// even if the server's dump predates the cutover.
func TestFailedConfigRewriteIsReported(t *testing.T) {
	t.Parallel()
	redis, h := testkit.StartRedis(t), startImportTargetWith(t, testkit.ClusterOptions{Size: 1}) // Redis has no config file
	mustQueryData(t, redis.Addr(), "SET", "k", "old")
	mustQueryData(t, redis.Addr(), "SAVE")
	h.follow("--from", redis.Addr())
	if out := h.run("cutover"); !strings.Contains(out, "CONFIG REWRITE failed on "+redis.Addr()) || !strings.Contains(out, "may accept writes") {
		t.Errorf("cutover: %s", out)
	}
	for _, dump := range []string{"before", "after"} {
		redis.Kill9()
		redis.Start()
		testkit.Eventually(t, harness.Timeout, "Redis is fenced again with a dump from "+dump+" the cutover", func() error {
			r, err := queryData(redis.Addr(), "CONFIG", "GET", "min-replicas-to-write")
			return testkit.Check(err == nil && r.Strings()[1] == fenceReplicas, "%v (%v)", r, err)
		})
		h.await("confirmed", "yes")
		h.do("SET", "k", "v")
		mustQueryData(t, redis.Addr(), "SAVE")
	}
	if out := h.run("rollback"); !strings.Contains(out, "CONFIG REWRITE failed on "+redis.Addr()) || !strings.Contains(out, "may reject writes") {
		t.Errorf("rollback: %s", out)
	}
	if got := string(mustQueryData(t, redis.Addr(), "GET", "k").Text); got != "v" {
		t.Errorf("GET k = %q", got)
	}
}

// After "import finish", the cluster never contacts the old servers or Sentinels again, even after
// a restart. The servers stay fenced.
func TestFinishEndsAllContactWithRedis(t *testing.T) {
	t.Parallel()
	redis, h := startRedisSource(t, 3, nil), startImportTarget(t, 1)
	h.follow(redis.flags()...)
	h.refuse("following", "finish")
	h.runCleanly("cutover")
	h.runCleanly("finish")
	h.await("phase", "standalone")
	h.refuse("no import to roll back", "rollback")
	redis.awaitMinReplicas(fenceReplicas)

	for _, m := range redis.Machines {
		m.Kill()
	}
	contacted := make(chan string, 2*len(redis.Machines))
	for _, m := range redis.Machines {
		for _, addr := range []string{m.Data, m.Sentinel} {
			l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", addr)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = l.Close() })
			go func() {
				if c, err := l.Accept(); err == nil {
					contacted <- addr
					_ = c.Close()
				}
			}()
		}
	}
	h.awaitPolls()
	h.killNodes()
	h.startNodes()
	h.awaitPolls()
	if len(contacted) > 0 {
		t.Errorf("the cluster connected to %s", <-contacted)
	}
	waitWritable(t, h.master().Addr())
}

// A managed service offers neither replication nor CONFIG. The operator must accept its limits and
// stop the applications, and cannot roll back.
func TestManagedServiceRequiresConsent(t *testing.T) {
	t.Parallel()
	redis := startRedisSource(t, 1, nil, `rename-command PSYNC ""`, `rename-command CONFIG ""`)
	h := startImportTarget(t, 1)
	redis.do("SET", "k", "v")
	for _, part := range []string{"cannot be fenced", "no other cluster imports", "no rollback", "--accept-limits"} {
		h.refuse(part, "start", "--from", redis.addr())
	}
	h.follow("--from", redis.addr(), "--accept-limits")
	h.await("limits", "cannot be fenced")
	redis.do("SET", "k", "last")
	h.refuse("stop all applications", "cutover")
	h.runCleanly("cutover", "--stopped")
	if got := string(h.do("GET", "k").Text); got != "last" {
		t.Errorf("GET k = %q", got)
	}
	h.refuse("cannot replicate from Holdfast", "rollback")
	h.awaitPolls()
	waitWritable(t, h.master().Addr())
	h.runCleanly("finish")
}

// P1, P4: a server that refuses PSYNC is scanned. It rejects writes during the final scan, so no
// acknowledged write is lost.
func TestScanModeLosesNoWrites(t *testing.T) {
	t.Parallel()
	redis := startRedisSource(t, 1, nil, `rename-command PSYNC ""`, "user importer on >secret "+strings.TrimPrefix(importRules, "+psync ")+" "+scanRules)
	h := startImportTarget(t, 1, "--masteruser", "importer", "--masterauth", "secret")
	redis.do("MSET", "gone", "v", "timed", "v")
	redis.do("COPY", "gone", "other", "DB", "1")
	h.refuse("no rollback", "start", "--from", redis.addr())
	h.follow("--from", redis.addr(), "--accept-limits")
	book := startWriteBook(t, redis.addr(), h.master().Addr())
	book.awaitWrites(redis.addr())
	redis.do("DEL", "gone")
	redis.do("EXPIRE", "timed", "3600")
	h.runCleanly("cutover")
	if exists, ttl := h.do("EXISTS", "gone").Int(), h.do("TTL", "timed").Int(); exists != 0 || ttl < 3000 || ttl > 3600 {
		t.Errorf("EXISTS gone = %d, TTL timed = %d", exists, ttl)
	}
	book.check(h.master().Addr())
	redis.checkNothingDenied()
}

// P1: the keys of all masters of a Redis Cluster are imported, and the cutover fences all of them.
func TestRedisClusterIsImported(t *testing.T) {
	t.Parallel()
	h := startImportTarget(t, 1)
	var masters []*redisSource
	var meet []string
	for _, slots := range [][]string{{"0", "7999"}, {"8000", "16383"}} {
		bus := strconv.Itoa(testkit.Ports(t))
		m := startRedisSource(t, 1, nil, "cluster-enabled yes", "cluster-port "+bus)
		m.do("CLUSTER", "ADDSLOTSRANGE", slots[0], slots[1])
		if meet != nil {
			m.do(meet...)
		}
		masters, meet = append(masters, m), strings.Fields(fmt.Sprint("CLUSTER MEET ", strings.Replace(m.addr(), ":", " ", 1), " ", bus))
	}
	keys := []string{"b", "a"} // one for each master
	write := func(i int, value string) error {
		_, err := queryData(masters[i].addr(), "SET", keys[i], value)
		return err
	}
	for i := range masters {
		testkit.Eventually(t, harness.Timeout, "the Redis Cluster is up", func() error { return write(i, "first") })
	}
	h.refuse("--from-cluster", "start", "--from", masters[0].addr())
	h.follow("--from-cluster", masters[0].addr(), "--accept-limits")
	for i := range masters {
		if err := write(i, "last"); err != nil {
			t.Fatal(err)
		}
	}
	h.runCleanly("cutover")
	for i, key := range keys {
		if got, err := string(h.do("GET", key).Text), write(i, "late"); got != "last" || !strings.Contains(fmt.Sprint(err), "NOREPLICAS") {
			t.Errorf("GET %s = %q, and a write to Redis returns %v", key, got, err)
		}
	}
}

// P1: if an operator switches the roles of a master and its replica, the import follows the new
// master.
func TestImportFollowsManualRedisFailover(t *testing.T) {
	t.Parallel()
	h, old := startImportTargetWith(t, testkit.ClusterOptions{Size: 1}), testkit.StartRedis(t)
	next := testkit.StartReplica(t, old)
	h.follow("--from", old.Addr())
	mustQueryData(t, old.Addr(), "FAILOVER", "TO", "127.0.0.1", strconv.Itoa(next.Port))
	book := startWriteBook(t, next.Addr(), h.master().Addr())
	book.awaitWrites(next.Addr())
	h.await("peer", next.Addr())
	h.run("cutover")
	book.check(h.master().Addr())
}

// P1: a cutover also repoints the Sentinels that were unknown when the import started. That is the
// case shortly after a rollback, which resets the Sentinels.
func TestCutoverRepointsSentinelsDiscoveredLater(t *testing.T) {
	t.Parallel()
	redis, h := startRedisSource(t, 3, nil), startImportTarget(t, 1)
	late := redis.Machines[2].Processes[sentinelProcess]
	late.Kill9()
	if _, err := redis.Machines[0].QuerySentinel("RESET"); err != nil {
		t.Fatal(err)
	}
	h.follow(redis.flags()...)
	late.Start()
	testkit.Eventually(t, harness.Timeout, "the Sentinel is discovered", func() error {
		r, err := redis.Machines[0].QuerySentinel("SENTINELS")
		return testkit.Check(len(r.Elems) == 2 && !strings.Contains(r.String(), "disconnected"), "%v (%v)", r, err)
	})
	h.runCleanly("cutover")
	if err := redis.checkNamed(h.master().Addr()); err != nil {
		t.Error(err)
	}
}

// Sentinels cannot be pointed at a host name, so a cutover would leave applications without a
// master.
func TestSentinelImportIsRefusedIfNodesAnnounceHostNames(t *testing.T) {
	t.Parallel()
	redis, h := startRedisSource(t, 1, nil), startImportTarget(t, 1, "--replica-announce-ip", "localhost")
	redis.startLoneSentinel()
	h.refuse("cannot be pointed at localhost:", append([]string{"start"}, redis.flags()...)...)
	h.await("phase", "standalone")
}
