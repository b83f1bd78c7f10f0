package replicator_test

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/consensus/logstore"
	"github.com/holdfast/holdfast/internal/node"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/store/primacy"
)

// P1: If Redis restarts without writes that the cluster has, replication halts and keeps the keys,
// even on a new master. A new import copies the source again.
func TestRestartWithLostWritesHaltsReplication(t *testing.T) {
	t.Parallel()
	for name, save := range map[string]string{"empty": "PING", "old dump": "SAVE"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for name, kind := range redisKinds {
				t.Run(name, func(t *testing.T) {
					t.Parallel()
					r := testkit.StartRedis(t)
					c := following(t, kind, r.Addr())
					awaitInfo(t, r.Addr(), "rdb_bgsave_in_progress", "0") // SAVE fails until then
					run(t, r.Addr(), "SET revoked v", save, "DEL revoked", "SET new v")
					c.drain()
					want := sourceKeys(t, r.Addr())
					c.stop()
					restart(t, r)
					run(t, r.Addr(), "SET padding "+strings.Repeat("x", 1000)) // overtakes the cluster's offset
					c.failOver()
					c.checkHalts("was restarted")
					c.checkKeys(want)
					c.start(kind, r.Addr())
					c.checkEqual()
				})
			}
		})
	}
}

func TestUnrelatedRedisHaltsReplication(t *testing.T) {
	t.Parallel()
	addr := testkit.StartRedis(t).Addr()
	run(t, addr, "SET k v")
	c := following(t, primacy.Redis, addr)
	c.repoint(testkit.StartRedis(t).Addr())
	c.checkHalts("different replication history")
	c.checkKeys(sourceKeys(t, addr))
}

// P1: Replication continues by itself if Redis has kept all writes.
func TestReplicationContinuesIfNothingWasLost(t *testing.T) {
	t.Parallel()
	overflow := "SET padding " + strings.Repeat("x", 100_000)
	for name, disrupt := range map[string]func(t *testing.T, r *testkit.Redis){
		"clean restart": func(t *testing.T, r *testkit.Redis) {
			t.Helper()
			run(t, r.Addr(), "SAVE")
			restart(t, r)
		},
		"clean restart and backlog overflow": func(t *testing.T, r *testkit.Redis) {
			t.Helper()
			run(t, r.Addr(), overflow, "SAVE")
			restart(t, r)
		},
		"backlog overflow": func(t *testing.T, r *testkit.Redis) {
			t.Helper()
			run(t, r.Addr(), overflow, overflow, overflow)
		},
		"backlog expiry": func(t *testing.T, r *testkit.Redis) {
			t.Helper()
			run(t, r.Addr(), "CONFIG SET repl-backlog-ttl 1")
			awaitInfo(t, r.Addr(), "repl_backlog_active", "0")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := testkit.StartRedis(t, "--repl-backlog-size", "16kb")
			c := following(t, primacy.Redis, r.Addr())
			run(t, r.Addr(), "SET stale v", "INCR n")
			c.drain()
			c.stop()
			awaitInfo(t, r.Addr(), "rdb_bgsave_in_progress", "0") // SAVE fails until then
			disrupt(t, r)
			run(t, r.Addr(), "DEL stale", "INCR n")
			c.failOver()
			c.checkEqual()
		})
	}
}

// P1: Replication follows a failover of Redis, even to a replica that was behind this cluster.
func TestReplicationFollowsRedisFailover(t *testing.T) {
	t.Parallel()
	for name, kind := range redisKinds {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			master := testkit.StartRedis(t)
			current, lagging := testkit.StartReplica(t, master), testkit.StartReplica(t, master)
			c := following(t, kind, master.Addr())
			run(t, lagging.Addr(), "REPLICAOF NO ONE", "SET other v")
			run(t, master.Addr(), "INCR n")
			c.drain()
			c.repoint(lagging.Addr())
			c.checkEqual()

			c = following(t, kind, master.Addr())
			run(t, master.Addr(), "INCR n")
			c.drain()
			run(t, current.Addr(), "REPLICAOF NO ONE", "INCR n")
			c.repoint(current.Addr())
			c.checkEqual()
		})
	}
}

// startPrimary starts a single-node Holdfast cluster, which runs until stop is called.
func startPrimary(t *testing.T, dir string) (addr string, stop func()) {
	t.Helper()
	directives, err := config.Load(config.Sources{Flags: []config.Setting{{Name: "dir", Value: dir}, {Name: "bind", Value: "127.0.0.1"}}})
	if err != nil {
		t.Fatal(err)
	}
	n, err := node.Open(node.Config{Extensions: node.Extensions{LogDriver: logstore.Driver{}}, Directives: directives, Data: node.AnyPort(), Sentinel: node.Disabled(), Metrics: node.Disabled()})
	if err != nil {
		t.Fatal(err)
	}
	stop = sync.OnceFunc(func() {
		if err := n.Close(); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(stop)
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	if err := n.WaitReady(ctx); err != nil {
		t.Fatal(err)
	}
	return n.DataAddr().String(), stop
}

// awaitMark waits until the import record has a mark that covers the primary's writes so far.
func (c *cluster) awaitMark() {
	c.t.Helper()
	now := c.Now()
	testkit.Eventually(c.t, timeout, "CompleteUntil advances", func() error {
		r := c.store.Import()
		// The first sync also advances CompleteUntil, but leaves the mark at position 0.
		return testkit.Check(r.CompleteUntil > now && !strings.HasSuffix(r.Mark, "-0"), "the record is %+v", r)
	})
}

// P1: A standby continues after a restart of the primary, and receives only the changed keys,
// however large they are. It halts if the primary reverts to an earlier state or has another
// history.
func TestStandbyHaltsOnlyIfPrimaryLostWrites(t *testing.T) {
	t.Parallel()
	dir, snapshot := testkit.MemoryDir(t), filepath.Join(testkit.MemoryDir(t), "snapshot")
	addr, stop := startPrimary(t, dir)
	run(t, addr, "MSET unchanged v stale v")
	c := newCluster(t)
	c.budget = 2 << 20
	c.start(primacy.Holdfast, addr)
	c.awaitMark()
	stop()
	if err := os.CopyFS(snapshot, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}

	addr, _ = startPrimary(t, dir)
	fillCollections(t, addr)
	run(t, addr, "DEL stale", "HPEXPIREAT hash "+expireTime+" FIELDS 3 1 700 1499")
	c.repoint(addr)
	c.checkEqual()
	if keys := c.store.Import().Keys; keys != 5 {
		t.Errorf("%d keys were copied, want 5", keys)
	}
	c.awaitMark()
	want := c.keys()

	for reason, dir := range map[string]string{"earlier state": snapshot, "restored or recovered": testkit.MemoryDir(t)} {
		addr, _ = startPrimary(t, dir)
		record := *c.store.Import()
		record.Halted = ""
		c.setPrimacy(func(s *primacy.State) { s.Peer.Addr = addr }, &record)
		c.failOver()
		c.checkHalts(reason)
		c.checkKeys(want)
	}
}
