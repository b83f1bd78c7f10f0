package cluster

import (
	"math/bits"
	"time"

	"github.com/hashicorp/raft"
)

// A node may be promoted once it keeps up with the log, meaning that committed entries reach its
// disk within an election timeout (Raft thesis, section 4.2.1). The leader samples this at every
// ping interval, three times per election timeout. Every node lags occasionally under load, so a
// node qualifies if it is up to date in the latest sample and in three quarters of the last
// trialSamples samples.
const (
	lagSamples   = 3  // samples per election timeout
	trialSamples = 24 // 2 s with the default election timeout
)

// progress is a bitmap of the samples in which a peer was up to date. Bit 0 is the newest.
type progress uint32

func (p progress) next(upToDate bool) progress {
	p <<= 1
	if upToDate {
		p |= 1
	}
	return p
}

func (p progress) caughtUp() bool {
	return p&1 == 1 && bits.OnesCount32(uint32(p)&(1<<trialSamples-1)) >= trialSamples*3/4
}

// commitHistory holds the commit index at each of the most recent samples, oldest first.
type commitHistory [lagSamples]uint64

func (g *commitHistory) push(index uint64) (oldest uint64) {
	oldest = g[0]
	copy(g[:], g[1:])
	g[lagSamples-1] = index
	return oldest
}

// watchProgress records which peers have acknowledged every entry that was committed as of one
// election timeout ago. It is called once per ping interval.
func (m *Membership) watchProgress(r *raft.Raft, now time.Duration) {
	goal := m.commitHistory.push(r.CommitIndex())
	term, leads := m.leader.electedTerm()
	for _, p := range m.roster.others() {
		p.sampleProgress(term, goal, leads && p.inContact(now, m.host.contactWindow()))
	}
}

// sampleProgress records whether the peer has acknowledged this leader's log up to the goal index.
// Sampling restarts in each term, because entries from an earlier leader may have been truncated.
func (p *peer) sampleProgress(term, goal uint64, contact bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.progressTerm != term {
		p.mu.progressTerm, p.mu.progress = term, 0
	}
	has := p.mu.matchedAppend.Term == term && p.mu.matchedAppend.PrevLogEntry >= goal
	p.mu.progress = p.mu.progress.next(contact && goal > 0 && has)
}

func (p *peer) caughtUp() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.progress.caughtUp()
}
