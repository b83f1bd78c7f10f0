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

// How a node enters a cluster that exists.
//
//   - An empty node asks to be added. If its id is that of a member, the member's disk was lost.
//     Then the leader first commits the removal of the old member, so that no vote and no
//     acknowledgement of the old disk counts together with those of the new one. A node that lacks
//     the removal cannot win an election with the empty node's help: fewer than half of the nodes
//     lack what a majority without the empty node has committed. Then the leader commits the node
//     as a member without a vote, and sends it the cluster's id and the leader's term. Only then
//     the node opens raft.
//   - The node asks for a vote. The leader gives it one when the node follows the log (see
//     progress.go) and says that it would not start without its files.
//   - A node that another one does not know asks whether it is a member. If it is not, it stops.

// join asks the nodes at addrs to add this empty one. If they do not, the View shows wait and why.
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
	case wait != "" && strings.HasSuffix(err.Error(), (&peerconn.RejectedError{Verdict: peerconn.NoCluster}).Error()): // as wait says
		f.setJoining(wait)
	default:
		f.setJoining(cmp.Or(wait, "waiting for a cluster to add this node") + " (" + err.Error() + ")")
	}
	return nil
}

// answered does what a leader's answer to an empty node says.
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
				id.Peers = c.members // no member calls any more once the old place is removed
			}
		})
	case sayStranger:
		if c := f.caller.Swap(nil); c != nil {
			f.foreign.cluster.Store(&c.cluster)
		}
		return errors.New("its master does not know this node")
	case sayAdded:
	default:
		return errors.New("a node has answered in a way this release does not understand")
	}
	e, err := parseEntry(rest)
	if err != nil {
		return err
	}
	// The term is stored first: with an earlier one this node could be taken for a former voter.
	if err := f.store.Stable.SetTerm(e.term); err != nil {
		return &datadir.WriteError{Err: err}
	}
	err = f.store.Update(func(id *datadir.Identity) {
		id.Stage, id.ClusterID, id.Claim = datadir.StageJoining, e.cluster, ""
		id.Joined, id.Seeking, id.Peers = e.index, true, peersOf(e.members)
	})
	if err == nil {
		f.roster.begin()
		f.host.log.Info("this node was added to a cluster", "cluster", e.cluster, "index", e.index, "term", e.term)
	}
	return err
}

// settle has a node that was added ask for its vote, and one that may have been removed find out.
// It runs until the node stops.
func (f *formation) settle(ctx context.Context) {
	for clock.Pause(ctx, f.host.cfg.ElectionTimeout) {
		if err := f.settleStep(ctx); err != nil {
			f.host.fail(err)
			return
		}
	}
}

// settleStep looks once.
func (f *formation) settleStep(ctx context.Context) error {
	if err := f.yields(); err != nil {
		return err
	}
	id, latest := f.store.Identity(), f.roster.quorum.Load().latest()
	self, member := find(latest.members, f.host.cfg.NodeID)
	_, leading := f.net.leader.leading()
	switch {
	case id.Together && latest.voters >= 2 && latest.index <= f.net.leader.raftNode().CommitIndex():
		f.host.log.Info("a second node has a vote: this cluster serves")
		f.setWaiting("")
		return f.store.Update(func(id *datadir.Identity) { id.Together = false })
	case id.Together:
		f.wait("the cluster does not serve yet", "the second node has no vote yet")
	case f.knowsOthers(&latest):
		return f.store.Update(func(id *datadir.Identity) { id.Peers = peersOf(latest.members) })
	case id.Stage == datadir.StageJoining && f.net.leader.raftNode().LastIndex() > 0:
		// From now on the node does not start without its files.
		return f.store.Update(func(id *datadir.Identity) { id.Stage = datadir.StageFormed })
	case id.Seeking && member && self.Voter && latest.index > id.Joined:
		f.host.log.Info("this node has a vote")
		f.setWaiting("")
		return f.store.Update(func(id *datadir.Identity) { id.Seeking = false })
	case f.net.doubted.Swap(false) && !leading:
		answer, _, err := f.net.askLeader(ctx, f.roster.addresses(), []byte{askMember})
		if err == nil && answer == sayStranger {
			return ErrRemoved
		}
	case id.Seeking && id.Stage == datadir.StageFormed && member && !self.Voter:
		if _, _, err := f.net.askLeader(ctx, f.roster.addresses(), []byte{askVote}); err != nil {
			f.setJoining("this node follows and has no vote yet: " + err.Error())
		}
	}
	return nil
}

// knowsOthers reports whether the directory of a node without a list of others lacks a change of the
// members. Later starts need them, whatever the settings say then.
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

// watchRemoval stops the node when its own log has said for long enough that it was removed. A
// leader that has removed itself sends its last answers meanwhile. For the goroutine of the watch
// only.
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
