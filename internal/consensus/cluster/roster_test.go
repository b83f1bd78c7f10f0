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

// A place in masks is nobody's twice at one time, never this node's, and is not given
// out again before all others were; with none left a node has no place and never counts.
func TestPlacesAreGivenOutInTurn(t *testing.T) {
	var p places
	var used uint64
	seen := map[uint64]bool{}
	for range placeCount - 1 {
		bit := p.next(used)
		if bits.OnesCount64(bit) != 1 || bit == selfBit || seen[bit] {
			t.Fatalf("place %x after %d others", bit, len(seen))
		}
		seen[bit] = true
	}
	if again := p.next(used); !seen[again] {
		t.Errorf("place %x is new", again)
	}
	used = math.MaxUint64 &^ selfBit
	if bit := p.next(used); bit != 0 {
		t.Errorf("place %x although all are in use", bit)
	}
	if bit := p.next(used &^ 8); bit != 8 {
		t.Errorf("place %x, the free one is 8", bit)
	}
}

// rosterOf is the roster of a node that has connected to nobody yet.
func rosterOf(t *testing.T, id string, i datadir.Identity) *roster {
	t.Helper()
	return newRoster(testStore(t, i), &leadership{host: newHost(Config{NodeID: id})}, func(*peer) *link { return nil })
}

// Nodes that stay keep their place and what is known of them through changes of the
// configuration; majorities are those of the configurations that still count.
func TestRosterFollowsTheConfiguration(t *testing.T) {
	r := rosterOf(t, "n1", datadir.Identity{Stage: datadir.StageFormed})
	set := func(index uint64, ids ...string) voterSet {
		s := voterSet{index: index, ids: ids, voters: len(ids)}
		for _, id := range ids {
			s.members = append(s.members, Member{ID: id, Addr: id + ":1", Voter: true})
		}
		return s
	}
	names := func() (list []string) {
		for _, p := range r.others() {
			list = append(list, p.id)
		}
		return list
	}
	r.adopt(set(1, "n1", "n2", "n3"), 1)
	stays := r.peer("n2")
	r.adopt(set(5, "n1", "n2", "n4"), 4) // not committed: both count
	if got := names(); !slices.Equal(got, []string{"n2", "n3", "n4"}) || r.peer("n2") != stays {
		t.Errorf("while it is not committed: %v", got)
	}
	q := r.quorum.Load()
	if !q.met(selfBit|stays.bit) || q.met(selfBit|r.peer("n3").bit) || q.met(selfBit|r.peer("n4").bit) {
		t.Error("a majority of one of two configurations is enough")
	}
	gone := r.peer("n3").bit
	r.adopt(set(5, "n1", "n2", "n4"), 5)
	if got := names(); !slices.Equal(got, []string{"n2", "n4"}) || r.quorum.Load().met(selfBit|gone) {
		t.Errorf("once it is committed: %v", got)
	}
	r.cut(5)
	if got := r.quorum.Load().latest().index; got != 0 {
		t.Errorf("the configuration at %d was cut off", got)
	}
}

// A node that still reads old configurations knows the members at the time when it was added.
func TestJoinerKnowsThePresentMembersWhileItReadsThePast(t *testing.T) {
	r := rosterOf(t, "n5", datadir.Identity{Stage: datadir.StageJoining, Joined: 40, Peers: []Peer{{ID: "n4", Addr: "d:1"}, {ID: "n5", Addr: "e:1"}}})
	past := voterSet{index: 3, ids: []string{"n1"}, voters: 1, members: []Member{{"n1", "a:1", true}}}
	r.adopt(past, 0)
	if r.peer("n4") == nil || r.peer("n1") == nil {
		t.Errorf("it knows %v", r.peers.Load().byID)
	}
}

// What a leader sends to a node that it adds arrives complete; no other bytes are accepted.
func FuzzEntry(f *testing.F) {
	a := entry{cluster: "c", term: 3, index: 9, members: []Member{{ID: "n1", Addr: "a:1"}, {ID: "n2", Addr: "[::1]:2"}}}
	f.Add(a.encode()[1:])
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, b []byte) {
		d := peerconn.NewDecoder(b)
		got, err := parseEntry(&d)
		if err != nil {
			return
		}
		d = peerconn.NewDecoder(got.encode()[1:])
		again, err := parseEntry(&d)
		if err != nil || fmt.Sprint(again) != fmt.Sprint(got) {
			t.Errorf("%+v became %+v, %v", got, again, err)
		}
	})
}

// P7: no question of a node that knows the secret breaks one that leads nothing.
func FuzzMemberQuestions(f *testing.F) {
	for _, seed := range [][]byte{{askSpeaks}, {askEnter, 1, 0}, {askVote}, {askMember}, {}, {'x', 255}} {
		f.Add(seed)
	}
	cfg, _ := Config{NodeID: "n1", Dir: "unused"}.withDefaults()
	r := newRoster(testStore(f, datadir.Identity{Stage: datadir.StageFormed, ClusterID: "c"}), &leadership{host: newHost(cfg)}, nil)
	confirm := newConfirmer(r)
	defer confirm.close()
	a := answers{newMembership(newFormation(newNetwork(r)), confirm), func() string { return "" }}
	f.Fuzz(func(t *testing.T, b []byte) {
		said := peerconn.Hello{From: "n9", Addr: "a:1"}
		if answer := a.reply(&said, b); len(answer) == 0 || answer[0] == sayAdded || answer[0] == sayStranger {
			t.Errorf("it answers %q", answer)
		}
	})
}
