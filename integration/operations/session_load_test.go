package operations_test

import (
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
// Short runs use a fifth of the load. The latency and the share of answered commands depend on the
// machine, so they are only logged; "go run ./integration/bench sessions" checks them.
func TestSessionLoadLosesNothing(t *testing.T) {
	t.Parallel()
	testkit.SkipIfShort(t)
	c := testkit.StartCluster(t, testkit.ClusterOptions{})
	report, err := sessions.Run(t.Context(), c, sessions.Options{
		Sessions: harness.Pick(10_000, 50_000), Connections: harness.Pick(40, 200), Rate: harness.Pick(1000, 5000),
		Duration: harness.Pick(30*time.Second, time.Minute), TTL: 30 * time.Minute,
		Kill: true, Handover: sessions.HandoverTransfer, Seed: testkit.Seed(t), Progress: t.Output(),
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := report.Write(t.Output()); err != nil {
		t.Fatal(err)
	}
	for _, failure := range report.Violations() {
		t.Error(failure)
	}
}
