package transport

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/host"
	"github.com/holdfast/holdfast/internal/consensus/peernet"
	"github.com/holdfast/holdfast/internal/consensus/roster"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// A follower does not answer heartbeats while it writes an entry to disk. If all followers are busy
// for longer than an election timeout, as can happen with a large entry, the Raft leader considers
// them lost and steps down. That gains nothing, because the next leader needs the same nodes and
// must send the same entry. So a follower that misses a heartbeat but answers later pings is
// reported to Raft as reachable.
//
// This affects only Raft's decision to step down. Leadership confirmation, commits and leases
// depend on other responses.

// busyLimit is how long a follower that answers pings may miss heartbeats without applying any
// entries. It equals Raft's RPC timeout. Applying an entry restarts the period, because followers
// may spend much longer catching up after a full cluster restart.
const busyLimit = peernet.RPCTimeout

type heartbeat struct {
	term uint64
	done chan struct{} // closed once resp and err are set
	resp raft.AppendEntriesResponse
	err  error

	// mu guards the fields below. Raft briefly runs two heartbeat goroutines for a peer that is
	// removed and then added again.
	mu           sync.Mutex
	lastProgress time.Duration // when the first heartbeat was missed or the peer last made progress
	applied      uint64        // the peer's applied index at its last ping
}

// excuses reports whether a peer at the given applied index should still count as reachable
// although it has not answered the heartbeat. A long request counts as progress, because it
// blocks the peer's Raft loop once the state machine's queue is full.
func (h *heartbeat) excuses(now time.Duration, applied uint64, busy bool) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if applied > h.applied || busy {
		h.applied, h.lastProgress = applied, now
	}
	return now-h.lastProgress < busyLimit
}

// heartbeat sends a heartbeat unless one is in flight. It returns when the heartbeat completes, or
// when the peer answers a ping sent during the call.
func (t *Transport) heartbeat(p *roster.Peer, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	earlier := followerOf(p).heartbeat.Load()
	start, h := t.Host.Clock.Boot(), t.inFlightHeartbeat(p, target, args)
	tick := t.Host.ElectionTimeout / 8
	// Even a busy peer usually responds before this timer fires, so no extra ping is needed.
	late := time.NewTimer(3 * tick)
	defer late.Stop()
	for {
		select {
		case <-h.done:
			if h.err != nil && h == earlier {
				// The heartbeat that an earlier call sent to this busy peer has timed out.
				// Returning the error would make Raft back off, and the delay until the next call
				// could exceed Raft's leader lease timeout.
				h = t.inFlightHeartbeat(p, target, args)
				continue
			}
			*resp = h.resp
			return h.err
		case <-t.Host.Ctx.Done():
			return host.ErrStopped
		case <-late.C:
			rep, sent := p.LastReport()
			responded := sent > start && rep.Term == args.Term
			if responded && h.excuses(clock.Mono(), rep.Applied, rep.Busy) {
				*resp = raft.AppendEntriesResponse{} // not a success, so it confirms nothing
				return nil
			}
			t.Prober.Ping(p)
			late.Reset(tick)
		}
	}
}

func (t *Transport) inFlightHeartbeat(p *roster.Peer, target raft.ServerAddress, args *raft.AppendEntriesRequest) *heartbeat {
	next := &heartbeat{term: args.Term, lastProgress: clock.Mono(), done: make(chan struct{})}
	if last := followerOf(p).heartbeat.Load(); last != nil && last.term == args.Term {
		select {
		case <-last.done:
			if last.err != nil {
				last.mu.Lock()
				next.lastProgress, next.applied = last.lastProgress, last.applied
				last.mu.Unlock()
			}
		default:
			return last
		}
	}
	followerOf(p).heartbeat.Store(next)
	request := *args
	go func() { // exits when the request completes or times out
		defer close(next.done)
		if next.err = t.send(p, target, &request, &next.resp); next.err == nil {
			followerOf(p).heartbeatOK.Broadcast()
		}
	}()
	return next
}
