package registry

import (
	"crypto/sha256"
	"encoding/hex"

	"github.com/holdfast/holdfast/internal/consensus/cluster"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/respserver"
)

// replication is how far the nodes have the log, as ROLE, INFO and WAIT show it.
type Replication struct {
	raft     *cluster.Node
	fsm      *raftfsm.FSM
	registry *Registry
}

// NewReplication returns the replication status of a node.
func NewReplication(raft *cluster.Node, fsm *raftfsm.FSM, r *Registry) Replication {
	return Replication{raft, fsm, r}
}

var _ respserver.Replication = Replication{}

// Index is the log index that this node's state has reached. It covers everything that was
// answered.
func (r Replication) Index() uint64 { return r.fsm.Answered() }

// History is the identity of the replicated history, made of the cluster's id.
func (r Replication) History() string {
	id := r.raft.View().Cluster // with the incarnation: recovery begins another history
	if id == "" {
		return ""
	}
	sum := sha256.Sum256([]byte(id))
	return hex.EncodeToString(sum[:])[:40]
}

// Replicas are the other nodes in the order of their ids.
func (r Replication) Replicas() []respserver.ReplicaState {
	v := r.raft.View()
	var list []respserver.ReplicaState
	for i := range v.Peers {
		p := &v.Peers[i]
		m, ok := r.registry.Lookup(&v, p.ID)
		if !ok {
			continue
		}
		list = append(list, respserver.ReplicaState{
			Host: m.DataHost, Port: m.DataPort, TLSPort: m.DataTLS, Cluster: m.ClusterAddr(),
			Acked: r.raft.Acked(p.ID), Lag: int(p.Age.Seconds()), Up: p.Contact,
		})
	}
	return list
}

// acked is how many replicas have the log up to index.
func (r Replication) CountAcked(index uint64) (count int64) {
	for _, replica := range r.Replicas() {
		if replica.Acked >= index {
			count++
		}
	}
	return count
}
