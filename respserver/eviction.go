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
	// smallRequest is what every client may hold, whatever others do: commands that authenticate or
	// ask for the master fit.
	smallRequest = 2 << 10
	// freedShare is the part of the budget for requests that is freed at once, and evictedAtOnce
	// the number of connections that make room at once, so that the clients are not looked through
	// for each one that comes.
	freedShare, evictedAtOnce = 16, 16
	// alarmPause is how often, in ticks, the log warns of the same thing.
	alarmPause = int64(time.Minute / clientconn.TickPeriod)
)

// alarm limits a warning, or something else that costs much, that clients can cause.
type alarm struct{ last atomic.Int64 } // the tick of the last one, 0 for none

// due reports whether to warn now.
func (a *alarm) due(tick int64) bool {
	last := a.last.Load()
	return (last == 0 || tick-last >= alarmPause) && a.last.CompareAndSwap(last, tick)
}

// bounds is what a server knows of all its clients together.
type bounds struct {
	requests atomic.Int64 // memory of what they have sent and was not carried out
	freeing  sync.Mutex   // held by freeRequests and evictStalled

	http, memory, unread, crowded, patterns alarm
	purge                                   alarm // for MEMORY PURGE
}

// freeRequests closes clients until requests take a little less memory than they may: first those
// that have not given the password, then those that hold most. Clients that hold less than half of
// the average stay.
func (s *Server) freeRequests() {
	s.bounds.freeing.Lock()
	defer s.bounds.freeing.Unlock()
	total := s.bounds.requests.Load()
	excess := total - s.cfg.RequestBudget
	if excess <= 0 {
		return // another connection was quicker
	}
	excess += s.cfg.RequestBudget / freedShare
	all := s.clients()
	small := total / int64(2*len(all)+1) // half of the average
	chosen := inOrder(all, func(c *client) (rank int64, may bool) {
		size := c.in.requests.Load()
		if !c.card.authorized.Load() {
			return -size - total, size > small // before all others
		}
		return -size, size > small
	})
	for _, c := range chosen {
		if excess <= 0 {
			break
		}
		excess += c.client.in.requests.Set(0)
		c.client.life.closeAfterReply()
		s.stats.evicted.Add(1)
	}
	if s.bounds.memory.due(s.tick.Load()) {
		s.cfg.Log.Warn("closing clients: their unfinished commands take too much memory", "bytes", total)
	}
}

// evictStalled closes clients that do not read their replies until the memory that the rest hold is
// within the budget. Clients that have not read for a second go first, and among equals those that
// hold the most. Clients that are reading may hold three times the budget. The last client always
// stays, so that a single reply of any size can be delivered.
func (s *Server) evictStalled() {
	const readingFactor, idleRank = 3, -1 << 60
	s.bounds.freeing.Lock()
	defer s.bounds.freeing.Unlock()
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
		stalled[0].client.life.close()
		s.stats.evicted.Add(1)
		if s.bounds.unread.due(s.tick.Load()) {
			s.cfg.Log.Warn("closing clients: their unread replies use too much memory", "budget", s.cfg.PendingBudget)
		}
	}
}

// makeRoom closes some connections in favour of a new one, those that have been idle for longest,
// and reports whether there were any. They are those of clients that have not given the password;
// on a Sentinel port without a password, those of clients that are not subscribed.
func (s *Server) makeRoom() bool {
	open := s.cfg.Sentinel && open(s.users())
	idle := inOrder(s.clients(), func(c *client) (rank int64, may bool) {
		return c.life.since.Load(), !c.card.authorized.Load() || open && !c.card.subscribed()
	})
	chosen := idle[:min(len(idle), evictedAtOnce)]
	for _, c := range chosen {
		c.client.life.close()
		s.forget(c.client)
		s.stats.evicted.Add(1)
	}
	if s.bounds.crowded.due(s.tick.Load()) {
		s.cfg.Log.Warn("there are as many clients as maxclients allows", "closed", len(chosen))
	}
	return len(chosen) > 0
}

// candidate is a client that may be closed.
type candidate struct {
	client *client
	rank   int64
}

// inOrder returns the clients that may be closed, the lowest rank first. Those whose commands are
// being carried out may not: they give their memory back soon. Nothing is under way for those whose
// login has failed.
func inOrder(all []*client, judge func(c *client) (rank int64, may bool)) []candidate {
	var list []candidate
	for _, c := range all {
		if rank, may := judge(c); may && (!c.life.is(stateBusy) || c.card.delayed.Load()) {
			list = append(list, candidate{c, rank})
		}
	}
	slices.SortFunc(list, byRank)
	return list
}

func byRank(a, b candidate) int { return cmp.Compare(a.rank, b.rank) }
