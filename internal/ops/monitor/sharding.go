package monitor

import (
	"github.com/holdfast/holdfast/internal/ha/status"
	"github.com/holdfast/holdfast/internal/sharding/mesh"
	"github.com/holdfast/holdfast/store/slotmap"
)

var shardSections = [...]string{
	mesh.NotJoined:   status.ShardNeedsRepair,
	mesh.NeedsRepair: status.ShardNeedsRepair,
	mesh.Unavailable: status.ShardUnavailable,
	mesh.Stalled:     status.MigrationStalled,
	mesh.Unserved:    status.ShardNeedsRepair,
	mesh.Different:   status.ShardsDiffer,
	mesh.Unlinked:    status.ShardNeedsRepair,
}

// Sharding returns this node's view of all shards, or nil if the cluster is not sharded or is a
// standby. It does not block.
func (m *Monitor) Sharding() *status.Sharding {
	return describeShards(m.cfg.Store.SlotMap(), m.cfg.Mesh.Overview())
}

func describeShards(own *slotmap.State, o *mesh.Overview) *status.Sharding {
	if own == nil || o == nil {
		return nil
	}
	s := &status.Sharding{ID: own.ID, Shards: 1 + len(own.Peers), Slots: own.Served().Len(), Offline: own.Offline(), Unserved: o.Unserved().Len()}
	if s.Offline {
		s.Unserved = own.Held().Len()
	}
	for i, f := range o.Findings() {
		if f.Kind != mesh.Unserved || i == 0 { // otherwise an earlier finding names the cause
			s.Problems = append(s.Problems, status.ShardProblem{Runbook: shardSections[f.Kind], Advice: f.Text + " " + f.Advice})
		}
	}
	return s
}
