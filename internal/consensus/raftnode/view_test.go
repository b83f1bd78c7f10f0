package raftnode

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/logstore"
	"github.com/holdfast/holdfast/internal/consensus/peerconn"
	"github.com/holdfast/holdfast/internal/consensus/roster"
	"github.com/holdfast/holdfast/internal/sys/clock"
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
		Log:    LogConfig{Driver: logstore.Driver{}},
		NodeID: "n1", Ephemeral: true, Bind: "127.0.0.1:0", Secret: "s", Clock: now, ElectionTimeout: 100 * time.Millisecond,
		Peers: []datadir.Peer{{ID: "n1", Addr: "127.0.0.1:1"}, {ID: "n2", Addr: "127.0.0.1:2"}, {ID: "n3", Addr: "127.0.0.1:3"}},
		FSM:   &raft.MockFSM{}, Source: nopSource{},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() })
	n.roster.OnConfiguration(1, raft.Configuration{Servers: []raft.Server{{ID: "n1"}, {ID: "n2"}, {ID: "n3"}}})
	return n, now
}

// A peer is reported as master for two election timeouts after its last successful round started.
// The response's transit time and the view's age count against this period.
func TestMasterIsReportedForTwoElectionTimeouts(t *testing.T) {
	n, now := idleNode(t)
	sent := now.Boot()
	now.Advance(30 * time.Millisecond) // the response is in flight
	n.roster.Peer("n2").RecordReport(roster.Report{Term: 3, Master: true, Age: 50 * time.Millisecond}, 1, sent)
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
	n.roster.Peer("n2").RecordReport(roster.Report{Term: 3, Master: true}, 1, now.Boot())
	n.roster.Peer("n3").RecordReport(roster.Report{Term: 4, Master: true}, 1, now.Boot())
	n.views.publish()
	if got := n.View().Leader; got != "n3" {
		t.Errorf("master = %q", got)
	}
	n.roster.Peer("n3").RecordReport(roster.Report{Term: 5}, 1, now.Boot())
	n.views.publish()
	if got := n.View().Leader; got != "n2" {
		t.Errorf("master = %q while n3 is unconfirmed", got)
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
	n.roster.Peer("n2").RecordReport(roster.Report{}, 1, now.Boot())
	now.Advance(100 * time.Millisecond)
	n.roster.Peer("n3").RecordReport(roster.Report{}, 1, now.Boot())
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
	n.roster.Peer("n2").RecordReport(roster.Report{Applied: 1}, 1, now.Boot())
	n.views.publish()
	n.views.publish()
	if len(n.views.changed) != 1 {
		t.Error("not signaled for a new contact")
	}
	<-n.views.changed
	n.roster.Peer("n2").RecordReport(roster.Report{Applied: 2}, 1, now.Boot())
	n.views.publish()
	if len(n.views.changed) != 0 {
		t.Error("signaled for an index change")
	}
}

// A view identifies the process running on each node, and a new process counts as a view change.
func TestViewShowsProcesses(t *testing.T) {
	n, now := idleNode(t)
	n.roster.Peer("n2").RecordHello(&peerconn.Hello{Instance: [16]byte{1}}, now.Boot(), time.Minute)
	n.views.publish()
	v := n.View()
	if v.Process == 0 || v.Peers[0].Process == 0 || v.Peers[0].Process == v.Process || v.Peers[1].Process != 0 {
		t.Errorf("own process %d, peers %d and %d", v.Process, v.Peers[0].Process, v.Peers[1].Process)
	}
	for len(n.views.changed) > 0 {
		<-n.views.changed
	}
	n.roster.Peer("n2").Disconnected([16]byte{1})
	n.roster.Peer("n2").RecordHello(&peerconn.Hello{Instance: [16]byte{2}}, now.Boot(), time.Minute)
	n.views.publish()
	if again := n.View(); again.Peers[0].Process == v.Peers[0].Process || len(n.views.changed) != 1 {
		t.Error("new process is not shown")
	}
}
