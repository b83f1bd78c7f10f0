package cluster

import (
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// leadership tracks whether this node is the leader. It is safe for concurrent use.
type leadership struct {
	host        *host
	raft        atomic.Pointer[raft.Raft] // nil until Raft starts
	highestTerm atomic.Uint64             // highest term seen on any peer
	stalled     atomic.Bool               // a log append is hung
	// steppedDown is the last term in which this node stepped down; see delivery.go.
	steppedDown atomic.Uint64

	reloading sync.Mutex // serializes reconfigure
}

// reconfigure changes Raft's reloadable configuration. It does nothing before Raft starts.
func (l *leadership) reconfigure(change func(c *raft.ReloadableConfig)) {
	r := l.raftNode()
	if r == nil {
		return
	}
	l.reloading.Lock()
	defer l.reloading.Unlock()
	c := r.ReloadableConfig()
	change(&c)
	if err := r.ReloadConfig(c); err != nil {
		l.host.log.Warn("failed to reload Raft configuration", "err", err)
	}
}

// raftNode returns the Raft instance, or nil before it starts.
func (l *leadership) raftNode() *raft.Raft { return l.raft.Load() }

// isRaftLeader reports whether Raft is in the leader state. The result is exact if the caller is
// Raft's main loop, because only that loop changes the state.
func (l *leadership) isRaftLeader() bool {
	r := l.raftNode()
	return r != nil && r.State() == raft.Leader
}

// electedTerm returns the current term and whether this node is its Raft leader.
func (l *leadership) electedTerm() (uint64, bool) {
	r := l.raftNode()
	if r == nil {
		return 0, false
	}
	// Terms never decrease, so if the term is unchanged, the state was read in that term.
	term := r.CurrentTerm()
	return term, r.State() == raft.Leader && r.CurrentTerm() == term
}

// establishedTerm returns the current term and whether this node is the established leader of that
// term and has seen no sign of losing that role.
func (l *leadership) establishedTerm() (uint64, bool) {
	term, elected := l.electedTerm()
	return term, elected && l.host.cfg.Source.Established() == term && l.highestTerm.Load() <= term && !l.stalled.Load() && l.steppedDown.Load() != term
}

// observeTerm records a peer's term. A higher term ends this node's leadership immediately, before
// Raft learns of it.
func (l *leadership) observeTerm(term uint64) {
	for {
		old := l.highestTerm.Load()
		if term <= old {
			return
		}
		if l.highestTerm.CompareAndSwap(old, term) {
			l.host.refreshView()
			return
		}
	}
}
