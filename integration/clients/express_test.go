package clients_test

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/integration/internal/clientlib"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// P8: an Express application stores its sessions with express-session, connect-redis and ioredis in
// Sentinel mode. No page request fails during a rolling restart.
func TestExpressSurvivesRollingRestart(t *testing.T) {
	t.Parallel()
	c := harness.StartStableCluster(t, testkit.ClusterOptions{})
	job := startExpress(t, c)
	for range harness.Pick(1, 2) {
		for _, node := range c.Nodes {
			time.Sleep(300 * time.Millisecond)
			if code := node.Term(20 * time.Second); code != 0 {
				t.Errorf("%s exited with code %d", node.ID, code)
			}
			node.Start()
			c.WaitHealthy(harness.Timeout)
		}
	}
	time.Sleep(time.Second)
	var seen clientlib.ExpressReport
	job.Finish(t, &seen)
	t.Logf("%d pages, %d failed, slowest page %d ms, errors %v", seen.Pages, seen.Failed, seen.Slowest, seen.Errors)
	seen.CheckSessions(t)
	if seen.Failed > 0 || seen.StillLoggedIn != clientlib.ExpressUsers {
		t.Errorf("failed pages or lost sessions: %+v", seen)
	}
	if seen.Pages < 2*clientlib.ExpressUsers {
		t.Errorf("only %d pages were served", seen.Pages)
	}
}

// startExpress starts the application on a cluster and waits until all users are logged in.
func startExpress(t testing.TB, c *testkit.Cluster) *clientlib.Program {
	t.Helper()
	job := clientlib.StartProgram(t, "node/job.js", "--users", strconv.Itoa(clientlib.ExpressUsers), "--sentinels", strings.Join(c.Sentinels(), ","))
	var in struct{ Users int }
	job.Await(t, "loggedIn", time.Minute, &in)
	return job
}
