package standby_test

import (
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/holdfast/holdfast/integration/internal/clientlib"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/deployment"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// startProtectedSite starts a stable cluster with passwords on its data and Sentinel ports.
func startProtectedSite(t *testing.T) *site {
	t.Helper()
	_, c := deployment.StartHoldfastCluster(t, func(int) []string { return harness.StableFlags() })
	return &site{Cluster: c, t: t, password: deployment.DataPassword, addr: c.Nodes[0].Addr()}
}

// restartAll stops all nodes of the sites, cleanly or with SIGKILL, and then starts them again.
func restartAll(clean bool, sites ...*site) {
	for _, s := range sites {
		for _, n := range s.Nodes {
			if clean {
				n.Term(harness.Timeout)
			}
			n.Kill9()
		}
	}
	for _, s := range sites {
		for _, n := range s.Nodes {
			n.Start()
		}
	}
	for _, s := range sites {
		s.master()
	}
}

// P1, P8: ioredis, configured with the Sentinel ports of both clusters, keeps writing while an
// operator sets up a standby, promotes it and fails back, with a restart of all nodes after each
// step. No acknowledged write is lost or doubled.
func TestPromotionAndFailbackUnderLoad(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	ioredis := clientlib.Build(t, []clientlib.Library{
		{Name: "ioredis", Dir: "node", Args: []string{"ioredis-book.js"}, Interval: 5 * time.Millisecond},
	})[0]
	a, b := startProtectedSite(t), startProtectedSite(t)
	app := clientlib.StartClient(t, ioredis, "writes", slices.Concat(a.Sentinels(), b.Sentinels()), deployment.DefaultCredentials)
	waitProgress := func(when string) {
		t.Helper()
		since := testkit.Now()
		testkit.Eventually(t, clientlib.RecoveryTimeout, "writes are acknowledged "+when, func() error { return app.CheckResumed(since, 20) })
		t.Logf("%s: 20 writes in %v", when, (testkit.Now() - since).Round(time.Millisecond))
	}
	waitProgress("at the start")
	for i, step := range []struct {
		name string
		run  func()
	}{
		{"starting the standby", func() { b.follow(a) }},
		{"the promotion", func() { b.waitCurrent(); b.operate(promote) }},
		{"starting the old primary as the standby", func() { a.follow(b) }},
		{"the failback", func() { a.waitCurrent(); a.operate(promote) }},
		{"starting the standby again", func() { b.follow(a) }},
	} {
		step.run()
		waitProgress("after " + step.name)
		restartAll(i%2 == 1, a, b)
		waitProgress("after the restart")
		testkit.Pause(t.Context(), harness.Pick(0, 5*time.Second)) // the pace of a human operator
	}
	app.Quit(t)
	a.waitVerdict("Healthy")
	b.waitCurrent()
	checkWrites(a, app.Acknowledged())
	checkWrites(b, app.Acknowledged())
}

// checkWrites fails the test unless the list "writes" contains every acknowledged number, and no
// number twice.
func checkWrites(s *site, acknowledged []int64) {
	s.t.Helper()
	list := s.do("LRANGE writes 0 -1")
	count := map[string]int{}
	for _, n := range list.Strings() {
		if count[n]++; count[n] == 2 {
			s.t.Errorf("write %s was doubled", n)
		}
	}
	lost := slices.DeleteFunc(slices.Clone(acknowledged), func(n int64) bool { return count[strconv.FormatInt(n, 10)] > 0 })
	if len(lost) > 0 {
		s.t.Errorf("acknowledged writes were lost: %v", lost)
	}
	s.t.Logf("%d writes acknowledged, %d stored", len(acknowledged), len(list.Elems))
}
