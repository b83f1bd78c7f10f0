package security_test

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// persistentClient keeps sending a command after its permission is revoked.
type persistentClient struct {
	at     *testkit.Node
	denied atomic.Int64 // pipelines that received a NOPERM error
}

// run increments a counter in pipelines until ctx is canceled.
func (i *persistentClient) run(ctx context.Context) {
	pipeline := make([][]string, 8)
	for k := range pipeline {
		pipeline[k] = []string{"INCR", "s:n"}
	}
	for ctx.Err() == nil {
		c, err := testkit.Dial(i.at.Addr(), 5*time.Second) //nolint:contextcheck // Dial has its own timeout
		if err == nil {
			_, err = c.Do("AUTH", "app", "secret")
		}
		for err == nil && ctx.Err() == nil {
			var replies []testkit.Reply
			replies, err = c.Pipeline(pipeline...)
			for _, r := range replies {
				if strings.HasPrefix(r.String(), "-NOPERM ") {
					i.denied.Add(1)
					break
				}
			}
		}
		if c != nil {
			_ = c.Close()
		}
		if err != nil {
			testkit.Pause(ctx, harness.RetryPause)
		}
	}
}

// P7: once ACL SETUSER has replied, the master executes no command that the new rules forbid, even
// if the command comes from a connection that was already authenticated or is forwarded by another
// node.
func TestRevokedPermissionAppliesImmediately(t *testing.T) {
	t.Parallel()
	c := testkit.StartCluster(t, testkit.ClusterOptions{})
	c.WaitHealthy(harness.Timeout)
	admin := harness.NewRetryClient(t, c)
	admin.MustDo(t, "ACL", "SETUSER", "app", "on", ">secret", "~s:*", "+@all")
	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	var all []*persistentClient
	for _, n := range c.Nodes {
		i := &persistentClient{at: n}
		all = append(all, i)
		wg.Go(func() { i.run(ctx) })
	}
	count := func() int64 {
		r := admin.MustDo(t, "GET", "s:n")
		return r.Int()
	}
	for round := range harness.Pick(6, 100) {
		last := count()
		testkit.Eventually(t, harness.Timeout, "the counter grows", func() error {
			return testkit.Check(count() > last, "still %d", last)
		})
		where := c.Nodes[round%len(c.Nodes)]
		harness.MustQuery(t, where, "ACL", "SETUSER", "app", "-incr")
		before := count()
		for _, i := range all {
			seen := i.denied.Load()
			testkit.Eventually(t, harness.Timeout, "another pipeline is denied", func() error {
				return testkit.Check(i.denied.Load() > seen+1, "%s has not denied any", i.at.ID)
			})
		}
		if after := count(); after != before {
			t.Fatalf("round %d: counter changed from %d to %d after the permission was revoked", round, before, after)
		}
		harness.MustQuery(t, where, "ACL", "SETUSER", "app", "+incr")
	}
}

// P1, P6: ACL changes, including deletions, are replicated to all nodes. They survive failovers,
// snapshots and restarts, and reach nodes that join later.
func TestUsersSurviveFailoverAndRestart(t *testing.T) {
	t.Parallel()
	c := harness.StartStableCluster(t, testkit.ClusterOptions{})
	c.WaitHealthy(harness.Timeout)
	admin := harness.NewRetryClient(t, c)
	admin.MustDo(t, "ACL", "SETUSER", "app", "on", ">secret", "~s:*", "+get", "+client")
	admin.MustDo(t, "ACL", "SETUSER", "gone", "on", "nopass")
	for _, n := range c.Nodes {
		harness.MustQuery(t, n, "SAVE")
	}
	admin.MustDo(t, "ACL", "DELUSER", "gone")
	admin.MustDo(t, "ACL", "SETUSER", "app", "+set")
	want := admin.MustDo(t, "ACL", "LIST").String()
	if !strings.Contains(want, "+set") || strings.Contains(want, "gone") {
		t.Fatalf("ACL LIST = %s", want)
	}
	has := func(n *testkit.Node) {
		t.Helper()
		testkit.Eventually(t, harness.Timeout, n.ID+" has the users", func() error {
			got, err := harness.Query(n, "ACL", "LIST")
			return testkit.Check(err == nil && got.String() == want, "got %v, %v", got, err)
		})
	}
	old := c.Nodes[c.WaitMaster(harness.Timeout)]
	old.Kill9()
	next := c.Nodes[c.WaitMaster(harness.Timeout)]
	has(next)
	app := testkit.MustDial(t, next.Addr())
	app.MustDo(t, "AUTH", "app", "secret")
	if r, _ := app.Do("DEL", "s:1"); !strings.HasPrefix(r.String(), "-NOPERM ") {
		t.Errorf("DEL after the failover = %v, want NOPERM", r)
	}
	old.Start()
	c.WaitHealthy(harness.Timeout)
	joiner := c.NewJoiner("m1", old)
	joiner.Start()
	harness.WaitVoters(t, append([]*testkit.Node{joiner}, c.Nodes...)...)
	for _, n := range append([]*testkit.Node{joiner}, c.Nodes...) {
		has(n)
	}
	for _, n := range c.Nodes { // kill all nodes, so that the users must come from disk
		n.Kill9()
	}
	joiner.Kill9()
	for _, n := range append([]*testkit.Node{joiner}, c.Nodes...) {
		n.Start()
	}
	for _, n := range c.Nodes {
		has(n)
	}
}
