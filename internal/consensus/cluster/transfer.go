package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/sys/clock"
)

// Why the leadership is not handed over.
var (
	// ErrNoSuccessor says that no voter that may lead next is within reach.
	ErrNoSuccessor = errors.New("no other voter is within reach")
	// ErrStuck says that raft still refuses entries after a handover that failed
	// (hashicorp/raft#696).
	ErrStuck = errors.New("raft takes no entries since a handover of the leadership failed")
)

// transferPoll is how often a handover checks its progress.
const transferPoll = time.Millisecond

// Successor is the node that should lead after this one, "" if there is none. It is a voter in
// contact. Nodes that have acknowledged all committed entries come first. Of those the one with the
// lowest rank is chosen, and then the one with the most of this node's log. A node of rank 0 is
// never chosen; nil means equal ranks.
//
// ready reports whether it has all committed entries.
func (n *Node) Successor(rank func(id string) int) (id string, ready bool) {
	r := n.raftNode()
	if r == nil {
		return "", false
	}
	commit, now := r.CommitIndex(), n.cfg.Clock.Boot()
	var best successor
	for _, m := range n.roster.members() {
		p := n.roster.peer(m.ID)
		if p == nil || !m.Voter || !p.contact(now, n.window()) {
			continue
		}
		h := successor{id: m.ID, rank: 1, acked: n.Acked(m.ID)}
		h.whole = h.acked >= commit
		if rank != nil {
			h.rank = rank(m.ID)
		}
		if h.rank != 0 && h.before(&best) {
			best = h
		}
	}
	return best.id, best.whole
}

// successor is a node that may lead next.
type successor struct {
	id    string
	whole bool // it has all committed entries
	rank  int
	acked uint64
}

// before reports whether h is preferred to best, which may be empty.
func (h *successor) before(best *successor) bool {
	switch {
	case best.id == "" || h.whole != best.whole:
		return best.id == "" || h.whole
	case h.whole && h.rank != best.rank:
		return h.rank < best.rank
	}
	return h.acked > best.acked
}

// CanSucceed says why the node with the given id cannot lead after this one, nil if it can.
func (n *Node) CanSucceed(id string) error {
	m, member := find(n.roster.members(), id)
	p := n.roster.peer(id)
	switch {
	case !member:
		return fmt.Errorf("%s is no member", id)
	case id == n.cfg.NodeID:
		return fmt.Errorf("%s is the master already", id)
	case !m.Voter:
		return fmt.Errorf("%s has no vote", id)
	case p == nil || !p.contact(n.cfg.Clock.Boot(), n.window()):
		return fmt.Errorf("%s is not in contact", id)
	}
	return nil
}

// AwaitFollower returns nil when the node with the given id has acknowledged what was committed at
// the call. Then it can lack only the last moments of the log.
func (n *Node) AwaitFollower(ctx context.Context, id string) error {
	r := n.raftNode()
	if r == nil || n.roster.peer(id) == nil {
		return ErrNoSuccessor
	}
	return n.awaitAcked(ctx, r, id, r.CommitIndex())
}

// awaitAcked waits until a node has acknowledged the log up to index, or this one does not lead any
// more.
func (n *Node) awaitAcked(ctx context.Context, r *raft.Raft, id string, index uint64) error {
	for {
		switch {
		case n.roster.peer(id) == nil:
			return ErrNoSuccessor // removed
		case n.Acked(id) >= index, r.State() != raft.Leader:
			return nil
		}
		if !clock.Pause(ctx, transferPoll) {
			return fmt.Errorf("%s has not got the whole log: %w", id, ctx.Err())
		}
	}
}

// Transfer has the voter with the given id elected in place of this node, which leads. It returns
// nil when this node does not lead any more. The log must not grow meanwhile. If Transfer fails,
// the voter may still be elected a moment later. Then only a probe round says who leads, and raft
// may refuse entries until Settle has returned.
//
// The voter is asked to stand for election only when it has the whole log. If raft had to send the
// rest, it might never end (hashicorp/raft#696).
func (n *Node) Transfer(ctx context.Context, id string) error {
	r := n.raftNode()
	if r == nil || n.roster.peer(id) == nil || !slices.Contains(n.View().Voters, id) {
		return ErrNoSuccessor
	}
	if err := n.awaitAcked(ctx, r, id, r.LastIndex()); err != nil {
		return err
	}
	if r.State() != raft.Leader {
		return nil
	}
	n.log.Info("handing over the leadership", "to", id)
	return resolved(ctx, func() error {
		return r.LeadershipTransferToServer(raft.ServerID(id), raft.ServerAddress(id)).Error()
	})
}

// Settle is called after a Transfer that failed. It returns nil when raft has taken and committed
// an entry, so that this node leads, or an error that says why it does not lead. ErrStuck means
// that raft will never take entries again: the process must be restarted.
func (n *Node) Settle(ctx context.Context) error {
	const longest = rpcTimeout + 2*time.Second // its request to the other node ends by then
	ctx, cancel := context.WithTimeout(ctx, longest)
	defer cancel()
	r := n.raftNode()
	if r == nil {
		return raft.ErrNotLeader
	}
	for {
		err := resolved(ctx, func() error { return r.Barrier(n.window()).Error() })
		switch {
		case !errors.Is(err, raft.ErrLeadershipTransferInProgress):
			return err
		case ctx.Err() != nil:
			return ErrStuck
		}
		clock.Pause(ctx, 10*transferPoll)
	}
}

// resolved is what a future of raft says, or why ctx has ended before.
func resolved(ctx context.Context, future func() error) error {
	done := make(chan error, 1)
	go func() { done <- future() }() // should it never resolve, this ends with the process
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}
