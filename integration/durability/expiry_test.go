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

// P4: keys that expire in the same second are removed from every node, while other keys are served.
func TestMassExpiry(t *testing.T) {
	t.Parallel()
	testkit.SkipIfShort(t)
	massExpiry(t, harness.StartStableCluster(t, testkit.ClusterOptions{}))
}

// P8: during a mass expiry, reads of other keys have a p99 of at most 10 ms.
func BenchmarkMassExpiry(b *testing.B) {
	for b.Loop() {
		latencies, stored := massExpiry(b, testkit.StartCluster(b, testkit.ClusterOptions{}))
		if stored != waveSize {
			b.Fatalf("%d keys before the mass expiry, want %d", stored, waveSize)
		}
		harness.CheckLatency(b, "p99", harness.Quantile(latencies, 0.99), 10*time.Millisecond)
	}
}

const waveSize = 50_000

// massExpiry lets waveSize keys expire in the same second. It returns the latencies of the reads
// around that second, and the number of keys that had not expired when the last one was written.
func massExpiry(t testing.TB, c *testkit.Cluster) (latencies []time.Duration, stored int64) {
	t.Helper()
	m := harness.DialMaster(t, c)
	m.MustDo(t, "SET", "stays", "here")
	expireAt := harness.ClusterTime(t, m).Add(8 * time.Second)
	fillWave(t, m, waveSize, expireAt)
	stored = m.MustDo(t, "DBSIZE").Int() - 1
	testkit.Eventually(t, harness.Timeout, "the second before the mass expiry", func() error {
		left := expireAt.Sub(harness.ClusterTime(t, m))
		return testkit.Check(left <= time.Second, "%v to go", left)
	})
	latencies = readDuring(t, c, 4*time.Second)
	for _, n := range c.Nodes {
		testkit.Eventually(t, harness.Timeout, "all expired keys are removed from "+n.ID, func() error {
			got, err := harness.ReadLocal(n, "DBSIZE")
			return errors.Join(err, testkit.Check(got.Int() == 1, "%d keys left", got.Int()-1))
		})
	}
	return latencies, stored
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
		replies, err := m.Pipeline(commands...)
		if err := errors.Join(append(harness.ReplyErrors(replies), err)...); err != nil {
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

// P4: reads succeed while many keys expire at the same instant, whether they are served by the
// master, forwarded, or served by a forwarding replica for a client that uses tracking.
func TestReadsSucceedDuringMassExpiry(t *testing.T) {
	t.Parallel()
	testkit.SkipIfShort(t)
	c := harness.StartStableCluster(t, testkit.ClusterOptions{})
	master := c.Nodes[c.WaitMaster(harness.Timeout)]
	replica := harness.OtherNodes(c, master)[0]
	direct, forwarded, tracking := testkit.MustDial(t, master.Addr()), testkit.MustDial(t, replica.Addr()), testkit.MustDial(t, replica.Addr())
	tracking.MustDo(t, "CLIENT", "TRACKING", "ON")

	// Time stands still during a script, so all keys get the same expire time.
	direct.MustDo(t, "SET", "stays", "here")
	direct.MustDo(t, "EVAL", "for i = 1, 100000 do redis.call('SET', 'wave:' .. i, 'v', 'PX', 1) end", "0")

	reads := [][]string{{"SCAN", "0", "COUNT", "5000"}, {"RANDOMKEY"}, {"DBSIZE"}}
	var readers sync.WaitGroup
	for _, client := range []*testkit.Client{direct, forwarded, tracking} {
		readers.Go(func() {
			for {
				replies, err := client.Pipeline(reads...)
				if err := errors.Join(append(harness.ReplyErrors(replies), err)...); err != nil {
					t.Error(err)
					return
				}
				seen := append(replies[0].Elems[1].Strings(), string(replies[1].Text))
				if slices.ContainsFunc(seen, func(key string) bool { return key != "stays" }) {
					t.Errorf("SCAN and RANDOMKEY returned %d keys, ending with %q", len(seen), seen[len(seen)-1])
					return
				}
				if replies[2].Int() == 1 {
					return
				}
			}
		})
	}
	readers.Wait()
}
