package bootstrap

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/peerconn"
	"github.com/holdfast/holdfast/internal/consensus/roster"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// Joining an existing cluster:
//
//   - An empty node asks to be added. If its ID belongs to a member, that member must have lost its
//     disk, so the leader first commits its removal. This ensures that votes and acknowledgments of
//     the old and new disks are never counted together. A node that missed the removal cannot win
//     an election with the empty node's vote, because a majority that excludes the empty node has
//     committed the removal. The leader then adds the node as a nonvoter and sends it the cluster
//     ID and the current term. Only then does the node start Raft.
//   - The leader promotes the node once it has caught up (see package reconfig) and reached
//     StageFormed. From then on, the node refuses to start if its Raft files are missing.
//   - If a peer rejects a node as unknown, the node asks the leader whether it is still a member,
//     and stops if it is not. If the cluster has a vacancy, the node starts over as an empty node.

// ErrRejoin is returned when a removed node stops because its cluster has fewer voters than
// expected. The caller should discard the node's data and start it again, so that it rejoins.
var ErrRejoin = errors.New("this node was removed from its cluster, which now needs another voter")

// ErrMasterName is returned when an empty node stops because the cluster that it tried to join has
// a different name. Either it is the wrong cluster, or clients could not use the node's Sentinel
// port.
var ErrMasterName = errors.New("cannot join a cluster with a different master-name")

// join asks the nodes at addrs to add this empty node. If that fails, the View shows the given
// reason for waiting together with the error.
func (f *Bootstrapper) join(ctx context.Context, addrs []string, wait string) error {
	request := []byte{reqJoin, 0}
	lastNotice := f.lastNotice.Load()
	if f.cfg.joins() || f.cfg.listed() || lastNotice != nil && lastNotice.isInvitation() {
		request[1] = 1
	}
	request = peerconn.AppendString(request, f.store.Identity().FormerCluster)
	var member string
	if lastNotice != nil {
		member = lastNotice.member
	}
	request = peerconn.AppendString(request, member)
	for _, name := range f.cfg.MasterNames {
		request = peerconn.AppendString(request, name)
	}

	response, rest, err := f.requestLeader(ctx, addrs, request)
	if err == nil {
		err = f.handleJoinResponse(response, &rest)
	}
	if own := (*datadir.WriteError)(nil); errors.As(err, &own) {
		return own.Err
	}
	switch {
	case err == nil:
	case errors.Is(err, ErrMasterName):
		return err
	// The wait message already explains this error.
	case wait != "" && strings.HasSuffix(err.Error(), (&peerconn.RejectedError{Verdict: peerconn.NoCluster}).Error()):
		f.setJoining(wait)
	default:
		f.setJoining(cmp.Or(wait, "waiting for a cluster to add this node") + " (" + err.Error() + ")")
	}
	return nil
}

// rejoin is the only step of an empty node that knows its former cluster and some of its members.
func (f *Bootstrapper) rejoin(ctx context.Context, former *notice) error {
	return f.join(ctx, slices.Concat(former.addrs(), f.cfg.Join, f.roster.Addresses()),
		"waiting to rejoin cluster "+former.cluster+"; if it no longer exists, empty the data directory")
}

func (f *Bootstrapper) handleJoinResponse(response byte, rest *peerconn.Decoder) error {
	switch response {
	case respRejoin:
		claim := rest.Str()
		if !rest.Done() || claim == "" || len(claim) > peerconn.MaxClusterID {
			return peerconn.ErrMalformed
		}
		return f.store.Update(func(id *datadir.Identity) {
			id.FormerCluster = claim
			if c := f.lastNotice.Load(); c != nil {
				// Store the member list, because notices stop arriving once the old member is
				// removed.
				id.Peers = c.members
			}
		})
	case respNotMember:
		if c := f.lastNotice.Swap(nil); c != nil {
			f.foreign.Store(&c.cluster)
		}
		return errors.New("the cluster's master does not recognize this node as a member")
	case respOtherName:
		return fmt.Errorf(`%w: the cluster is named %q and this node %q; correct "master-name" or the cluster's address`,
			ErrMasterName, rest.Str(), strings.Join(f.cfg.MasterNames, ","))
	case respAdded:
	default:
		return errors.New("unrecognized response to the join request")
	}
	e, err := parseJoinResponse(rest)
	if err != nil {
		return err
	}
	// Store the term first. With an older term, this node could be mistaken for the voter it
	// replaces.
	if err := f.store.Stable.SetTerm(e.term); err != nil {
		return &datadir.WriteError{Err: err}
	}
	err = f.store.Update(func(id *datadir.Identity) {
		id.Stage, id.ClusterID, id.FormerCluster = datadir.StageJoining, e.cluster, ""
		id.JoinIndex, id.Peers = e.index, peersOf(e.members)
	})
	if err == nil {
		f.roster.Seed()
		f.host.Log.Info("joined cluster", "cluster", e.cluster, "index", e.index, "term", e.term)
	}
	return err
}

// Maintain runs until the node stops. It records this node's progress as a member, and checks
// whether the node has been removed.
func (f *Bootstrapper) Maintain(ctx context.Context) {
	for clock.Sleep(ctx, f.host.ElectionTimeout) {
		if err := f.maintainOnce(ctx); err != nil {
			f.host.Fail(err)
			return
		}
	}
}

func (f *Bootstrapper) maintainOnce(ctx context.Context) error {
	if err := f.checkRival(); err != nil {
		return err
	}
	id, latest := f.store.Identity(), f.roster.Latest()
	_, leading := f.host.EstablishedTerm()
	switch {
	case f.removed.Load():
		return cmp.Or(f.checkMember(ctx), roster.ErrRemoved)
	case id.AwaitsSecond && len(latest.Voters) >= 2 && latest.Index <= f.host.Raft().CommitIndex():
		f.host.Log.Info("second node has become a voter; the cluster is now serving clients")
		f.setWaiting("")
		return f.store.Update(func(id *datadir.Identity) { id.AwaitsSecond = false })
	case id.AwaitsSecond:
		f.wait("cluster is not serving clients yet", "the second node is not a voter yet")
	case f.membersChanged(&latest):
		return f.store.Update(func(id *datadir.Identity) { id.Peers = peersOf(latest.Members) })
	case id.Stage == datadir.StageJoining && f.host.Raft().LastIndex() > 0:
		// From this stage on, the node does not start if its Raft files are missing.
		return f.store.Update(func(id *datadir.Identity) { id.Stage = datadir.StageFormed })
	case f.net.MaybeRemoved() && !leading:
		return f.checkMember(ctx)
	case f.cfg.ReadReplica || slices.Contains(latest.Voters, f.host.ID) && !f.roster.Replaying():
		f.setJoining("")
	default:
		f.setJoining("this node becomes a voter once it keeps up with the master, unless that would exceed expected-voters")
	}
	return nil
}

// checkMember returns an error if the leader confirms that this node is not a member.
func (f *Bootstrapper) checkMember(ctx context.Context) error {
	switch response, _, _ := f.requestLeader(ctx, f.roster.Addresses(), []byte{reqCheckMember}); {
	case response == respVacancy && !f.cfg.ReadReplica && f.store.Secrets.HasConfigured():
		return ErrRejoin
	case response == respVacancy, response == respNotMember:
		return roster.ErrRemoved
	}
	return nil // still a member, or no leader has responded
}

// membersChanged reports whether a committed membership change must be saved in the identity. A
// node without a static peer list relies on the saved members when it restarts.
func (f *Bootstrapper) membersChanged(latest *roster.Configuration) bool {
	id := f.store.Identity()
	return !f.cfg.listed() && id.Stage == datadir.StageFormed && latest.Index > id.JoinIndex && latest.Index <= f.host.Raft().CommitIndex() &&
		!slices.Equal(id.Peers, peersOf(latest.Members))
}

func peersOf(members []roster.Member) []datadir.Peer {
	list := make([]datadir.Peer, 0, len(members))
	for _, m := range members {
		list = append(list, datadir.Peer{ID: m.ID, Addr: m.Addr})
	}
	return list
}

// WatchRemoval has Maintain stop the node a short while after its own log shows that it was
// removed. The delay lets a leader that removed itself send its last responses. Calls must not
// overlap.
func (f *Bootstrapper) WatchRemoval(commit uint64, now time.Duration) {
	latest := f.roster.Latest()
	_, member := roster.Find(latest.Members, f.host.ID)
	switch {
	case member || latest.Index == 0 || latest.Index > commit || latest.Index <= f.store.Identity().JoinIndex:
		f.missingSince = 0
	case f.missingSince == 0:
		f.missingSince = now
	case now-f.missingSince > f.host.ContactWindow():
		f.removed.Store(true)
	}
}
