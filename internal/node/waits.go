package node

import (
	"context"
	"errors"
	"slices"
	"strconv"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/ha/failover"
	"github.com/holdfast/holdfast/internal/ha/forward"
	"github.com/holdfast/holdfast/internal/ha/mastership"
	"github.com/holdfast/holdfast/internal/sys/wake"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/store"
)

// processID returns the number that identifies this process in waiter IDs.
func (n *Node) processID() uint64 { return n.raft.View().Process }

// endWait asks the master to remove a waiter that belongs to one of this node's clients.
func (n *Node) endWait(ctx context.Context, id store.WaitID) error {
	args := []string{requestEndWait, strconv.FormatUint(id.Process, 10), strconv.FormatUint(id.Seq, 10)}
	_, err := n.relay.CallMaster(ctx, n.serveRequest, args)
	return err
}

func (n *Node) serveEndWait(ctx context.Context, process, seq string) error {
	p, err := strconv.ParseUint(process, 10, 64)
	s, err2 := strconv.ParseUint(seq, 10, 64)
	if err != nil || err2 != nil || p == 0 || s == 0 {
		return forward.ErrUnsupported
	}
	err = n.proposer.EndWaits(ctx, store.WaitID{Process: p, Seq: s})
	if errors.Is(err, raftfsm.ErrRefused) {
		return mastership.ErrNotMaster
	}
	return forward.InDoubt(err)
}

// endWaitsOf removes a peer's waiters after its forwarding connection has closed. The peer's
// clients are probably gone, so any elements popped for them would be lost. If the peer is in fact
// still alive, it will disconnect those clients.
func (n *Node) endWaitsOf(peer string) {
	v := n.raft.View()
	p := v.Peer(peer)
	if p == nil || p.Process == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), n.masterTimeout())
	defer cancel()
	// There is no need to retry on error: a new master starts without waiters, and endOrphanedWaits
	// handles a peer that stays unreachable.
	_ = n.proposer.EndWaits(ctx, store.WaitID{Process: p.Process})
}

// reapOnPeerLoss wakes reapWaiters as soon as the master considers a peer to be down.
func (n *Node) reapOnPeerLoss(prev, cur *failover.State) {
	for i := range cur.View.Peers {
		p := &cur.View.Peers[i]
		if was := prev.View.Peer(p.ID); cur.Master() && n.isDown(p) && (was == nil || !n.isDown(was)) {
			wake.Notify(n.reapDue)
		}
	}
}

func (n *Node) isDown(p *raftnode.PeerView) bool { return !p.Contact && p.Age >= n.masterTimeout() }

func (n *Node) reapWaiters(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-n.reapDue:
			n.endOrphanedWaits(ctx)
			n.dropOrphanedSubscriptions(ctx)
		}
	}
}

// subscriberTimeouts is the number of master timeouts for which scripts keep counting the
// subscribers of an unresponsive node. Those subscribers get their messages if the node catches up.
const subscriberTimeouts = 10

// dropOrphanedSubscriptions makes the master remove the subscriptions of dead processes. A process
// that turns out to be alive registers them again.
func (n *Node) dropOrphanedSubscriptions(ctx context.Context) {
	v, timeout := n.raft.View(), subscriberTimeouts*n.masterTimeout()
	for _, process := range n.state.Subscriptions().Processes() {
		// A peer that this node has not heard from yet may be running any process.
		alive := process == v.Process || slices.ContainsFunc(v.Peers, func(p raftnode.PeerView) bool {
			return (p.Process == process || p.Process == 0) && (p.Contact || p.Age < timeout)
		})
		if !alive && n.roles.Role().Master {
			attempt, cancel := context.WithTimeout(ctx, n.masterTimeout())
			_ = n.users.Execute(attempt, command.SetSubscribers(process, nil)) // the next run retries
			cancel()
		}
	}
}

// endOrphanedWaits removes waiters that no longer have a client, because elements popped for them
// would be lost. Each node cleans up after its own clients that disconnected while the log was
// unavailable. The master also removes the waiters left by dead processes.
func (n *Node) endOrphanedWaits(ctx context.Context) {
	v := n.raft.View()
	// On timeout, the next run handles the remaining waiters.
	ctx, cancel := context.WithTimeout(ctx, n.masterTimeout())
	defer cancel()
	gone := map[uint64]bool{}
	for _, id := range n.state.WaitIDs() {
		if id.Process != v.Process {
			gone[id.Process] = true
		} else if !n.waits.Has(id) && n.endWait(ctx, id) != nil {
			return
		}
	}
	for i := range v.Peers {
		if p := &v.Peers[i]; !n.isDown(p) {
			delete(gone, p.Process)
		}
	}
	if !n.roles.Role().Master {
		return
	}
	for process := range gone {
		if n.proposer.EndWaits(ctx, store.WaitID{Process: process}) == nil {
			n.log.Info("removed blocked clients that were connected to an unresponsive node")
		}
	}
}
