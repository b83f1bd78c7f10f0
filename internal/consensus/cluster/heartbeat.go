package cluster

import (
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/sys/clock"
)

// A follower answers no heartbeat while its disk writes an entry. If that takes all followers longer
// than an election timeout at the same time, as a large entry does, raft takes them for lost and gives
// up the leadership. Nothing is won by that: the next leader needs the same nodes, and first has to
// send them the same entry. So raft is told that a follower is there, too, if it does not answer a
// heartbeat, but later pings.
//
// Only raft's decision to give up the leadership follows from that. Whether this node still is the
// master, what is committed and how long a lease lasts depends on other answers.

// busyLimit is how long a follower may answer pings only, and apply nothing. raft waits as long for an
// answer. After a restart of all nodes followers may apply entries for much longer.
const busyLimit = rpcTimeout

// heartbeat is one that was sent to a peer.
type heartbeat struct {
	term uint64
	done chan struct{} // closed when it has ended; then resp and err are set
	resp raft.AppendEntriesResponse
	err  error

	// For raft's goroutine that sends heartbeats:
	since   time.Duration // clock.Mono when the first one was sent that was not answered, or of the last progress
	applied uint64        // index that the peer had reached at its last ping
}

// patience reports whether a peer need not have answered yet that has applied the log up to an index.
// A running script counts as progress: it blocks the peer's raft loop once the queue of its state
// machine is full.
func (h *heartbeat) patience(now time.Duration, applied uint64, script bool) bool {
	if applied > h.applied || script {
		h.applied, h.since = applied, now
	}
	return now-h.since < busyLimit
}

// heartbeat sends a heartbeat, unless the last one is still under way. It returns when that has ended,
// or when the peer has answered a ping that was sent after the call began.
func (t *transport) heartbeat(p *peer, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	began, h := t.host.cfg.Clock.Boot(), t.underWay(p, target, args)
	tick := t.host.cfg.ElectionTimeout / 8
	late := time.NewTimer(3 * tick) // on a busy node most answers come before that, and need no pings
	defer late.Stop()
	for {
		select {
		case <-h.done:
			*resp = h.resp
			return h.err
		case <-t.host.ctx.Done():
			return errClosed
		case <-late.C:
			rep, asked := p.last()
			answered := asked > began && rep.term == args.Term
			if answered && h.patience(clock.Mono(), rep.applied, rep.script) {
				*resp = raft.AppendEntriesResponse{} // it confirms nothing
				return nil
			}
			p.link.ping(t.host.cfg.Clock.Boot())
			late.Reset(tick)
		}
	}
}

// underWay is the heartbeat to a peer that is under way. If there is none one is sent.
func (t *transport) underWay(p *peer, target raft.ServerAddress, args *raft.AppendEntriesRequest) *heartbeat {
	next := &heartbeat{term: args.Term, since: clock.Mono(), done: make(chan struct{})}
	if last := p.heartbeat.Load(); last != nil && last.term == args.Term {
		select {
		case <-last.done:
			if last.err != nil {
				next.since, next.applied = last.since, last.applied
			}
		default:
			return last
		}
	}
	p.heartbeat.Store(next)
	request := *args
	go func() { // ends with the request, whose time is limited
		defer close(next.done)
		if next.err = t.send(p, target, &request, &next.resp); next.err == nil {
			p.beats.Broadcast()
		}
	}()
	return next
}
