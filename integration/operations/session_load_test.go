package operations_test

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/holdfast/holdfast/integration/bench/sessions"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// P1, P2, P4, P5, P8: under the load of 50,000 sessions, with a kill of the master and a handover,
// every reply is right. At the end no acknowledged write and no deadline is missing, and no expired
// session is back.
//
// Losses and wrong replies are judged in every form. p99 below 10 ms for reads and
// writes is judged in the long form only, which has the machine to itself. In the short
// form the bound is wide: it finds a service that has stopped, not a busy machine, and a
// machine that cannot keep up gets half the load. -short runs ten seconds with one kill.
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

// P1, P4: sessions of a few seconds expire on time under load and during a failover, and none comes
// back.
func TestSessionsEndUnderLoad(t *testing.T) {
	harness.Parallel(t)
	if testing.Short() {
		t.Skip("starts processes")
	}
	runSessions(t, sessions.Options{
		Sessions: 5000, Connections: 50, Rate: 1500, Duration: harness.Pick(15*time.Second, time.Minute), TTL: 5 * time.Second,
		Kill: true, Handover: sessions.HandoverNone,
	}, sessions.Limits{Answered: 0.5})
}

// runSessions puts a load on a new cluster and judges it. When nothing but the speed was
// wrong, the short form tries again with half the load.
func runSessions(t testing.TB, opts sessions.Options, limits sessions.Limits) {
	t.Helper()
	testkit.Tries(t, harness.Attempts(), func(try testing.TB) {
		defer func() { opts.Rate /= 2 }()
		loadSessions(t, try, opts, limits)
	})
}

// loadSessions reports wrong replies and losses to always, and everything else to t.
func loadSessions(always, t testing.TB, opts sessions.Options, limits sessions.Limits) {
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
	for _, failure := range report.Wrong() {
		always.Error(failure)
	}
	for _, failure := range report.Failures(limits) {
		t.Error(failure)
	}
}
