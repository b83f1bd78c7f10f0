package compat_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/clientlib"
	"github.com/holdfast/holdfast/internal/testkit/harness"
	"github.com/holdfast/holdfast/internal/testkit/workload"
)

// P1, P8: an Express application stores its sessions with express-session, connect-redis and
// ioredis in Sentinel mode while the master is killed twice. No user is logged out, no acknowledged
// write is lost, and each outage lasts less than 2 s.
func TestExpressKeepsUsersLoggedIn(t *testing.T) {
	harness.Parallel(t)
	testkit.Retry(t, harness.Attempts(), func(try testing.TB) { runExpressWithKills(t, try) })
}

// startExpress starts the application on a cluster and waits until all users are logged in.
func startExpress(t testing.TB, c *testkit.Cluster) *clientlib.Program {
	t.Helper()
	job := clientlib.StartProgram(t, "node/job.js", "--users", strconv.Itoa(clientlib.ExpressUsers), "--sentinels", strings.Join(c.Sentinels(), ","))
	var in struct{ Users int }
	job.Await(t, "loggedIn", time.Minute, &in)
	return job
}

// maxPageTime is the limit for both page latency and outage length. It is generous in short runs,
// where tests share the machine.
var maxPageTime = harness.Pick(time.Minute, 2*time.Second)

// runExpressWithKills reports lost sessions to strict. Other failures go to t and may be retried.
func runExpressWithKills(strict, t testing.TB) {
	t.Helper()
	c := harness.StartCluster(t, testkit.ClusterOptions{})
	job := startExpress(t, c)
	for range 2 {
		time.Sleep(1500 * time.Millisecond)
		node := c.Nodes[c.WaitMaster(harness.Timeout)]
		node.Kill9()
		time.Sleep(2500 * time.Millisecond)
		node.Start()
		c.WaitHealthy(harness.Timeout)
	}
	time.Sleep(time.Second)
	var seen clientlib.ExpressReport
	job.Finish(t, &seen)
	t.Logf("%d pages, %d failed, outages %v ms, slowest page %d ms, errors %v", seen.Pages, seen.Failed, seen.Outages, seen.Slowest, seen.Errors)
	seen.CheckSessions(strict)
	if seen.StillLoggedIn != clientlib.ExpressUsers {
		t.Errorf("%d of %d users are still logged in", seen.StillLoggedIn, clientlib.ExpressUsers)
	}
	for _, ms := range append(seen.Outages, seen.Slowest) {
		if time.Duration(ms)*time.Millisecond >= maxPageTime {
			t.Errorf("outage or page latency of %d ms, want less than %v", ms, maxPageTime)
		}
	}
	if seen.Pages < harness.Pick(2, 10)*clientlib.ExpressUsers {
		t.Errorf("only %d pages were served", seen.Pages)
	}
}

// P8: no page request fails during a rolling restart.
func TestExpressSurvivesRollingRestart(t *testing.T) {
	testkit.Retry(t, harness.Attempts(), func(try testing.TB) { runExpressWithRestarts(t, try) })
}

// runExpressWithRestarts reports lost sessions to strict. Other failures go to t and may be
// retried, because an unexpected election also makes page requests fail.
func runExpressWithRestarts(strict, t testing.TB) {
	t.Helper()
	c := harness.StartCluster(t, testkit.ClusterOptions{})
	job := startExpress(t, c)
	for range harness.Pick(1, 5) {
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
	seen.CheckSessions(strict)
	if seen.Failed > 0 || seen.StillLoggedIn != clientlib.ExpressUsers {
		t.Errorf("failed pages or lost sessions: %+v", seen)
	}
	if seen.Pages < 2*clientlib.ExpressUsers {
		t.Errorf("only %d pages were served", seen.Pages)
	}
}

// writerReport is the JSON report of a writer program.
type writerReport struct {
	Acknowledged, WrongReads, LongestGap int
	Failures                             map[string]int
	Workers                              []struct {
		Key    string
		Tried  int
		Failed []int
	}
}

// verify fails the test if an acknowledged write is missing or a read was stale.
func (r *writerReport) verify(t testing.TB, c harness.Doer) {
	t.Helper()
	for _, w := range r.Workers {
		failed := map[int]bool{}
		for _, n := range w.Failed {
			failed[n] = true
		}
		for n, value := range workload.ReadAll(t, c, w.Key+":", w.Tried) {
			if value != strconv.Itoa(n) && (!failed[n] || value != "") {
				t.Errorf("acknowledged write %s:%d was lost: got %q", w.Key, n, value)
			}
		}
	}
	if r.WrongReads > 0 {
		t.Errorf("%d reads did not return the value just written", r.WrongReads)
	}
}

// P1, P8: each client library finds the master through the three Sentinel ports, follows a failover
// and loses no acknowledged write. Each library's outage limit allows for its retry delays. Short
// runs test only two libraries, because TestEveryClientKeepsWorking covers them all.
func TestLibrariesFollowTheMaster(t *testing.T) {
	harness.Parallel(t)
	libraries := []struct {
		name, path string
		args       []string
		limit      time.Duration
	}{
		{"ioredis5", "node/ioredis.js", nil, 2 * time.Second},
		{"redis-py", "python/writers.py", nil, 2 * time.Second},
		{"ioredis6", "node/ioredis.js", []string{"--version", "6"}, 2 * time.Second},
		{"node-redis5", "node-redis5/writers.js", nil, 5 * time.Second},
		{"node-redis6", "node-redis6/writers.js", nil, 5 * time.Second},
	}
	libraries = libraries[:harness.Pick(2, len(libraries))]
	c := harness.StartCluster(t, testkit.ClusterOptions{})
	sentinels := strings.Join(c.Sentinels(), ",")
	for _, l := range libraries {
		t.Run(l.name, func(t *testing.T) {
			try := 0
			testkit.Retry(t, harness.Attempts(), func(once testing.TB) {
				try++ // use fresh keys in each attempt
				args := append(slices.Clone(l.args), "--sentinels", sentinels, "--prefix", fmt.Sprint(l.name, ":", try))
				done := killMasterDuringWrites(once, c, clientlib.StartProgram(once, l.path, args...))
				once.Logf("%d writes acknowledged, longest gap %d ms, failures %v", done.Acknowledged, done.LongestGap, done.Failures)
				done.verify(t, harness.NewRetryClient(once, c))
				if gap := time.Duration(done.LongestGap) * time.Millisecond; gap > harness.Pick(maxPageTime, l.limit) {
					once.Errorf("longest time without a successful write is %v, want at most %v", gap, l.limit)
				}
			})
		})
	}
}

// killMasterDuringWrites kills and restarts the master while p is writing. It returns p's report.
func killMasterDuringWrites(t testing.TB, c *testkit.Cluster, p *clientlib.Program) (done writerReport) {
	t.Helper()
	acknowledged := func() int {
		var now writerReport
		if text := p.Last("second"); text != nil {
			_ = json.Unmarshal(text, &now)
		}
		return now.Acknowledged
	}
	more := func(than int) func() error {
		return func() error {
			n := acknowledged()
			return testkit.Check(n > than && p.Running(), "%d writes acknowledged: %s", n, p.Tail(500))
		}
	}
	testkit.Eventually(t, harness.Timeout, "first writes", more(50))
	node := c.Nodes[c.WaitMaster(harness.Timeout)]
	node.Kill9()
	defer func() { // restore the cluster for the next library, even on failure
		if !node.Running() {
			node.Start()
		}
		c.WaitHealthy(harness.Timeout)
	}()
	testkit.Eventually(t, harness.Timeout, "writes after the kill", more(acknowledged()+100))
	node.Start()
	c.WaitHealthy(harness.Timeout)
	p.Finish(t, &done)
	return done
}
