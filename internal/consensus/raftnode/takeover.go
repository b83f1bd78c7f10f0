package raftnode

import (
	"slices"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/lineage"
	"github.com/holdfast/holdfast/internal/consensus/roster"
)

// While one of three nodes is being rebuilt, the cluster has two voters and a learner. If a voter
// then loses its disk, no leader can be elected, so the learner can never be promoted, although it
// and the other voter have all the data. In a takeover, the intact voter breaks this deadlock by
// appending a configuration in which the learner has the lost voter's seat.
//
// A takeover requires that exactly half of the voters are intact, and that every other member has
// either responded or is known to have lost its data. It is safe for these reasons:
//
//   - Every old quorum includes an intact voter. The most up-to-date of their logs therefore has
//     all committed entries, and no leader has had a term later than all of theirs.
//   - Only the node with that log appends, in a new term, so it acts like that term's leader.
//   - The lost voters do not vote, so every new quorum includes all intact voters, and thus
//     overlaps every old quorum. The entry is committed only after a normal election.

// surveyedMember is what a survey has found out about a member.
type surveyedMember struct {
	roster.Member
	report    *lineage.Report // nil if the node did not respond
	empty     bool            // an empty node is running at the member's address
	wantsVote bool
}

type takeover struct {
	lost, learner string
	term          uint64
}

// planTakeover returns the takeover that the node self must perform, if any. The members belong to
// that node's configuration, which has the given index, and are sorted by ID.
func planTakeover(self string, configuration uint64, members []surveyedMember) (plan takeover, ok bool) {
	var intact, lost []surveyedMember
	for _, m := range members {
		if m.report != nil {
			plan.term = max(plan.term, m.report.Term+1)
		}

		switch r := m.report; {
		case r == nil && m.empty, r != nil && r.Reverted:
			if m.Voter {
				lost = append(lost, m)
			}
		case r == nil || r.Term == 0 || r.Configuration > configuration:
			return takeover{}, false // a later configuration may be in effect
		case m.Voter:
			intact = append(intact, m)
		case m.wantsVote && r.Configuration >= r.JoinIndex:
			plan.learner = m.ID
		}
	}
	if len(lost) == 0 || len(lost) != len(intact) || plan.learner == "" {
		return takeover{}, false
	}
	plan.lost = lost[0].ID

	// MaxFunc returns the first of several equal logs, so all voters choose the same node.
	best := slices.MaxFunc(intact, func(a, b surveyedMember) int { return a.report.Last.Compare(b.report.Last) })
	return plan, best.ID == self
}

// maybeTakeOver performs a takeover if the reports of a survey call for one.
func (n *Node) maybeTakeOver(reports map[string]*lineage.Report) {
	latest, own := n.roster.Latest(), reports[n.host.ID]
	if own == nil || own.Configuration != latest.Index || n.roster.Replaying() || n.lineage.MayVote(n.host.ID, own.Last) != nil {
		return
	}

	members := make([]surveyedMember, len(latest.Members))
	for i, m := range latest.Members {
		members[i] = surveyedMember{Member: m, report: reports[m.ID]}
		if p := n.roster.Peer(m.ID); p != nil {
			ping, _ := p.LastReport()
			members[i].empty, members[i].wantsVote = n.joins.FoundEmpty(p), ping.WantsVote
		}
	}
	plan, ok := planTakeover(n.host.ID, latest.Index, members)
	if !ok {
		return
	}

	// The lost voter stays a member, so that it is recognized when it asks to rejoin.
	var next raft.Configuration
	for _, m := range latest.Members {
		server := raft.Server{ID: raft.ServerID(m.ID), Address: raft.ServerAddress(m.Addr), Suffrage: raft.Nonvoter}
		if m.ID == plan.learner || m.Voter && m.ID != plan.lost {
			server.Suffrage = raft.Voter
		}
		next.Servers = append(next.Servers, server)
	}

	n.host.Log.Warn("no quorum is possible because a voter has lost its data; giving its seat to a learner", "voter", plan.lost, "learner", plan.learner)
	n.trans.AppendLocally(own.Last, &raft.Log{Index: own.Last.Index + 1, Term: plan.term, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(next)})
}
