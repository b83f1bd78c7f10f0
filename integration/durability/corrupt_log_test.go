package durability_test

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// P1, P6: if a stopped replica's log is corrupt, the replica refuses to start and reports where the
// corruption is. The procedure in docs/runbook.md repairs the node.
func TestCorruptLogStopsTheNode(t *testing.T) {
	t.Parallel()
	c := testkit.StartCluster(t, testkit.ClusterOptions{})
	m := harness.NewRetryClient(t, c)
	m.MustDo(t, "SET", "role", "GUEST")
	m.MustDo(t, "SET", "other", "v")
	harness.WaitEqualInfo(t, c, "raft_applied_index", "raft_digest")
	corrupt := c.Nodes[(c.WaitHealthy(harness.Timeout)+1)%3]
	corrupt.Kill9()
	changeLog(t, corrupt.DataDir, "GUEST", "ADMIN")
	harness.ExpectStartupFailure(t, corrupt, "corrupt data")
	if corrupt.LogContains("ADMIN") {
		t.Error("log output contains the entry's data")
	}

	if err := os.RemoveAll(corrupt.DataDir); err != nil { // the runbook's repair procedure
		t.Fatal(err)
	}
	corrupt.Start()
	c.WaitHealthy(harness.Timeout)
	harness.WaitEqualInfo(t, c, "raft_applied_index", "raft_digest")
	testkit.Eventually(t, harness.Timeout, "the value is restored", func() error {
		r, err := harness.ReadLocal(corrupt, "GET", "role")
		if err != nil {
			return err
		}
		return testkit.Check(string(r.Text) == "GUEST", "role is %q", r.Text)
	})
}

// changeLog replaces a string in the Raft log of a stopped node.
func changeLog(t testing.TB, dataDir, from, to string) {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(dataDir, "raft", "wal", "*.wal"))
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if !bytes.Contains(text, []byte(from)) {
			continue
		}
		if err := os.WriteFile(path, bytes.ReplaceAll(text, []byte(from), []byte(to)), 0o600); err != nil {
			t.Fatal(err)
		}
		return
	}
	t.Fatalf("%q is not in the log", from)
}
