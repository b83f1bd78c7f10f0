package raftnode

import (
	"errors"
	"fmt"
	"slices"

	"github.com/holdfast/holdfast/internal/consensus/host"
	"github.com/holdfast/holdfast/internal/consensus/probe"
	"github.com/holdfast/holdfast/internal/consensus/roster"
)

// ErrNotVoter indicates that the cluster is waiting for this node to become a voter.
var ErrNotVoter = errors.New("the node is not a voter yet")

// CheckSeat returns nil if this node contributes to the quorum as much as it is meant to: it is a
// voter, a read replica, or a spare while all voters are running. Otherwise the error wraps
// ErrNotVoter or host.ErrStopped. CheckSeat does not block.
func (n *Node) CheckSeat() error {
	if n.host.Ctx.Err() != nil {
		return host.ErrStopped // after a fatal error, Run may take seconds to return
	}

	quorum := n.roster.Quorum()
	if quorum == nil || n.roster.Replaying() {
		return ErrNotVoter // an old configuration may list a former voter with this node's ID
	}

	if n.lineage.Reverted() {
		return fmt.Errorf("%w, because its disk was reverted", ErrNotVoter)
	}

	// An uncommitted promotion can be lost with the leader, so it does not count.
	configurations := quorum.Configurations()
	lacksVote := slices.ContainsFunc(configurations, func(c roster.Configuration) bool {
		return !slices.Contains(c.Voters, n.host.ID)
	})

	switch {
	case !lacksVote, n.cfg.ReadReplica:
		return nil
	case len(configurations) > 1, !n.bootstrap.WantsVote():
		return ErrNotVoter
	}
	return n.checkSpare(configurations[0].Voters)
}

// checkSpare returns nil if all seats are taken and this learner could replace any of the voters.
// Such a node must count as ready, because an orchestrator stops the old node only afterward.
func (n *Node) checkSpare(voters []string) error {
	expected := n.cfg.ExpectedVoters()
	if expected == 0 || len(voters) < expected {
		return ErrNotVoter
	}
	if len(voters) < 3 {
		return fmt.Errorf("%w, and the cluster is too small to replace a stopped voter: "+
			"raise expected-voters or set read-replica", ErrNotVoter)
	}

	for _, id := range voters {
		if p := n.roster.Peer(id); p == nil || !p.InContact() || !probe.Linked(p) {
			return fmt.Errorf("%w, and voter %s is unreachable", ErrNotVoter, id)
		}
	}
	return nil
}
