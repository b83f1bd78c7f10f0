package respserver

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/frontend/clientconn"
)

const (
	// smallRequest is the request memory that any client may use regardless of the budget. It is
	// enough to authenticate or to query the master's address.
	smallRequest = 2 << 10
	// Clients are evicted in batches to avoid scanning all clients for each eviction. A memory
	// eviction frees the excess plus 1/freedFraction of the request budget. A maxclients eviction
	// closes up to evictBatch connections.
	freedFraction, evictBatch = 16, 16
	// rateLimitTicks is the minimum interval between the events that a rateLimiter allows.
	rateLimitTicks = int64(time.Minute / clientconn.TickPeriod)
)

// rateLimiter limits how often clients can trigger a warning or an expensive operation.
type rateLimiter struct{ last atomic.Int64 } // tick of the last event; 0 for none

// allow reports whether an event is allowed at the given tick and, if so, records it.
func (a *rateLimiter) allow(tick int64) bool {
	last := a.last.Load()
	return (last == 0 || tick-last >= rateLimitTicks) && a.last.CompareAndSwap(last, tick)
}

// sharedLimits holds the state of the limits that apply across all clients.
type sharedLimits struct {
	requests atomic.Int64 // total memory of unexecuted requests
	evicting sync.Mutex   // serializes evictForRequests and evictStalled

	localReplies atomic.Int64 // total memory in all localBudgets

	http, memory, unread, maxClients, patterns, inDoubt rateLimiter
	purge                                               rateLimiter // for MEMORY PURGE
}

// evictForRequests disconnects clients until request memory is somewhat below the budget, starting
// with those that use the most. Unauthenticated clients go first. Authenticated clients are evicted
// only if they exceed the budget on their own, and never if they use less than half the average.
func (s *Server) evictForRequests() {
	s.limits.evicting.Lock()
	defer s.limits.evicting.Unlock()
	budget := s.cfg.RequestBudget
	if s.limits.requests.Load() <= budget {
		return // another connection already freed enough
	}
	// Read each size once, so that the total agrees with the ranking while clients come and go.
	all := s.clients()
	var anonymous, authenticated []candidate // ranked by negated size
	var total int64
	for _, c := range all {
		size := c.in.requests.Load()
		total += size
		switch {
		case !c.info.authorized.Load():
			anonymous = append(anonymous, candidate{c, -size})
		case evictable(c):
			authenticated = append(authenticated, candidate{c, -size})
		}
	}
	if s.limits.memory.allow(s.tick.Load()) {
		s.cfg.Log.Warn("closing clients: pending requests exceed the memory budget", "bytes", total)
	}
	evict := func(list []candidate, spared int64, disconnect func(*lifecycle)) {
		slices.SortFunc(list, byRank)
		for _, c := range list {
			size := -c.rank
			if size <= spared || total <= budget-budget/freedFraction {
				return
			}
			total -= size
			c.client.in.requests.Set(0)
			disconnect(&c.client.lc)
			s.activity.Count.Evicted.Add(1)
		}
	}
	evict(anonymous, 0, (*lifecycle).close) // do not wait for replies that may never be read
	if total > budget {
		evict(authenticated, total/int64(2*len(all)+1), (*lifecycle).closeAfterReply)
	}
}

// evictStalled disconnects stalled clients until the remaining ones fit within the budget. Clients
// that have read nothing for a second go first, starting with the one that uses the most memory.
// For clients that are still reading, the combined limit rises to a quarter of the free memory if
// that is more, up to three times the budget. The last stalled client is always spared so that a
// single reply of any size can be delivered.
func (s *Server) evictStalled() {
	const readingFactor, freeShare, idleRank = 3, 4, -1 << 60
	s.limits.evicting.Lock()
	defer s.limits.evicting.Unlock()
	var stalled []candidate
	for _, c := range s.clients() {
		rank := -c.out.Stalled()
		if rank == 0 {
			continue
		}
		if s.tick.Load()-c.out.LastProgress() > clientconn.Ticks(time.Second) {
			rank += idleRank
		}
		stalled = append(stalled, candidate{c, rank})
	}
	slices.SortFunc(stalled, byRank)
	for ; len(stalled) > 1; stalled = stalled[1:] {
		budget := s.cfg.PendingBudget
		if stalled[0].rank > idleRank {
			budget = max(budget, min(readingFactor*budget, s.cfg.FreeMemory()/freeShare))
		}
		if s.outputs.Stalled() <= budget {
			return
		}
		stalled[0].client.out.ReleaseStalled()
		stalled[0].client.lc.close()
		s.activity.Count.Evicted.Add(1)
		if s.limits.unread.allow(s.tick.Load()) {
			s.cfg.Log.Warn("closing clients: unread replies exceed the memory budget", "budget", s.cfg.PendingBudget)
		}
	}
}

// evictIdle closes the longest-idle connections to make room for a new one and reports whether it
// closed any. It normally evicts only unauthenticated clients. On a passwordless Sentinel port, it
// may evict any client that has no subscriptions.
func (s *Server) evictIdle() bool {
	open := s.cfg.Sentinel && isPasswordless(s.users())
	var idle []candidate
	for _, c := range s.clients() {
		if evictable(c) && (!c.info.authorized.Load() || open && !c.info.subscribed()) {
			idle = append(idle, candidate{c, c.lc.lastActive.Load()})
		}
	}
	slices.SortFunc(idle, byRank)
	chosen := idle[:min(len(idle), evictBatch)]
	for _, c := range chosen {
		c.client.lc.close()
		s.unregister(c.client)
		s.activity.Count.Evicted.Add(1)
	}
	if s.limits.maxClients.allow(s.tick.Load()) {
		s.cfg.Log.Warn("maxclients limit reached", "closed", len(chosen))
	}
	return len(chosen) > 0
}

type candidate struct {
	client *client
	rank   int64
}

// evictable reports whether c is idle or is being delayed after a failed login. A client that is
// executing commands will soon release its memory.
func evictable(c *client) bool { return !c.lc.is(stateBusy) || c.info.authDelayed.Load() }

func byRank(a, b candidate) int { return cmp.Compare(a.rank, b.rank) }
