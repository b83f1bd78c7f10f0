package failover_test

import (
	"slices"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// P8: with the default settings, a client that retries immediately can write again within 700 ms at
// the median, 1.2 s at p95 and 2 s at worst. A frozen master stands for a partitioned one, because
// its connections stay open and fall silent.
func BenchmarkUnplannedFailover(b *testing.B) {
	const rounds = 21 // the fewest for which the p95 is not the maximum

	for _, fault := range []struct {
		name           string
		inject, repair func(*testkit.Node)
	}{
		{"killed", (*testkit.Node).Kill9, (*testkit.Node).Start},
		{"frozen", (*testkit.Node).Stop, (*testkit.Node).Cont},
	} {
		b.Run(fault.name, func(b *testing.B) {
			c := testkit.StartCluster(b, testkit.ClusterOptions{})

			var outages []time.Duration
			for range rounds * b.N {
				master := c.WaitHealthy(harness.Timeout)
				outages = append(outages, writeOutage(b, c, master, fault.inject))
				fault.repair(c.Nodes[master])
			}

			b.Logf("outages: %v", outages)
			harness.CheckLatency(b, "median", harness.Quantile(outages, 0.5), 700*time.Millisecond)
			harness.CheckLatency(b, "p95", harness.Quantile(outages, 0.95), 1200*time.Millisecond)
			harness.CheckLatency(b, "max", slices.Max(outages), 2*time.Second)
		})
	}
}

// writeOutage injects a fault into the master, and returns the time until a write succeeds.
func writeOutage(b *testing.B, c *testkit.Cluster, master int, inject func(*testkit.Node)) time.Duration {
	b.Helper()

	// The client's timeout is short, because the time that it waits for a frozen node counts too.
	survivors := slices.Delete(c.Sentinels(), master, master+1)
	client := testkit.NewSentinelClient(survivors, 50*time.Millisecond)
	defer client.Close()
	write := func() error {
		_, _, err := client.Do("SET", "key", "value")
		return err
	}
	testkit.Eventually(b, harness.Timeout, "the old master accepts a write", write)

	start := testkit.Now()
	inject(c.Nodes[master])
	for err := write(); err != nil; err = write() {
		if testkit.Now()-start > harness.Timeout {
			b.Fatalf("no write has succeeded for %v: %v", harness.Timeout, err)
		}
		testkit.Pause(b.Context(), harness.RetryPause)
	}
	return (testkit.Now() - start).Round(time.Millisecond)
}
