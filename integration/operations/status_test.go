package operations_test

import (
	"context"
	"errors"
	"os/exec"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// runStatus runs "holdfast status" against a node.
func runStatus(t *testing.T, n *testkit.Node) (text string, code int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), harness.Timeout)
	defer cancel()
	out, err := exec.CommandContext(ctx, testkit.Binary(t), "status", "--server", n.Addr()).Output()
	if exit := new(exec.ExitError); errors.As(err, &exit) {
		return string(out), exit.ExitCode()
	}
	if err != nil {
		t.Fatal(err)
	}
	return string(out), 0
}

// waitStatus waits until "holdfast status" exits with the given code and prints all the given
// strings. It returns the output.
func waitStatus(t *testing.T, n *testkit.Node, code int, parts ...string) string {
	t.Helper()
	var text string
	testkit.Eventually(t, harness.Timeout, "holdfast status of "+n.ID, func() error {
		var got int
		text, got = runStatus(t, n)
		for _, part := range parts {
			if got != code || !strings.Contains(text, part) {
				return errors.New(text)
			}
		}
		return nil
	})
	return text
}

// Two nodes fail one after the other. Each time, the survivors report how many nodes are up, which
// ones to start and why the master changed.
func TestStatusSuggestsRemedies(t *testing.T) {
	t.Parallel()
	c := harness.StartStableCluster(t, testkit.ClusterOptions{})
	for _, n := range c.Nodes {
		waitStatus(t, n, 0, "Healthy: ", "3 of 3 nodes responding. The cluster tolerates 1 node failure.\n")
	}
	first := c.Nodes[c.WaitMaster(harness.Timeout)]
	first.Kill9()
	var rest []*testkit.Node
	for _, n := range c.Nodes {
		if n != first {
			rest = append(rest, n)
		}
	}
	for _, n := range rest {
		waitStatus(t, n, 1, first.ID+" has not responded", " Start it. One more node failure will cause an outage.\n", " is master: "+first.ID+" ")
	}
	rest[0].Kill9()
	want := "1 of 3 nodes responding, 2 required. Start " + min(first.ID, rest[0].ID) + " or " + max(first.ID, rest[0].ID) + ".\n"
	waitStatus(t, rest[1], 2, "NO MASTER", want)
	testkit.Eventually(t, harness.Timeout, "the missing master is logged once", func() error {
		return testkit.Check(rest[1].LogLines("NO MASTER for ") == 1, "%s", rest[1].Tail(2000))
	})
	if text, code := runStatus(t, rest[0]); code != 2 || !strings.Contains(text, "connection refused") {
		t.Errorf("status of a dead node: %d %s", code, text)
	}
	first.Start()
	waitStatus(t, rest[1], 1, rest[0].ID+" has not responded")
}
