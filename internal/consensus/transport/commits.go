package transport

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/host"
	"github.com/holdfast/holdfast/internal/consensus/roster"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/sys/wake"
)

// Raft sends the commit index to followers with the next entry, or in an empty append after
// CommitTimeout, so the last write in a series would be slow to become visible on replicas. The
// leader therefore sends that empty append immediately if no entry follows.

// entryWait is how long a busy leader waits for another entry before sending an empty append. If an
// entry arrives in time, it carries the commit index, which saves a message.
const entryWait = 3 * time.Millisecond

// commitNotifier decides when to send the commit index to followers. It is safe for concurrent use.
type commitNotifier struct {
	signal   wake.Signal // broadcast when the commit index must be sent
	timer    *time.Timer
	last     atomic.Int64 // time of the last commit (clock.Mono)
	isolated atomic.Bool  // the log had been idle for entryWait before the last entry
}

func newCommitNotifier() *commitNotifier {
	c := &commitNotifier{}
	c.timer = time.AfterFunc(time.Hour, c.signal.Broadcast)
	c.timer.Stop()
	return c
}

// advanced records a commit, given how long ago the entry was appended.
func (c *commitNotifier) advanced(took time.Duration) {
	now := clock.Mono()
	previous := time.Duration(c.last.Swap(int64(now)))
	c.isolated.Store(now-took-previous > entryWait)
	c.notify()
}

// notify schedules an empty append that carries the commit index. The append is skipped if an entry
// follows soon.
func (c *commitNotifier) notify() {
	if c.isolated.Load() {
		c.signal.Broadcast()
		return
	}
	c.timer.Reset(entryWait)
}

// committedFSM detects commits. It relies on Raft applying each entry as soon as it is committed.
type committedFSM struct {
	raft.FSM
	host    *host.Host
	commits *commitNotifier
}

// WatchCommits returns a state machine that wraps fsm and tells the transport about commits.
func (t *Transport) WatchCommits(fsm raft.FSM) raft.FSM { return committedFSM{fsm, t.Host, t.commits} }

// Apply notifies the followers first, so that they apply the entry in parallel with the leader.
func (f committedFSM) Apply(l *raft.Log) any {
	if f.host.IsRaftLeader() {
		f.commits.advanced(clock.Since(l.AppendedAt))
	}
	return f.FSM.Apply(l)
}

// SendCommits keeps p informed of the commit index until ctx is done.
func (t *Transport) SendCommits(ctx context.Context, p *roster.Peer) {
	for {
		signaled := t.commits.signal.Next()
		t.sendCommit(p)
		if !wake.Wait(ctx, signaled) {
			return
		}
	}
}

// sendCommit sends the commit index to p if p has entries that it does not yet know are committed.
// If sending fails, Raft's next append carries the index.
func (t *Transport) sendCommit(p *roster.Peer) {
	commit := t.Host.Raft().CommitIndex()
	if commit < t.Host.Raft().LastIndex() {
		return // a later entry carries the index, or triggers another notification when it commits
	}

	args, needed := followerOf(p).commitUpdate(commit)
	// Read the term only after reading the commit index. If this node is still the leader in the
	// append's term, the index refers to this node's log and not to another leader's.
	term, leads := t.Host.ElectedTerm()
	if !needed || !leads || args.Term != term || t.checkMaySend(p) != nil {
		return
	}
	var resp raft.AppendEntriesResponse
	err := t.NetworkTransport.AppendEntries(raft.ServerID(p.ID), raft.ServerAddress(p.ID), &args, &resp)
	if err == nil && resp.Success {
		followerOf(p).matched(&args)
		p.RecordStored(args.LeaderCommitIndex)
	}
}

func (t *Transport) appendSucceeded(p *roster.Peer, args *raft.AppendEntriesRequest) {
	r := t.Host.Raft()
	if r == nil || r.CurrentTerm() != args.Term {
		return
	}
	followerOf(p).matched(args)
	p.RecordStored(args.LeaderCommitIndex) // fillAppend has capped it at the last entry
	if n := len(args.Entries); n > 0 && r.CommitIndex() >= args.Entries[n-1].Index {
		t.commits.notify() // the entry was committed without this peer
	}
}
