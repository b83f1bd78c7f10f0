package failover

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/ha/forward"
	"github.com/holdfast/holdfast/internal/ha/mastership"
	"github.com/holdfast/holdfast/store"
)

// elected returns the view of a node that is the Raft leader in the given term.
func elected(term uint64) raftnode.View {
	return raftnode.View{Self: "n1", Term: term, Local: raftnode.LocalView{RaftLeader: true}, Quorum: true, Voters: []string{"n1", "n2", "n3"}}
}

// A node becomes master once it is the Raft leader and its establishing entry is applied. Only then
// does it report a serving term. It steps down when either condition no longer holds.
func TestRoleFollowsView(t *testing.T) {
	follower := raftnode.View{Self: "n1", Term: 5, Quorum: true, Ready: true, Leader: "n2", Voters: []string{"n1", "n2", "n3"}}
	established := elected(5)
	established.IsLeader, established.Ready, established.Leader = true, true, "n1"
	for name, end := range map[string]func(v *raftnode.View){
		"another leader elected": func(v *raftnode.View) { *v = follower },
		"higher term seen":       func(v *raftnode.View) { v.Local.RaftLeader, v.IsLeader = false, false },
		"quorum lost":            func(v *raftnode.View) { v.Quorum = false },
		"append stalled":         func(v *raftnode.View) { v.IsLeader = false },
		"elected again":          func(v *raftnode.View) { v.Term, v.IsLeader = 7, false },
	} {
		t.Run(name, func(t *testing.T) {
			n := newFixture(t)
			if r := n.roles.Role(); r.Master || !r.Loading {
				t.Errorf("new node has role %+v", r)
			}
			n.follow(elected(5))
			if n.roles.Role().Master || n.roles.ServingTerm() != 0 {
				t.Error("master before its establishing entry was applied")
			}
			n.openTerm = 4
			n.follow(elected(5))
			if n.roles.Role().Master {
				t.Error("master with an establishing entry from another term")
			}
			n.openTerm = 5
			n.follow(elected(5))
			if r := n.roles.Role(); !r.Master || r.Loading {
				t.Errorf("role after the establishing entry is %+v", r)
			}
			if got := n.roles.ServingTerm(); got != 5 {
				t.Errorf("ServingTerm() = %d, want 5", got)
			}
			n.follow(elected(5)) // the cluster view has not caught up yet
			n.follow(established)
			if !n.roles.Role().Master {
				t.Error("did not stay master")
			}
			v := established
			end(&v)
			n.follow(v)
			if n.roles.Role().Master || n.roles.ServingTerm() != 0 {
				t.Errorf("did not step down: %+v", n.roles.Role())
			}
			n.openTerm = 0
			n.follow(established) // same term and view as before
			if n.roles.Role().Master {
				t.Error("master again although the gate is closed")
			}
			n.openTerm = 5
			n.follow(established)
			if !n.roles.Role().Master {
				t.Error("did not become master again")
			}
		})
	}
}

// A master steps down if the cluster view does not confirm it as the established leader in time.
func TestUnconfirmedMasterStepsDown(t *testing.T) {
	n := newFixture(t)
	n.openTerm = 5
	n.follow(elected(5))
	n.clock.Advance(n.roles.masterTimeout())
	n.follow(elected(5))
	if n.roles.Role().Master {
		t.Error("did not step down")
	}
}

// A replica reports the master's address as long as the view has a leader.
func TestReplicaReportsMasterAddress(t *testing.T) {
	n := newFixture(t)
	v := raftnode.View{Self: "n1", Cluster: "c1", Term: 5, Quorum: true, Ready: true, Leader: "n2", Voters: []string{"n1", "n2", "n3"}}
	n.follow(v)
	if r := n.roles.Role(); r.Master || r.Loading || r.MasterHost != "10.0.0.2" || r.MasterPort != 6379 || !r.LinkUp {
		t.Errorf("got %+v", r)
	}
	v.Peers = []raftnode.PeerView{{ID: "n2", Info: []byte(`{"ID":"n2","RunID":"` + strings.Repeat("0", 40) + `","DataHost":"10.9.9.9","DataPort":7000}`)}}
	n.follow(v)
	if r := n.roles.Role(); r.MasterHost != "10.9.9.9" || r.MasterPort != 7000 {
		t.Errorf("the master's own record was ignored: %+v", r)
	}
	v.Leader = ""
	n.follow(v)
	if r := n.roles.Role(); r.MasterHost != "" || r.MasterPort != 0 || r.LinkUp {
		t.Errorf("without a master: %+v", r)
	}
}

// P8: during a handover, parked commands stay parked until the next step, regardless of view
// changes.
func TestParkedCommandsSurviveViewChanges(t *testing.T) {
	n := newFixture(t)
	n.openTerm = 5
	n.follow(elected(5))
	happens := func(e mastership.Event, want forward.Route) {
		t.Helper()
		if err := n.controller.apply(e, elected(5)); err != nil {
			t.Fatal(err)
		}
		for _, v := range []raftnode.View{elected(5), viewWithMaster("n2", 6), elected(7)} {
			n.follow(v)
			if got := n.route; got != want {
				t.Errorf("got route %d, want %d", got, want)
			}
		}
	}
	if err := n.controller.apply(mastership.Begin{To: "n2"}, elected(5)); err != nil {
		t.Fatal(err)
	}
	happens(mastership.Done{}, forward.Parked)
	happens(mastership.Done{}, forward.Parked)
	happens(mastership.Done{}, forward.ToMaster)
	happens(mastership.Done{}, forward.Parked)
}

// A deposed master and unreachable nodes are recorded as down. A node is not marked up again until
// it answers a ping that was sent after it was marked down.
func TestCurrentHealth(t *testing.T) {
	n := newFixture(t)
	timeout := n.roles.masterTimeout()
	v := elected(6)
	v.Process = 77
	v.Peers = []raftnode.PeerView{
		{ID: "n2", Contact: true, Age: timeout / 2, Process: 22},
		{ID: "n3", Contact: false, Age: timeout, Process: 33},
	}
	n.commitHealth(map[string]store.Health{"n1": {Process: 1}, "n2": {Process: 1}, "n3": {Process: 1}})
	want := map[string]store.Health{"n1": {Process: 77}, "n2": {Process: 22}, "n3": {Down: true, Process: 1}}
	if got := n.sync.currentHealth(&v, ""); !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	want["n2"] = store.Health{Down: true, Deposed: true, Process: 22}
	got := n.sync.currentHealth(&v, "n2")
	if !maps.Equal(got, want) {
		t.Errorf("after an election: %v, want %v", got, want)
	}
	n.commitHealth(got)
	if got := n.sync.currentHealth(&v, ""); !maps.Equal(got, want) {
		t.Errorf("with a stale ping: %v, want %v", got, want)
	}
	n.clock.Advance(timeout)
	want["n2"] = store.Health{Process: 22}
	if got := n.sync.currentHealth(&v, ""); !maps.Equal(got, want) {
		t.Errorf("with a fresh ping: %v, want %v", got, want)
	}
	v.Voters = append(v.Voters, "n4") // add a voter whose address is unknown
	if got := n.sync.currentHealth(&v, ""); len(got) != 3 {
		t.Errorf("a node without an address is recorded: %v", got)
	}
}

// A node that lost leadership while waiting for cluster time proposes no establishing entry.
func TestNoEstablishingEntryForEndedTerm(t *testing.T) {
	n := newFixture(t)
	var wg sync.WaitGroup
	wg.Go(func() { (<-n.roles.events).done(mastership.State{}, nil) }) // stands in for Run
	n.controller.establish(t.Context(), 5)
	wg.Wait()
	if n.proposed != 0 {
		t.Errorf("proposed %d entries, want 0", n.proposed)
	}
}

// On step-down, the gate is closed before the new role is published, and clients are drained after
// that. Subscribers are notified last.
func TestStepDownOrder(t *testing.T) {
	n := newFixture(t)
	n.openTerm = 5
	n.follow(elected(5))
	n.roles.Subscribe(func(_, _ *State) { n.record("subscriber") })
	n.calls = nil
	n.follow(viewWithMaster("n2", 6))
	want := []string{
		"close gate as master", "route as replica", "close clients as replica", "drain as replica",
		"subscriber as replica",
	}
	if !slices.Equal(n.calls, want) {
		t.Errorf("got %q, want %q", n.calls, want)
	}
}

// viewWithMaster returns n1's view with the given master.
func viewWithMaster(leader string, term uint64) raftnode.View {
	return raftnode.View{Self: "n1", Term: term, Quorum: true, Ready: true, Leader: leader, Voters: []string{"n1", "n2", "n3"}}
}
