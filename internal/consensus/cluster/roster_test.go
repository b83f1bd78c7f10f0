package cluster

import (
	"fmt"
	"math"
	"math/bits"
	"slices"
	"testing"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/peerconn"
)

// Bits are unique and never equal selfBit. A freed bit is reused only after all other bits have
// been used. If no bit is left, a node gets 0 and never counts toward a quorum.
func TestBitsAreAllocatedRoundRobin(t *testing.T) {
	var p bitAllocator
	var used uint64
	seen := map[uint64]bool{}
	for range maskBits - 1 {
		bit := p.next(used)
		if bits.OnesCount64(bit) != 1 || bit == selfBit || seen[bit] {
			t.Fatalf("bit %x after %d others", bit, len(seen))
		}
		seen[bit] = true
	}
	if again := p.next(used); !seen[again] {
		t.Errorf("bit %x is new", again)
	}
	used = math.MaxUint64 &^ selfBit
	if bit := p.next(used); bit != 0 {
		t.Errorf("bit %x although all are in use", bit)
	}
	if bit := p.next(used &^ 8); bit != 8 {
		t.Errorf("bit %x, want 8", bit)
	}
}

// newTestRoster returns a roster without peers.
func newTestRoster(t *testing.T, id string, i datadir.Identity) *roster {
	t.Helper()
	return newRoster(testStore(t, i), &leadership{host: newHost(Config{NodeID: id})}, func(*peer) *link { return nil })
}

// allVoters returns the configuration at the given index in which all the given nodes vote.
func allVoters(index uint64, ids ...string) voterSet {
	s := voterSet{index: index, ids: ids, voters: len(ids)}
	for _, id := range ids {
		s.members = append(s.members, Member{ID: id, Addr: id + ":1", Voter: true})
	}
	return s
}

func peerIDs(peers []*peer) (ids []string) {
	for _, p := range peers {
		ids = append(ids, p.id)
	}
	return ids
}

// At startup the commit index is unknown, so the roster holds the members of every configuration in
// the log. Only those in the latest one are current.
func TestCurrentPeersOmitRemovedMembers(t *testing.T) {
	joined := datadir.Identity{Stage: datadir.StageFormed, JoinIndex: 5, Peers: []Peer{{ID: "n3", Addr: "n3:1"}}}
	r := newTestRoster(t, "n1", joined)
	check := func(when string, want ...string) {
		t.Helper()
		if got := peerIDs(r.currentPeers()); !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", when, got, want)
		}
	}
	r.seed()
	check("without a configuration", "n3")
	r.adopt(allVoters(1, "n2"), 0)
	check("before this node was added", "n2", "n3")
	r.adopt(allVoters(5, "n1", "n2", "n3"), 0)
	r.adopt(allVoters(7, "n1", "n3"), 0)
	check("after a removal", "n3")
	if r.peer("n2") == nil {
		t.Error("n2 left the roster before its removal was committed")
	}
}

// Remaining members keep their bit and state across configuration changes. A quorum must satisfy
// every configuration that still applies.
func TestRosterFollowsTheConfiguration(t *testing.T) {
	r := newTestRoster(t, "n1", datadir.Identity{Stage: datadir.StageFormed})
	r.adopt(allVoters(1, "n1", "n2", "n3"), 1)
	kept := r.peer("n2")
	r.adopt(allVoters(5, "n1", "n2", "n4"), 4) // not committed yet, so both configurations apply
	if got := peerIDs(r.others()); !slices.Equal(got, []string{"n2", "n3", "n4"}) || r.peer("n2") != kept {
		t.Errorf("before the commit: %v", got)
	}
	q := r.quorum.Load()
	if !q.met(selfBit|kept.bit) || q.met(selfBit|r.peer("n3").bit) || q.met(selfBit|r.peer("n4").bit) {
		t.Error("a majority of only one configuration was accepted")
	}
	gone := r.peer("n3").bit
	r.adopt(allVoters(5, "n1", "n2", "n4"), 5)
	if got := peerIDs(r.others()); !slices.Equal(got, []string{"n2", "n4"}) || r.quorum.Load().met(selfBit|gone) {
		t.Errorf("after the commit: %v", got)
	}
	r.onTruncate(5)
	if got := r.quorum.Load().latest().index; got != 0 {
		t.Errorf("truncated configuration at %d is still in use", got)
	}
}

// A node that is replaying old configurations still knows who the members were when it was added.
func TestJoinerKnowsCurrentMembersDuringReplay(t *testing.T) {
	r := newTestRoster(t, "n5", datadir.Identity{Stage: datadir.StageJoining, JoinIndex: 40, Peers: []Peer{{ID: "n4", Addr: "d:1"}, {ID: "n5", Addr: "e:1"}}})
	old := voterSet{index: 3, ids: []string{"n1"}, voters: 1, members: []Member{{"n1", "a:1", true}}}
	r.adopt(old, 0)
	if r.peer("n4") == nil || r.peer("n1") == nil {
		t.Errorf("peers: %v", r.peers.Load().byID)
	}
}

// Any join response that parses survives a round trip.
func FuzzJoinResponse(f *testing.F) {
	a := joinResponse{cluster: "c", term: 3, index: 9, members: []Member{{ID: "n1", Addr: "a:1"}, {ID: "n2", Addr: "[::1]:2"}}}
	f.Add(a.encode()[1:])
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, b []byte) {
		d := peerconn.NewDecoder(b)
		got, err := parseJoinResponse(&d)
		if err != nil {
			return
		}
		d = peerconn.NewDecoder(got.encode()[1:])
		again, err := parseJoinResponse(&d)
		if err != nil || fmt.Sprint(again) != fmt.Sprint(got) {
			t.Errorf("%+v became %+v, %v", got, again, err)
		}
	})
}

// P7: no membership request from an authenticated node makes a follower panic or act as the leader.
func FuzzMemberRequests(f *testing.F) {
	for _, seed := range [][]byte{{reqReachable}, {reqJoin, 1, 0}, {reqPromote}, {reqCheckMember}, {}, {'x', 255}} {
		f.Add(seed)
	}
	cfg, _ := Config{NodeID: "n1", Dir: "unused"}.withDefaults()
	r := newRoster(testStore(f, datadir.Identity{Stage: datadir.StageFormed, ClusterID: "c"}), &leadership{host: newHost(cfg)}, nil)
	confirm := newConfirmer(r)
	defer confirm.close()
	a := memberServer{newMembership(newBootstrapper(newNetwork(r)), confirm), func() string { return "" }}
	f.Fuzz(func(t *testing.T, b []byte) {
		hello := peerconn.Hello{From: "n9", Addr: "a:1"}
		if response := a.handle(&hello, b); len(response) == 0 || response[0] == respAdded || response[0] == respNotMember {
			t.Errorf("unexpected response %q", response)
		}
	})
}
