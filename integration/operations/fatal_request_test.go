package operations_test

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/docs"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
	"github.com/holdfast/holdfast/internal/testkit/workload"
)

const (
	// In a build with the "faults" tag, writing this key crashes the process.
	crashKeyVariable = "FAULT_CRASH_KEY"
	crashKey         = "secret-key"
	crashValue       = "secret-value"
	pausedMessage    = "node crashed twice on the same request"
	// In the same build, this variable makes a node's first pause last five minutes.
	longPauseVariable = "FAULT_LONG_PAUSE"
)

// startCrashing starts a cluster in which the nodes with the given indexes crash on a write to
// crashKey.
func startCrashing(t *testing.T, opts testkit.ClusterOptions, crashing ...int) *testkit.Cluster {
	t.Helper()
	opts.Tags, opts.Args = []string{"faults"}, append(harness.StableFlags(), opts.Args...)
	c := testkit.NewCluster(t, opts)
	for i, n := range c.Nodes {
		if slices.Contains(crashing, i) {
			n.Setenv(crashKeyVariable, crashKey)
		}
		n.Setenv(longPauseVariable, "1")
		n.Start()
	}
	c.WaitHealthy(harness.Timeout)
	return c
}

// sendFatal pipelines a fatal write between two harmless writes, so that all three end up in the
// same log entry.
func sendFatal(t *testing.T, n *testkit.Node) {
	t.Helper()
	pipeline := testkit.AppendCommand(nil, "SET", "before", "1")
	pipeline = testkit.AppendCommand(pipeline, "SET", crashKey, crashValue)
	pipeline = testkit.AppendCommand(pipeline, "SET", "after", "1")
	if err := testkit.MustDial(t, n.Addr()).SendBytes(pipeline); err != nil {
		t.Fatal(err)
	}
}

// superviseUntilPaused restarts the nodes whenever they crash, as systemd would, until all of them
// are paused. It returns the request ID from the first node's log.
func superviseUntilPaused(t *testing.T, nodes ...*testkit.Node) string {
	t.Helper()
	testkit.Eventually(t, 2*harness.Timeout, "the nodes are paused", func() (err error) {
		for _, n := range nodes {
			if !n.Running() {
				n.Start()
			}
			if !n.LogContains(pausedMessage, "cmd=set", "user=default", "index=") {
				err = fmt.Errorf("%s is not paused", n.ID)
			}
		}
		return err
	})
	log := nodes[0].Tail(1 << 20)
	if strings.Contains(log, crashKey) || strings.Contains(log, crashValue) {
		t.Errorf("the log contains the key or the value:\n%s", log)
	}
	return regexp.MustCompile(`request=(\S+)`).FindStringSubmatch(log)[1]
}

// skipAsDocumented runs the runbook's redis-cli command against a node and returns the output.
func skipAsDocumented(t *testing.T, n *testkit.Node, request string, more ...string) string {
	t.Helper()
	documented := regexp.MustCompile(`redis-cli -h 10\.0\.0\.1 (RAFT SKIP) \S+\n`)
	line := documented.FindStringSubmatch(docs.Runbook)
	if line == nil {
		t.Fatal("RAFT SKIP command not found in the runbook")
	}
	args := append(strings.Fields(fmt.Sprint("-p ", n.Port, " ", line[1], " ", request)), more...)
	out, err := exec.CommandContext(t.Context(), "redis-cli", args...).CombinedOutput()
	if err != nil {
		t.Fatalf("redis-cli: %v\n%s", err, out)
	}
	return strings.TrimSpace(string(out))
}

// runCrashing runs a holdfast subcommand that would crash if it executed the fatal request.
func runCrashing(t *testing.T, args ...string) (stdout []byte, stderr string, err error) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), testkit.Binary(t, "faults"), args...)
	cmd.Env = append(os.Environ(), crashKeyVariable+"="+crashKey)
	var report bytes.Buffer
	cmd.Stderr = &report
	stdout, err = cmd.Output()
	return stdout, report.String(), err
}

// checkExport exports a data directory or a backup and checks that the exported keys match want.
func checkExport(
	t *testing.T, from string, at time.Time, want map[string]string, more ...string,
) error {
	t.Helper()
	args := []string{"export", "--dir", from, "--at", at.UTC().Format(time.RFC3339Nano)}
	out, report, err := runCrashing(t, append(args, more...)...)
	got := testkit.ParseSetCommands(out)
	return testkit.Check(err == nil && maps.Equal(got, want),
		"export: %v, got %v, want %v\n%s", err, got, want, report)
}

// checkRestore restores a backup to a new node and checks that the node's keys match want.
func checkRestore(t *testing.T, from string, at time.Time, want map[string]string) {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "restored")
	when := at.UTC().Format(time.RFC3339Nano)
	if at.Equal(farFuture) {
		when = "latest"
	}
	_, report, err := runCrashing(t, "restore", "--from", from, "--at", when, "--include-withheld", "--dir", dir)
	if err != nil {
		t.Fatalf("restore: %v\n%s", err, report)
	}
	if err := checkExport(t, dir, farFuture, want); err != nil {
		t.Error(err)
	}
}

var farFuture = time.Unix(4_000_000_000, 0)

// checkSkipped checks that the cluster is healthy and that only the fatal request was skipped.
func checkSkipped(t *testing.T, c *testkit.Cluster) {
	t.Helper()
	c.WaitHealthy(harness.Timeout)
	got := harness.NewRetryClient(t, c).MustDo(t, "MGET", "before", crashKey, "after").String()
	if got != `*[$"1" $null $"1"]` {
		t.Errorf("keys written by the fatal entry = %s", got)
	}
	harness.WaitEqualInfo(t, c, "raft_applied_index", "raft_digest")
}

// P1, P6, P7: a request crashes all three nodes under load. The runbook procedure recovers them: no
// acknowledged write is lost, and their digests match. The decision to skip the request survives
// restarts and also applies on a node that is rebuilt from the log.
func TestRunbookRecoversFromFatalRequest(t *testing.T) {
	t.Parallel()
	c := startCrashing(t, testkit.ClusterOptions{}, 0, 1, 2)
	writers := workload.StartPacedWriters(t, c, 4, "fatal")
	testkit.Eventually(t, harness.Timeout, "the writers make progress", func() error {
		keys := harness.DoOnMaster(t, c, "DBSIZE").Int()
		return testkit.Check(keys > 200, "%d keys", keys)
	})
	sendFatal(t, c.Nodes[c.WaitMaster(harness.Timeout)])
	request := superviseUntilPaused(t, c.Nodes...)

	testkit.Eventually(t, harness.Timeout, "status suggests the remedy", func() error {
		out, _, _ := runCrashing(t, "status", "--server", c.Nodes[0].Addr())
		want := "n1, n2, n3 to crash twice. If it crashes all nodes, send RAFT SKIP " + request
		return testkit.Check(bytes.Contains(out, []byte(want)), "%s", out)
	})
	if got := skipAsDocumented(t, c.Nodes[1], request+"0"); !strings.HasPrefix(got, "ERR ") {
		t.Fatalf("RAFT SKIP with the wrong request ID = %s", got)
	}
	for range 2 { // the command is idempotent
		if got := skipAsDocumented(t, c.Nodes[1], request); got != "OK" {
			t.Fatalf("RAFT SKIP = %s", got)
		}
	}
	c.WaitHealthy(harness.Timeout)
	writers.Stop()
	checkSkipped(t, c)

	for _, n := range c.Nodes {
		n.Kill9()
	}
	for _, n := range c.Nodes {
		n.Start()
	}
	c.WaitHealthy(harness.Timeout)
	rebuild(t, c.Nodes[(c.WaitMaster(harness.Timeout)+1)%3])
	checkSkipped(t, c)
	writers.Verify(t, harness.NewRetryClient(t, c))
}

// rebuild restarts a node with an empty data directory.
func rebuild(t *testing.T, n *testkit.Node) {
	t.Helper()
	if n.Running() {
		n.Kill9()
	}
	if err := os.RemoveAll(n.DataDir); err != nil {
		t.Fatal(err)
	}
	n.Start()
}

// A node that was down during RAFT SKIP learns of the skip before it reaches the fatal request, and
// skips the request even if it would no longer cause a crash. Exports and restores never execute
// the request, either before or after RAFT SKIP.
func TestSkippedRequestHoldsForBackupsAndAbsentNodes(t *testing.T) {
	t.Parallel()
	backups := testkit.MemoryDir(t)
	c := startCrashing(t, testkit.ClusterOptions{Args: []string{"--backup-to", backups}}, 0, 1, 2)
	at := c.WaitMaster(harness.Timeout)
	absent, present := c.Nodes[at], []*testkit.Node{c.Nodes[(at+1)%3], c.Nodes[(at+2)%3]}
	client := testkit.MustDial(t, absent.Addr())
	client.MustDo(t, "SET", "old", "1")
	earlier, old := markTime(t, client), map[string]string{"old": "1"}
	sendFatal(t, absent)
	absent.WaitExit(harness.Timeout)
	request := superviseUntilPaused(t, present...)

	copied := testkit.MemoryDir(t)
	_, report, err := runCrashing(t, "backup", "save", copied, "--from", absent.DataDir)
	if err != nil {
		t.Fatalf("backup save: %v\n%s", err, report)
	}
	for _, err := range []error{
		checkExport(t, absent.DataDir, earlier, old),
		checkExport(t, copied, earlier, old, "--ignore-later"),
	} {
		if err != nil {
			t.Error(err)
		}
	}
	checkRestore(t, absent.DataDir, earlier, old)

	got := skipAsDocumented(t, present[0], request)
	if !strings.Contains(got, absent.ID+" is not responding") {
		t.Fatalf("RAFT SKIP with a node down = %s", got)
	}
	got = skipAsDocumented(t, present[0], request, "WITHOUT", absent.ID, present[1].ID)
	if !strings.Contains(got, "majority") {
		t.Fatalf("RAFT SKIP without a quorum = %s", got)
	}
	if got := skipAsDocumented(t, present[0], request, "WITHOUT", absent.ID); got != "OK" {
		t.Fatalf("RAFT SKIP = %s", got)
	}
	harness.NewRetryClient(t, c).MustDo(t, "SET", "new", "1")
	absent.Setenv(crashKeyVariable, "")
	absent.Start()
	checkSkipped(t, c)

	all := map[string]string{"old": "1", "before": "1", "after": "1", "new": "1"}
	testkit.Eventually(t, harness.Timeout, "the backup is complete", func() error {
		return checkExport(t, backups, farFuture, all)
	})
	if _, report, err := runCrashing(t, "backup", "verify", backups); err != nil {
		t.Errorf("backup verify: %v\n%s", err, report)
	}
	checkRestore(t, backups, farFuture, all)
	absent.Kill9()
	checkRestore(t, absent.DataDir, farFuture, all)
}

// RAFT SKIP is rejected if another node has applied the request, even if that node is declared
// down. Rebuilding the crashing node repairs the cluster.
func TestSkipIsRejectedOnceApplied(t *testing.T) {
	t.Parallel()
	c := startCrashing(t, testkit.ClusterOptions{}, 0)
	sendFatal(t, c.Nodes[c.WaitMaster(harness.Timeout)])
	request := superviseUntilPaused(t, c.Nodes[0])
	harness.NewRetryClient(t, c).MustDo(t, "SET", "new", "1")
	testkit.Eventually(t, harness.Timeout, "RAFT SKIP is rejected because of n2", func() error {
		got := skipAsDocumented(t, c.Nodes[0], request, "WITHOUT", "n2")
		return testkit.Check(strings.Contains(got, "n2 has already applied the request"), "%s", got)
	})
	// The paused node usually wins the next election, and must then hand over.
	for _, n := range c.Nodes[1:] {
		n.Kill9()
	}
	c.Nodes[1].Start()
	c.WaitMaster(harness.Timeout)
	c.Nodes[2].Start()
	// Only the master takes the snapshot, so it must keep its quorum when the paused node is
	// killed.
	harness.NewRetryClient(t, c).MustDo(t, "SET", "new", "2")
	testkit.Eventually(t, harness.Timeout, "n3 replicates from the master", func() error {
		got, err := harness.ReadLocal(c.Nodes[2], "GET", "new")
		return testkit.Check(err == nil && string(got.Text) == "2", "%s, %v", got, err)
	})
	harness.NewRetryClient(t, c).MustDo(t, "RAFT", "SNAPSHOT")
	rebuild(t, c.Nodes[0])
	c.WaitHealthy(harness.Timeout)
	harness.WaitEqualInfo(t, c, "raft_applied_index", "raft_digest")
	if got := harness.NewRetryClient(t, c).MustDo(t, "GET", crashKey); string(got.Text) != crashValue {
		t.Errorf("key written by the request = %s", got)
	}
}

// If a node was declared down but had in fact applied the skipped request, it exits when it comes
// back.
func TestNodeThatAppliedSkippedRequestStops(t *testing.T) {
	t.Parallel()
	c := startCrashing(t, testkit.ClusterOptions{}, 0, 1)
	survivor := c.Nodes[2]
	makeMaster(t, c, 2)
	sendFatal(t, survivor)
	request := superviseUntilPaused(t, c.Nodes[:2]...)
	survivor.Kill9()
	if got := skipAsDocumented(t, c.Nodes[0], request, "WITHOUT", survivor.ID); got != "OK" {
		t.Fatalf("RAFT SKIP = %s", got)
	}
	survivor.Start()
	code := survivor.WaitExit(harness.Timeout)
	if code == 0 || !survivor.LogContains("which the cluster has skipped") {
		t.Fatalf("node exited with code %d and log\n%s", code, survivor.Tail(2000))
	}
	c.WaitMaster(harness.Timeout)
	rebuild(t, survivor)
	checkSkipped(t, c)
}

// If the request crashes a majority of nodes, "holdfast status" suggests running "holdfast recover"
// and RAFT SNAPSHOT. Once both have been run, a new node can join without executing the request,
// which would otherwise crash it.
func TestRecoverFromSurvivorOfFatalRequest(t *testing.T) {
	t.Parallel()
	testkit.SkipIfShort(t)
	c := startCrashing(t, testkit.ClusterOptions{}, 0, 1)
	survivor := c.Nodes[2]
	makeMaster(t, c, 2)
	sendFatal(t, survivor)
	superviseUntilPaused(t, c.Nodes[:2]...)
	// Paused nodes keep acknowledging entries until their queues are full.
	testkit.Eventually(t, 3*harness.Timeout, "status suggests the remedy", func() error {
		for range 50 {
			if r, err := harness.Query(survivor, "INCR", "filler"); err != nil || r.Err() != nil {
				break
			}
		}
		out, _, _ := runCrashing(t, "status", "--server", survivor.Addr())
		return testkit.Check(bytes.Contains(out, []byte(`"holdfast recover" on n3`)), "%s", out)
	})
	for _, n := range c.Nodes {
		n.Kill9()
	}
	args := []string{
		"recover", "--node-id", survivor.ID, "--dir", survivor.DataDir, "--bind", "127.0.0.1",
		"--raft-port", fmt.Sprint(survivor.RaftPort), "--join", "127.0.0.1:1",
		"--cluster-secret", c.Secret(),
	}
	out, report, _ := runCrashing(t, args...) // fails and prints the confirmation flag
	consent := regexp.MustCompile(`--accept-loss=\S+`).FindString(string(out) + report)
	if _, report, err := runCrashing(t, append(args, consent)...); err != nil {
		t.Fatalf("recover: %v\n%s", err, report)
	}
	survivor.Start()
	harness.NewRetryClient(t, c).MustDo(t, "RAFT", "SNAPSHOT")
	fresh := c.NewJoiner("n4", survivor)
	fresh.Setenv(crashKeyVariable, crashKey)
	fresh.Start()
	harness.WaitVoters(t, survivor, fresh)
	testkit.Eventually(t, harness.Timeout, "the new node has the data", func() error {
		r, err := harness.ReadLocal(fresh, "GET", crashKey)
		return testkit.Check(err == nil && string(r.Text) == crashValue, "got %v, %v", r, err)
	})
}

// makeMaster transfers leadership to node i.
func makeMaster(t *testing.T, c *testkit.Cluster, i int) {
	t.Helper()
	testkit.Eventually(t, harness.Timeout, c.Nodes[i].ID+" is master", func() error {
		at := c.WaitMaster(harness.Timeout)
		if at != i {
			// The next poll checks the result.
			_, _ = harness.Query(c.Nodes[at], "RAFT", "TRANSFER", c.Nodes[i].ID)
		}
		return testkit.Check(at == i, "the master is %s", c.Nodes[at].ID)
	})
}

// P8: a follower that is killed twice during a request that the other nodes apply retries the
// request within seconds, and the cluster becomes healthy without an operator.
func TestNodeKilledTwiceRetriesSoon(t *testing.T) {
	t.Parallel()
	c := startCrashing(t, testkit.ClusterOptions{})
	at := c.WaitMaster(harness.Timeout)
	n := c.Nodes[(at+1)%3]
	n.Kill9()
	harness.NewRetryClient(t, c).MustDo(t, "SET", crashKey, crashValue)
	n.Setenv(longPauseVariable, "")
	n.Setenv(crashKeyVariable, crashKey)
	for range 2 {
		n.Start()
		n.WaitExit(harness.Timeout)
	}
	n.Setenv(crashKeyVariable, "")
	n.Start()
	c.WaitHealthy(harness.Timeout)
	if !n.LogContains(pausedMessage, "retry_in=2s") {
		t.Errorf("the node did not pause:\n%s", n.Tail(2000))
	}
}

// A lone node pauses after being killed twice while executing a harmless request. It can then be
// shut down cleanly, and it executes the request after a restart.
func TestRestartRetriesSuspectedRequest(t *testing.T) {
	t.Parallel()
	c := startCrashing(t, testkit.ClusterOptions{Size: 1}, 0)
	n := c.Nodes[0]
	sendFatal(t, n)
	superviseUntilPaused(t, n)
	if code := n.Term(harness.Timeout); code != 0 {
		t.Fatalf("node exited with code %d", code)
	}
	n.Setenv(crashKeyVariable, "")
	n.Start()
	if got := harness.MustQuery(t, n, "GET", crashKey); string(got.Text) != crashValue {
		t.Errorf("key written by the request = %s", got)
	}
}
