package node

import (
	"context"

	"github.com/holdfast/holdfast/internal/consensus/cluster"
	"github.com/holdfast/holdfast/raftfsm"
)

// recorder has the master put into the log what it knows of the nodes: their records, their
// health and the apply level that all of them support. Every node has the calls ended that wait for
// nobody.
type recorder struct {
	n    *Node
	hint chan struct{} // there may be something to record
	term uint64        // the last one in which this node has recorded the health of all; of run
}

// needed reports whether there may be something to do on a node that is not the master.
func (r *recorder) needed() bool { return r.n.state.Waiting() > 0 }

// run records until ctx ends.
func (r *recorder) run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-r.hint:
		}
		n := r.n
		v := n.raft.View()
		if n.roles.Role().Master {
			r.recordMembers(ctx, &v)
			r.recordHealth(ctx, &v)
			r.raiseLevel(ctx, &v)
			n.handovers.yield(&v) //nolint:contextcheck // a handover has bounds of its own
		}
		r.endWaits(ctx, &v)
	}
}

// recordMembers puts records into the log that differ from those there.
func (r *recorder) recordMembers(ctx context.Context, v *cluster.View) {
	n := r.n
	ctx, cancel := n.withTimeout(ctx, n.bound())
	defer cancel()
	for _, id := range v.Voters {
		m, ok := n.members.Lookup(v, id)
		if !ok || n.members.Committed()[id] == m.Member {
			continue
		}
		if n.proposer.PutMember(ctx, m.Member) != nil {
			return // another master does it, or this one at the next look
		}
		n.log.Info("recorded where clients reach a node", "node", id, "host", m.DataHost, "port", m.DataPort)
	}
}

// raiseLevel raises the cluster's apply level to the highest that every node supports.
func (r *recorder) raiseLevel(ctx context.Context, v *cluster.View) {
	n := r.n
	to := min(n.members.CommonLevel(v), raftfsm.Level)
	if to <= n.fsm.Level() {
		return
	}
	ctx, cancel := n.withTimeout(ctx, n.bound())
	defer cancel()
	if n.proposer.RaiseLevel(ctx, to) != nil {
		return // another master does it, or this one at the next look
	}
	n.log.Info("apply level raised: releases that do not support it cannot take part any more", "level", to)
}
