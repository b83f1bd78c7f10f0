package operations_test

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/holdfast/holdfast/integration/bench/sessions"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// P1, P2, P4, P5, P8: under the load of 50,000 sessions, every reply is correct through a master
// crash and a handover. Afterward no acknowledged write or TTL is missing, and no expired session
// has reappeared.
//
// Lost writes and wrong replies always fail the test. Only full test runs, which have the
// machine to themselves, require a p99 below 10 ms for reads and writes. The limit in short runs is
// meant to catch a stalled service rather than a busy machine, and the load is halved if the
// machine cannot keep up. With -short the test runs for ten seconds with one kill.
func TestSessionLoadLosesNothing(t *testing.T) {
	opts := sessions.Options{
		Sessions: 50_000, Connections: 200, Rate: 5000, Duration: harness.Pick(20*time.Second, 3*time.Minute),
		TTL: 30 * time.Minute, Kill: true, Handover: sessions.HandoverTransfer,
	}
	limits := harness.Pick(sessions.Limits{P99: 3 * time.Second, Answered: 0.9}, sessions.Limits{P99: 10 * time.Millisecond, Answered: 0.999})
	if testing.Short() {
		opts.Sessions, opts.Rate, opts.Duration, opts.Handover = 5000, 1000, 10*time.Second, sessions.HandoverNone
		limits = sessions.Limits{Answered: 0.5}
	}
	runSessions(t, opts, limits)
}

// P1, P4: short-lived sessions expire on time under load and during a failover, and none reappears.
func TestSessionsExpireUnderLoad(t *testing.T) {
	harness.Parallel(t)
	if testing.Short() {
		t.Skip("starts processes")
	}
	runSessions(t, sessions.Options{
		Sessions: 5000, Connections: 50, Rate: 1500, Duration: harness.Pick(15*time.Second, time.Minute), TTL: 5 * time.Second,
		Kill: true, Handover: sessions.HandoverNone,
	}, sessions.Limits{Answered: 0.5})
}

// runSessions runs a load against a new cluster and checks the result. In short runs, it retries
// with half the load if only the performance limits were missed.
func runSessions(t testing.TB, opts sessions.Options, limits sessions.Limits) {
	t.Helper()
	testkit.Retry(t, harness.Attempts(), func(try testing.TB) {
		defer func() { opts.Rate /= 2 }()
		loadSessions(t, try, opts, limits)
	})
}

// loadSessions reports wrong replies and lost writes to strict. Other failures go to t and may be
// retried.
func loadSessions(strict, t testing.TB, opts sessions.Options, limits sessions.Limits) {
	t.Helper()
	opts.Seed, opts.Progress = rand.Uint64(), t.Output()
	c := testkit.StartCluster(t, testkit.ClusterOptions{})
	report, err := sessions.Run(t.Context(), c, opts)
	if err != nil {
		t.Fatal(err)
	}
	if err := report.Write(t.Output()); err != nil {
		t.Fatal(err)
	}
	for _, failure := range report.Violations() {
		strict.Error(failure)
	}
	for _, failure := range report.Failures(limits) {
		t.Error(failure)
	}
}
