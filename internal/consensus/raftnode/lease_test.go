package raftnode_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/leadership"
	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/testkit"
)

// needLeases skips the test on systems that do not support leases, and in portable builds.
func needLeases(t *testing.T) {
	t.Helper()
	if !clock.CountsSuspend() {
		testkit.Unavailable(t, "leases need a clock that advances while the machine is suspended")
	}
}

func withLeases(cfg *raftnode.Config) { cfg.Lease = true }

func (c *testCluster) awaitLease() *member {
	c.t.Helper()
	var l *member
	c.eventually("a lease", func() bool {
		l = c.leader()
		return l.node.Stats().Lease.Reason == ""
	})
	return l
}

// A valid lease confirms the leader without probe rounds. Followers are never confirmed.
func TestLeaseConfirmsWithoutRounds(t *testing.T) {
	t.Parallel()
	needLeases(t)
	simulate(t, func(t *testing.T) {
		c := startCluster(t, withLeases)
		l := c.awaitLease()
		before := l.node.Stats()
		const calls = 1000
		for range calls {
			if err := confirm(l, 5*time.Second); err != nil {
				t.Fatal(err)
			}
		}
		after := l.node.Stats()
		if after.Lease.Used-before.Lease.Used < calls || after.Rounds.Started-before.Rounds.Started >= calls/10 {
			t.Errorf("the lease is hardly used: %+v", after.Lease)
		}
		c.checkSoleLeader(l)
		for _, m := range c.others(l) {
			if off := m.node.Stats().Lease.Reason; off != leadership.LeaseReplica {
				t.Errorf("lease state of follower %s: %q", m.id, off)
			}
		}
	})
}

func TestNoLeaseUnlessEnabled(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		l := c.leader()
		if s := l.node.Stats().Lease; s.Reason != leadership.LeaseDisabled || s.Used+s.Missed > 0 {
			t.Errorf("got %+v", s)
		}
	})
}

// P2: once a new leader is confirmed, Confirm always fails on the isolated old leader, because its
// lease expired before the election.
func TestIsolatedLeadersLeaseExpiresBeforeElection(t *testing.T) {
	t.Parallel()
	needLeases(t)
	simulate(t, func(t *testing.T) {
		c := startCluster(t, withLeases)
		found := 0
		for range 20 {
			if c.isolatedLeaseExpires(t) {
				found++
			}
			if found == rounds(2, 3) {
				return
			}
		}
		t.Errorf("the leader was confirmed before its isolation in only %d of 20 rounds", found)
	})
}

// isolatedLeaseExpires isolates the leader while two goroutines call Confirm on it in a loop. It
// reports whether any call succeeded.
func (c *testCluster) isolatedLeaseExpires(t *testing.T) bool {
	t.Helper()
	old := c.awaitLease()
	rest := c.others(old)
	var elected atomic.Bool
	var violations, calls atomic.Int64
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	for range 2 {
		wg.Go(func() {
			for ctx.Err() == nil {
				late := elected.Load()
				if old.node.Confirm(ctx) == nil {
					calls.Add(1)
					if late {
						violations.Add(1)
					}
				}
				<-time.After(time.Millisecond)
			}
		})
	}
	c.eventually("the leader is confirmed", func() bool { return calls.Load() > 0 || !old.node.View().IsLeader })
	c.wires.isolate(old.id, rest[0].id, rest[1].id)
	next := c.leaderAmong(rest[0].id, rest[1].id)
	elected.Store(true)
	pause(testElection / 2)
	cancel()
	wg.Wait()
	if violations.Load() > 0 {
		t.Errorf("confirmed %d times while another node leads", violations.Load())
	}
	term := next.node.Stats().Term
	c.wires.heal()
	c.eventually("the old leader learns the new term", func() bool { return old.node.Stats().Term >= term })
	return calls.Load() > 0
}

// P2: a leader falls back to probe rounds if its peers have a shorter election timeout, but not if
// they have a longer one.
func TestLeaseNeedsPromisesThatOutlastIt(t *testing.T) {
	t.Parallel()
	needLeases(t)
	simulate(t, func(t *testing.T) {
		c := startCluster(t, func(cfg *raftnode.Config) {
			withLeases(cfg)
			if cfg.NodeID == "n3" {
				cfg.ElectionTimeout = 2 * testElection
			}
		})
		elect := func(id string) *member {
			c.eventually(id+" leads", func() bool {
				l := c.leader()
				if l.id != id {
					_ = l.node.HandOver(id) // retried
				}
				return l.id == id
			})
			return c.members[id]
		}

		l := elect("n3")
		c.eventually("a fallback to probe rounds", func() bool {
			s := l.node.Stats().Lease
			if s.Reason == "" {
				t.Error("n3 has a lease")
			}
			return s.Reason == leadership.LeaseVoters && s.Detail == fmt.Sprint("n1 has an election timeout of ", testElection) &&
				confirm(l, time.Second) == nil && l.node.Stats().Lease.Missed > 0
		})

		elect("n1")
		c.kill("n2")
		pause(testElection)
		c.awaitLease()
	})
}

// The lease stays valid with one of three nodes down, even if the leader has never heard from that
// node.
func TestLeaseWithOneNodeDown(t *testing.T) {
	t.Parallel()
	needLeases(t)
	simulate(t, func(t *testing.T) {
		c := startCluster(t, withLeases)
		l := c.awaitLease()
		rest := c.others(l)
		c.kill(rest[0].id)
		pause(testElection)
		c.awaitLease()
		c.kill(l.id)
		c.kill(rest[1].id)
		c.start(l.id)
		c.start(rest[1].id)
		c.awaitLease()
	})
}

// After its lease expires and until it steps down, a leader reports that no quorum has acknowledged
// its appends.
func TestLeaseExpiresWithoutAcks(t *testing.T) {
	t.Parallel()
	needLeases(t)
	simulate(t, func(t *testing.T) {
		c := startCluster(t, withLeases)
		for range 20 {
			l := c.awaitLease()
			for _, m := range c.others(l) {
				c.wires.hold(m.id, l.id)
			}
			seen := false
			c.eventually("the leader steps down", func() bool {
				s := l.node.Stats().Lease
				seen = seen || s.Reason == leadership.LeaseNoAcks && strings.Contains(s.Detail, (testElection*8/10).String())
				return s.Reason == leadership.LeaseReplica
			})
			c.wires.heal()
			if seen {
				return
			}
		}
		t.Error("missing acknowledgments were never reported")
	})
}

// P3: a handover releases the lease first and succeeds despite the voters' recent promises. The
// successor gets its own lease.
func TestHandoverMovesTheLease(t *testing.T) {
	t.Parallel()
	needLeases(t)
	simulate(t, func(t *testing.T) {
		c := startCluster(t, withLeases)
		old := c.awaitLease()
		next := c.others(old)[0]
		c.eventually("the successor has the whole log", func() bool { return old.node.Acked(next.id) == old.node.Stats().LastIndex })
		term := old.node.Stats().Term
		start := clock.Mono()
		if err := old.node.HandOver(next.id); err != nil {
			t.Fatal(err)
		}
		var v raftnode.View
		c.eventually("the successor leads", func() bool { v = next.node.View(); return v.Local.RaftLeader && v.Term > term })
		if took := clock.Mono() - start; took > testElection {
			t.Errorf("handover took %v: voters did not vote immediately", took)
		}
		if confirm(old, time.Second) == nil && old.node.Stats().Term < v.Term {
			c.t.Error("the old leader is confirmed")
		}
		c.eventually("the successor has a lease", func() bool { return next.node.Stats().Lease.Reason == "" })
	})
}

// P2: after a failed handover, the lease resumes in the same term, and the TimeoutNow request that
// may still be in flight can no longer break it.
func TestLeaseResumesAfterFailedHandover(t *testing.T) {
	t.Parallel()
	needLeases(t)
	simulate(t, func(t *testing.T) {
		c := startCluster(t, withLeases)
		l := c.awaitLease()
		next := c.others(l)[0]
		c.eventually("the successor has the whole log", func() bool { return l.node.Acked(next.id) == l.node.Stats().LastIndex })
		term := l.node.Stats().Term
		if err := l.node.ReleaseLease(next.id); err != nil {
			t.Fatal(err)
		}
		pause(testElection)
		if s := l.node.Stats().Lease; s.Reason != leadership.LeaseReleased {
			t.Fatalf("while the successor holds a waiver: %+v", s)
		}

		if err := l.node.AwaitTransferEnd(t.Context()); err != nil {
			t.Fatal(err)
		}
		if s := l.node.Stats(); s.Lease.Reason != "" || s.Term != term {
			t.Fatalf("after the handover of term %d has failed: term %d, %+v", term, s.Term, s.Lease)
		}
		c.checkTimeoutNowFails(l, next)
	})
}

// P2: a delayed TimeoutNow that arrives in a later leader's term does not free the voters from
// their lease promises.
func TestDelayedTimeoutNowWinsNoElection(t *testing.T) {
	t.Parallel()
	needLeases(t)
	simulate(t, func(t *testing.T) {
		c := startCluster(t, withLeases)
		l := c.awaitLease()
		c.checkTimeoutNowFails(l, c.others(l)[0])
	})
}

// checkTimeoutNowFails sends TimeoutNow without releasing the lease first.
func (c *testCluster) checkTimeoutNowFails(l, target *member) {
	c.t.Helper()
	c.eventually("the target has the whole log", func() bool { return l.node.Acked(target.id) == l.node.Stats().LastIndex })
	before := target.node.Stats()
	if err := l.node.SendTimeoutNow(target.id); err != nil {
		c.t.Fatal(err)
	}
	c.eventually("the target withholds its own vote", func() bool {
		s := target.node.Stats()
		return s.Lease.Withheld > before.Lease.Withheld || s.Elections > before.Elections
	})
	if s := target.node.Stats(); s.Elections > before.Elections {
		c.checkLeaseExpired(l, target)
		c.t.Errorf("elected in term %d", s.Term)
	}
	c.put("a", "1")
	c.awaitLease()
}

// checkLeaseExpired checks that the old leader has no lease once another node leads.
func (c *testCluster) checkLeaseExpired(old, next *member) {
	c.t.Helper()
	v := next.node.View()
	held := old.node.Stats().Lease.Reason == ""
	if term := old.node.Stats().Term; held && v.Local.RaftLeader && term < v.Term {
		c.t.Errorf("%s leads in term %d while the lease of %s is valid in term %d", next.id, v.Term, old.id, term)
	}
}

// P2: followers withhold votes while they are in contact with a leader, and vote once it is gone.
func TestFollowersWithholdVotesWhileInContact(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		l := c.leader()
		seen := 0
		c.eventually("votes withheld", func() bool {
			for _, m := range c.others(l) {
				at := clock.Mono()
				silent := m.node.SinceContact()
				err := m.node.MayVote(m.node.Stats().Term+1, "another")
				if silent >= testElection-(clock.Mono()-at) {
					continue // the follower may have been out of contact
				}
				if err == nil {
					t.Fatalf("%s would vote for another node after %v", m.id, silent)
				}
				seen++
			}
			return seen >= 50
		})
		rest := c.others(l)
		c.wires.isolate(l.id, rest[0].id, rest[1].id)
		c.leaderAmong(rest[0].id, rest[1].id)
	})
}

// P2: after the election timeout is lowered, a restarted node refuses to vote until the old timeout
// has elapsed. From then on, it uses the new timeout.
func TestRestartedNodeHonorsLongerPromise(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		const long, short = 4 * testElection, testElection / 2
		m := single(t, func(cfg *raftnode.Config) { cfg.ElectionTimeout = long })
		leads := func() { eventually(t, "leadership", func() bool { return confirm(m, time.Second) == nil }) }
		leads()
		restart := func() {
			m.halt(t)
			m.cfg.ElectionTimeout = short
			if err := m.start(); err != nil {
				t.Fatal(err)
			}
		}
		for _, promise := range []time.Duration{long, short} {
			start := clock.Mono()
			restart()
			leads()
			// A campaign starts within two election timeouts of the promise's expiry.
			if took := clock.Mono() - start; took < promise || took > promise+3*short {
				t.Errorf("elected after %v with a startup promise of %v", took, promise)
			}
		}
	})
}

// A single-node cluster has a lease from its first term on.
func TestSingleNodeHasLease(t *testing.T) {
	t.Parallel()
	needLeases(t)
	simulate(t, func(t *testing.T) {
		m := single(t, withLeases)
		eventually(t, "a lease", func() bool { return m.node.Stats().Lease.Reason == "" && confirm(m, time.Second) == nil })
	})
}

// P2: a restarted voter that has not heard from a leader withholds its vote for as long as a lease
// may depend on its last acknowledgment.
func TestRestartedVoterKeepsLeasePromise(t *testing.T) {
	t.Parallel()
	needLeases(t)
	simulate(t, func(t *testing.T) {
		c := startCluster(t, func(cfg *raftnode.Config) {
			withLeases(cfg)
			cfg.ElectionTimeout = 2 * testElection
		})
		found := 0
		for range rounds(2, 4) {
			l := c.awaitLease()
			voter, other := c.others(l)[0], c.others(l)[1]
			c.wires.isolate(other.id, l.id, voter.id) // the lease depends on this voter alone
			pause(testElection)
			c.wires.isolate(voter.id, l.id)
			c.kill(voter.id)
			c.start(voter.id)
			term := l.node.Stats().Term
			eventually(t, "the lease expires", func() bool {
				votes := voter.node.RaftStarted() && voter.node.MayVote(term+1, other.id) == nil
				held := l.node.Stats().Lease.Reason == ""
				if votes && held {
					t.Error("the voter would vote for another node while the lease is valid")
				}
				if held && voter.node.RaftStarted() {
					found++
				}
				return !held
			})
			c.wires.heal()
		}
		if found == 0 {
			t.Error("the voter took longer to start than the lease lasted")
		}
	})
}

// P2: a campaign started by a delayed TimeoutNow wins no votes from nodes that are in contact with
// the leader, even if the candidate itself has lost contact.
func TestDelayedTimeoutNowWinsNoPeerVotes(t *testing.T) {
	t.Parallel()
	needLeases(t)
	simulate(t, func(t *testing.T) {
		c := startCluster(t, withLeases)
		for range 20 { // repeat, because TimeoutNow has no effect on a candidate
			l := c.awaitLease()
			target, other := c.others(l)[0], c.others(l)[1]
			c.eventually("the target follows the leader", func() bool {
				follows := target.node.SinceContact() < testElection && target.node.View().Local.State == "Follower"
				return follows || !l.node.View().IsLeader
			})
			c.wires.isolate(target.id, l.id)
			c.eventually("the target has lost contact", func() bool {
				return target.node.SinceContact() >= testElection || !l.node.View().IsLeader
			})
			before := target.node.Stats()
			lost := target.node.SinceContact() >= testElection && target.node.View().Local.State == "Follower"
			err := other.node.SendTimeoutNow(target.id)
			pause(testElection)
			after := target.node.Stats()
			if after.Elections > before.Elections {
				c.checkLeaseExpired(l, target)
				t.Fatalf("elected in term %d", after.Term)
			}
			c.wires.heal()
			if err == nil && lost && after.Term > before.Term {
				return
			}
		}
		t.Error("the target never campaigned")
	})
}
