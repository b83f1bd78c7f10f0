package roster

import (
	"log/slog"
	"math"
	"math/bits"
	"slices"
	"testing"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/host"
	"github.com/holdfast/holdfast/internal/consensus/raftlog"
)

// Bits are unique and never equal SelfBit. A freed bit is reused only after all other bits have
// been used. If no bit is left, a node gets 0 and never counts toward a quorum.
func TestBitsAreAllocatedRoundRobin(t *testing.T) {
	var p bitAllocator
	var used uint64
	seen := map[uint64]bool{}
	for range maskBits - 1 {
		bit := p.next(used)
		if bits.OnesCount64(bit) != 1 || bit == SelfBit || seen[bit] {
			t.Fatalf("bit %x after %d others", bit, len(seen))
		}
		seen[bit] = true
	}
	if again := p.next(used); !seen[again] {
		t.Errorf("bit %x is new", again)
	}
	used = math.MaxUint64 &^ SelfBit
	if bit := p.next(used); bit != 0 {
		t.Errorf("bit %x although all are in use", bit)
	}
	if bit := p.next(used &^ 8); bit != 8 {
		t.Errorf("bit %x, want 8", bit)
	}
}

// newTestRoster returns a roster without peers for a node with the given identity.
func newTestRoster(t *testing.T, id string, i datadir.Identity) *Roster {
	t.Helper()
	log := slog.New(slog.DiscardHandler)
	store, err := datadir.OpenMemory(&datadir.Options{NodeID: id, Logger: log}, &raftlog.Config{}, func(*raftlog.Stable) error { return nil })
	if err == nil {
		err = store.Update(func(stored *datadir.Identity) { *stored = i })
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = store.Close() })
	return New(host.New(host.Config{ID: id, Log: log}), store, nil)
}

// allVoters returns the configuration at the given index in which all the given nodes vote.
func allVoters(index uint64, ids ...string) Configuration {
	s := Configuration{Index: index, Voters: ids}
	for _, id := range ids {
		s.Members = append(s.Members, Member{ID: id, Addr: id + ":1", Voter: true})
	}
	return s
}

func peerIDs(peers []*Peer) (ids []string) {
	for _, p := range peers {
		ids = append(ids, p.ID)
	}
	return ids
}

// At startup the commit index is unknown, so the roster holds the members of every configuration in
// the log. Only those in the latest one are current.
func TestCurrentPeersOmitRemovedMembers(t *testing.T) {
	joined := datadir.Identity{Stage: datadir.StageFormed, JoinIndex: 5, Peers: []datadir.Peer{{ID: "n3", Addr: "n3:1"}}}
	r := newTestRoster(t, "n1", joined)
	check := func(when string, want ...string) {
		t.Helper()
		if got := peerIDs(r.CurrentPeers()); !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", when, got, want)
		}
	}
	r.Seed()
	check("without a configuration", "n3")
	r.adopt(allVoters(1, "n2"), 0)
	check("before this node was added", "n2", "n3")
	r.adopt(allVoters(5, "n1", "n2", "n3"), 0)
	r.adopt(allVoters(7, "n1", "n3"), 0)
	check("after a removal", "n3")
	if r.Peer("n2") == nil {
		t.Error("n2 left the roster before its removal was committed")
	}
}

// Remaining members keep their bit and state across configuration changes. A quorum must satisfy
// every configuration that still applies.
func TestRosterFollowsTheConfiguration(t *testing.T) {
	r := newTestRoster(t, "n1", datadir.Identity{Stage: datadir.StageFormed})
	r.adopt(allVoters(1, "n1", "n2", "n3"), 1)
	kept := r.Peer("n2")
	r.adopt(allVoters(5, "n1", "n2", "n4"), 4) // not committed yet, so both configurations apply
	if got := peerIDs(r.Others()); !slices.Equal(got, []string{"n2", "n3", "n4"}) || r.Peer("n2") != kept {
		t.Errorf("before the commit: %v", got)
	}
	q := r.quorum.Load()
	if !q.Met(SelfBit|kept.Bit) || q.Met(SelfBit|r.Peer("n3").Bit) || q.Met(SelfBit|r.Peer("n4").Bit) {
		t.Error("a majority of only one configuration was accepted")
	}
	gone := r.Peer("n3").Bit
	r.adopt(allVoters(5, "n1", "n2", "n4"), 5)
	if got := peerIDs(r.Others()); !slices.Equal(got, []string{"n2", "n4"}) || r.quorum.Load().Met(SelfBit|gone) {
		t.Errorf("after the commit: %v", got)
	}
	r.OnTruncate(5)
	if got := r.quorum.Load().latest().Index; got != 0 {
		t.Errorf("truncated configuration at %d is still in use", got)
	}
}

// A node that is replaying old configurations still knows who the members were when it was added.
func TestJoinerKnowsCurrentMembersDuringReplay(t *testing.T) {
	r := newTestRoster(t, "n5", datadir.Identity{Stage: datadir.StageJoining, JoinIndex: 40, Peers: []datadir.Peer{{ID: "n4", Addr: "d:1"}, {ID: "n5", Addr: "e:1"}}})
	old := Configuration{Index: 3, Voters: []string{"n1"}, Members: []Member{{"n1", "a:1", true}}}
	r.adopt(old, 0)
	if r.Peer("n4") == nil || r.Peer("n1") == nil {
		t.Errorf("peers: %v", r.peers.Load().byID)
	}
}
