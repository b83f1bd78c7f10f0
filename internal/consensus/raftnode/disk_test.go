package raftnode_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/testkit"
)

// A log error stops the node, and the other nodes continue to serve.
func TestLogErrorStopsTheNode(t *testing.T) {
	t.Parallel()
	for _, who := range []string{"leader", "follower"} {
		t.Run(who, func(t *testing.T) {
			t.Parallel()
			simulate(t, func(t *testing.T) {
				c := startCluster(t, nil)
				var broken atomic.Bool
				l := c.leader()
				faulty := l
				if who == "follower" {
					faulty = c.others(l)[0]
				}
				c.kill(faulty.id)
				faulty = c.startBroken(faulty.id, func() error {
					if broken.Load() {
						return syscall.EIO
					}
					return nil
				})
				if who == "leader" {
					c.makeLeader(faulty)
				} else {
					c.eventually("the node is ready", func() bool { return faulty.node.View().Ready })
				}
				broken.Store(true)
				go faulty.node.Apply([]byte("a=b"), time.Second)
				for _, m := range c.others(faulty) {
					m.node.Apply([]byte("a=b"), time.Second)
				}
				faulty.stopsWith(t, syscall.EIO)
				c.kill(faulty.id)
				c.put("k", "v")
			})
		})
	}
}

// A leader whose append hangs stops claiming leadership and sending heartbeats, and another node
// takes over.
func TestLeaderWithHangingDiskIsReplaced(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		l := c.leader()
		c.kill(l.id)
		hang := make(chan struct{})
		var hanging atomic.Bool
		m := c.startBroken(l.id, func() error {
			if hanging.Load() {
				<-hang
			}
			return nil
		})
		defer close(hang)
		c.makeLeader(m)
		hanging.Store(true)
		m.node.Apply([]byte("a=b"), time.Second)
		rest := c.others(m)
		c.eventually("the leader steps down", func() bool { return !m.node.View().IsLeader })
		c.leaderAmong(rest[0].id, rest[1].id)
		if err := confirm(m, testElection); err == nil {
			t.Error("leadership was confirmed although the disk hangs")
		}
		hanging.Store(false)
	})
}

// jumping is a clock with an adjustable offset.
type jumping struct {
	testClock
	ahead *atomic.Int64 // offset in nanoseconds
}

func (j jumping) Boot() time.Duration { return j.testClock.Boot() + time.Duration(j.ahead.Load()) }

// A sole voter remains the leader no matter how long an append hangs, because no node could take
// over. The write succeeds once the disk responds.
func TestSoleVoterWaitsForItsDisk(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		var ahead, ticks atomic.Int64
		var hanging atomic.Bool
		hang := make(chan struct{})
		end := sync.OnceFunc(func() { close(hang) })
		m := single(t, func(cfg *raftnode.Config) {
			cfg.Clock = jumping{ahead: &ahead}
			cfg.Observe.Tick = func() { ticks.Add(1) }
		}, func(n *raftnode.Node) {
			n.BreakLog(func() error {
				if hanging.Load() {
					<-hang
				}
				return nil
			})
		})
		t.Cleanup(end) // unblock the disk before the node is stopped
		eventually(t, "leadership", func() bool { return confirm(m, time.Second) == nil })
		hanging.Store(true)
		write := m.node.Apply([]byte("a=b"), 0)
		eventually(t, "the append hangs", func() bool { return m.node.Stats().Log.Outstanding > 0 })
		ahead.Store(int64(time.Hour))
		before := ticks.Load()
		eventually(t, "the view is updated", func() bool { return ticks.Load() > before+2 })
		if v := m.node.View(); !v.IsLeader || v.Leader != "solo" {
			t.Errorf("IsLeader = %v, Leader = %q", v.IsLeader, v.Leader)
		}
		if err := confirm(m, time.Second); err != nil {
			t.Errorf("not confirmed: %v", err)
		}
		end()
		if err := write.Error(); err != nil || m.fsm.get("a") != "b" {
			t.Errorf("write: %v", err)
		}
	})
}

// P1: entries may reach the followers before they reach the leader's disk, but are not committed
// until the leader has stored them.
func TestNothingIsCommittedBeforeTheLeadersDisk(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		l := c.leader()
		c.kill(l.id)
		gate := make(chan struct{})
		var gated atomic.Bool
		m := c.startBroken(l.id, func() error {
			if gated.Load() {
				<-gate
			}
			return nil
		})
		open := sync.OnceFunc(func() { close(gate) })
		defer open()
		c.makeLeader(m)
		c.eventually("the log is idle", func() bool {
			s := m.node.Stats()
			return s.Log.Outstanding == 0 && s.AppliedIndex == s.LastIndex
		})
		gated.Store(true)
		before := m.node.Stats().CommitIndex
		future := m.node.Apply([]byte("a=b"), time.Second)
		for _, other := range c.others(m) {
			c.eventually("a follower has the entry", func() bool { return other.node.Stats().LastIndex > before })
		}
		pause(50 * time.Millisecond) // long enough for both followers to respond
		if s := m.node.Stats(); s.CommitIndex != before || m.fsm.get("a") != "" {
			t.Errorf("commit index = %d, want it to stay at %d", s.CommitIndex, before)
		}
		open()
		if err := future.Error(); err != nil {
			t.Error(err)
		}
	})
}

// If one follower is down and the other follower's disk stalls for 200 ms every second, the leader
// keeps its term with the default election timeout.
func TestStallingFollowerDoesNotCostTheLeadership(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, func(cfg *raftnode.Config) { cfg.ElectionTimeout = 250 * time.Millisecond })
		l := c.leader()
		rest := c.others(l)
		c.kill(rest[0].id)
		var calls atomic.Int64
		m := c.startBroken(rest[0].id, func() error {
			if calls.Add(1)%20 == 0 { // the writes below are 50 ms apart
				pause(200 * time.Millisecond)
			}
			return nil
		})
		c.eventually("the node is ready", func() bool { return m.node.View().Ready })
		c.kill(rest[1].id)
		l = c.leader()
		if l == m {
			t.Fatal("the slow node was elected")
		}
		term, before := l.node.Stats().Term, calls.Load()
		for range 80 {
			if err := l.node.Apply([]byte("k=v"), time.Second).Error(); err != nil {
				t.Fatal(err)
			}
			pause(50 * time.Millisecond)
		}
		if got := l.node.Stats().Term; got != term || calls.Load()-before < 80 {
			t.Errorf("term %d became %d after %d appends", term, got, calls.Load()-before)
		}
	})
}

// P8: if both followers take two election timeouts to write an entry, as they may for a large
// entry, the leader keeps its term and commits the entry.
func TestLeaderStaysWhileAllFollowersWrite(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		l := c.leader()
		gate := make(chan struct{})
		open := sync.OnceFunc(func() { close(gate) })
		defer open()
		var gated atomic.Bool
		var waiting atomic.Int64
		for _, m := range c.others(l) {
			c.kill(m.id)
			m := c.startBroken(m.id, func() error {
				if gated.Load() {
					waiting.Add(1)
					<-gate
				}
				return nil
			})
			c.eventually("the node is ready", func() bool { return m.node.View().Ready })
		}
		term := l.node.Stats().Term
		gated.Store(true)
		write := l.node.Apply([]byte("a=b"), time.Second)
		c.eventually("both followers are writing", func() bool { return waiting.Load() == 2 })
		pause(2 * testElection)
		if s := l.node.Stats(); s.Term != term || !l.node.View().IsLeader {
			t.Fatalf("the leader of term %d is %s in term %d", term, l.node.View().Local.State, s.Term)
		}
		open()
		if err := write.Error(); err != nil || l.node.Stats().Term != term {
			t.Errorf("term = %d, want %d; write error: %v", l.node.Stats().Term, term, err)
		}
	})
}

// Log growth triggers snapshots and truncation, and a node that was down receives the snapshot.
func TestLogGrowthTriggersSnapshot(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		var created atomic.Int64
		c := startCluster(t, func(cfg *raftnode.Config) {
			cfg.Log.SnapshotBytes, cfg.Log.TrailingBytes = 64<<10, 1
			cfg.Observe.Snapshot = func(_ time.Duration, err error) {
				if err == nil {
					created.Add(1)
				}
			}
		})
		away := c.others(c.leader())[0]
		c.kill(away.id)
		const count = 100 // more entries than Raft retains after a snapshot
		value := strings.Repeat("x", 4<<10)
		l := c.leader()
		for i := range count {
			if err := l.node.Apply([]byte(fmt.Sprint("k", i, "=", value)), time.Second).Error(); err != nil {
				c.put(fmt.Sprint("k", i), value)
			}
		}
		c.eventually("a snapshot", func() bool { return created.Load() > 1 })
		c.eventually("the counter is reset", func() bool { return l.node.Stats().Log.SinceSnapshot < 400<<10 })
		m := c.start(away.id)
		for i := range count {
			c.awaitValue(m, fmt.Sprint("k", i), value)
		}
		if s := l.node.Stats(); s.SnapshotIndex == 0 || s.Snapshots.Created == 0 {
			t.Errorf("stats %+v", s)
		}
	})
}

// A snapshot is triggered by the total cost of the logged commands, because even a short log of
// expensive commands would slow down every restart.
func TestWorkTriggersSnapshot(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		var work atomic.Uint64
		c := startCluster(t, func(cfg *raftnode.Config) { cfg.Log.Work = work.Load })
		c.put("k", "v")
		created := func() uint64 { return c.leader().node.Stats().Snapshots.Created }
		work.Store(5_000_000_000)
		c.put("k", "w")
		if created() != 0 {
			t.Error("five seconds of work triggered a snapshot")
		}
		work.Store(11_000_000_000)
		c.eventually("a snapshot", func() bool { return created() == 1 })
		work.Store(20_000_000_000)
		c.put("k", "x")
		if created() != 1 {
			t.Error("work before the snapshot was counted again")
		}
		work.Store(22_000_000_000)
		c.eventually("another snapshot", func() bool { return created() == 2 })
	})
}

// An automatic snapshot counts as running until its result has been reported. Meanwhile, no other
// snapshot starts.
func TestAutomaticSnapshotCountsAsRunning(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		var work atomic.Uint64
		reporting, proceed := make(chan struct{}, 2), make(chan struct{})
		m := single(t, func(cfg *raftnode.Config) {
			cfg.Log.Work = work.Load
			cfg.Observe.Snapshot = func(time.Duration, error) {
				reporting <- struct{}{}
				<-proceed
			}
		})
		eventually(t, "leadership", func() bool { return confirm(m, time.Second) == nil })
		snapshots := m.node.Compactor()
		work.Store(11_000_000_000)
		<-reporting
		if !snapshots.Running() || snapshots.Start() {
			t.Error("the automatic snapshot does not count as running")
		}
		close(proceed)
		eventually(t, "the end of the snapshot", func() bool { return !snapshots.Running() })
		if !snapshots.Start() {
			t.Fatal("no snapshot was started")
		}
		<-reporting
	})
}

// Snapshot succeeds on demand, even if nothing has changed.
func TestSnapshotOnDemand(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		m := single(t, nil)
		eventually(t, "leadership", func() bool { return confirm(m, time.Second) == nil })
		if err := m.node.Apply([]byte("k=v"), waitTimeout).Error(); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			if err := m.node.Snapshot(context.Background()); err != nil {
				t.Fatal(err)
			}
			pause(2 * time.Millisecond) // snapshot names need distinct millisecond timestamps
		}
		m.halt(t)
		if err := m.start(); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the value", func() bool { return m.fsm.get("k") == "v" })
	})
}

func TestOversizedCommandIsRejected(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		m := single(t, func(cfg *raftnode.Config) { cfg.Log.MaxEntryBytes = 1 << 10 })
		eventually(t, "leadership", func() bool { return confirm(m, time.Second) == nil })
		if err := m.node.Apply(make([]byte, 1<<10+1), waitTimeout).Error(); !errors.Is(err, raftnode.ErrTooLarge) {
			t.Errorf("got %v", err)
		}
		if err := m.node.Apply(make([]byte, 1<<10), waitTimeout).Error(); err != nil {
			t.Errorf("entry of exactly the maximum size: %v", err)
		}
	})
}

// A follower that is far behind receives large entries in requests of bounded size.
func TestBigEntriesReachLaggingFollower(t *testing.T) {
	t.Parallel()
	if testkit.RaceEnabled {
		t.Skip("too slow with the race detector")
	}
	simulate(t, func(t *testing.T) {
		const count, size = 4, 3 << 20 // too much data for a single request
		c := startCluster(t, nil)
		m := c.others(c.leader())[0]
		c.kill(m.id)
		value := strings.Repeat("x", size)
		for i := range count {
			c.put(fmt.Sprint("k", i), value)
		}
		m = c.start(m.id)
		for i := range count {
			c.awaitValue(m, fmt.Sprint("k", i), value)
		}
	})
}

// P8: a follower accepts a resent append even if a snapshot has replaced the preceding entries. A
// leader resends an append when, for example, a slow disk delayed the response past its timeout.
func TestResentAppendIsAcceptedAfterSnapshot(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		tweak := func(cfg *raftnode.Config) { cfg.Log.TrailingBytes = 1 }
		c := startCluster(t, tweak)
		l := c.leader()
		m := c.others(l)[0]
		c.kill(m.id)
		for i := range 20 {
			c.put(fmt.Sprint("k", i), "v")
		}
		if err := l.node.Snapshot(context.Background()); err != nil {
			t.Fatal(err)
		}
		snapIndex := l.node.Stats().SnapshotIndex
		m = c.start(m.id)
		c.put("after", "v")
		c.awaitValue(m, "after", "v")
		if got := m.node.Stats().SnapshotIndex; got != snapIndex {
			t.Fatalf("the follower has a snapshot of entry %d, not %d", got, snapIndex)
		}
		for _, prev := range []uint64{snapIndex, snapIndex - 3} {
			if accepted, err := l.node.Resend(m.id, prev); !accepted || err != nil {
				t.Errorf("entries after %d with a log starting after %d: accepted %v, %v", prev, snapIndex, accepted, err)
			}
		}
	})
}

// Release builds ignore the fault injection file.
func TestReleaseBuildIgnoresFaultFile(t *testing.T) {
	t.Parallel()
	if raftnode.FaultsEnabled() {
		t.Skip("built with the faults tag")
	}
	simulate(t, func(t *testing.T) {
		m := single(t, nil)
		eventually(t, "leadership", func() bool { return confirm(m, time.Second) == nil })
		if err := os.WriteFile(filepath.Join(m.cfg.Dir, "faults.json"), []byte(`{"store":"eio"}`), 0o600); err != nil {
			t.Fatal(err)
		}
		pause(100 * time.Millisecond)
		if err := m.node.Apply([]byte("a=b"), waitTimeout).Error(); err != nil {
			t.Error(err)
		}
	})
}
