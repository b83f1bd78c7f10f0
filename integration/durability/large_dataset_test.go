package durability_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
	"github.com/holdfast/holdfast/internal/testkit/workload"
)

// P1, P6: a killed node that has missed many writes catches up and has the same data as the others,
// as do all nodes after a full restart.
func TestRestartAndCatchUpWithManyKeys(t *testing.T) {
	t.Parallel()
	c := harness.StartStableCluster(t, testkit.ClusterOptions{OnDisk: testkit.Full()})
	restartAndCatchUp(t, c, harness.Pick(10_000, 1_000_000), harness.Pick(5_000, 200_000))
}

// P8: with a million 512-byte values, a killed node is serving again within 15 s, or within 30 s if
// it has missed 200,000 writes.
func BenchmarkRestartWithManyKeys(b *testing.B) {
	for b.Loop() {
		restart, catchUp := restartAndCatchUp(b, testkit.StartCluster(b, testkit.ClusterOptions{}), 1_000_000, 200_000)
		harness.CheckLatency(b, "restart", restart, 15*time.Second)
		harness.CheckLatency(b, "catch-up", catchUp, 30*time.Second)
	}
}

// restartAndCatchUp returns how long a replica takes to serve again, first without and then with
// missed writes.
func restartAndCatchUp(t testing.TB, c *testkit.Cluster, keys, missed int) (restart, catchUp time.Duration) {
	t.Helper()
	const timeout = 5 * time.Minute
	workload.Fill(t, c, "key:", keys)
	follower := c.Nodes[(c.WaitHealthy(timeout)+1)%3]
	follower.Kill9()
	restart = harness.TimeRestart(t, follower, timeout)

	follower.Kill9()
	workload.Fill(t, c, "missed:", missed)
	catchUp = harness.TimeRestart(t, follower, timeout)
	c.WaitHealthy(timeout)
	checkSameData(t, c, keys, missed)

	for _, n := range c.Nodes {
		n.Kill9()
	}
	for _, n := range c.Nodes {
		n.Start()
	}
	c.WaitHealthy(timeout)
	checkSameData(t, c, keys, missed)
	return restart, catchUp
}

// checkSameData checks the key count and a random sample of values on all nodes.
func checkSameData(t testing.TB, c *testkit.Cluster, keys, missed int) {
	t.Helper()
	for _, n := range c.Nodes {
		testkit.Eventually(t, harness.Timeout, n.ID+" has all keys", func() error {
			got, err := harness.ReadLocal(n, "DBSIZE")
			return errors.Join(err, testkit.Check(got.Int() == int64(keys+missed), "%d keys, want %d", got.Int(), keys+missed))
		})
		for range 20 {
			sample := []string{"MGET"}
			for range 100 {
				key := fmt.Sprintf("key:%d", 1+rand.IntN(keys))
				if rand.IntN(2) == 0 {
					key = fmt.Sprintf("missed:%d", 1+rand.IntN(missed))
				}
				sample = append(sample, key)
			}
			values, err := harness.ReadLocal(n, sample...)
			if err != nil {
				t.Fatal(err)
			}
			for i, got := range values.Strings() {
				if key := sample[i+1]; got != workload.ValueOf(key) {
					t.Fatalf("%s: %s holds %.40q …", n.ID, key, got)
				}
			}
		}
	}
}
