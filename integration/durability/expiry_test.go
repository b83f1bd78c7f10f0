package durability_test

import (
	"errors"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// P4, P8: 50,000 keys that expire in the same second are removed from every node. Meanwhile, reads
// of other keys have a p99 below 10 ms.
func TestMassExpiry(t *testing.T) {
	if !testkit.Full() {
		t.Skip("measures latency; requires HOLDFAST_FULL=1")
	}
	const keys, limit = 50_000, 10 * time.Millisecond
	c := testkit.StartCluster(t, testkit.ClusterOptions{})
	m := harness.DialMaster(t, c)
	m.MustDo(t, "SET", "stays", "here")
	expireAt := harness.ClusterTime(t, m).Add(8 * time.Second)
	fillWave(t, m, keys, expireAt)
	if got := m.MustDo(t, "DBSIZE").Int(); got != keys+1 {
		t.Fatalf("%d keys before the mass expiry, want %d", got, keys+1)
	}
	testkit.Eventually(t, harness.Timeout, "the second before the mass expiry", func() error {
		left := expireAt.Sub(harness.ClusterTime(t, m))
		return testkit.Check(left <= time.Second, "%v to go", left)
	})
	latencies := readDuring(t, c, 4*time.Second)
	p99 := harness.Quantile(latencies, 0.99)
	t.Logf("%d reads during the mass expiry: p99 %v, worst %v", len(latencies), p99, harness.Quantile(latencies, 1))
	if p99 >= limit {
		t.Errorf("GET p99 during the mass expiry is %v, want below %v", p99, limit)
	}
	for _, n := range c.Nodes {
		testkit.Eventually(t, 15*time.Second, "all expired keys are removed from "+n.ID, func() error {
			got, err := harness.Query(n, "DBSIZE")
			return errors.Join(err, testkit.Check(got.Int() == 1, "%d keys left", got.Int()-1))
		})
	}
}

// fillWave writes keys that all expire within the second that begins at expireAt.
func fillWave(t testing.TB, m *testkit.Client, keys int, expireAt time.Time) {
	t.Helper()
	for first := 0; first < keys; first += 1000 {
		var commands [][]string
		for i := range 1000 {
			at := strconv.FormatInt(expireAt.UnixMilli()+int64(i), 10)
			commands = append(commands, []string{"SET", "wave:" + strconv.Itoa(first+i), "session", "PXAT", at})
		}
		if _, err := m.Pipeline(commands...); err != nil {
			t.Fatal(err)
		}
	}
}

// readDuring reads one key over several connections for d, and returns the latencies.
func readDuring(t testing.TB, c *testkit.Cluster, d time.Duration) []time.Duration {
	t.Helper()
	latencies := make([][]time.Duration, 8) // by connection
	var wait sync.WaitGroup
	end := testkit.Now() + d
	for i := range latencies {
		client := harness.DialMaster(t, c)
		wait.Go(func() {
			for sent := testkit.Now(); sent < end; sent = testkit.Now() {
				if reply, err := client.Do("GET", "stays"); err != nil || string(reply.Text) != "here" {
					t.Errorf("GET = %v, %v", reply, err)
					return
				}
				latencies[i] = append(latencies[i], testkit.Now()-sent)
				testkit.Pause(t.Context(), time.Millisecond)
			}
		})
	}
	wait.Wait()
	return slices.Concat(latencies...)
}
