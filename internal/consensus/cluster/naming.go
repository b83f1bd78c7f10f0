package cluster

import (
	"sync/atomic"
	"time"
)

// naming delays the moment in which other nodes name a new master after a planned change,
// until the clients of the old one are ready for it. Meanwhile they go on naming the old
// one. They may do so while its last confirmation is not older than a window.
type naming struct {
	concealedUntil atomic.Int64  // clock.Boot, ns: this node is not named as master before
	keptTerm       atomic.Uint64 // the term in which this node led, while it is still named
}

func (m *naming) conceals(now time.Duration) bool { return int64(now) < m.concealedUntil.Load() }

// Conceal keeps this node from being named as master until it is called with false, but for no
// longer than two election timeouts. The node may become master and serve clients meanwhile.
func (n *Node) Conceal(on bool) {
	var until time.Duration
	if on {
		until = n.cfg.Clock.Boot() + n.window()
	}
	n.naming.concealedUntil.Store(int64(until))
	n.look()
}

// KeepNamed has other nodes go on naming this node, the leader, after it has ceased to lead.
// That ends with EndNamed, or when its last confirmation is two election timeouts old.
func (n *Node) KeepNamed() { n.naming.keptTerm.Store(n.View().Term) }

// EndNamed ends what KeepNamed began.
func (n *Node) EndNamed() { n.naming.keptTerm.Store(0) }
