package failover_test

import (
	"strconv"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

const (
	appendDelay     = 250 * time.Millisecond
	slowDiskMessage = "disk is much slower than the majority's"
	// observationTime is twice the time that a master needs to detect its slow disk.
	observationTime = 12 * time.Second
)

func delayAppends(t *testing.T, nodes ...*testkit.Node) {
	t.Helper()
	for _, n := range nodes {
		harness.InjectFaults(t, n, map[string]any{"store_delay_ms": appendDelay.Milliseconds()})
	}
}

// expectNoHandover writes to the master for a while and checks that it keeps its role.
func expectNoHandover(t *testing.T, master *testkit.Node) {
	t.Helper()
	term := harness.MasterTerm(t, master)
	for end := testkit.Now() + observationTime; testkit.Now() < end; {
		harness.MustQuery(t, master, "SET", "k", "v")
		testkit.Pause(t.Context(), appendDelay/5) // limits the write rate
	}

	if master.LogContains(slowDiskMessage) || harness.MasterTerm(t, master) != term {
		t.Errorf("%s started a handover", master.ID)
	}
}

// P8: a master with a slow disk hands over to a node with a fast disk and loses no write. The slow
// nodes have the best priority, but neither becomes master.
func TestMasterWithSlowDiskHandsOver(t *testing.T) {
	t.Parallel()
	c := harness.StartStableCluster(t, testkit.ClusterOptions{Size: 5, Tags: []string{"faults"}})
	first := c.WaitHealthy(harness.Timeout)
	old := c.Nodes[first]
	slowReplica := harness.OtherNodes(c, old)[0]
	for _, n := range []*testkit.Node{old, slowReplica} {
		harness.MustQuery(t, n, "CONFIG", "SET", "replica-priority", "1")
		delayAppends(t, n)
	}

	writes := 0
	testkit.Eventually(t, 3*harness.Timeout, "the master starts a handover", func() error {
		harness.MustQuery(t, slowReplica, "INCR", "counter")
		writes++
		return testkit.Check(old.LogContains(slowDiskMessage), "none after %d writes", writes)
	})
	harness.WaitNewMaster(t, c, first)

	master := c.Nodes[c.WaitMaster(harness.Timeout)]
	if master == slowReplica {
		t.Fatalf("%s became master although its disk is slow", master.ID)
	}
	if got := harness.DoOnMaster(t, c, "GET", "counter"); string(got.Text) != strconv.Itoa(writes) {
		t.Errorf("the counter is %s, want %d", got, writes)
	}
	if !testing.Short() {
		expectNoHandover(t, master)
	}
}

// P8: the master keeps its role if every majority includes a slow disk.
func TestNoHandoverWithoutFastMajority(t *testing.T) {
	t.Parallel()
	testkit.SkipIfShort(t)
	for name, slowReplicas := range map[string]int{"two disks slow": 1, "all disks slow": 2} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := harness.StartStableCluster(t, testkit.ClusterOptions{Tags: []string{"faults"}})
			master := c.Nodes[c.WaitHealthy(harness.Timeout)]

			delayAppends(t, harness.OtherNodes(c, master)[:slowReplicas]...)
			delayAppends(t, master)
			expectNoHandover(t, master)
		})
	}
}
