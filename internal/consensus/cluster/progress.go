package cluster

import (
	"math/bits"
	"time"

	"github.com/hashicorp/raft"
)

// A node gets a vote when it follows the log, that is, when committed entries reach its disk within
// an election timeout (Ongaro, Consensus: Bridging Theory and Practice, 4.2.1). The leader checks
// that at every beat, three times in an election timeout. Under load every node falls behind for a
// moment now and then. So a node counts as following if it is up to date now and was so at three
// quarters of the last trialBeats.
const (
	lagBeats   = 3  // an election timeout
	trialBeats = 24 // 2 s with the default election timeout
)

// progress says at which of the last beats a peer was up to date. The newest beat is the lowest
// bit.
type progress uint32

// next is progress one beat later.
func (p progress) next(follows bool) progress {
	p <<= 1
	if follows {
		p |= 1
	}
	return p
}

// follows reports whether the peer follows the log.
func (p progress) follows() bool {
	return p&1 == 1 && bits.OnesCount32(uint32(p)&(1<<trialBeats-1)) >= trialBeats*3/4
}

// goals are the commit indexes of the last beats, the oldest first.
type goals [lagBeats]uint64

// push adds the present index and returns the one that it pushes out.
func (g *goals) push(index uint64) (oldest uint64) {
	oldest = g[0]
	copy(g[:], g[1:])
	g[lagBeats-1] = index
	return oldest
}

// watchProgress records which peers are up to date: those that have acknowledged what was committed
// an election timeout ago. It is called at every beat.
func (m *Membership) watchProgress(r *raft.Raft, now time.Duration) {
	goal := m.goals.push(r.CommitIndex())
	term, leads := m.leader.electedIn()
	for _, p := range m.roster.others() {
		p.tried(term, goal, leads && p.contact(now, m.host.window()))
	}
}

// tried records whether the peer has acknowledged the log of this node, the leader of term, up to
// goal. The trial begins again in a new term, because entries of an earlier leader's log may have
// been cut off.
func (p *peer) tried(term, goal uint64, contact bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.trial != term {
		p.mu.trial, p.mu.progress = term, 0
	}
	has := p.mu.agreed.Term == term && p.mu.agreed.PrevLogEntry >= goal
	p.mu.progress = p.mu.progress.next(contact && goal > 0 && has)
}

// follows reports whether the peer may have a vote.
func (p *peer) follows() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.progress.follows()
}
