package registry

import (
	"crypto/sha256"
	"encoding/hex"

	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/frontend/topology"
	"github.com/holdfast/holdfast/raftfsm"
)

// Replication reports replication progress for ROLE, INFO and WAIT.
type Replication struct {
	raft     *raftnode.Node
	fsm      *raftfsm.FSM
	registry *Registry
}

// NewReplication returns the replication status of a node.
func NewReplication(raft *raftnode.Node, fsm *raftfsm.FSM, r *Registry) Replication {
	return Replication{raft, fsm, r}
}

var _ topology.Replication = Replication{}

// Index returns a log index that covers every reply this node has sent.
func (r Replication) Index() uint64 { return r.fsm.RepliedIndex() }

// History returns the replication ID, which is derived from the cluster ID.
func (r Replication) History() string {
	// The cluster ID includes the incarnation, so a recovery starts a new history.
	id := r.raft.View().Cluster
	if id == "" {
		return ""
	}
	sum := sha256.Sum256([]byte(id))
	return hex.EncodeToString(sum[:])[:40]
}

// Replicas returns the state of the peers, sorted by ID.
func (r Replication) Replicas() []topology.ReplicaState {
	v := r.raft.View()
	var list []topology.ReplicaState
	for i := range v.Peers {
		p := &v.Peers[i]
		m, ok := r.registry.Lookup(&v, p.ID)
		if !ok {
			continue
		}
		list = append(list, topology.ReplicaState{
			Host: m.DataHost, Port: m.DataPort, TLSPort: m.DataTLS, Cluster: m.ClusterAddr(),
			Acked: r.raft.Acked(p.ID), Lag: int(p.Age.Seconds()), Up: p.Contact,
			Syncing: !r.registry.PeerReady(&v, p.ID),
		})
	}
	return list
}

// CountAcked returns the number of reachable replicas that have synced the log up to index. A
// replica that serves reads from its own state must also have applied it, because clients use WAIT
// to read their writes from replicas.
func (r Replication) CountAcked(index uint64) (count int64) {
	v := r.raft.View()
	for i := range v.Peers {
		p := &v.Peers[i]
		if !p.Contact || r.raft.Acked(p.ID) < index {
			continue
		}
		if r.registry.peerRecord(p).attrs.Forwards || r.raft.HasApplied(p.ID, index) {
			count++
		}
	}
	return count
}
