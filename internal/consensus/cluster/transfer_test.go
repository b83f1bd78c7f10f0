package cluster_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/cluster"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// P8: the leadership goes to the voter it is handed to, and the one with the most of the
// log is proposed; writes go on there.
func TestTransferMovesTheLeadership(t *testing.T) {
	t.Parallel()
	retry(t, nil, func(t testing.TB, c *trio) {
		old := c.leader()
		c.put("a", "1")
		to := c.successor(old)
		if err := transfer(old, to.id, 5*time.Second); err != nil {
			t.Fatal(err)
		}
		c.eventually("the successor leads", func() bool { return c.leader() == to })
		c.put("b", "2")
		c.sees(old, "b", "2")
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if err := old.node.Settle(ctx); err == nil {
			t.Error("the old leader takes entries")
		}
	})
}

// successor waits until a leader proposes another node to lead after it.
func (c *trio) successor(l *member) *member {
	c.t.Helper()
	to := l.id
	c.eventually("a successor", func() bool {
		to, _ = l.node.Successor(nil)
		return to != ""
	})
	if to == l.id {
		c.test.Errorf("%s is to succeed itself", to)
	}
	return c.members[to]
}

// transfer has a leader hand over, for at most d.
func transfer(l *member, to string, d time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	defer cancel()
	return l.node.Transfer(ctx, to)
}

// Only a voter is asked to start an election. The leader waits for an unreachable voter no longer
// than the caller allows. Then it still leads, and takes entries again.
func TestTransferThatFailsLeavesTheLeader(t *testing.T) {
	t.Parallel()
	retry(t, nil, func(t testing.TB, c *trio) {
		l := c.leader()
		for _, id := range []string{"", l.id, "stranger"} {
			if err := transfer(l, id, 5*time.Second); !errors.Is(err, cluster.ErrNoSuccessor) {
				t.Errorf("to %q: %v", id, err)
			}
		}
		down := c.others(l)[0]
		c.kill(down.id)
		c.put("a", "1")
		if err := transfer(l, down.id, 200*time.Millisecond); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("to a node that is down: %v", err)
		}
		if err := l.node.Settle(t.Context()); err != nil {
			t.Errorf("the leader does not settle: %v", err)
		}
		c.put("b", "2")
		if got := c.leader(); got != l {
			t.Errorf("%s leads", got.id)
		}
	})
}

// The successor is a voter that is in contact and up to date. Of several it is the one with the
// lowest rank, and never one with rank 0. CanSucceed says why another node cannot take over.
func TestSuccessorIsChosen(t *testing.T) {
	t.Parallel()
	retry(t, nil, func(t testing.TB, c *trio) {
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
		c.eventually("the other one is chosen", func() bool { return chosen() == a.id })
		rank[a.id] = 0
		c.eventually("rank 0 is left out", func() bool { return chosen() == b.id })
		rank[b.id] = 0
		if got := chosen(); got != "" {
			t.Errorf("%s is chosen of none", got)
		}
		c.eventually("a voter in contact can succeed", func() bool { return l.node.CanSucceed(a.id) == nil })
		rank = map[string]int{a.id: 1, b.id: 9}
		c.kill(a.id)
		c.put("b", "2")
		c.eventually("who is gone is left out", func() bool { return l.node.CanSucceed(a.id) != nil && chosen() == b.id })
		for id, want := range map[string]string{
			a.id: "is not in contact", l.id: "is the master already", "stranger": "is no member",
		} {
			if err := l.node.CanSucceed(id); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %v, want that it %s", id, err, want)
			}
		}
		c.followersAreAwaited(l, a, b)
	})
}

// followersAreAwaited asks a leader for a follower that is gone and one that is not, and
// for a change of the membership while it is held.
func (c *trio) followersAreAwaited(l, gone, follows *member) {
	t := c.t
	t.Helper()
	long, give := context.WithTimeout(t.Context(), 5*time.Second)
	defer give()
	if err := l.node.AwaitFollower(long, follows.id); err != nil {
		t.Errorf("a follower that is up to date: %v", err)
	}
	short, give := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer give()
	if err := l.node.AwaitFollower(short, gone.id); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("a follower that is gone: %v", err)
	}
	release, err := l.node.Membership().Hold(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer release()
	held, give := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer give()
	if err := l.node.Membership().Remove(held, follows.id); err == nil || !strings.Contains(err.Error(), "under way") {
		t.Errorf("a change while the membership is held: %v", err)
	}
}

// P3: a new leader that keeps it to itself is named by nobody; meanwhile the old one is,
// but for no longer than a leader that is gone, and not by itself.
func TestOldLeaderIsNamedUntilTheNewOneIsAnnounced(t *testing.T) {
	t.Parallel()
	retry(t, nil, func(t testing.TB, c *trio) {
		old := c.leader()
		next := c.successor(old)
		if err := confirm(old, 5*time.Second); err != nil {
			t.Fatal(err)
		}
		began := clock.Mono()
		next.node.Conceal(true)
		old.node.KeepNamed()
		if err := transfer(old, next.id, 5*time.Second); err != nil {
			t.Fatal(err)
		}
		c.eventually("it leads", func() bool { return confirm(next, time.Second) == nil })
		for _, m := range c.others(old) {
			if v := m.node.View(); v.Leader == next.id {
				t.Errorf("%s names the new leader although it is concealed", m.id)
			}
		}
		if v := old.node.View(); v.Leader == old.id {
			t.Error("the old leader names itself")
		}
		if took := clock.Mono() - began; took >= 2*c.election {
			t.Errorf("it took %v: the new leader is no longer concealed", took)
		}
		next.node.Conceal(false)
		for _, m := range c.live() {
			c.eventually(m.id+" names the new leader", func() bool { return m.node.View().Leader == next.id })
		}
		old.node.EndNamed()
	})
}

// A leader that nobody announces is named after a while.
func TestConcealingEndsByItself(t *testing.T) {
	t.Parallel()
	c := started(t, nil)
	c.eventually("it is not named", func() bool {
		l := c.leader()
		l.node.Conceal(true)
		return l.node.View().Leader == ""
	})
	for _, m := range c.live() {
		c.eventually(m.id+" names who leads", func() bool { return m.node.View().Leader == c.leader().id })
	}
}

// P8: after all its peers were started anew, every connection a node has kept to them is
// stale; it is elected at the first attempt nevertheless.
func TestVotesSurviveStaleConnections(t *testing.T) {
	t.Parallel()
	retry(t, nil, func(t testing.TB, c *trio) {
		a := c.leader() // it has connections to both
		b, d := c.others(a)[0], c.others(a)[1]
		move := func(to *member) {
			t.Helper()
			c.eventually(to.id+" follows", func() bool { return to.node.View().Ready })
			from := c.leader()
			if from == to {
				return // by an unplanned election
			}
			was := from.node.Stats().Term
			if err := transfer(from, to.id, 5*time.Second); err != nil {
				t.Fatalf("from %s to %s: %v", from.id, to.id, err)
			}
			l := c.leader()
			if is := l.node.View().Term; l != to || is != was+1 {
				t.Fatalf("%s was elected in term %d, wanted was %s after term %d", l.id, is, to.id, was)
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
