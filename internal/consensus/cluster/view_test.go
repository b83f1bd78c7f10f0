package cluster

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/peerconn"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/testkit"
)

type nopSource struct{}

func (nopSource) Info() []byte        { return nil }
func (nopSource) Established() uint64 { return 0 }
func (nopSource) Applied() uint64     { return 0 }
func (nopSource) Time() (int64, bool) { return 0, false }
func (nopSource) LowMemory() bool     { return false }

// idleNode returns n1 of a three-node cluster, opened but not started, with a fake clock and a 100
// ms election timeout.
func idleNode(t *testing.T) (*Node, *clock.Fake) {
	t.Helper()
	now := &clock.Fake{}
	now.Advance(time.Hour)
	n, err := Open(Config{
		NodeID: "n1", Dir: testkit.MemoryDir(t), Bind: "127.0.0.1:0", Secret: "s", Clock: now, ElectionTimeout: 100 * time.Millisecond,
		Peers: []Peer{{ID: "n1", Addr: "127.0.0.1:1"}, {ID: "n2", Addr: "127.0.0.1:2"}, {ID: "n3", Addr: "127.0.0.1:3"}},
		FSM:   &raft.MockFSM{}, Source: nopSource{},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() })
	n.roster.onConfiguration(1, raft.Configuration{Servers: []raft.Server{{ID: "n1"}, {ID: "n2"}, {ID: "n3"}}})
	return n, now
}

// A peer is reported as master for two election timeouts after its last successful round started.
// The response's transit time and the view's age count against this period.
func TestMasterIsReportedForTwoElectionTimeouts(t *testing.T) {
	n, now := idleNode(t)
	sent := now.Boot()
	now.Advance(30 * time.Millisecond) // the response is in flight
	n.roster.peer("n2").recordReport(report{term: 3, master: true, age: 50 * time.Millisecond}, 1, sent)
	n.views.publish()
	if got := n.View().Leader; got != "n2" {
		t.Fatalf("master = %q", got)
	}
	now.Advance(119 * time.Millisecond) // 30+50+119 < 200
	if got := n.View().Leader; got != "n2" {
		t.Errorf("master = %q before expiry", got)
	}
	now.Advance(time.Millisecond)
	if got := n.View().Leader; got != "" {
		t.Errorf("master = %q after expiry", got)
	}
	n.views.publish()
	if got := n.View().Leader; got != "" {
		t.Errorf("master = %q in a new view after expiry", got)
	}
}

// If two nodes claim to be master, the one with the higher term is reported. An unconfirmed leader
// is never reported.
func TestMasterWithHighestTermIsReported(t *testing.T) {
	n, now := idleNode(t)
	n.roster.peer("n2").recordReport(report{term: 3, master: true}, 1, now.Boot())
	n.roster.peer("n3").recordReport(report{term: 4, master: true}, 1, now.Boot())
	n.views.publish()
	if got := n.View().Leader; got != "n3" {
		t.Errorf("master = %q", got)
	}
	n.roster.peer("n3").recordReport(report{term: 5}, 1, now.Boot())
	n.views.publish()
	if got := n.View().Leader; got != "n2" {
		t.Errorf("master = %q while n3 is unconfirmed", got)
	}
}

// A response that arrives after the response to a later ping is ignored. If a response omits the
// info record, the previous record is retained.
func TestLateResponsesDoNotReplaceNewerOnes(t *testing.T) {
	n, now := idleNode(t)
	p := n.roster.peer("n2")
	p.recordReport(report{applied: 7, info: []byte("r")}, 2, now.Boot())
	p.recordReport(report{applied: 5, info: []byte("old")}, 1, now.Boot()-time.Second)
	p.recordReport(report{applied: 8}, 3, now.Boot())
	if rep, _ := p.lastReport(); rep.applied != 8 || string(rep.info) != "r" {
		t.Errorf("%+v", rep)
	}
}

// A node in a three-node cluster has a quorum as long as either peer has answered a ping sent
// within the last two election timeouts.
func TestQuorumLastsTwoElectionTimeouts(t *testing.T) {
	n, now := idleNode(t)
	n.views.publish()
	if n.View().Quorum {
		t.Error("quorum without any contact")
	}
	n.roster.peer("n2").recordReport(report{}, 1, now.Boot())
	now.Advance(100 * time.Millisecond)
	n.roster.peer("n3").recordReport(report{}, 1, now.Boot())
	n.views.publish()
	for range 199 {
		now.Advance(time.Millisecond)
		if !n.View().Quorum {
			t.Fatal("the quorum was lost early")
		}
	}
	now.Advance(time.Millisecond)
	if n.View().Quorum {
		t.Error("quorum based on expired responses")
	}
}

// Changed is signaled immediately, and only for significant changes.
func TestChangedSignalsOnlySignificantChanges(t *testing.T) {
	n, now := idleNode(t)
	n.views.publish()
	for len(n.views.changed) > 0 {
		<-n.views.changed
	}
	n.views.publish()
	if len(n.views.changed) != 0 {
		t.Error("signaled without a change")
	}
	n.roster.peer("n2").recordReport(report{applied: 1}, 1, now.Boot())
	n.views.publish()
	n.views.publish()
	if len(n.views.changed) != 1 {
		t.Error("not signaled for a new contact")
	}
	<-n.views.changed
	n.roster.peer("n2").recordReport(report{applied: 2}, 1, now.Boot())
	n.views.publish()
	if len(n.views.changed) != 0 {
		t.Error("signaled for an index change")
	}
}

// A view identifies the process running on each node, and a new process counts as a view change.
func TestViewShowsProcesses(t *testing.T) {
	n, now := idleNode(t)
	n.roster.peer("n2").recordHello(&peerconn.Hello{Instance: [16]byte{1}}, now.Boot(), time.Minute)
	n.views.publish()
	v := n.View()
	if v.Process == 0 || v.Peers[0].Process == 0 || v.Peers[0].Process == v.Process || v.Peers[1].Process != 0 {
		t.Errorf("own process %d, peers %d and %d", v.Process, v.Peers[0].Process, v.Peers[1].Process)
	}
	for len(n.views.changed) > 0 {
		<-n.views.changed
	}
	n.roster.peer("n2").disconnected([16]byte{1})
	n.roster.peer("n2").recordHello(&peerconn.Hello{Instance: [16]byte{2}}, now.Boot(), time.Minute)
	n.views.publish()
	if again := n.View(); again.Peers[0].Process == v.Peers[0].Process || len(n.views.changed) != 1 {
		t.Error("new process is not shown")
	}
}

func TestQuorumNeedsEveryActiveConfiguration(t *testing.T) {
	abc := voterSet{index: 1, mask: 0b111, voters: 3}
	abcde := voterSet{index: 9, mask: 0b11111, voters: 5}
	other := voterSet{index: 12, mask: 0b11011, voters: 4}
	q := (*quorum)(nil).with(abc, 0)
	for acks, want := range map[uint64]bool{0: false, 0b1: false, 0b11: true, 0b101: true, 0b11000: false} {
		if q.met(acks) != want {
			t.Errorf("three voters, acks %b: %v", acks, !want)
		}
	}
	both := q.with(abcde, 5) // not committed yet
	for acks, want := range map[uint64]bool{0b111: true, 0b11: false, 0b11001: false, 0b11011: true} {
		if both.met(acks) != want {
			t.Errorf("in transition, acks %b: %v", acks, !want)
		}
	}
	if later := both.with(other, 9); len(later.sets) != 2 || later.sets[0].index != 9 {
		t.Errorf("after the commit: %+v", later.sets)
	}
	if got := both.with(abc, 5); len(got.sets) != 1 || got.sets[0].index != 1 {
		t.Errorf("after truncating the new configuration: %+v", got.sets)
	}
	if (*quorum)(nil).met(0b111) {
		t.Error("met without any configuration")
	}
	// A voter without a known address never responds.
	unknown := (*quorum)(nil).with(voterSet{index: 1, mask: 0b1, voters: 2}, 1)
	if unknown.met(0b1) {
		t.Error("one of two voters counted as a quorum")
	}
}

// A process keeps its node ID as long as it stays in contact. Another process may take over the ID
// once the first has disconnected or been silent for a while.
func TestOneProcessPerNodeID(t *testing.T) {
	const maxAge = 100 * time.Millisecond
	a, b := &peerconn.Hello{Instance: [16]byte{1}, Addr: "a:1"}, &peerconn.Hello{Instance: [16]byte{2}, Addr: "b:1"}
	p := &peer{id: "n2"}
	p.mu.listed = "list:1"
	if !p.recordHello(a, time.Second, maxAge) || p.recordHello(b, time.Second+maxAge/2, maxAge) {
		t.Fatal("two processes were accepted at once")
	}
	if p.address() != "a:1" || p.advertisedAddr() != "a:1" {
		t.Errorf("dial address = %s", p.address())
	}
	p.touch(a.Instance, time.Second+maxAge)
	if p.recordHello(b, time.Second+3*maxAge/2, maxAge) {
		t.Error("a live process lost its ID")
	}
	p.disconnected(b.Instance)
	if p.recordHello(b, time.Second+3*maxAge/2, maxAge) {
		t.Error("another process's disconnect freed the ID")
	}
	p.disconnected(a.Instance)
	if !p.recordHello(b, time.Second+3*maxAge/2, maxAge) || p.address() != "b:1" {
		t.Error("the ID was not freed by a disconnect")
	}
	if !p.recordHello(a, 2*time.Second, maxAge) {
		t.Error("the ID was not freed by silence")
	}
	p.recordDial(peerconn.ErrMalformed)
	if p.address() != "list:1" {
		t.Errorf("%s is retried after a failed dial", p.address())
	}
	p.recordDial(nil)
	if p.address() != "a:1" {
		t.Errorf("dial address = %s", p.address())
	}
}

// Appends are limited by size, but always include at least one entry.
func TestAppendsAreLimitedBySize(t *testing.T) {
	half := &raft.Log{Data: make([]byte, rpcBytes/2)}
	big := &raft.Log{Data: make([]byte, 2*rpcBytes)}
	for name, tc := range map[string]struct {
		entries []*raft.Log
		want    int
	}{
		"none":          {nil, 0},
		"all fit":       {[]*raft.Log{half, half}, 2},
		"one too many":  {[]*raft.Log{half, half, half}, 2},
		"big one alone": {[]*raft.Log{big, half}, 1},
		"big one later": {[]*raft.Log{half, big}, 1},
	} {
		args := &raft.AppendEntriesRequest{Entries: tc.entries}
		if limitAppend(args); len(args.Entries) != tc.want {
			t.Errorf("%s: %d sent", name, len(args.Entries))
		}
	}
}
