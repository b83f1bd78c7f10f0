package raftnode_test

import (
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/testkit"
)

// A restarted node that has applied nothing takes no snapshot, and must not report one.
func TestSkippedSnapshotIsNotReported(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		c.put("k", "v")
		c.awaitValue(c.members["n1"], "k", "v")
		for _, m := range c.live() {
			c.kill(m.id)
		}

		var log testkit.LogBuffer
		c.members["n1"].cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
		n := c.start("n1").node
		c.eventually("Raft has started", n.RaftStarted)

		if err := n.Compactor().Snapshot(t.Context()); err != nil {
			t.Fatal(err)
		}
		if text := log.String(); !strings.Contains(text, "nothing new") || strings.Contains(text, "snapshot created") {
			t.Errorf("the log says:\n%s", text)
		}
	})
}

// Background I/O stops yielding to the log on request, and while a snapshot holds scarce memory.
func TestBackgroundWorkIsUrgentOnlyWhenNecessary(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		var scarce atomic.Bool
		finish := make(chan struct{})
		defer close(finish)
		m := single(t, func(cfg *raftnode.Config) {
			cfg.Log.MemoryScarce = scarce.Load
			cfg.Observe.Snapshot = func(time.Duration, error) { <-finish }
		})
		eventually(t, "leadership", func() bool { return confirm(m, time.Second) == nil })
		compactor := m.node.Compactor()
		expect := func(when string, want bool) {
			t.Helper()
			if got := compactor.Urgent(); got != want {
				t.Errorf("%s: Urgent returned %v", when, got)
			}
		}

		endHurry := compactor.Hurry()
		expect("after Hurry", true)
		endHurry()

		scarce.Store(true)
		expect("with scarce memory but no snapshot", false)
		compactor.Start()
		expect("with scarce memory during a snapshot", true)
		scarce.Store(false)
		expect("with ample memory during a snapshot", false)
	})
}
