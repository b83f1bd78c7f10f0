package monitor

import (
	"testing"

	"github.com/holdfast/holdfast/internal/ha/status"
	"github.com/holdfast/holdfast/internal/sharding/mesh"
	"github.com/holdfast/holdfast/store/slotmap"
)

// The reporting shard has no slots, and its peer has all of them.
func TestShardProblemsAreNeverHealthy(t *testing.T) {
	const now = 3_600_000
	type shard = *mesh.ShardStatus
	migrate := func(since int64, released bool) func(_, _ shard) {
		return func(own, peer shard) {
			peer.Report.State.Out = slotmap.Outgoing{ID: 1, Target: own.ID, Slots: slotmap.All().Highest(5), Since: since, Released: released}
		}
	}
	for name, c := range map[string]struct {
		change   func(own, peer shard)
		level    status.Level
		section  string
		unserved int
	}{
		"idle":             {func(_, _ shard) {}, status.Healthy, "", 0},
		"just released":    {migrate(now, true), status.Healthy, "", 0},
		"slow copy":        {migrate(1, false), status.Degraded, status.MigrationStalled, 0},
		"not adopted":      {migrate(now-5000, true), status.NoService, status.MigrationStalled, 5},
		"peer down":        {func(_, peer shard) { peer.Report, peer.Err = nil, mesh.ErrNoMaster }, status.NoService, status.ShardUnavailable, slotmap.Count},
		"peer suspended":   {func(_, peer shard) { peer.Report.State.Suspended = true }, status.NoService, status.ShardNeedsRepair, slotmap.Count},
		"unassigned slots": {func(_, peer shard) { peer.Report.State.Table = nil }, status.NoService, status.ShardNeedsRepair, slotmap.Count},
		"not joined":       {func(own, _ shard) { own.Report.State.ID = "" }, status.NoService, status.ShardNeedsRepair, slotmap.Count},
		"not linked":       {func(_, peer shard) { peer.Report.State.Peers = nil }, status.Degraded, status.ShardNeedsRepair, 0},
		"other users":      {func(own, _ shard) { own.Report.Digests.Users = "x" }, status.Degraded, status.ShardsDiffer, 0},
	} {
		peer, err := slotmap.Step(nil, slotmap.Init{}, slotmap.Env{Cluster: "0123456789abcdef"})
		if err != nil {
			t.Fatal(err)
		}
		own := new(slotmap.State)
		own.ID, own.Generation, own.Peers = "own", peer.Generation, []slotmap.Peer{{ID: peer.ID}}
		peer.Peers = []slotmap.Peer{{ID: own.ID}}
		o := &mesh.Overview{Now: now, Shards: []mesh.ShardStatus{{ID: own.ID, Report: &mesh.Report{State: own}}, {ID: peer.ID, Report: &mesh.Report{State: peer}}}}
		c.change(&o.Shards[0], &o.Shards[1])
		cluster := status.Cluster{
			ID: "c", Master: "n1", Quorum: true, Sharding: describeShards(own, o),
			Nodes: []status.Node{{ID: "n1", Role: status.Master, Votes: true, Responding: true, Ready: true}},
		}
		if v := cluster.Judge(); v.Level != c.level || v.Runbook != c.section || cluster.Sharding.Unserved != c.unserved {
			t.Errorf("%s: got %+v for %+v", name, v, cluster.Sharding)
		}
		if page := cluster.Overview(); len(page.Problems) != min(int(c.level), 1) {
			t.Errorf("%s: the status page shows %+v", name, page.Problems)
		}
	}
}
