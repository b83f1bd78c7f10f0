package harness

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

// InjectFaults sets the fault plan of a node built with the "faults" tag. A nil plan clears all
// faults.
func InjectFaults(t testing.TB, n *testkit.Node, plan map[string]any) {
	t.Helper()
	path := filepath.Join(n.DataDir, "faults.json")
	if plan == nil {
		if err := os.Remove(path); err != nil {
			t.Fatal(err)
		}
		return
	}
	text, err := json.Marshal(plan)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, text, 0o600); err != nil {
		t.Fatal(err)
	}
}

// SetFreeSpace overrides the free disk space that the nodes see.
func SetFreeSpace(t testing.TB, free int64, nodes ...*testkit.Node) {
	t.Helper()
	for _, n := range nodes {
		InjectFaults(t, n, map[string]any{"free_bytes": free})
	}
}

// Values for SetFreeSpace. At LowSpace, commands that add data are rejected. At CriticalSpace, all
// writes are rejected, but the nodes do not yet release their disk reserve.
const (
	LowSpace      = 200 << 20
	CriticalSpace = 100 << 20
	AmpleSpace    = 10 << 30
)

// DiskFullPrefix is the prefix of the error returned for writes when disk space is low.
const DiskFullPrefix = "MISCONF Not enough disk space"

// WaitWritesRejected waits until the master is rejecting writes due to low disk space while still
// serving reads.
func WaitWritesRejected(t testing.TB, c *testkit.Cluster) {
	t.Helper()
	testkit.Eventually(t, Timeout, "writes are rejected and reads are served", func() error {
		i, err := c.FindMaster()
		if err != nil {
			return err
		}
		client, err := testkit.Dial(c.Nodes[i].Addr(), 5*time.Second)
		if err != nil {
			return err
		}
		defer client.Close()
		r, err := client.Do("SET", "k", "refused")
		if err == nil || !strings.HasPrefix(string(r.Text), DiskFullPrefix) {
			return fmt.Errorf("SET replied %q, %w", r.Text, err)
		}
		r, err = client.Do("GET", "kept")
		if err != nil {
			return err
		}
		return testkit.Check(string(r.Text) == "value", "GET replied %s", r.Text)
	})
}
