package raftnode

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/peernet"
	"github.com/holdfast/holdfast/internal/consensus/roster"
	"github.com/holdfast/holdfast/internal/consensus/transport"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/sys/wake"
)

var (
	// ErrNoSuccessor indicates that no eligible voter is reachable.
	ErrNoSuccessor = errors.New("no other voter is reachable")
	// ErrStuck indicates that Raft still rejects entries after a failed handover
	// (hashicorp/raft#696).
	ErrStuck = errors.New("raft has rejected all entries since a failed leadership transfer")
)

const transferPoll = time.Millisecond

// Successor returns the ID of the reachable voter that should lead next ("" if there is none) and
// whether that voter has all committed entries. Up-to-date voters are preferred, then those with
// the lowest rank, then those with the longest log. A voter of rank 0 is never chosen. If the rank
// function is nil, all ranks are equal.
func (n *Node) Successor(rank func(id string) int) (id string, ready bool) {
	r := n.host.Raft()
	if r == nil {
		return "", false
	}
	commit := r.CommitIndex()
	var best successor
	for _, m := range n.roster.Members() {
		p := n.roster.Peer(m.ID)
		if p == nil || !m.Voter || !p.InContact() {
			continue
		}
		h := successor{id: m.ID, rank: 1, acked: n.Acked(m.ID)}
		h.upToDate = h.acked >= commit
		if rank != nil {
			h.rank = rank(m.ID)
		}
		if h.rank != 0 && h.betterThan(&best) {
			best = h
		}
	}
	return best.id, best.upToDate
}

type successor struct {
	id       string
	upToDate bool // has all committed entries
	rank     int
	acked    uint64
}

func (h *successor) betterThan(best *successor) bool {
	switch {
	case best.id == "" || h.upToDate != best.upToDate:
		return best.id == "" || h.upToDate
	case h.upToDate && h.rank != best.rank:
		return h.rank < best.rank
	}
	return h.acked > best.acked
}

// FasterPeers returns the IDs of the peers whose disks have been much faster than this leader's for
// the last few seconds. It returns nil unless they form a quorum, because any other leader would
// then have to wait for a slow disk too.
func (n *Node) FasterPeers() []string {
	term, leads := n.host.ElectedTerm()
	if !leads {
		return nil
	}

	var ids []string
	var mask uint64
	for _, p := range n.roster.Others() {
		if p.InContact() && transport.Outpaces(p, term, clock.Mono()) {
			ids = append(ids, p.ID)
			mask |= p.Bit
		}
	}

	if !n.roster.Quorum().Met(mask) {
		return nil
	}
	return ids
}

// CheckSuccessor returns an error if the given node cannot take over leadership.
func (n *Node) CheckSuccessor(id string) error {
	m, member := roster.Find(n.roster.Members(), id)
	p := n.roster.Peer(id)
	switch {
	case !member:
		return fmt.Errorf("%s is not a member", id)
	case id == n.cfg.NodeID:
		return fmt.Errorf("%s is already the master", id)
	case !m.Voter:
		return fmt.Errorf("%s is not a voter", id)
	case p == nil || !p.InContact():
		return fmt.Errorf("%s is unreachable", id)
	}
	return nil
}

// AwaitFollower waits until the given node has stored and applied the log as far as this node had
// at the time of the call, so that it could serve clients right after an election. It also returns
// nil if this node loses leadership.
func (n *Node) AwaitFollower(ctx context.Context, id string) error {
	r, p := n.host.Raft(), n.roster.Peer(id)
	if r == nil || p == nil {
		return ErrNoSuccessor
	}

	applied := n.cfg.Source.Applied()
	if err := n.awaitAcked(ctx, r, id, r.CommitIndex()); err != nil {
		return err
	}

	var answered time.Duration
	for {
		report, sent := p.LastReport()
		if report.Applied >= applied || r.State() != raft.Leader {
			return nil
		}

		// Periodic pings would delay every handover, so ask again after each response.
		if sent != answered {
			answered = sent
			n.prober.Ping(p)
		}
		if !clock.Sleep(ctx, transferPoll) {
			return fmt.Errorf("%s has not applied the whole log: %w", id, ctx.Err())
		}
	}
}

// awaitAcked waits until a peer has acknowledged the given index or this node loses leadership.
func (n *Node) awaitAcked(ctx context.Context, r *raft.Raft, id string, index uint64) error {
	for {
		switch {
		case n.roster.Peer(id) == nil:
			return ErrNoSuccessor // the node was removed from the cluster
		case n.Acked(id) >= index, r.State() != raft.Leader:
			return nil
		}
		if !clock.Sleep(ctx, transferPoll) {
			return fmt.Errorf("%s has not received the whole log: %w", id, ctx.Err())
		}
	}
}

// Transfer hands leadership to the given voter and returns nil once this node is no longer the
// leader. The log must not grow during the call. If Transfer fails, the voter may still be elected
// shortly afterward. In that case only a probe round can determine the leader, and Raft may reject
// entries until AwaitTransferEnd returns.
//
// The voter is asked to campaign only once it has the whole log, because Raft's own catch-up may
// never finish (hashicorp/raft#696).
func (n *Node) Transfer(ctx context.Context, id string) error {
	r := n.host.Raft()
	if r == nil || n.roster.Peer(id) == nil || !slices.Contains(n.View().Voters, id) {
		return ErrNoSuccessor
	}
	if err := n.awaitAcked(ctx, r, id, r.LastIndex()); err != nil {
		return err
	}
	if r.State() != raft.Leader {
		return nil
	}
	n.host.Log.Info("transferring leadership", "to", id)
	return awaitFuture(ctx, func() error {
		return n.host.FailOnStop(r.LeadershipTransferToServer(raft.ServerID(id), raft.ServerAddress(id))).Error()
	})
}

// AwaitTransferEnd waits for the outcome of a failed Transfer. It returns nil once Raft has
// committed an entry, which proves that this node is still the leader and restores its lease. It
// returns ErrStuck if Raft will never accept entries again, in which case the process must be
// restarted.
func (n *Node) AwaitTransferEnd(ctx context.Context) error {
	const longest = peernet.RPCTimeout + 2*time.Second // Raft's request to the successor times out by then
	ctx, cancel := context.WithTimeout(ctx, longest)
	defer cancel()
	r := n.host.Raft()
	if r == nil {
		return raft.ErrNotLeader
	}
	for {
		err := awaitFuture(ctx, func() error { return n.host.FailOnStop(r.Barrier(n.host.ContactWindow())).Error() })
		switch {
		case !errors.Is(err, raft.ErrLeadershipTransferInProgress):
			return err
		case ctx.Err() != nil:
			return ErrStuck
		}
		clock.Sleep(ctx, 10*transferPoll)
	}
}

func awaitFuture(ctx context.Context, future func() error) error {
	done := make(chan error, 1)
	go func() { done <- future() }() // leaks if the future never resolves
	return wake.Result(ctx, done)
}
