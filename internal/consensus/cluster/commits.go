package cluster

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/sys/wake"
)

// raft sends the commit index to the followers with the next entry, or in an empty append after
// CommitTimeout. So replicas would show the last of several writes late. The leader therefore sends
// that empty append at once if no entry follows.

// entryPause is how long the leader waits for another entry before it sends an empty append, if the
// last entries came in quick succession. That entry brings the commit index too and saves a message.
const entryPause = 3 * time.Millisecond

// commits decides when the followers get the commit index. It is safe for concurrent use.
type commits struct {
	due   wake.Signal // rung when the commit index must be sent
	later *time.Timer
	last  atomic.Int64 // clock.Mono of the last entry that was committed
	alone atomic.Bool  // there was no other one shortly before
}

func newCommits() *commits {
	c := &commits{}
	c.later = time.AfterFunc(time.Hour, c.due.Broadcast)
	c.later.Stop()
	return c
}

// advanced records that this node, the leader, has committed an entry.
func (c *commits) advanced() {
	now := clock.Mono()
	c.alone.Store(now-time.Duration(c.last.Swap(int64(now))) > entryPause)
	c.notify()
}

// notify has the commit index sent, unless an entry follows soon.
func (c *commits) notify() {
	if c.alone.Load() {
		c.due.Broadcast()
		return
	}
	c.later.Reset(entryPause)
}

// committedFSM is the state machine as raft sees it. raft applies an entry when it is committed.
type committedFSM struct {
	raft.FSM
	leader  *leadership
	commits *commits
}

// Apply applies an entry. The followers can apply it at the same time.
func (f committedFSM) Apply(l *raft.Log) any {
	if f.leader.leads() {
		f.commits.advanced()
	}
	return f.FSM.Apply(l)
}

// inform sends a peer the commit index whenever it is due, until ctx ends.
func (t *transport) inform(ctx context.Context, p *peer) {
	for {
		due := t.commits.due.Next()
		t.sendCommit(p)
		select {
		case <-due:
		case <-ctx.Done():
			return
		}
	}
}

// sendCommit sends a peer the commit index, if the peer has those entries and does not know that
// they are committed. If it fails, the next append of raft brings the index.
func (t *transport) sendCommit(p *peer) {
	args, news := p.unaware(t.leader.raftNode().CommitIndex())
	// The term is read after the commit index. If this node still leads the append's term, the
	// index belongs to its own log, and not to another leader's.
	term, leads := t.leader.electedIn()
	if !news || !leads || args.Term != term || t.refuses(p) != nil {
		return
	}
	var resp raft.AppendEntriesResponse
	err := t.NetworkTransport.AppendEntries(raft.ServerID(p.id), raft.ServerAddress(p.id), &args, &resp)
	if err == nil && resp.Success {
		p.matched(&args)
	}
}

// agreed records that a peer has answered an append with success.
func (t *transport) agreed(p *peer, args *raft.AppendEntriesRequest) {
	r := t.leader.raftNode()
	if r == nil || r.CurrentTerm() != args.Term {
		return
	}
	p.matched(args)
	if n := len(args.Entries); n > 0 && r.CommitIndex() >= args.Entries[n-1].Index {
		t.commits.notify() // it was committed without this peer
	}
}
