package monitor

import (
	"slices"

	"github.com/holdfast/holdfast/internal/ha/status"
	"github.com/holdfast/holdfast/internal/sharding/mesh"
	"github.com/holdfast/holdfast/store/slotmap"
)

// shardFindings holds the runbook section of each kind of finding, and the condition of the
// affected shard.
var shardFindings = [...]struct {
	section string
	state   status.State
	label   string
}{
	mesh.NotJoined:   {status.ShardNeedsRepair, status.Critical, "Not initialized"},
	mesh.NeedsRepair: {status.ShardNeedsRepair, status.Critical, "Needs repair"},
	mesh.Unavailable: {status.ShardUnavailable, status.Critical, "Unavailable"},
	mesh.Stalled:     {status.MigrationStalled, status.Warning, "Migration stalled"},
	mesh.Unserved:    {section: status.ShardNeedsRepair},
	mesh.Different:   {status.ShardsDiffer, status.Warning, "Differs from other shards"},
	mesh.Unlinked:    {status.ShardNeedsRepair, status.Warning, "Not linked"},
}

// Sharding returns this node's view of all shards, or nil if the cluster is not sharded or is a
// standby. It does not block.
func (m *Monitor) Sharding() *status.Sharding {
	return describeShards(m.cfg.Store.SlotMap(), m.cfg.Mesh.Overview(), m.cfg.Settings.Config().NodesUseTLS())
}

func describeShards(own *slotmap.State, o *mesh.Overview, tls bool) *status.Sharding {
	if own == nil || o == nil {
		return nil
	}
	s := &status.Sharding{ID: own.ID, Slots: own.Served().Len(), Offline: own.Offline(), Unserved: o.Unserved().Len()}
	if s.Offline {
		s.Unserved = own.Held().Len()
	}
	findings, table := o.Findings(), o.Table()
	for _, x := range o.Shards {
		shard := status.Shard{ID: x.ID, Condition: shardCondition(x, findings), Slots: table.Of(x.ID).Len()}
		if r := x.Report; x.Err == nil {
			shard.Master, shard.Nodes, shard.NodesUp = mesh.Addr(&r.MasterNode().Node, tls), len(r.Nodes), r.NodesUp()
		}
		s.Shards = append(s.Shards, shard)
	}
	for i, f := range findings {
		if f.Kind != mesh.Unserved || i == 0 { // otherwise an earlier finding names the cause
			s.Problems = append(s.Problems, status.ShardProblem{Runbook: shardFindings[f.Kind].section, Advice: f.Text + " " + f.Advice})
		}
	}
	return s
}

func shardCondition(s mesh.ShardStatus, findings []mesh.Finding) status.Condition {
	switch i := slices.IndexFunc(findings, func(f mesh.Finding) bool { return f.Shard == s.ID }); {
	case i >= 0:
		kind := shardFindings[findings[i].Kind]
		return status.Condition{State: kind.state, Label: kind.label}
	case s.Report.NodesUp() < len(s.Report.Nodes):
		return status.Condition{State: status.Warning, Label: "Node down"}
	case s.Report.State.Migrating():
		return status.Condition{State: status.OK, Label: "Migrating slots"}
	}
	return status.Condition{State: status.OK, Label: "Available"}
}
