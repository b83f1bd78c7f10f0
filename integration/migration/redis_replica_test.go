package migration_test

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/dice"
	"github.com/holdfast/holdfast/internal/testkit/differential"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// redisReplica is a Redis server that replicates from a Holdfast node.
type redisReplica struct {
	c     *testkit.Cluster
	node  int // index of the node that Redis replicates from
	redis *testkit.Redis
}

// waitSynced waits until the node has caught up with the master and Redis has caught up with the
// node.
func (w *redisReplica) waitSynced(t *testing.T) {
	t.Helper()
	r := testkit.MustDial(t, w.redis.Addr())
	testkit.Eventually(t, harness.Timeout, "Redis has caught up", func() error {
		master := harness.DoOnMaster(t, w.c, "INFO", "replication")
		// The node's master_repl_offset would include an entry that it is still applying.
		raft, err := harness.Query(w.c.Nodes[w.node], "INFO", "raft")
		if err != nil {
			return err
		}
		holdfast, err := harness.Query(w.c.Nodes[w.node], "INFO", "replication")
		if err != nil {
			return err
		}

		redisInfo := r.MustDo(t, "INFO", "replication")
		index, applied := infoLine(master, "master_repl_offset"), infoLine(raft, "raft_applied_index")
		sent, got := infoLine(holdfast, "redis_stream_offset"), infoLine(redisInfo, "slave_repl_offset")
		up := infoLine(redisInfo, "master_link_status")
		return testkit.Check(index == applied && sent == got && up == "up" && infoLine(holdfast, "redis_stream_id") == infoLine(redisInfo, "master_replid"),
			"master at %s, node at %s; stream at %s, Redis at %s; link %s", index, applied, sent, got, up)
	})
}

func infoLine(info testkit.Reply, name string) string {
	_, rest, _ := strings.Cut(string(info.Text), "\n"+name+":")
	value, _, _ := strings.Cut(rest, "\r")
	return value
}

// compare checks that redis has the same data as the cluster.
func (w *redisReplica) compare(t *testing.T, redis *testkit.Redis) {
	t.Helper()
	p := differential.Pair{Holdfast: harness.DialMaster(t, w.c), Redis: testkit.MustDial(t, redis.Addr()), Origin: differential.Copied}
	for _, db := range []string{"0", "1", "2"} {
		if _, diff := p.DiffDatabase(t, db); diff != "" {
			t.Fatal(diff)
		}
	}
	if _, diff := p.Compare(t, [][]string{{"FCALL_RO", "answer", "0"}}); diff != "" {
		t.Error(diff)
	}
}

// write runs n random commands on the cluster.
func (w *redisReplica) write(t *testing.T, d dice.Dice, n int) {
	t.Helper()
	if _, err := harness.DialMaster(t, w.c).Pipeline(randomCommands(d, n)...); err != nil {
		t.Fatal(err)
	}
}

// P1, P4: rolling back to Redis is possible. A Redis server that replicates from a node keeps all
// of the cluster's data and expire times, even if the master or that node is killed. Once promoted,
// the Redis server accepts writes.
func TestRedisReplicatesFromCluster(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	d := dice.New(testkit.Seed(t))
	w := redisReplica{c: harness.StartStableCluster(t, testkit.ClusterOptions{}), redis: testkit.StartRedis(t)}
	app := harness.DialMaster(t, w.c)
	app.MustDo(t, "FUNCTION", "LOAD", "#!lua name=l\nredis.register_function{function_name='answer', callback=function() return 42 end, flags={'no-writes'}}")
	w.write(t, d, differential.CommandsPerRound)
	first := w.c.WaitMaster(harness.Timeout)
	w.node = (first + 1) % 3
	conn := testkit.MustDial(t, w.redis.Addr())
	conn.MustDo(t, "REPLICAOF", "127.0.0.1", strconv.Itoa(w.c.Nodes[w.node].Port))
	for range harness.Pick(2, 40) {
		w.write(t, d, differential.CommandsPerRound)
		w.waitSynced(t)
		w.compare(t, w.redis)
	}

	w.c.Nodes[first].Kill9()
	w.write(t, d, differential.CommandsPerRound)
	w.c.Nodes[first].Start()
	w.waitSynced(t)
	w.compare(t, w.redis)
	about := testkit.MustDial(t, w.c.Nodes[w.node].Addr())
	if n := infoLine(about.MustDo(t, "INFO", "stats"), "sync_full"); n != "1" {
		t.Errorf("sync_full = %s, want 1: a failover must not cause a full sync", n)
	}

	about.MustDo(t, "CLIENT", "KILL", "TYPE", "replica")
	w.write(t, d, differential.CommandsPerRound)
	w.waitSynced(t)
	w.compare(t, w.redis)
	if n := infoLine(about.MustDo(t, "INFO", "stats"), "sync_partial_ok"); n != "1" {
		t.Errorf("sync_partial_ok = %s, want 1", n)
	}

	w.c.Nodes[w.node].Kill9()
	w.write(t, d, differential.CommandsPerRound)
	w.c.Nodes[w.node].Start()
	w.c.WaitHealthy(harness.Timeout)
	w.waitSynced(t)
	w.compare(t, w.redis)

	file := filepath.Join(t.TempDir(), "dump.rdb")
	out, err := exec.CommandContext(t.Context(), "redis-cli", "-p", strconv.Itoa(w.c.Nodes[first].Port), "--rdb", file).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	w.compare(t, testkit.StartRedis(t, "--dir", filepath.Dir(file)))

	roles := fmt.Sprint(harness.DialMaster(t, w.c).MustDo(t, "ROLE"))
	if port := strconv.Itoa(w.redis.Port); strings.Contains(roles, port) {
		t.Errorf("ROLE lists the Redis server as a replica: %s", roles)
	}
	conn.MustDo(t, "REPLICAOF", "NO", "ONE")
	conn.MustDo(t, "SET", "own", "v")
}
