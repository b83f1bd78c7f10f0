package monitor

import (
	"testing"

	"github.com/holdfast/holdfast/internal/frontend/clusterapi"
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
	report := func(s *slotmap.State) *mesh.Report {
		return &mesh.Report{State: s, Shard: clusterapi.Shard{Master: "n1", Nodes: []clusterapi.Node{{Node: slotmap.Node{ID: "n1"}}}}}
	}
	for name, c := range map[string]struct {
		change   func(own, peer shard)
		level    status.Level
		section  string
		unserved int
		labels   string // of the two shards
	}{
		"idle":             {func(_, _ shard) {}, status.Healthy, "", 0, "Available, Available"},
		"just released":    {migrate(now, true), status.Healthy, "", 0, "Available, Migrating slots"},
		"slow copy":        {migrate(1, false), status.Degraded, status.MigrationStalled, 0, "Available, Migration stalled"},
		"not adopted":      {migrate(now-5000, true), status.NoService, status.MigrationStalled, 5, "Available, Migration stalled"},
		"peer down":        {func(_, peer shard) { peer.Report, peer.Err = nil, mesh.ErrNoMaster }, status.NoService, status.ShardUnavailable, slotmap.Count, "Available, Unavailable"},
		"peer suspended":   {func(_, peer shard) { peer.Report.State.Suspended = true }, status.NoService, status.ShardNeedsRepair, slotmap.Count, "Available, Needs repair"},
		"unassigned slots": {func(_, peer shard) { peer.Report.State.Table = nil }, status.NoService, status.ShardNeedsRepair, slotmap.Count, "Available, Available"},
		"not joined":       {func(own, _ shard) { own.ID, own.Report.State.ID = "", "" }, status.NoService, status.ShardNeedsRepair, slotmap.Count, "Not initialized, Not linked"},
		"not linked":       {func(_, peer shard) { peer.Report.State.Peers = nil }, status.Degraded, status.ShardNeedsRepair, 0, "Available, Not linked"},
		"other users":      {func(own, _ shard) { own.Report.Digests.Users = "x" }, status.Degraded, status.ShardsDiffer, 0, "Available, Differs from other shards"},
	} {
		peer, err := slotmap.Step(nil, slotmap.Init{}, slotmap.Env{Cluster: "0123456789abcdef"})
		if err != nil {
			t.Fatal(err)
		}
		own := new(slotmap.State)
		own.ID, own.Generation, own.Peers = "own", peer.Generation, []slotmap.Peer{{ID: peer.ID}}
		peer.Peers = []slotmap.Peer{{ID: own.ID}}
		o := &mesh.Overview{Now: now, Shards: []mesh.ShardStatus{{ID: own.ID, Report: report(own)}, {ID: peer.ID, Report: report(peer)}}}
		c.change(&o.Shards[0], &o.Shards[1])
		cluster := status.Cluster{
			ID: "c", Master: "n1", Quorum: true, Sharding: describeShards(own, o, false),
			Nodes: []status.Node{{ID: "n1", Role: status.Master, Votes: true, Responding: true, Ready: true}},
		}
		if v := cluster.Judge(); v.Level != c.level || v.Runbook != c.section || cluster.Sharding.Unserved != c.unserved {
			t.Errorf("%s: got %+v for %+v", name, v, cluster.Sharding)
		}
		if list := cluster.Sharding.Shards; list[0].Condition.Label+", "+list[1].Condition.Label != c.labels {
			t.Errorf("%s: got shards %+v, want %s", name, list, c.labels)
		}
		if page := cluster.Overview(); len(page.Problems) != min(int(c.level), 1) {
			t.Errorf("%s: the status page shows %+v", name, page.Problems)
		}
	}
}
