package cluster

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/peerconn"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// Joining an existing cluster:
//
//   - An empty node asks to be added. If it has a member's ID, that member's disk was lost, so the
//     leader first commits its removal. Votes and acknowledgments from the old disk then never
//     count together with those from the new one. A node that missed the removal cannot win an
//     election with the empty node's vote, because a majority that excludes the empty node has
//     committed it. The leader then adds the node as a nonvoter and sends it the cluster ID and the
//     current term. Only then does the node start Raft.
//   - The node asks to be promoted. The leader agrees once the node keeps up with the log (see
//     progress.go) and reports that it would not start without its files.
//   - A node that a peer rejects as unknown asks the leader whether it is still a member, and stops
//     if it is not.

// join asks the nodes at addrs to add this empty node. On failure, the View shows wait and the
// error.
func (f *formation) join(ctx context.Context, addrs []string, wait string) error {
	question := []byte{askEnter, 0}
	caller := f.caller.Load()
	if f.host.cfg.joins() || caller != nil && caller.invites() {
		question[1] = 1
	}
	question = peerconn.AppendString(question, f.store.Identity().Claim)
	if caller != nil {
		question = peerconn.AppendString(question, caller.seat)
	}
	answer, rest, err := f.net.askLeader(ctx, addrs, question)
	if err == nil {
		err = f.answered(answer, &rest)
	}
	if own := (*datadir.WriteError)(nil); errors.As(err, &own) {
		return own.Err
	}
	switch {
	case err == nil:
	// Wait already explains it.
	case wait != "" && strings.HasSuffix(err.Error(), (&peerconn.RejectedError{Verdict: peerconn.NoCluster}).Error()):
		f.setJoining(wait)
	default:
		f.setJoining(cmp.Or(wait, "waiting for a cluster to add this node") + " (" + err.Error() + ")")
	}
	return nil
}

// handleJoinResponse acts on the leader's response to a join request.
func (f *formation) answered(answer byte, rest *peerconn.Decoder) error {
	switch answer {
	case sayClaim:
		claim := rest.Str()
		if !rest.Done() || claim == "" || len(claim) > peerconn.MaxClusterID {
			return peerconn.ErrMalformed
		}
		return f.store.Update(func(id *datadir.Identity) {
			id.Claim = claim
			if c := f.caller.Load(); c != nil {
				id.Peers = c.members // notices stop once the old member is removed
			}
		})
	case sayStranger:
		if c := f.caller.Swap(nil); c != nil {
			f.foreign.cluster.Store(&c.cluster)
		}
		return errors.New("that cluster's master does not know this node")
	case sayAdded:
	default:
		return errors.New("unrecognized response to the join request")
	}
	e, err := parseEntry(rest)
	if err != nil {
		return err
	}
	// Store the term first. With an earlier term, this node could be mistaken for the former voter.
	if err := f.store.Stable.SetTerm(e.term); err != nil {
		return &datadir.WriteError{Err: err}
	}
	err = f.store.Update(func(id *datadir.Identity) {
		id.Stage, id.ClusterID, id.Claim = datadir.StageJoining, e.cluster, ""
		id.Joined, id.Seeking, id.Peers = e.index, true, peersOf(e.members)
	})
	if err == nil {
		f.roster.begin()
		f.host.log.Info("joined cluster", "cluster", e.cluster, "index", e.index, "term", e.term)
	}
	return err
}

// maintain runs until the node stops. It requests promotion for a newly added node, and checks
// whether a node has been removed.
func (f *formation) settle(ctx context.Context) {
	for clock.Pause(ctx, f.host.cfg.ElectionTimeout) {
		if err := f.settleStep(ctx); err != nil {
			f.host.fail(err)
			return
		}
	}
}

func (f *formation) settleStep(ctx context.Context) error {
	if err := f.yields(); err != nil {
		return err
	}
	id, latest := f.store.Identity(), f.roster.quorum.Load().latest()
	self, member := find(latest.members, f.host.cfg.NodeID)
	_, leading := f.net.leader.leading()
	switch {
	case id.Together && latest.voters >= 2 && latest.index <= f.net.leader.raftNode().CommitIndex():
		f.host.log.Info("second node is a voter; cluster is now serving")
		f.setWaiting("")
		return f.store.Update(func(id *datadir.Identity) { id.Together = false })
	case id.Together:
		f.wait("cluster is not serving yet", "the second node is not a voter yet")
	case f.knowsOthers(&latest):
		return f.store.Update(func(id *datadir.Identity) { id.Peers = peersOf(latest.members) })
	case id.Stage == datadir.StageJoining && f.net.leader.raftNode().LastIndex() > 0:
		// From now on, the node refuses to start without its files.
		return f.store.Update(func(id *datadir.Identity) { id.Stage = datadir.StageFormed })
	case id.Seeking && member && self.Voter && latest.index > id.Joined:
		f.host.log.Info("this node is now a voter")
		f.setWaiting("")
		return f.store.Update(func(id *datadir.Identity) { id.Seeking = false })
	case f.net.doubted.Swap(false) && !leading:
		answer, _, err := f.net.askLeader(ctx, f.roster.addresses(), []byte{askMember})
		if err == nil && answer == sayStranger {
			return ErrRemoved
		}
	case id.Seeking && id.Stage == datadir.StageFormed && member && !self.Voter:
		if _, _, err := f.net.askLeader(ctx, f.roster.addresses(), []byte{askVote}); err != nil {
			f.setJoining("this node is replicating but is not a voter yet: " + err.Error())
		}
	}
	return nil
}

// membersChanged reports whether a node without a static peer list must persist a committed
// membership change. Later starts need the members regardless of the configuration.
func (f *formation) knowsOthers(latest *voterSet) bool {
	id := f.store.Identity()
	return !f.host.cfg.listed() && id.Stage == datadir.StageFormed && latest.index > id.Joined && latest.index <= f.net.leader.raftNode().CommitIndex() &&
		!slices.Equal(id.Peers, peersOf(latest.members))
}

func peersOf(members []Member) []Peer {
	list := make([]Peer, 0, len(members))
	for _, m := range members {
		list = append(list, Peer{ID: m.ID, Addr: m.Addr})
	}
	return list
}

// watchRemoval stops the node a short while after its own log shows that it was removed. The delay
// lets a leader that removed itself send its last responses. Only the watch goroutine may call it.
func (f *formation) watchRemoval(commit uint64, now time.Duration) {
	latest := f.roster.quorum.Load().latest()
	_, member := find(latest.members, f.host.cfg.NodeID)
	switch {
	case member || latest.index == 0 || latest.index > commit || latest.index <= f.store.Identity().Joined:
		f.missingSince = 0
	case f.missingSince == 0:
		f.missingSince = now
	case now-f.missingSince > f.host.window():
		f.host.fail(ErrRemoved)
	}
}
