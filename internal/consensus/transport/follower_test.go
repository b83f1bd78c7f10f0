package transport

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/roster"
)

// The commit index is sent to a follower only once and is capped at the last index that the
// follower has acknowledged in this term.
func TestCommitIsSentUpToAckedIndex(t *testing.T) {
	var p follower
	p.matched(&raft.AppendEntriesRequest{
		Term: 2, PrevLogEntry: 6, PrevLogTerm: 1, LeaderCommitIndex: 6,
		Entries: []*raft.Log{{Index: 7, Term: 2}, {Index: 8, Term: 2}},
	})
	// A delayed response.
	p.matched(&raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 5, PrevLogTerm: 1, LeaderCommitIndex: 5})
	for _, c := range []struct{ commit, sent uint64 }{{6, 0}, {7, 7}, {9, 8}} {
		a, needed := p.commitUpdate(c.commit)
		switch {
		case needed != (c.sent > 0):
			t.Errorf("commit %d: update needed = %t", c.commit, needed)
		case needed && (a.LeaderCommitIndex != c.sent || a.PrevLogEntry != 8 || a.PrevLogTerm != 2 || a.Term != 2 || len(a.Entries) > 0):
			t.Errorf("commit %d: %+v", c.commit, a)
		case needed:
			p.matched(&a)
		}
	}
	if a, needed := p.commitUpdate(9); needed {
		t.Errorf("update was sent twice: %+v", a)
	}
}

// Acknowledgments from an earlier term do not count, because those entries may have been truncated.
func TestAcksAreResetWithTheTerm(t *testing.T) {
	p := &roster.Peer{ID: "n2"}
	followerOf(p).matched(&raft.AppendEntriesRequest{Term: 1, PrevLogEntry: 100})
	if same, later := Acked(p, 1), Acked(p, 3); same != 100 || later != 0 {
		t.Errorf("got %d in the same term and %d in a later one", same, later)
	}
	followerOf(p).matched(&raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 50})
	if same, later := Acked(p, 3), Acked(p, 5); same != 50 || later != 0 {
		t.Errorf("after another leader: got %d in the same term and %d in a later one", same, later)
	}
}
