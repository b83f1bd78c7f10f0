package sharding_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// P1, P8: when a shard's master is killed, its clients recover without losing an acknowledged
// write, and the clients of the other shards see no error.
func TestFailoverAffectsOnlyItsShard(t *testing.T) {
	long(t)
	failOver(t)
}

// P8: in that scenario, each library recovers within its limit for an unsharded cluster.
func BenchmarkShardFailover(b *testing.B) { failOver(b) }

func failOver(t testing.TB) {
	libraries := buildLibraries(t)
	f := startThirds(t, replicated(t))
	affected, others := f.startApps(libraries, low), f.startApps(libraries, middle, high)
	// One client uses both the failing shard and the others.
	shared := f.client()
	stopCounters := startCounters(t, shared, middle, high)
	stopReading := background(t, func(ctx context.Context) {
		for clock.Sleep(ctx, think) {
			shared.Get(ctx, low)
		}
	})

	affected.BeginPhase("crash")
	f[0].master().Kill9()
	f[0].master()
	f.checkCluster()
	affected.waitWriting()
	f.start()
	f.checkCluster()

	stopReading()
	stopCounters()
	others.finishUndisturbed(f)
	for _, c := range affected.Clients {
		t.Logf("%s%s", c.Name, affected.Describe(c))
	}
	if b, timed := t.(*testing.B); timed {
		affected.CheckOutages(b)
	}
	affected.finish(f)
}

// P8: while a shard has no quorum, is stopped or has lost its data, both connected and new clients
// can use the others. It is the first shard, on which libraries tend to rely.
func TestClientsUseOtherShardsWhileOneIsDown(t *testing.T) {
	long(t)
	libraries := buildLibraries(t)
	f := fleet{newShard(t, layout{nodes: 3}), newShard(t, layout{})}
	f.start()
	f.link()
	f[0].move(f[1]).succeeds()
	connected := f.startApps(libraries, high+"connected")
	check := func() {
		t.Helper()
		f[1].waitReply("CLUSTER NODES", "master,fail")
		f[1].expect("CLUSTER INFO", "cluster_state:ok")
		f[1].run("shard status").fails("8192 of 16384 slots are not served")
		f.startApps(libraries, high).finishUndisturbed(f)
		connected.waitWriting()
	}
	f[0].master().Kill9()
	f[0].master().Kill9()
	check()
	f[0].kill()
	check()
	f[0].wipe()
	f[0].start()
	check()
	connected.finishUndisturbed(f)
}

// P1, P2: a migration completes if the source's master, the target's master or the tool is killed
// after any step.
func TestMigrationSurvivesKillAtEachStep(t *testing.T) {
	long(t)
	for name, victim := range map[string]func(migration) *testkit.Process{
		"source": func(m migration) *testkit.Process { return m.source.master().Process },
		"target": func(m migration) *testkit.Process { return m.target.master().Process },
		"tool":   func(m migration) *testkit.Process { return m.Process },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := startFleet(t, 2, layout{nodes: 3, gated: true})
			data := f.fill(2000)
			for i, s := range steps {
				t.Logf("step: %s", s)
				checkHistory := f.startHistory(high + string(s))
				m := startMigration(f[i%2], f[1-i%2], s)
				m.killAndFinish(victim(m))
				f.checkCluster()
				f.start()
				checkHistory(m.target)
				f.checkSettled()
				f.checkData(data)
			}
		})
	}
}

// Subscribers on all nine nodes receive each message once, whichever node it is published on. That
// also holds while the links move to other nodes because one has been killed.
func TestPublishReachesEveryNodeOnce(t *testing.T) {
	long(t)
	f := startThirds(t, replicated(t))
	subscribers := map[*testkit.Node]conn{}
	for _, n := range f.nodes() {
		subscribers[n] = dial(t, n)
		subscribers[n].expect("SUBSCRIBE news", "subscribe")
	}
	for round := range 2 * len(f) {
		if s := f[round/2]; round%2 == 1 {
			replica := harness.OtherNodes(s.Cluster, s.master())[0]
			replica.Kill9()
			delete(subscribers, replica)
		}
		for n := range subscribers {
			publisher := dial(t, n)
			for i := range 5 {
				publisher.expect(fmt.Sprintf("PUBLISH news %d/%d/%d", round, n.Port, i), ":")
			}
			for _, c := range subscribers {
				for i := range 5 {
					c.receive(fmt.Sprintf(`"%d/%d/%d"`, round, n.Port, i))
				}
			}
		}
	}
	for _, c := range subscribers {
		c.expect("PING", "pong")
	}
}
