package raftnode_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

func TestOnlyTheLeaderIsConfirmed(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		l := c.leader()
		for range 100 {
			if err := confirm(l, 5*time.Second); err != nil {
				t.Fatal(err)
			}
		}
		c.checkSoleLeader(l)
	})
}

// Callers that arrive while a round is in flight share the next one.
func TestCallersShareRounds(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		l := c.leader()
		c.wires.slow(c.others(l)[0].id, l.id, 2*time.Millisecond)
		c.wires.slow(c.others(l)[1].id, l.id, 2*time.Millisecond)
		before := l.node.Stats().Rounds
		const callers = 400
		var wg sync.WaitGroup
		var failed atomic.Int64
		for range callers {
			wg.Go(func() {
				if confirm(l, 5*time.Second) != nil {
					failed.Add(1)
				}
			})
		}
		wg.Wait()
		after := l.node.Stats().Rounds
		if failed.Load() > 0 || after.Confirmed-before.Confirmed > callers/4 {
			t.Errorf("%d callers took %d rounds, %d failed", callers, after.Confirmed-before.Confirmed, failed.Load())
		}
	})
}

// One voter is probed first. If it does not respond, the other voter's response confirms
// leadership.
func TestOtherVoterConfirmsWhenTheFirstIsSilent(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		l := c.leader()
		for _, m := range c.others(l) {
			c.wires.isolate(m.id, l.id)
			start := clock.Mono()
			if err := confirm(l, 5*time.Second); err != nil {
				t.Fatalf("%s silent: %v", m.id, err)
			}
			if took := clock.Mono() - start; took > testElection {
				t.Fatalf("%s silent: confirmed after %v", m.id, took)
			}
			c.wires.heal()
			c.eventually("contact with "+m.id, func() bool {
				return !slices.ContainsFunc(l.node.View().Peers, func(p raftnode.PeerView) bool { return !p.Contact })
			})
		}
	})
}

// An isolated leader is never confirmed again, even if it still considers itself the leader and
// delayed responses reach it after a new leader is elected.
func TestStaleResponsesNeverConfirmDeposedLeader(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		old := c.leader()
		rest := c.others(old)
		// Probes still reach the followers, but their responses are held back until after the
		// election.
		for _, m := range rest {
			c.wires.hold(m.id, old.id)
		}
		v := old.node.View()
		if !v.IsLeader {
			t.Fatal("the leader was deposed too early")
		}
		term := v.Term
		var violations, calls atomic.Int64
		var elected atomic.Bool
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var wg sync.WaitGroup
		for range 4 {
			wg.Go(func() {
				for ctx.Err() == nil {
					late := elected.Load()
					err := old.node.Confirm(ctx)
					if late {
						calls.Add(1)
					}
					if err == nil && late && old.node.Stats().Term == term {
						violations.Add(1)
					}
					<-time.After(time.Millisecond)
				}
			})
		}
		pause(testElection / 4)
		for _, m := range rest {
			c.wires.hold(old.id, m.id)
		}
		c.leaderAmong(rest[0].id, rest[1].id)
		elected.Store(true)
		pause(testElection / 2)
		c.wires.heal() // the old responses arrive now, followed by the new term
		c.eventually("the old leader learns the new term", func() bool { return old.node.Stats().Term > term })
		cancel()
		wg.Wait()
		if violations.Load() > 0 {
			c.t.Errorf("%d of %d calls confirmed a deposed leader", violations.Load(), calls.Load())
		}
		if calls.Load() == 0 {
			t.Error("Confirm was not called after the election")
		}
	})
}

// A round that started before a partition cannot satisfy later Confirm calls, and a round without a
// quorum fails after two election timeouts.
func TestRoundWithoutQuorumFails(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		l := c.leader()
		c.wires.isolate(l.id, c.others(l)[0].id, c.others(l)[1].id)
		start := clock.Mono()
		err := confirm(l, 10*time.Second)
		if err == nil {
			c.t.Error("an isolated leader was confirmed")
		}
		if took := clock.Mono() - start; took > 4*testElection || errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("took %v: %v", took, err)
		}
	})
}

// A single-node cluster confirms its leadership as soon as the leader is established.
func TestSingleNodeConfirmsItself(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		m := single(t, nil)
		eventually(t, "confirmation", func() bool { return confirm(m, time.Second) == nil })
		eventually(t, "the view shows the leader", func() bool {
			v := m.node.View()
			return v.IsLeader && v.Leader == v.Self && v.Ready && v.Quorum
		})
		if addr := m.node.Addr(); addr != nil {
			t.Errorf("unexpectedly listening on %v", addr)
		}
	})
}

// BenchmarkConfirm measures probe rounds with one caller and with many.
func BenchmarkConfirm(b *testing.B) {
	for _, callers := range []int{1, 50} {
		b.Run(map[int]string{1: "alone", 50: "fifty"}[callers], func(b *testing.B) {
			c := tcpCluster(b).listed(nil).startAll()
			l := c.leader()
			before := l.node.Stats().Rounds
			b.ReportAllocs()
			b.ResetTimer()
			var left atomic.Int64
			left.Store(int64(b.N))
			var wg sync.WaitGroup
			for range callers {
				wg.Go(func() {
					for left.Add(-1) >= 0 {
						if err := l.node.Confirm(context.Background()); err != nil {
							b.Error(err)
							return
						}
					}
				})
			}
			wg.Wait()
			b.StopTimer()
			rounds := l.node.Stats().Rounds.Confirmed - before.Confirmed
			b.ReportMetric(float64(rounds)/b.Elapsed().Seconds(), "rounds/s")
		})
	}
}
