package raftnode_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// P8: leadership moves to the proposed successor, which then accepts writes.
func TestTransferMovesTheLeadership(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		old := c.leader()
		c.put("a", "1")
		to := c.successor(old)
		if err := transfer(old, to.id, 5*time.Second); err != nil {
			t.Fatal(err)
		}
		c.eventually("the successor leads", func() bool { return c.leader() == to })
		c.put("b", "2")
		c.awaitValue(old, "b", "2")
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if err := old.node.AwaitTransferEnd(ctx); err == nil {
			t.Error("the old leader still accepts entries")
		}
	})
}

// successor waits until the leader proposes a successor.
func (c *testCluster) successor(l *member) *member {
	c.t.Helper()
	to := l.id
	c.eventually("a successor", func() bool {
		to, _ = l.node.Successor(nil)
		return to != ""
	})
	if to == l.id {
		c.t.Errorf("%s was proposed as its own successor", to)
	}
	return c.members[to]
}

func transfer(l *member, to string, d time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	defer cancel()
	return l.node.Transfer(ctx, to)
}

// Transfer rejects any target that is not another voter. If the voter is unreachable, the leader
// waits until the caller's deadline and then continues to lead and accept entries.
func TestFailedTransferKeepsLeader(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		l := c.leader()
		for _, id := range []string{"", l.id, "outsider"} {
			if err := transfer(l, id, 5*time.Second); !errors.Is(err, raftnode.ErrNoSuccessor) {
				t.Errorf("to %q: %v", id, err)
			}
		}
		down := c.others(l)[0]
		c.kill(down.id)
		c.put("a", "1")
		if err := transfer(l, down.id, 200*time.Millisecond); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("to a node that is down: %v", err)
		}
		if err := l.node.AwaitTransferEnd(t.Context()); err != nil {
			t.Errorf("the leader does not accept entries again: %v", err)
		}
		c.put("b", "2")
		if got := c.leader(); got != l {
			t.Errorf("%s leads", got.id)
		}
	})
}

// The successor is the reachable, up-to-date voter with the lowest nonzero rank. CheckSuccessor
// reports why other nodes are ineligible.
func TestSuccessorIsChosen(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		l := c.leader()
		c.put("a", "1")
		rest := c.others(l)
		a, b := rest[0], rest[1]
		rank := map[string]int{a.id: 7, b.id: 3}
		chosen := func() string {
			id, ready := l.node.Successor(func(id string) int { return rank[id] })
			if id != "" && !ready {
				return "not ready: " + id
			}
			return id
		}
		c.eventually("the lower rank is chosen", func() bool { return chosen() == b.id })
		rank[a.id] = 1
		c.eventually("the other voter is chosen", func() bool { return chosen() == a.id })
		rank[a.id] = 0
		c.eventually("rank 0 is excluded", func() bool { return chosen() == b.id })
		rank[b.id] = 0
		if got := chosen(); got != "" {
			t.Errorf("%s was chosen although all ranks are 0", got)
		}
		c.eventually("a reachable voter is eligible", func() bool { return l.node.CheckSuccessor(a.id) == nil })
		rank = map[string]int{a.id: 1, b.id: 9}
		c.kill(a.id)
		c.put("b", "2")
		c.eventually("an unreachable voter is excluded", func() bool { return l.node.CheckSuccessor(a.id) != nil && chosen() == b.id })
		for id, want := range map[string]string{
			a.id: "is unreachable", l.id: "is already the master", "outsider": "is not a member",
		} {
			if err := l.node.CheckSuccessor(id); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: got %v, want %q", id, err, want)
			}
		}
		c.checkAwaitFollower(l, a, b)
	})
}

// checkAwaitFollower calls AwaitFollower for a live and a stopped follower, and checks that Hold
// blocks membership changes.
func (c *testCluster) checkAwaitFollower(l, stopped, live *member) {
	t := c.t
	t.Helper()
	long, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	if err := l.node.AwaitFollower(long, live.id); err != nil {
		t.Errorf("a follower that is up to date: %v", err)
	}
	short, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if err := l.node.AwaitFollower(short, stopped.id); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("a stopped follower: %v", err)
	}
	release, err := l.node.Membership().Hold(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer release()
	held, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if err := l.node.Membership().Remove(held, live.id); err == nil || !strings.Contains(err.Error(), "in progress") {
		t.Errorf("membership change during a Hold: %v", err)
	}
}

// P3: no node reports a concealed leader as master. The other nodes keep reporting the old leader,
// but only for as long as they would if it had failed. The old leader stops reporting itself as
// master.
func TestOldLeaderIsReportedWhileSuccessorIsConcealed(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		old := c.leader()
		next := c.successor(old)
		if err := confirm(old, 5*time.Second); err != nil {
			t.Fatal(err)
		}
		start := clock.Mono()
		next.node.Conceal(true)
		old.node.StayVisible()
		if err := transfer(old, next.id, 5*time.Second); err != nil {
			t.Fatal(err)
		}
		c.eventually("the successor leads", func() bool { return confirm(next, time.Second) == nil })
		for _, m := range c.others(old) {
			if v := m.node.View(); v.Leader == next.id {
				t.Errorf("%s reports the concealed leader", m.id)
			}
		}
		if v := old.node.View(); v.Leader == old.id {
			t.Error("the old leader reports itself")
		}
		if took := clock.Mono() - start; took >= 2*testElection {
			t.Errorf("took %v: concealment has already expired", took)
		}
		next.node.Conceal(false)
		for _, m := range c.live() {
			c.eventually(m.id+" reports the new leader", func() bool { return m.node.View().Leader == next.id })
		}
		old.node.EndStayVisible()
	})
}

// Concealment expires, after which the leader is reported as master.
func TestConcealmentExpires(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		c.eventually("the leader is concealed", func() bool {
			l := c.leader()
			l.node.Conceal(true)
			return l.node.View().Leader == ""
		})
		for _, m := range c.live() {
			c.eventually(m.id+" reports the leader", func() bool { return m.node.View().Leader == c.leader().id })
		}
	})
}

// P8: after all its peers have restarted, a node's pooled connections are stale, but it is still
// elected at the first attempt.
func TestVotesSurviveStaleConnections(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		a := c.leader() // the first leader has pooled connections to both peers
		b, d := c.others(a)[0], c.others(a)[1]
		move := func(to *member) {
			t.Helper()
			c.eventually(to.id+" follows", func() bool { return to.node.View().Ready })
			from := c.leader()
			if from == to {
				return // an unplanned election already made it the leader
			}
			was := from.node.Stats().Term
			if err := transfer(from, to.id, 5*time.Second); err != nil {
				t.Fatalf("from %s to %s: %v", from.id, to.id, err)
			}
			l := c.leader()
			if is := l.node.View().Term; l != to || is != was+1 {
				t.Fatalf("%s was elected in term %d, want %s after term %d", l.id, is, to.id, was)
			}
		}
		move(b)
		c.kill(d.id)
		c.start(d.id)
		move(d)
		c.kill(b.id)
		c.start(b.id)
		c.eventually(b.id+" is back", func() bool { return b.node.View().Ready })
		move(a)
	})
}
