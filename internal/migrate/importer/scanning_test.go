package importer

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

// importing is a node that takes over from a Redis.
type importing struct {
	*testing.T
	*testNode
	here *testkit.Client
}

func newImporting(t *testing.T) *importing {
	t.Helper()
	i := startNode(t, NodeOptions{})
	return &importing{t, i, testkit.MustDial(t, i.DataAddr().String())}
}

// wait waits until the import is in a phase.
func (i *importing) wait(phase string) {
	i.Helper()
	testkit.Eventually(i, 10*soon, "the import is "+phase, func() error {
		now := i.here.MustDo(i, "IMPORT", "STATUS").Map()
		return testkit.Check(string(now["phase"].Text) == phase, "%v", now)
	})
}

// same fails unless a Redis and the node answer reads alike.
func (i *importing) same(old *testkit.Client, reads ...string) {
	i.Helper()
	for _, line := range reads {
		args := strings.Fields(line)
		if got, want := i.here.MustDo(i, args...).String(), old.MustDo(i, args...).String(); got != want {
			i.Errorf("%s: got %s, the Redis has %s", line, got, want)
		}
	}
}

// sameTTLs fails unless the keys end at the same time in both, within 100 ms. However long the
// answers take, that of the node lies between two of the Redis.
func (i *importing) sameTTLs(old *testkit.Client, keys ...string) {
	i.Helper()
	for _, key := range keys {
		before, got, after := old.MustDo(i, "PTTL", key).Int(), i.here.MustDo(i, "PTTL", key).Int(), old.MustDo(i, "PTTL", key).Int()
		if got > before+100 || got < after-100 {
			i.Errorf("%s has a TTL of %d ms, in the Redis for %d to %d", key, got, after, before)
		}
	}
}

// P1, P4: a Redis that refuses PSYNC, as managed services do, is imported by reading its keys.
// During the cut-over it refuses writes, so that each acknowledged one is here.
func TestKeysAreReadWherePSYNCIsRefused(t *testing.T) {
	t.Parallel()
	old := testkit.StartRedis(t, "--rename-command", "PSYNC", "")
	i, app := newImporting(t), testkit.MustDial(t, old.Addr())
	for n := range 500 {
		app.MustDo(t, "SET", fmt.Sprint("session:", n), fmt.Sprint("user ", n), "PX", fmt.Sprint(600_000+n))
	}
	for _, line := range []string{"HSET hash f 1 g 2", "RPUSH list a b", "SADD set 1 2 x", "ZADD sorted 1.5 a -2 b", "SELECT 3", "SET other db", "SELECT 0"} {
		app.MustDo(t, strings.Fields(line)...)
	}
	app.MustDo(t, "FUNCTION", "LOAD", "#!lua name=l\nredis.register_function{function_name='answer', callback=function() return 42 end, flags={'no-writes'}}")
	app.MustDo(t, "XADD", "queue", "*", "f", "v")
	if _, err := i.here.Do("IMPORT", "START", old.Addr()); err == nil || !strings.Contains(err.Error(), "1 × stream") {
		t.Errorf("a stream: %v", err)
	}
	app.MustDo(t, "DEL", "queue")
	if said := i.here.MustDo(t, "IMPORT", "START", old.Addr()).String(); !strings.Contains(said, "read again and again") {
		t.Errorf("it says %s", said)
	}
	i.wait("following")
	for _, line := range []string{"DEL session:1", "SET session:2 changed KEEPTTL", "PEXPIRE session:3 5000000", "PERSIST session:4", "SADD set new", "RENAME list other-list"} {
		app.MustDo(t, strings.Fields(line)...)
	}
	ctx, stop := context.WithCancel(t.Context())
	var count atomic.Int64
	var wait sync.WaitGroup
	c := testkit.MustDial(t, old.Addr())
	wait.Go(func() { // an application that nobody has stopped
		for ctx.Err() == nil {
			if _, err := c.Do("INCR", "counter"); err != nil {
				return
			}
			count.Add(1)
		}
	})
	defer wait.Wait()
	defer stop()
	i.here.MustDo(t, "IMPORT", "CUTOVER")
	wait.Wait()
	if got := i.here.MustDo(t, "GET", "counter").Int(); got != count.Load() {
		t.Errorf("the counter is %d after %d acknowledged increments", got, count.Load())
	}
	was := testkit.MustDial(t, old.Addr())
	i.same(was, "DBSIZE", "EXISTS session:1 list", "GET session:2", "TTL session:4", "HMGET hash f g", "LRANGE other-list 0 -1", "SCARD set",
		"ZRANGE sorted 0 -1 WITHSCORES", "FCALL_RO answer 0")
	i.sameTTLs(was, "session:0", "session:2", "session:3", "session:499")
	i.here.MustDo(t, "SELECT", "3")
	was.MustDo(t, "SELECT", "3")
	i.same(was, "GET other")
}

// A Redis whose settings nobody may change cannot refuse writes. Then the operator must say that no
// application writes any more.
func TestTheLastPassNeedsStoppedApplications(t *testing.T) {
	t.Parallel()
	old := testkit.StartRedis(t, "--rename-command", "PSYNC", "", "--rename-command", "CONFIG", "")
	i, app := newImporting(t), testkit.MustDial(t, old.Addr())
	app.MustDo(t, "SET", "k", "v")
	i.here.MustDo(t, "IMPORT", "START", old.Addr())
	i.wait("following")
	app.MustDo(t, "SET", "k", "last")
	if _, err := i.here.Do("IMPORT", "CUTOVER"); err == nil || !strings.Contains(err.Error(), "stop all applications for about 1s") {
		t.Errorf("got %v", err)
	}
	i.wait("following")
	i.here.MustDo(t, "IMPORT", "CUTOVER", "STOPPED")
	i.wait("done")
	i.same(app, "GET k")
}

// P1: the keys of all masters of a Redis Cluster come here.
func TestAllMastersOfARedisClusterAreRead(t *testing.T) {
	t.Parallel()
	const masters, slots = 3, 1 << 14
	var nodes []*testkit.Redis
	for n := range masters {
		r := testkit.StartRedis(t, "--cluster-enabled", "yes", "--cluster-port", fmt.Sprint(testkit.Ports(t)))
		testkit.MustDial(t, r.Addr()).MustDo(t, "CLUSTER", "ADDSLOTSRANGE", fmt.Sprint(n*slots/masters), fmt.Sprint((n+1)*slots/masters-1))
		nodes = append(nodes, r)
	}
	first := testkit.MustDial(t, nodes[0].Addr())
	for _, r := range nodes[1:] {
		port := testkit.MustDial(t, r.Addr()).MustDo(t, "CONFIG", "GET", "cluster-port").Strings()[1]
		first.MustDo(t, "CLUSTER", "MEET", "127.0.0.1", fmt.Sprint(r.Port), port)
	}
	for _, r := range nodes {
		c := testkit.MustDial(t, r.Addr())
		testkit.Eventually(t, 10*soon, "the Redis Cluster serves all slots", func() error {
			info := string(c.MustDo(t, "CLUSTER", "INFO").Text)
			return testkit.Check(strings.Contains(info, "cluster_state:ok") && strings.Contains(info, "cluster_known_nodes:3"), "%s", info)
		})
	}
	keys := 0
	for n := range 300 {
		for _, r := range nodes { // those of other nodes are refused there
			if _, err := testkit.MustDial(t, r.Addr()).Do("SET", fmt.Sprint("k", n), fmt.Sprint(n), "EX", "1000"); err == nil {
				keys++
			}
		}
	}
	i := newImporting(t)
	if _, err := i.here.Do("IMPORT", "START", nodes[1].Addr()); err == nil || !strings.Contains(err.Error(), "--from-cluster") {
		t.Errorf("a node of a Redis Cluster: %v", err)
	}
	i.here.MustDo(t, "IMPORT", "START", "CLUSTER", nodes[1].Addr())
	i.wait("following")
	i.here.MustDo(t, "IMPORT", "CUTOVER")
	i.wait("done")
	if got := i.here.MustDo(t, "DBSIZE").Int(); got != int64(keys) || keys != 300 {
		t.Errorf("%d keys of %d", got, keys)
	}
	for _, r := range nodes {
		if _, err := testkit.MustDial(t, r.Addr()).Do("SET", "k1", "late"); err == nil {
			t.Error("a node of the Redis Cluster takes writes")
		}
	}
}

// P1: a Redis that has died without Sentinels is taken over with what has been copied, once the
// operator has read how much may be missing. If it comes back, it refuses writes.
func TestADeadRedisIsTakenOverWithConsent(t *testing.T) {
	t.Parallel()
	old := testkit.StartRedis(t)
	i, app := newImporting(t), testkit.MustDial(t, old.Addr())
	app.MustDo(t, "SET", "k", "v", "EX", "1000")
	i.here.MustDo(t, "IMPORT", "START", old.Addr())
	i.wait("following")
	testkit.Eventually(t, soon, "it is known until when the cluster has everything", func() error {
		return testkit.Check(i.importer.complete.Load() > 0, "not yet")
	})
	if _, err := i.here.Do("IMPORT", "CUTOVER", "ACCEPTLOSS"); err == nil || !strings.Contains(err.Error(), "can be reached") {
		t.Errorf("the Redis runs: %v", err)
	}
	old.Kill9()
	testkit.Eventually(t, soon, "the error says what may be missing", func() error {
		_, err := i.here.Do("IMPORT", "CUTOVER")
		return testkit.Check(err != nil && strings.Contains(err.Error(), " s may be missing here"), "%v", err)
	})
	i.here.MustDo(t, "IMPORT", "CUTOVER", "ACCEPTLOSS")
	i.wait("taken over")
	i.here.MustDo(t, "SET", "k", "w", "KEEPTTL")
	old.Start()
	i.wait("done")
	if _, err := testkit.MustDial(t, old.Addr()).Do("SET", "k", "late"); err == nil {
		t.Error("the old Redis takes writes")
	}
}
