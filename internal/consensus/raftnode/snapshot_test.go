package raftnode_test

import (
	"log/slog"
	"strings"
	"testing"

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
