package cluster

import (
	"sync/atomic"
	"time"
)

// visibility delays the announcement of the new master after a handover until the old master's
// clients are ready. In the meantime, the other nodes keep reporting the old master, as long as its
// last confirmation is within the contact window.
type visibility struct {
	concealedUntil atomic.Int64  // clock.Boot before which this node is not reported as master
	visibleTerm    atomic.Uint64 // the term for which this node is still reported as master, or 0
}

func (m *visibility) conceals(now time.Duration) bool { return int64(now) < m.concealedUntil.Load() }

// Conceal(true) prevents this node from being reported as master until Conceal(false) is called or
// two election timeouts have passed. The node may still become master and serve clients.
func (n *Node) Conceal(on bool) {
	var until time.Duration
	if on {
		until = n.cfg.Clock.Boot() + n.contactWindow()
	}
	n.visibility.concealedUntil.Store(int64(until))
	n.refreshView()
}

// StayVisible makes other nodes continue to report this leader as master after it loses leadership,
// until EndStayVisible is called or its last confirmation is two election timeouts old.
func (n *Node) StayVisible() { n.visibility.visibleTerm.Store(n.View().Term) }

// EndStayVisible cancels StayVisible.
func (n *Node) EndStayVisible() { n.visibility.visibleTerm.Store(0) }
