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

// P1, P6: with a million 512-byte values, a killed node is serving again within 15 s. A node that
// missed 200,000 writes catches up and has the same data. Short runs use fewer keys and allow more
// time.
func TestRestartAndCatchUpWithManyKeys(t *testing.T) {
	t.Parallel()
	c := testkit.StartCluster(t, testkit.ClusterOptions{})
	keys, missed := harness.Pick(75_000, 1_000_000), harness.Pick(25_000, 200_000)
	took := workload.Fill(t, c, "key:", keys)
	t.Logf("%d keys written in %v", keys, took.Round(time.Millisecond))

	follower := c.Nodes[(c.WaitHealthy(harness.Timeout)+1)%3]
	follower.Kill9()
	t.Logf("replica with %d keys was ready %v after starting", keys, harness.TimeRestart(t, follower, harness.Pick(time.Minute, 15*time.Second)))

	follower.Kill9()
	workload.Fill(t, c, "missed:", missed)
	t.Logf("replica was ready %v after starting and had missed %d writes", harness.TimeRestart(t, follower, harness.Pick(time.Minute, 30*time.Second)), missed)
	c.WaitHealthy(harness.Timeout)
	checkSameData(t, c, keys, missed)

	for _, n := range c.Nodes {
		n.Kill9()
	}
	started := testkit.Now()
	for _, n := range c.Nodes {
		n.Start()
	}
	c.WaitHealthy(time.Minute)
	t.Logf("cluster was healthy %v after restarting all nodes", testkit.Now()-started)
	checkSameData(t, c, keys, missed)
}

// checkSameData checks the key count and a random sample of values on all nodes.
func checkSameData(t testing.TB, c *testkit.Cluster, keys, missed int) {
	t.Helper()
	for _, n := range c.Nodes {
		testkit.Eventually(t, harness.Timeout, n.ID+" has all keys", func() error {
			got, err := harness.Query(n, "DBSIZE")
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
			for i, got := range harness.MustQuery(t, n, sample...).Strings() {
				if key := sample[i+1]; got != workload.ValueOf(key) {
					t.Fatalf("%s: %s holds %.40q …", n.ID, key, got)
				}
			}
		}
	}
}
