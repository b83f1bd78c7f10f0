package node

import (
	"context"
	"maps"

	"github.com/holdfast/holdfast/internal/consensus/cluster"
	"github.com/holdfast/holdfast/store"
)

// healthNow is the health of all nodes whose address clients know, as this node sees it. lost
// is the master that was lost, "" if none was.
func (r *recorder) healthNow(v *cluster.View, lost string) map[string]store.Health {
	recorded, members := r.n.members.Health(), r.n.members.Committed()
	now := make(map[string]store.Health, len(v.Voters))
	for _, id := range v.Voters {
		if _, ok := members[id]; !ok {
			continue // its address must be recorded first
		}
		h := r.healthOf(v, id, recorded[id])
		if id == lost {
			h.Down, h.Deposed = true, true
		}
		now[id] = h
	}
	return now
}

// healthOf is the health of one node; last is its record. A node is down when it has answered
// nothing for two election timeouts. It is up again when it has answered a question that was
// asked after it was recorded as down.
func (r *recorder) healthOf(v *cluster.View, id string, last store.Health) store.Health {
	if id == v.Self {
		return store.Health{Process: v.Process}
	}
	h := store.Health{Down: true, Process: last.Process}
	if p := v.Peer(id); p != nil {
		h.Down = !p.Contact && p.Age >= r.n.masterBound()
		if p.Contact && p.Process != 0 {
			h.Process = p.Process
		}
		if last.Down && p.Age >= r.n.events.since(id) {
			h.Down = true
		}
	}
	h.Deposed = last.Deposed && h.Down
	return h
}

// healthAtElection is what this node records when it becomes master: the master before it is
// down, unless it has handed over. If that one answers nevertheless, the next record says so.
func (r *recorder) healthAtElection() map[string]store.Health {
	v := r.n.raft.View()
	lost := r.n.events.master()
	if lost == v.Self || v.Transferred {
		lost = ""
	}
	return r.healthNow(&v, lost)
}

// recordHealth commits the health of the nodes if it differs from the record, and once in each
// term: this entry shows the others at once that the establishing entry was committed.
func (r *recorder) recordHealth(ctx context.Context, v *cluster.View) {
	now, last := r.healthNow(v, ""), r.n.members.Health()
	if r.term == v.Term && maps.Equal(now, last) {
		return
	}
	ctx, cancel := r.n.withTimeout(ctx, r.n.bound())
	defer cancel()
	if r.n.proposer.PutHealth(ctx, now) != nil {
		return // another master does it, or this one later
	}
	r.term = v.Term
	for _, id := range v.Voters {
		switch was, known := last[id]; {
		case !known || was.Down == now[id].Down:
		case was.Down:
			r.n.log.Info(id + " answers again")
		default:
			r.n.log.Warn(id + " does not answer")
		}
	}
}

// unrecorded reports whether the health of a node differs from the record.
func (r *recorder) unrecorded(v *cluster.View) bool {
	recorded := r.n.members.Health()
	for _, id := range v.Voters {
		if last, ok := recorded[id]; !ok || r.healthOf(v, id, last) != last {
			return true
		}
	}
	return len(recorded) != len(v.Voters)
}
