package cluster

import (
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// leadership is whether this node leads. It is safe for concurrent use.
type leadership struct {
	host    *host
	raft    atomic.Pointer[raft.Raft] // nil until the cluster is formed
	highest atomic.Uint64             // term that any other node was seen in
	stalled atomic.Bool               // an append to the log hangs
	gaveUp  atomic.Uint64             // the last term whose leadership this node has given up, see delivery

	reloading sync.Mutex // serializes reconfigure
}

// reconfigure changes raft's reloadable configuration. It does nothing before raft runs.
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
		l.host.log.Warn("cannot change raft's configuration", "err", err)
	}
}

// raftNode is raft, or nil until the cluster is formed.
func (l *leadership) raftNode() *raft.Raft { return l.raft.Load() }

// leads reports whether raft takes this node for the leader. On raft's main loop that is exact,
// because only that loop changes it.
func (l *leadership) leads() bool {
	r := l.raftNode()
	return r != nil && r.State() == raft.Leader
}

// electedIn is the term this node is in, and whether raft leads it.
func (l *leadership) electedIn() (uint64, bool) {
	r := l.raftNode()
	if r == nil {
		return 0, false
	}
	// The term never goes down. If it is the same before and after, this node leads in it.
	term := r.CurrentTerm()
	return term, r.State() == raft.Leader && r.CurrentTerm() == term
}

// leading is the term in which this node is the established leader. It reports false if it is not,
// or if anything speaks against it.
func (l *leadership) leading() (uint64, bool) {
	term, elected := l.electedIn()
	return term, elected && l.host.cfg.Source.Established() == term && l.highest.Load() <= term && !l.stalled.Load() && l.gaveUp.Load() != term
}

// sawTerm records a term that another node is in. If it is higher than this node's, this node stops
// leading at once, before raft hears of it.
func (l *leadership) sawTerm(term uint64) {
	for {
		old := l.highest.Load()
		if term <= old {
			return
		}
		if l.highest.CompareAndSwap(old, term) {
			l.host.look()
			return
		}
	}
}
