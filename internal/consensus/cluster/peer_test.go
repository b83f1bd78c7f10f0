package cluster

import (
	"testing"

	"github.com/hashicorp/raft"
)

// Acknowledgments from an earlier term never appear in a view, even if no view was built during the
// terms in between.
func TestAcksAreResetWithTheTerm(t *testing.T) {
	p := &peer{id: "n2"}
	n, _ := idleNode(t)
	p.link = n.probes.newLink(p)
	n.roster.peers.Store(&peerSet{byID: map[string]*peer{"n2": p}, list: []*peer{p}})
	acked := func(term uint64, leads bool) uint64 {
		return n.views.peers(&View{Term: term, Local: LocalView{RaftLeader: leads}}, 0)[0].Acked
	}
	p.matched(&raft.AppendEntriesRequest{Term: 1, PrevLogEntry: 100})
	if got := acked(1, true); got != 100 {
		t.Errorf("in the same term: %d", got)
	}
	if got := acked(3, true); got != 0 {
		t.Errorf("in a later term: %d", got)
	}
	p.matched(&raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 50})
	if got := acked(3, false); got != 0 {
		t.Errorf("as a follower: %d", got)
	}
	if got := acked(5, true); got != 0 {
		t.Errorf("after another leader: %d", got)
	}
}

// The commit index is sent to a follower only once and is capped at the last index that the
// follower has acknowledged in this term.
func TestCommitIsSentUpToAckedIndex(t *testing.T) {
	p := &peer{id: "n2"}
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
