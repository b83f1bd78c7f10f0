package transport

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/roster"
	"github.com/holdfast/holdfast/internal/sys/wake"
)

// follower is what this node has learned about a peer from the appends that it sent as the leader.
// It is safe for concurrent use.
type follower struct {
	lastEntries atomic.Int64              // when entries were last sent to the peer (clock.Mono)
	heartbeat   atomic.Pointer[heartbeat] // the last heartbeat sent, or nil
	heartbeatOK wake.Signal               // broadcast when a heartbeat reaches the peer
	disk        diskComparison

	mu struct {
		sync.Mutex
		success       termEvent                 // last successful Raft RPC
		matchedAppend raft.AppendEntriesRequest // an empty append that follows all acknowledged entries
		undelivered   termEvent                 // first undelivered append since the last delivered one
	}
}

func followerOf(p *roster.Peer) *follower { return roster.State[follower](p) }

// matched records that the peer accepted an append, so its log matches this node's up to the last
// entry of that append.
func (f *follower) matched(a *raft.AppendEntriesRequest) {
	next := *a
	if n := len(a.Entries); n > 0 {
		next.PrevLogEntry, next.PrevLogTerm = a.Entries[n-1].Index, a.Entries[n-1].Term
	}
	next.Entries = nil
	f.mu.Lock()
	defer f.mu.Unlock()
	last := &f.mu.matchedAppend
	if next.Term < last.Term {
		return
	}
	if next.Term == last.Term {
		next.LeaderCommitIndex = max(next.LeaderCommitIndex, last.LeaderCommitIndex)
		if next.PrevLogEntry < last.PrevLogEntry {
			next.PrevLogEntry, next.PrevLogTerm = last.PrevLogEntry, last.PrevLogTerm
		}
	}
	*last = next
}

// Acked returns the last index that p acknowledged to this node in the given term. Entries
// acknowledged in earlier terms may since have been truncated.
func Acked(p *roster.Peer, term uint64) uint64 {
	f := followerOf(p)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.mu.matchedAppend.Term != term {
		return 0
	}
	return f.mu.matchedAppend.PrevLogEntry
}

// commitUpdate returns an empty append that carries the commit index, and reports whether the peer
// needs it.
func (f *follower) commitUpdate(commit uint64) (a raft.AppendEntriesRequest, needed bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	a = f.mu.matchedAppend
	a.LeaderCommitIndex = min(commit, a.PrevLogEntry)
	return a, a.LeaderCommitIndex > f.mu.matchedAppend.LeaderCommitIndex
}

// termEvent is the time of an event in a term that this node leads.
type termEvent struct {
	term uint64
	sent time.Duration // clock.Mono
}

// recordSuccess records a successful Raft RPC that this node sent as the given term's leader.
func (f *follower) recordSuccess(term uint64, sent time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if last := f.mu.success; term > last.term || term == last.term && sent > last.sent {
		f.mu.success = termEvent{term, sent}
	}
}

// lastSuccess returns when the given term's last successful RPC was sent (clock.Mono), or 0.
func (f *follower) lastSuccess(term uint64) time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.mu.success.term != term {
		return 0
	}
	return f.mu.success.sent
}

func (f *follower) recordDelivery(arrived bool, term uint64, now time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case arrived:
		f.mu.undelivered = termEvent{}
	case f.mu.undelivered.term != term:
		f.mu.undelivered = termEvent{term, now}
	}
}

// undeliveredFor returns how long entries sent in the given term have been failing to arrive.
func (f *follower) undeliveredFor(term uint64, now time.Duration) time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.mu.undelivered.term != term {
		return 0
	}
	return now - f.mu.undelivered.sent
}
