package operations_test

import (
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// An ephemeral node writes no file, ignores an existing data directory, keeps its Raft port closed,
// and reports that it persists nothing.
func TestEphemeralNodeUsesNoFiles(t *testing.T) {
	t.Parallel()
	testkit.Need(t, "strace")
	binary, port, dir := testkit.Binary(t), testkit.Ports(t), testkit.MemoryDir(t)
	data, addr := filepath.Join(dir, "existing"), testkit.Loopback(port)
	// run starts a node under strace, calls use, and shuts the node down.
	run := func(name string, use func(c *testkit.Client), flags ...string) (log, calls string, writes []string) {
		trace := testkit.NewFileTrace(t)
		p := testkit.NewProcess(t, testkit.Command{Name: name, Path: "strace", Dir: dir, Args: append(trace.Args(binary), append(flags,
			"--dir", data, "--bind", "127.0.0.1", "--port", strconv.Itoa(port), "--raft-port", strconv.Itoa(port+1),
			"--sentinel-port", "0", "--metrics-port", "0")...)})
		p.Start()
		testkit.Eventually(t, harness.Timeout, "the node is master", func() error {
			role, err := testkit.Role(addr)
			return testkit.Check(role == "master", "role %q, error %v", role, err)
		})
		c := testkit.MustDial(t, addr)
		use(c)
		c.MustDo(t, "SET", "key", name)
		c.MustDo(t, "RAFT", "SNAPSHOT")
		c.Send("SHUTDOWN")
		testkit.Eventually(t, harness.Timeout, "the node exits", func() error { return testkit.Check(!p.Running(), "still running") })
		calls, writes = trace.Read(t)
		return p.Tail(1 << 16), calls, writes
	}

	if _, _, writes := run("durable", func(*testkit.Client) {}); len(writes) == 0 {
		t.Fatal("the trace of a durable node shows no writes")
	}
	log, calls, writes := run("ephemeral", func(c *testkit.Client) {
		if n := c.MustDo(t, "DBSIZE").Int(); n != 0 {
			t.Errorf("the node started with %d keys", n)
		}
		if raft, err := testkit.Dial(testkit.Loopback(port+1), harness.Timeout); err == nil {
			raft.Close()
			t.Error("the Raft port is open")
		}
		out, err := exec.CommandContext(t.Context(), binary, "status", "--server", addr).CombinedOutput()
		if err != nil || !strings.Contains(string(out), "nothing is persisted") {
			t.Errorf("holdfast status: %v\n%s", err, out)
		}
	}, "--ephemeral", "--election-timeout", harness.StableTimeout.String(), "--cluster-secret", "shared-with-durable-nodes")
	if len(writes) > 0 {
		t.Errorf("the node wrote to files:\n%s", strings.Join(writes, ""))
	}
	if _, afterExec, _ := strings.Cut(calls, "\n"); strings.Contains(afterExec, data) {
		t.Errorf("the node accessed the data directory:\n%s", calls)
	}
	if !strings.Contains(log, "nothing is persisted") {
		t.Errorf("the log has no warning:\n%s", log)
	}
}
