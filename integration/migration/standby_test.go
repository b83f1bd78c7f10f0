package migration_test

import (
	"context"
	"math/rand/v2"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// runStandby runs "holdfast standby" and returns its output.
func runStandby(t *testing.T, node *testkit.Node, args ...string) (string, error) {
	t.Helper()
	args = append(append([]string{"standby"}, args...), "--server", node.Addr())
	out, err := exec.CommandContext(t.Context(), testkit.Binary(t), args...).CombinedOutput()
	return string(out), err
}

// mustRunStandby is like runStandby but fails the test on error.
func mustRunStandby(t *testing.T, node *testkit.Node, args ...string) {
	t.Helper()
	if out, err := runStandby(t, node, args...); err != nil {
		t.Fatalf("standby %s: %s", strings.Join(args, " "), out)
	}
}

// waitStandbyPhase waits until node reports the given standby phase.
func waitStandbyPhase(t *testing.T, node *testkit.Node, phase string) {
	t.Helper()
	testkit.Eventually(t, harness.Timeout, "the standby is "+phase, func() error {
		out, err := runStandby(t, node, "status")
		first, _, _ := strings.Cut(out, "\n")
		return testkit.Check(err == nil && strings.TrimSpace(strings.TrimPrefix(first, "phase:")) == phase, "%s (%v)", out, err)
	})
}

// waitStatus waits until the output of "holdfast status" contains want.
func waitStatus(t *testing.T, node *testkit.Node, want string) {
	t.Helper()
	testkit.Eventually(t, harness.Timeout, "the expected status", func() error {
		out, err := exec.CommandContext(t.Context(), testkit.Binary(t), "status", "--server", node.Addr()).CombinedOutput()
		return testkit.Check(strings.Contains(string(out), want), "%s (%v)", out, err)
	})
}

// start runs the incrementer against a node. The returned function stops it and waits for it to
// exit.
func (c *incrementer) start(t *testing.T, at *testkit.Node) (stop func()) {
	t.Helper()
	addr := at.Addr()
	c.addr.Store(&addr)
	ctx, cancel := context.WithCancel(t.Context())
	var wait sync.WaitGroup
	wait.Go(func() { c.run(ctx) })
	stop = sync.OnceFunc(func() { cancel(); wait.Wait() })
	t.Cleanup(stop)
	return stop
}

// waitProgress waits for the given number of additional acknowledged increments.
func (c *incrementer) waitProgress(t *testing.T, more int64) {
	t.Helper()
	before := c.count.Load()
	testkit.Eventually(t, harness.Timeout, "increments", func() error {
		n := c.count.Load()
		return testkit.Check(n > before+more || c.wrong.Load() != nil, "%d increments", n-before)
	})
}

// P1: a standby follows the primary cluster through a failover and then takes over in a planned
// promotion. Each acknowledged increment is applied once. The old primary becomes the standby, and
// is promoted in turn after the new primary is killed under load. That promotion loses no more data
// than the command predicts. A replaced cluster rejects writes with an error that names its
// successor.
func TestStandbyTakesOver(t *testing.T) {
	harness.Parallel(t)
	login := []string{"--user", "follower on >secret " + followerRules(t), "--masteruser", "follower", "--masterauth", "secret"}
	first, second := harness.StartCluster(t, testkit.ClusterOptions{Args: login}), harness.StartCluster(t, testkit.ClusterOptions{Size: 1, Args: login})
	other := second.Nodes[0]
	count := &incrementer{}
	stop := count.start(t, first.Nodes[first.WaitMaster(harness.Timeout)])
	count.waitProgress(t, 10)
	app := harness.DialMaster(t, first)
	app.MustDo(t, "SET", "kept", "v", "EX", "100")
	app.MustDo(t, "SET", "gone", "v")

	mustRunStandby(t, other, "start", "--from", first.Nodes[0].Addr())
	waitStandbyPhase(t, other, "following")
	if _, err := harness.DialMaster(t, second).Do("SET", "k", "v"); err == nil || !strings.Contains(err.Error(), "is a standby of the cluster at") {
		t.Errorf("write to the standby: %v", err)
	}
	waitStatus(t, first.Nodes[0], "The standby at 127.0.0.1 is ")
	waitStatus(t, other, "it is the standby of the cluster at 127.0.0.1:")
	killed := first.Nodes[first.WaitMaster(harness.Timeout)]
	stop() // otherwise an increment may be in doubt
	killed.Kill9()
	stop = count.start(t, first.Nodes[first.WaitMaster(harness.Timeout)])
	// This DEL reaches the standby through a full resync.
	harness.DialMaster(t, first).MustDo(t, "DEL", "gone")
	count.waitProgress(t, 10)
	killed.Start()
	first.WaitHealthy(harness.Timeout)

	var out string
	testkit.Eventually(t, harness.Timeout, "planned promotion", func() (err error) {
		out, err = runStandby(t, other, "promote", "--accept-loss", "0")
		return testkit.Check(err == nil, "%s", out)
	})
	if _, err := harness.DialMaster(t, first).Do("INCR", "counter"); err == nil || !strings.Contains(err.Error(), "this cluster is fenced; writes have moved to the cluster at "+other.Addr()) {
		t.Errorf("write to the old primary: %v", err)
	}
	if got := harness.DialMaster(t, second).MustDo(t, "MGET", "kept", "gone").String(); got != `*[$"v" $null]` {
		t.Errorf("standby has %s", got)
	}
	moved := other.Addr()
	count.addr.Store(&moved) // repoint the client, as an operator would
	count.waitProgress(t, 50)
	if wrong := count.wrong.Load(); wrong != nil {
		t.Error(*wrong)
	}
	t.Logf("longest pause: %v", time.Duration(count.worst.Load()))

	mustRunStandby(t, first.Nodes[0], "start", "--from", other.Addr())
	waitStandbyPhase(t, first.Nodes[0], "following")
	count.waitProgress(t, 100)
	other.Kill9()
	stop()
	checkPredictedLoss(t, first, count)

	other.Start()
	waitStandbyPhase(t, other, "fenced")
	if out, err := runStandby(t, other, "start", "--from", first.Nodes[0].Addr()); err == nil || !strings.Contains(out, "--discard") {
		t.Errorf("a cluster with possibly divergent writes became a standby without --discard: %s", out)
	}
	mustRunStandby(t, other, "start", "--discard", "--from", first.Nodes[0].Addr())
	waitStandbyPhase(t, other, "following")
}

// followerRules returns the ACL rules that the runbook specifies for a standby's replication user.
func followerRules(t *testing.T) string {
	t.Helper()
	text, err := os.ReadFile(harness.RepoPath("docs/runbook.md"))
	if err != nil {
		t.Fatal(err)
	}
	found := regexp.MustCompile("`(\\+psync[^`]* \\+standby)`").FindSubmatch(text)
	if found == nil {
		t.Fatal("runbook does not list the ACL rules for a standby's user")
	}
	return string(found[1])
}

var predictedLoss = regexp.MustCompile(`UP TO (\d+) SECONDS`)

// checkPredictedLoss promotes a standby whose primary is down, and checks the actual data loss
// against the predicted loss.
func checkPredictedLoss(t *testing.T, standby *testkit.Cluster, count *incrementer) {
	t.Helper()
	promotedAt := testkit.Now()
	cmd := exec.CommandContext(t.Context(), testkit.Binary(t), "standby", "promote", "--server", standby.Nodes[0].Addr())
	cmd.Stdin = strings.NewReader("yes\n")
	out, err := cmd.CombinedOutput()
	found := predictedLoss.FindSubmatch(out)
	if err != nil || found == nil {
		t.Fatalf("promotion without the primary: %s (%v)", out, err)
	}
	seconds, _ := strconv.Atoi(string(found[1]))
	now := harness.DialMaster(t, standby)
	value, acked := now.MustDo(t, "INCR", "counter").Int()-1, len(count.times)
	t.Logf("%d acknowledged increments, %d of them lost; predicted loss of up to %d s", acked, int64(acked)-value, seconds)
	if int64(acked) <= value {
		return
	}
	if age := promotedAt - count.times[value]; age > time.Duration(seconds)*time.Second {
		t.Errorf("lost an increment acknowledged %v earlier, but the predicted loss was %d s", age, seconds)
	}
}

// P1: if one or both clusters lose their master during a promotion, then either the standby has
// taken over or the primary still accepts writes. No acknowledged increment is lost or duplicated.
func TestInterruptedPromotionIsAtomic(t *testing.T) {
	if !harness.Long() {
		t.Skip("takes minutes; requires HOLDFAST_FULL=1")
	}
	from, to := harness.StartCluster(t, testkit.ClusterOptions{}), harness.StartCluster(t, testkit.ClusterOptions{})
	count := &incrementer{}
	for round := range 10 {
		startStandby := func() error {
			out, err := runStandby(t, to.Nodes[0], "start", "--from", from.Nodes[round%3].Addr())
			return testkit.Check(err == nil, "%s", out)
		}
		testkit.Eventually(t, harness.Timeout, "the other cluster is a standby", startStandby)
		waitStandbyPhase(t, to.Nodes[0], "following")
		stop := count.start(t, from.Nodes[from.WaitMaster(harness.Timeout)])
		count.waitProgress(t, 10)
		toKill := [][]*testkit.Cluster{{from}, {to}, {from, to}}[round%3]
		var killed []*testkit.Node
		for _, c := range toKill {
			killed = append(killed, c.Nodes[c.WaitMaster(harness.Timeout)])
		}
		if toKill[0] == from {
			stop() // otherwise an increment may be in doubt
		}
		delay := time.Duration(rand.Int64N(int64(15 * time.Millisecond)))
		if err := testkit.MustDial(t, to.Nodes[to.WaitMaster(harness.Timeout)].Addr()).Send("STANDBY", "PROMOTE"); err != nil {
			t.Fatal(err)
		}
		testkit.Pause(t.Context(), delay)
		for _, n := range killed {
			n.Kill9()
		}
		for _, n := range killed {
			n.Start()
		}
		from.WaitHealthy(harness.Timeout)
		to.WaitHealthy(harness.Timeout)
		stop()
		testkit.Eventually(t, harness.Timeout, "a promotion", func() error {
			out, err := runStandby(t, to.Nodes[1], "promote", "--accept-loss", "0")
			return testkit.Check(err == nil || strings.Contains(out, "promoted already"), "%s", out)
		})
		t.Logf("round %d: masters were killed %v after the promotion started", round, delay)
		stop = count.start(t, to.Nodes[to.WaitMaster(harness.Timeout)])
		count.waitProgress(t, 10)
		stop()
		if wrong := count.wrong.Load(); wrong != nil {
			t.Fatal(*wrong)
		}
		waitStandbyPhase(t, from.Nodes[0], "fenced")
		from, to = to, from
	}
}
