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

// InjectFaults sets the faults of a node that was built with the tag "faults"; nil ends them.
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

// SetFreeSpace sets the free space that some nodes see.
func SetFreeSpace(t testing.TB, free int64, nodes ...*testkit.Node) {
	t.Helper()
	for _, n := range nodes {
		InjectFaults(t, n, map[string]any{"free_bytes": free})
	}
}

// Free space that the fault hook reports: so little that nothing may be added; so little that nothing
// may be written, but nodes do not use their reserve yet; and plenty.
const (
	LowSpace      = 200 << 20
	CriticalSpace = 100 << 20
	AmpleSpace    = 10 << 30
)

// DiskFullPrefix is the beginning of the refusal.
const DiskFullPrefix = "MISCONF Too little disk space"

// WaitWritesRejected waits until writes are refused for lack of space, and reads are served.
func WaitWritesRejected(t testing.TB, c *testkit.Cluster) {
	t.Helper()
	testkit.Eventually(t, Timeout, "writes are refused and reads served", func() error {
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
			return fmt.Errorf("a write is answered %q, %w", r.Text, err)
		}
		r, err = client.Do("GET", "kept")
		if err != nil {
			return err
		}
		return testkit.Check(string(r.Text) == "value", "a read is answered %s", r.Text)
	})
}
