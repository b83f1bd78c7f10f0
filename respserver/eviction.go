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

	http, memory, unread, maxClients, patterns rateLimiter
	purge                                      rateLimiter // for MEMORY PURGE
}

// evictForRequests disconnects clients until request memory is somewhat below the budget.
// Unauthenticated clients are evicted first, then those that use the most memory. Clients that use
// less than half the average are spared.
func (s *Server) evictForRequests() {
	s.limits.evicting.Lock()
	defer s.limits.evicting.Unlock()
	total := s.limits.requests.Load()
	excess := total - s.cfg.RequestBudget
	if excess <= 0 {
		return // another connection already freed enough
	}
	excess += s.cfg.RequestBudget / freedFraction
	all := s.clients()
	small := total / int64(2*len(all)+1)
	chosen := rankCandidates(all, func(c *client) (rank int64, may bool) {
		size := c.in.requests.Load()
		if !c.info.authorized.Load() {
			return -size - total, size > small // evict unauthenticated clients first
		}
		return -size, size > small
	})
	for _, c := range chosen {
		if excess <= 0 {
			break
		}
		excess += c.client.in.requests.Set(0)
		c.client.lc.closeAfterReply()
		s.stats.evicted.Add(1)
	}
	if s.limits.memory.allow(s.tick.Load()) {
		s.cfg.Log.Warn("closing clients: pending requests exceed the memory budget", "bytes", total)
	}
}

// evictStalled disconnects stalled clients until the remaining ones fit within the budget. Clients
// that have read nothing for a second go first, starting with the one that uses the most memory.
// Clients that are still reading are allowed a combined total of three times the budget. The last
// stalled client is always spared so that a single reply of any size can be delivered.
func (s *Server) evictStalled() {
	const readingFactor, idleRank = 3, -1 << 60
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
			budget *= readingFactor
		}
		if s.outputs.Stalled() <= budget {
			return
		}
		stalled[0].client.out.ReleaseStalled()
		stalled[0].client.lc.close()
		s.stats.evicted.Add(1)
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
	idle := rankCandidates(s.clients(), func(c *client) (rank int64, may bool) {
		return c.lc.lastActive.Load(), !c.info.authorized.Load() || open && !c.info.subscribed()
	})
	chosen := idle[:min(len(idle), evictBatch)]
	for _, c := range chosen {
		c.client.lc.close()
		s.unregister(c.client)
		s.stats.evicted.Add(1)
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

// rankCandidates returns the eligible clients, lowest rank first. It skips clients that are
// executing commands, because they will soon release their memory. Clients that are being delayed
// after a failed login remain eligible.
func rankCandidates(all []*client, rankOf func(c *client) (rank int64, may bool)) []candidate {
	var list []candidate
	for _, c := range all {
		if rank, may := rankOf(c); may && (!c.lc.is(stateBusy) || c.info.authDelayed.Load()) {
			list = append(list, candidate{c, rank})
		}
	}
	slices.SortFunc(list, byRank)
	return list
}

func byRank(a, b candidate) int { return cmp.Compare(a.rank, b.rank) }
