package failover_test

import (
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
	"github.com/holdfast/holdfast/internal/testkit/workload"
)

// P2: histories of GET, SET and INCR on a few keys are linearizable while masters are killed.
func TestLinearizableUnderKills(t *testing.T) {
	harness.Parallel(t)
	c := harness.StartCluster(t, testkit.ClusterOptions{})
	workload.CheckLinearizable(t, c, func() { workload.KillMaster(c) })
}

// P2: histories of GET, SET and INCR on a few keys are linearizable while masters are suspended and
// resumed.
func TestLinearizableUnderSuspension(t *testing.T) {
	harness.Parallel(t)
	c := harness.StartCluster(t, testkit.ClusterOptions{})
	workload.CheckLinearizable(t, c, func() { workload.SuspendMaster(c) })
}
