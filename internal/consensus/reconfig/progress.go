package reconfig

import (
	"math/bits"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/probe"
	"github.com/holdfast/holdfast/internal/consensus/roster"
)

// A node may be promoted once it keeps up with the log, meaning that committed entries reach its
// disk within an election timeout (Raft thesis, section 4.2.1). The leader samples this at every
// ping interval, three times per election timeout. Every node lags occasionally under load, so a
// node qualifies if it is up to date in the latest sample and in three quarters of the last
// trialSamples samples.
const (
	lagSamples   = 3  // samples per election timeout
	trialSamples = 24 // 2 s with the default election timeout
	// deadSamples is how long a voter must be unreachable to count as dead: 20 s with the default
	// election timeout. Counting samples disregards any time that the leader itself was paused.
	deadSamples = 240
)

// commitHistory holds the commit index at each of the most recent samples, oldest first.
type commitHistory [lagSamples]uint64

func (g *commitHistory) push(index uint64) (oldest uint64) {
	oldest = g[0]
	copy(g[:], g[1:])
	g[lagSamples-1] = index
	return oldest
}

// WatchProgress records which peers are reachable and have acknowledged every entry that was
// committed as of one election timeout ago. It is called once per ping interval.
func (m *Changer) WatchProgress(r *raft.Raft) {
	goal := m.commitHistory.push(r.CommitIndex())
	term, leads := m.cfg.Host.ElectedTerm()
	if !leads {
		return
	}
	for _, p := range m.cfg.Roster.Others() {
		running := p.InContact() || probe.Starting(p) // loading a snapshot can outlast deadSamples
		roster.State[trial](p).sample(term, running, p.InContact() && keepsUp(m.cfg.Acked(p, term), goal))
	}
}

// keepsUp reports whether a peer has acknowledged the goal index, which is 0 if it is not known
// yet.
func keepsUp(acked, goal uint64) bool { return goal > 0 && acked >= goal }

// trial holds a peer's progress in one term. It is safe for concurrent use.
type trial struct {
	mu       sync.Mutex
	term     uint64
	progress uint32 // bitmap of the samples in which the peer was up to date; bit 0 is the newest
	missed   int    // consecutive samples in which the peer was unreachable
}

// sample records the peer's state. Sampling restarts in each term, because entries from an earlier
// leader may have been truncated, and this node itself may have been cut off.
func (t *trial) sample(term uint64, reachable, upToDate bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.term != term {
		t.term, t.progress, t.missed = term, 0, 0
	}
	t.progress <<= 1
	if !reachable {
		t.missed++
		return
	}
	t.missed = 0
	if upToDate {
		t.progress |= 1
	}
}

// result returns whether the peer has kept up with the log in the given term, and for how many
// samples it has been unreachable.
func (t *trial) result(term uint64) (caughtUp bool, missed int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.term != term {
		return false, 0
	}
	return t.progress&1 == 1 && bits.OnesCount32(t.progress&(1<<trialSamples-1)) >= trialSamples*3/4, t.missed
}
