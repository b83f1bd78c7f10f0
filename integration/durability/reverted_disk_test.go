package durability_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// holdfast runs a subcommand and returns its output.
func holdfast(t *testing.T, args ...string) (string, error) {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), testkit.Binary(t), args...).CombinedOutput()
	return string(out), err
}

// copyDisk replaces the directory to with a copy of the directory from, which must not be in use.
func copyDisk(t *testing.T, to, from string) {
	t.Helper()
	if err := os.RemoveAll(to); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.CommandContext(t.Context(), "cp", "-a", "--sparse=always", from, to).CombinedOutput(); err != nil {
		t.Fatalf("cp: %v\n%s", err, out)
	}
}

// P1: a node that was killed right after a write, and then outvoted with the help of a reverted
// disk, keeps the write. Status reports the loss, and the runbook's procedure recovers the write.
func TestOutvotedWriteIsReportedAndRecoverable(t *testing.T) {
	t.Parallel()
	c := testkit.StartCluster(t, testkit.ClusterOptions{})
	c.WaitHealthy(harness.Timeout)
	intact, reverted, behind := c.Nodes[0], c.Nodes[1], c.Nodes[2]

	snapshot := filepath.Join(t.TempDir(), "snapshot")
	reverted.Kill9()
	copyDisk(t, snapshot, reverted.DataDir)
	reverted.Start()

	behind.Kill9()
	harness.DoOnMaster(t, c, "SET", "k", "acknowledged")
	awaitKey(t, intact, "acknowledged")
	intact.Kill9()
	reverted.Kill9()

	copyDisk(t, reverted.DataDir, snapshot)
	reverted.Start()
	behind.Start()
	harness.DoOnMaster(t, c, "SET", "k", "later")

	harness.ExpectStartupFailure(t, intact, "holdfast runbook lost-writes")
	testkit.Eventually(t, harness.Timeout, "status reports lost writes", func() error {
		out, err := holdfast(t, "status", "--server", behind.Addr())
		return testkit.Check(err != nil && strings.Contains(out, "LOST WRITES: acknowledged writes on n1"), "%v: %s", err, out)
	})

	reverted.Kill9()
	behind.Kill9()
	command := []string{"recover", "--node-id", intact.ID, "--dir", intact.DataDir, "--cluster-secret", c.Secret()}
	prompt, _ := holdfast(t, command...) // fails, and prints the flag that confirms the recovery
	consent := harness.Between(t, prompt, "To confirm, add ", "\n")
	if out, err := holdfast(t, append(command, strings.Fields(consent)[0])...); err != nil {
		t.Fatalf("recover: %v\n%s", err, out)
	}
	intact.Start()
	awaitKey(t, intact, "acknowledged")
}

// P7: a cloned disk does not start with another cluster's secret, but its data can be restored.
func TestClonedDiskMustBeRestored(t *testing.T) {
	t.Parallel()
	production := testkit.StartCluster(t, testkit.ClusterOptions{})
	harness.DoOnMaster(t, production, "SET", "k", "production")
	original := production.Nodes[0]
	awaitKey(t, original, "production")
	original.Kill9() // leaves a seat that the clone could take

	const secret = "the-secret-of-the-staging-cluster"
	staging := testkit.NewCluster(t, testkit.ClusterOptions{Args: []string{"--cluster-secret", secret}})
	clone := staging.Nodes[0]
	copyDisk(t, clone.DataDir, original.DataDir)
	harness.ExpectStartupFailure(t, clone, "holdfast runbook cloned-disk")

	aside := clone.DataDir + ".clone"
	if err := os.Rename(clone.DataDir, aside); err != nil {
		t.Fatal(err)
	}
	out, err := holdfast(t, "restore", "--node-id", clone.ID, "--dir", clone.DataDir, "--cluster-secret", secret,
		"--from", aside, "--at", "latest")
	if err != nil {
		t.Fatalf("restore: %v\n%s", err, out)
	}

	for _, n := range staging.Nodes {
		n.Start()
	}
	awaitKey(t, staging.Nodes[2], "production")
	harness.DoOnMaster(t, staging, "SET", "k", "staging")
	if got := harness.DoOnMaster(t, production, "GET", "k"); string(got.Text) != "production" {
		t.Errorf("production has %v", got)
	}
}

func awaitKey(t *testing.T, n *testkit.Node, want string) {
	t.Helper()
	testkit.Eventually(t, harness.Timeout, n.ID+" has the key", func() error {
		reply, err := harness.ReadLocal(n, "GET", "k")
		return testkit.Check(string(reply.Text) == want, "got %v, %v", reply, err)
	})
}
