package cluster

import (
	"math/bits"
	"time"

	"github.com/hashicorp/raft"
)

// A node may be promoted once it keeps up with the log, meaning that committed entries reach its
// disk within an election timeout (Raft thesis, section 4.2.1). The leader samples this at every
// ping interval, three times per election timeout. Any node lags occasionally under load, so it
// qualifies if it is up to date now and was in three quarters of the last trialSamples samples.
const (
	lagBeats   = 3  // one election timeout
	trialBeats = 24 // 2 s with the default election timeout
)

// progress is a bitmap of the samples in which a peer was up to date, with the newest in the lowest
// bit.
type progress uint32

func (p progress) next(follows bool) progress {
	p <<= 1
	if follows {
		p |= 1
	}
	return p
}

func (p progress) follows() bool {
	return p&1 == 1 && bits.OnesCount32(uint32(p)&(1<<trialBeats-1)) >= trialBeats*3/4
}

// commitHistory holds the commit indexes of the last samples, oldest first.
type goals [lagBeats]uint64

// push appends index and returns the evicted oldest one.
func (g *goals) push(index uint64) (oldest uint64) {
	oldest = g[0]
	copy(g[:], g[1:])
	g[lagBeats-1] = index
	return oldest
}

// watchProgress samples which peers have acknowledged everything that was committed an election
// timeout ago. It is called at every ping interval.
func (m *Membership) watchProgress(r *raft.Raft, now time.Duration) {
	goal := m.goals.push(r.CommitIndex())
	term, leads := m.leader.electedIn()
	for _, p := range m.roster.others() {
		p.tried(term, goal, leads && p.contact(now, m.host.window()))
	}
}

// sampleProgress records whether the peer has acknowledged this leader's log up to goal. Sampling
// restarts in each term, because entries from an earlier leader may have been truncated.
func (p *peer) tried(term, goal uint64, contact bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.trial != term {
		p.mu.trial, p.mu.progress = term, 0
	}
	has := p.mu.agreed.Term == term && p.mu.agreed.PrevLogEntry >= goal
	p.mu.progress = p.mu.progress.next(contact && goal > 0 && has)
}

func (p *peer) follows() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.progress.follows()
}
