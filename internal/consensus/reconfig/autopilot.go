package reconfig

import (
	"context"
	"errors"
	"slices"

	"github.com/holdfast/holdfast/internal/consensus/roster"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// Autopilot makes the membership changes that need no operator: it promotes learners to vacant
// seats and removes dead voters that are surplus or have a replacement. See
// docs/adr/0074-autopilot.md.

// observation is what the leader knows about a member.
type observation struct {
	roster.Member
	candidate bool // the node asks for a vote and keeps up with the log
	missed    int  // consecutive samples in which the node was unreachable
}

// step is a membership change. At most one field is set.
type step struct{ promote, remove string }

// nextStep returns the change to make, if any. expected is the number of voters that the operator
// wants, or 0 if it is unknown.
//
// Neither change reduces the number of failures that the cluster can survive: a promotion adds a
// running voter and raises the quorum by at most one, and a removal takes away no running voter.
func nextStep(members []observation, expected int) step {
	var voters int
	var candidate string
	var longestDown observation
	for _, m := range members {
		switch {
		case m.Voter:
			voters++
			if m.missed > longestDown.missed {
				longestDown = m
			}
		case m.candidate && candidate == "":
			candidate = m.ID
		}
	}

	// An extra voter would raise the quorum. If it shared a zone with the voter that it is to
	// replace, the loss of that zone would stop the cluster. So the old voter is removed first.
	vacancy := expected == 0 || voters < expected
	if vacancy {
		return step{promote: candidate}
	}

	dispensable := voters > expected || candidate != ""
	if dispensable && longestDown.missed >= deadSamples {
		return step{remove: longestDown.ID}
	}
	return step{}
}

// RunAutopilot makes at most one change per election timeout while this node is the leader. It
// returns when ctx is done.
func (m *Changer) RunAutopilot(ctx context.Context) {
	for clock.Sleep(ctx, m.cfg.Host.ElectionTimeout) {
		if term, leads := m.cfg.Host.ElectedTerm(); !leads || m.plan(term, m.cfg.Roster.Members()) == (step{}) {
			continue
		}
		if err := m.takeStep(ctx); err != nil && !errors.Is(err, errChanging) {
			m.cfg.Host.Log.Debug("automatic membership change failed", "err", err)
		}
	}
}

// takeStep decides again, now that leadership is confirmed and the configuration cannot change.
func (m *Changer) takeStep(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	return m.change(ctx, func(c *change) error {
		switch s := m.plan(c.term, c.Members); {
		case s.promote != "":
			return c.promote(ctx, s.promote)
		case s.remove != "":
			m.cfg.Host.Log.Warn("removing an unreachable voter, because it is surplus or a learner can replace it", "node", s.remove)
			return c.remove(ctx, s.remove)
		}
		return nil
	})
}

// plan applies nextStep to what this node has observed as the leader of the given term.
func (m *Changer) plan(term uint64, members []roster.Member) step {
	// A new leader may not have applied the latest expected-voters yet. The exception is the first
	// node of a new cluster, which cannot establish its term without a second voter.
	if _, established := m.cfg.Host.EstablishedTerm(); !established && !m.cfg.Roster.AwaitsSecond() {
		return step{}
	}
	return nextStep(m.observe(term, members), m.cfg.ExpectedVoters())
}

func (m *Changer) observe(term uint64, members []roster.Member) []observation {
	observed := make([]observation, len(members))
	for i, member := range members {
		o := &observed[i]
		o.Member = member
		p := m.cfg.Roster.Peer(member.ID)
		if p == nil { // this node
			continue
		}
		caughtUp, missed := roster.State[trial](p).result(term)
		if report, _ := p.LastReport(); p.InContact() {
			o.candidate = caughtUp && report.WantsVote
		} else if !slices.Contains(m.cfg.Conflicts(), member.ID) { // only an operator may discard writes
			o.missed = missed
		}
	}
	return observed
}

// HasCandidate reports whether this node is the leader and could promote a learner as soon as a
// seat is vacant.
func (m *Changer) HasCandidate() bool {
	term, leads := m.cfg.Host.ElectedTerm()
	return leads && slices.ContainsFunc(m.observe(term, m.cfg.Roster.Members()), func(o observation) bool {
		return !o.Voter && o.candidate
	})
}

// expectedVoters returns 0 until this leader has applied the entries of earlier terms, which may
// change the setting.
func (m *Changer) expectedVoters() int {
	if _, ok := m.cfg.Host.EstablishedTerm(); !ok {
		return 0
	}
	return m.cfg.ExpectedVoters()
}

// HasVacancy reports whether this node is the leader and the cluster has fewer voters than
// expected, counting those that are about to be promoted.
func (m *Changer) HasVacancy() bool {
	vacancies := m.expectedVoters()
	for _, member := range m.cfg.Roster.Members() {
		if member.Voter {
			vacancies--
		} else if p := m.cfg.Roster.Peer(member.ID); p != nil && p.InContact() {
			if report, _ := p.LastReport(); report.WantsVote {
				vacancies--
			}
		}
	}
	return vacancies > 0
}
