package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/ha/failover"
	"github.com/holdfast/holdfast/internal/ha/forward"
	"github.com/holdfast/holdfast/internal/ha/mastership"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/testkit"
)

// P8: a master hands over before it shuts down and logs the handover. By the time it has stopped,
// another node is already master.
func TestStoppingMasterHandsOver(t *testing.T) {
	t.Parallel()
	all := trio(t, nil)
	old := waitMaster(t, all...)
	c := old.dial()
	c.MustDo(t, "SET", "a", "1")
	c.MustDo(t, "WATCH", "a") // watching a key postpones the disconnect for as long as possible
	old.halt()
	rest := others(all, old)
	next, err := (&testkit.Client{}), errors.New("no master")
	for _, m := range rest {
		if role, _ := m.role(); role == "master" {
			next, err = m.dial(), nil
		}
	}
	if err != nil || !strings.Contains(old.log.String(), "handed over") {
		t.Fatalf("no handover before shutdown (err: %v)", err)
	}
	if got := next.MustDo(t, "GET", "a"); string(got.Text) != "1" {
		t.Errorf("a is %v", got)
	}
}

// After FAILOVER TO, the old master serves new clients as a replica and there is nothing left to
// abort. A second handover can make it master again.
func TestFailoverToSpecificNode(t *testing.T) {
	t.Parallel()
	all := trio(t, nil, "replica-mode", "redis")
	old := waitMaster(t, all...)
	to := others(all, old)[0]
	if _, err := old.do("FAILOVER", "TO", "127.0.0.1", itoa(to.cfg.Port)); err != nil {
		t.Fatal(err)
	}
	to.waitRole("master")
	old.waitRole("slave")
	waitHealthy(t, all)
	testkit.Eventually(t, soon, "the handover completes", func() error {
		r, err := old.do("INFO", "replication")
		return errors.Join(err, testkit.Check(strings.Contains(string(r.Text), "master_failover_state:no-failover"), "still in progress"))
	})
	if _, err := old.do("SET", "a", "1"); err == nil || !strings.HasPrefix(err.Error(), "READONLY") {
		t.Errorf("a write on the old master: %v", err)
	}
	for args, want := range map[string]resp.Error{
		"ABORT":                    resp.ErrNoFailover,
		"TO 127.0.0.1 1":           resp.ErrFailoverTarget,
		"TO 127.0.0.1 1 TIMEOUT 5": resp.ErrFailoverTarget,
	} {
		if _, err := to.do(append([]string{"FAILOVER"}, strings.Fields(args)...)...); err == nil || err.Error() != string(want) {
			t.Errorf("FAILOVER %s: %v", args, err)
		}
	}
	if _, err := old.do("FAILOVER"); err == nil || err.Error() != string(resp.ErrFailoverReplica) {
		t.Errorf("FAILOVER on a replica: %v", err)
	}
	if _, err := doAt(old.sentinel(), "SENTINEL", "FAILOVER", "mymaster"); err != nil {
		t.Errorf("SENTINEL FAILOVER on a replica: %v", err)
	}
	testkit.Eventually(t, soon, "another master", func() error {
		role, err := testkit.Role(to.data())
		return errors.Join(err, testkit.Check(role == "slave", "got %s", role))
	})
	waitHealthy(t, all)
}

// P8: after a handover disconnects a client, no Sentinel port directs that client back to the old
// master, even if the old master is still serving other clients. The client's query blocks until
// the new master can be reported.
func TestDisconnectedClientsAreNotSentToOldMaster(t *testing.T) {
	t.Parallel()
	// The old master must keep its remaining client for longer than queries are held.
	all := trio(t, nil, "election-timeout", "1s", "handover-hold", "5s")
	old := waitMaster(t, all...)
	to := others(all, old)[0]
	idle, stays := old.dial(), old.dial()
	for _, c := range []*testkit.Client{idle, stays} {
		c.MustDo(t, "CLIENT", "SETINFO", "LIB-NAME", "go-redis") // drained before the announcement
	}
	stays.MustDo(t, "WATCH", "a")
	start := testkit.Now()
	moved := make(chan error, 1)
	go func() {
		moved <- old.node.handovers.HandOver(t.Context(), mastership.Begin{To: to.node.members.Self().ID}, nil)
	}()
	if r, err := idle.Read(); err == nil {
		t.Fatalf("got %v, want a disconnect", r)
	}
	var asked sync.WaitGroup
	for _, m := range all {
		asked.Go(func() {
			if addr, err := masterOf(m.sentinel()); err != nil || addr != to.data() {
				t.Errorf("%s: %v: got master %s, want %s", m.node.members.Self().ID, err, addr, to.data())
			}
			if took := testkit.Now() - start; took < old.node.masterTimeout()/4 {
				t.Errorf("%s replied after only %v, want the reply to be held", m.node.members.Self().ID, took)
			}
		})
	}
	asked.Wait()
	stays.MustDo(t, "UNWATCH")
	if err := <-moved; err != nil {
		t.Error(err)
	}
}

// Queries for the master's address are delayed only briefly during a handover, and not at all if
// the handover belongs to an earlier term.
func TestHeldQueriesAreReleased(t *testing.T) {
	t.Parallel()
	all := trio(t, nil)
	old := waitMaster(t, all...)
	m := others(all, old)[0]
	term, long := m.node.raft.View().LeaderTerm, m.node.masterTimeout()*3/4
	query := func(held uint64) (waited time.Duration) {
		start := testkit.Now()
		m.node.roles.HoldAnswers(held)
		if addr, err := masterOf(m.sentinel()); err != nil || addr != old.data() {
			t.Errorf("held for term %d, %v: got master %s, want %s", held, err, addr, old.data())
		}
		return testkit.Now() - start
	}
	if waited := query(term); waited < long {
		t.Errorf("held for term %d: waited %v", term, waited)
	}
	waited := query(term - 1)
	if waited >= long {
		t.Errorf("held for term %d, master of %d: waited %v", term-1, term, waited)
	}
}

// A single node cannot hand over, so it shuts down without delay.
func TestSingleNodeCannotHandOver(t *testing.T) {
	t.Parallel()
	m := single(t, "handover-hold", "5s")
	if _, err := m.do("FAILOVER"); err == nil || err.Error() != string(resp.ErrFailoverNoReplicas) {
		t.Errorf("FAILOVER: %v", err)
	}
	if _, err := doAt(m.sentinel(), "SENTINEL", "FAILOVER", "mymaster"); err == nil || err.Error() != string(resp.ErrNoGoodReplica) {
		t.Errorf("SENTINEL FAILOVER: %v", err)
	}
	testkit.Within(t, m.cfg.HandoverHold, "shutdown", m.halt)
}

// P5: if a handover fails after commands were parked, the master keeps serving and executes the
// parked commands exactly once.
func TestMasterResumesAfterFailedHandover(t *testing.T) {
	t.Parallel()
	all := trio(t, nil)
	old := waitMaster(t, all...)
	n, to := old.node, others(all, old)[0].node.members.Self().ID
	c := old.dial()
	c.MustDo(t, "INCR", "count")
	if n.relay.Connect(t.Context(), to) == nil {
		t.Fatal("the successor is unreachable")
	}
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	done := make(chan error, 1)
	var handing sync.WaitGroup
	t.Cleanup(handing.Wait) // runs before the nodes are stopped
	handing.Go(func() {
		for range 5 {
			_, err1 := n.roles.Report(mastership.Begin{To: to})
			pausing, err2 := n.roles.Report(mastership.Done{})
			if err := errors.Join(err1, err2); err != nil {
				done <- err
				return
			}
			if err := n.handovers.Drive(gone, pausing, nil); err == nil {
				done <- errors.New("the leadership was handed over")
				return
			}
		}
		done <- nil
	})
	count := int64(1)
	for over := false; !over; count++ {
		select {
		case err := <-done:
			if over = true; err != nil {
				t.Error(err)
			}
		default:
		}
		if got := c.MustDo(t, "INCR", "count"); got.Int() != count+1 {
			t.Fatalf("INCR returned %v, want %d", got, count+1)
		}
	}
	old.waitRole("master")
	if got := n.handovers.Failed(); got != 5 {
		t.Errorf("Failed() = %d, want 5", got)
	}
}

// If the successor is unreachable, the handover times out without affecting clients.
func TestHandoverWaitsForItsSuccessor(t *testing.T) {
	t.Parallel()
	all := trio(t, nil)
	old := waitMaster(t, all...)
	gone := others(all, old)[0]
	gone.halt()
	old.dial().MustDo(t, "SET", "a", "1") // the stopped node misses this write
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	if err := old.node.handovers.HandOver(ctx, mastership.Begin{To: gone.node.members.Self().ID}, nil); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("handover to a stopped node: %v", err)
	}
	if got := old.node.handovers.Failed(); got != 0 {
		t.Errorf("Failed() = %d, want 0", got)
	}
	old.dial().MustDo(t, "SET", "a", "2")
}

// A second handover is rejected while one is in progress. FAILOVER ABORT works until the successor
// is told to start an election.
func TestOneHandoverAtATime(t *testing.T) {
	t.Parallel()
	all := trio(t, nil)
	old := waitMaster(t, all...)
	ctx, cancel := context.WithCancel(t.Context())
	step := func(_ mastership.State, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	step(old.node.roles.Report(failover.BeginEvent{Begin: mastership.Begin{To: "n9"}, Cancel: cancel}))
	step(old.node.roles.Report(mastership.Done{})) // clients are blocked from here on
	if _, err := old.node.handovers.Start("", time.Second); !errors.Is(err, mastership.ErrHandingOver) {
		t.Errorf("second handover: %v", err)
	}
	if _, err := old.do("FAILOVER"); err == nil || err.Error() != string(resp.ErrFailoverBusy) {
		t.Errorf("FAILOVER: %v", err)
	}
	if _, err := doAt(old.sentinel(), "SENTINEL", "FAILOVER", "mymaster"); err == nil || err.Error() != string(resp.ErrInProgress) {
		t.Errorf("SENTINEL FAILOVER: %v", err)
	}
	if got := old.info()["master_failover_state"]; got != "failover-in-progress" {
		testkit.Eventually(t, soon, "INFO reports the handover", func() error {
			got := old.info()["master_failover_state"]
			return testkit.Check(got == "failover-in-progress", "got %s", got)
		})
	}
	if _, err := old.do("FAILOVER", "ABORT"); err != nil || ctx.Err() == nil {
		t.Errorf("FAILOVER ABORT: %v, %v", err, ctx.Err())
	}
	step(old.node.roles.Report(mastership.Done{Result: mastership.Failed}))
	// The node is still the master after the failed handover.
	step(old.node.roles.Report(mastership.Done{}))
	old.waitRole("master")
}

// RAFT TRANSFER hands over to the named voter, or to any voter if none is named, and replies once
// that node is master. Invalid requests are rejected with a reason. On a replica, the error
// includes the master's address.
func TestRaftTransfer(t *testing.T) {
	t.Parallel()
	all := trio(t, nil)
	old := waitMaster(t, all...)
	to := others(all, old)[0]
	for id, want := range map[string]string{
		"nobody":                   "ERR nobody is not a member",
		old.node.members.Self().ID: "ERR " + old.node.members.Self().ID + " is already the master",
	} {
		if _, err := old.do("RAFT", "TRANSFER", id); err == nil || err.Error() != want {
			t.Errorf("RAFT TRANSFER %s: %v", id, err)
		}
	}
	want := fmt.Sprintf("ERR only the master can transfer leadership; the master is %s at 127.0.0.1 port %d", old.node.members.Self().ID, old.cfg.Port)
	if _, err := to.do("RAFT", "TRANSFER"); err == nil || err.Error() != want {
		t.Errorf("RAFT TRANSFER on a replica: %v, want %s", err, want)
	}
	if r, err := old.do("RAFT", "TRANSFER", to.node.members.Self().ID); err != nil || string(r.Text) != "OK" {
		t.Fatalf("RAFT TRANSFER: %v, %v", r, err)
	}
	if role, err := to.role(); err != nil || role != "master" {
		t.Errorf("%v: the target has role %s", err, role)
	}
	waitHealthy(t, all)
	if _, err := to.do("RAFT", "TRANSFER"); err != nil {
		t.Errorf("RAFT TRANSFER without a target: %v", err)
	}
	to.waitRole("slave")
	waitHealthy(t, all)
}

// The master hands over to the up-to-date node with the lowest replica-priority, and never to one
// with priority 0. If its own priority is set to 0, it hands over automatically.
func TestReplicaPriority(t *testing.T) {
	t.Parallel()
	all := trio(t, map[string][]string{"n3": {"replica-priority", "50"}})
	byID := map[string]*member{}
	for _, m := range all {
		byID[m.node.members.Self().ID] = m
	}
	lead := waitMaster(t, all...)
	if lead != byID["n3"] {
		testkit.Eventually(t, soon, "n3 is up to date", func() error {
			acked, last := lead.node.raft.Acked("n3"), lead.node.raft.Stats().LastIndex
			return testkit.Check(acked >= last, "it has acknowledged %d of %d entries", acked, last)
		})
		if _, err := lead.do("RAFT", "TRANSFER"); err != nil {
			t.Fatal(err)
		}
		byID["n3"].waitRole("master")
		waitHealthy(t, all)
	}
	if _, err := byID["n1"].do("CONFIG", "SET", "replica-priority", "0"); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, soon, "peers see the priorities", func() error {
		r, err := doAt(byID["n3"].sentinel(), "SENTINEL", "REPLICAS", "mymaster")
		shown := false
		for _, replica := range r.Elems {
			shown = shown || string(replica.Map()["slave-priority"].Text) == "0"
		}
		return errors.Join(err, testkit.Check(shown, "not yet"))
	})
	if _, err := byID["n3"].do("RAFT", "TRANSFER", "n1"); err == nil || err.Error() != "ERR n1 has replica-priority 0" {
		t.Errorf("RAFT TRANSFER to a node with priority 0: %v", err)
	}
	if _, err := byID["n3"].do("CONFIG", "SET", "replica-priority", "0"); err != nil {
		t.Fatal(err)
	}
	byID["n2"].waitRole("master")
	testkit.Eventually(t, soon, "n3 has handed over", func() error {
		got := byID["n3"].node.handovers.Completed()
		return testkit.Check(got == 1, "%d times", got)
	})
	if _, err := byID["n2"].do("FAILOVER"); err == nil || err.Error() != string(resp.ErrFailoverNoReplicas) {
		t.Errorf("FAILOVER without an eligible successor: %v", err)
	}
}

// A master that is being removed first hands over leadership, and the new master then performs the
// removal. The command returns when both steps are done. A master without an eligible successor
// keeps serving.
func TestMasterHandsOverBeforeRemoval(t *testing.T) {
	t.Parallel()
	all := trio(t, nil, "expected-voters", "3")
	old := waitMaster(t, all...)
	id := old.node.members.Self().ID
	if _, err := old.do("RAFT", "REMOVE", id); err == nil || !strings.Contains(err.Error(), "would rejoin") {
		t.Fatalf("RAFT REMOVE of a running voter that is needed: %v", err)
	}
	if _, err := old.do("CONFIG", "SET", "expected-voters", "0"); err != nil {
		t.Fatal(err)
	}
	if r, err := old.do("RAFT", "REMOVE", id); err != nil || string(r.Text) != "OK" {
		t.Fatalf("RAFT REMOVE: %v, %v", r, err)
	}
	_ = old.wait(soon) // a removed node stops with an error
	next := waitMaster(t, others(all, old)...)
	testkit.Eventually(t, soon, "the handover is counted", func() error {
		got := old.node.handovers.Completed()
		return testkit.Check(got == 1, "the old master has handed over %d times", got)
	})
	if v := next.node.raft.View(); len(v.Voters) != 2 || slices.Contains(v.Voters, id) {
		t.Errorf("voters: %v", v.Voters)
	}
	rest := others(others(all, old), next)[0]
	if _, err := next.do("CONFIG", "SET", "replica-priority", "100"); err != nil {
		t.Fatal(err)
	}
	if _, err := rest.do("CONFIG", "SET", "replica-priority", "0"); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, soon, "no successor is eligible", func() error {
		_, err := next.node.handovers.Successor("")
		return testkit.Check(errors.Is(err, failover.ErrNoSuccessor), "%v", err)
	})
	if _, err := next.do("RAFT", "REMOVE", next.node.members.Self().ID); err == nil {
		t.Error("one of two voters has removed itself without a handover")
	}
	if r, err := next.do("SET", "a", "1"); err != nil || string(r.Text) != "OK" {
		t.Errorf("SET: %v, %v", r, err)
	}
}

// Only the master serves peer requests, and it rejects unknown ones.
func TestPeerRequestsAreValidated(t *testing.T) {
	t.Parallel()
	all := trio(t, nil)
	m := waitMaster(t, all...)
	for _, args := range [][]string{nil, {"reboot"}, {requestRemove}, {requestSettings}, {requestSettings, "proto-max-bulk-len"}, {requestSettings, "requirepass", "x"}} {
		if _, err := m.node.serveRequest(t.Context(), args); err == nil || err.Error() != "ERR "+forward.ErrUnsupported.Error() {
			t.Errorf("%q: %v", args, err)
		}
	}
	if _, err := m.node.serveRequest(t.Context(), []string{requestRemove, "nobody"}); err == nil || err.Error() != "ERR nobody is not a member" {
		t.Errorf("removing a non-member: %v", err)
	}
	if _, err := others(all, m)[0].node.serveRequest(t.Context(), []string{requestRemove, "nobody"}); !errors.Is(err, forward.ErrRefused) {
		t.Errorf("request to a replica: %v", err)
	}
}

// P8: a node takes a snapshot at shutdown only if its log would take long to replay.
func TestShutdownSnapshotsLongLog(t *testing.T) {
	t.Parallel()
	m := single(t)
	restart := func(wantSnapshots int) {
		t.Helper()
		m.halt()
		if got := strings.Count(m.log.String(), "snapshot created"); got != wantSnapshots {
			t.Errorf("%d snapshots, want %d", got, wantSnapshots)
		}
		m.start()
		m.waitRole("master")
	}
	m.waitRole("master")
	restart(0)

	c := m.dial()
	for range 17_000 {
		c.MustDo(t, "INCR", "a")
	}
	restart(1)

	m.waitValue("a", "17000")
	restart(0)
}
