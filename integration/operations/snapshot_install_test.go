//go:build linux

package operations_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// P1, P7: in a cluster whose memory is full, a follower installs a snapshot and restarts from it
// without exceeding memory-limit. Its clients get either a key's old value or a LOADING error; no
// key ever appears to be missing.
func TestFollowerInstallsASnapshotWithinMemoryLimit(t *testing.T) {
	t.Parallel()
	testkit.SkipIfShort(t)
	const limit = 400 << 20
	c := harness.StartStableCluster(t, testkit.ClusterOptions{OnDisk: true, Args: []string{"--memory-limit", fmt.Sprint(limit), "--replica-mode", "redis"}})
	at := c.WaitHealthy(harness.Timeout)
	leader, follower := c.Nodes[at], c.Nodes[(at+1)%3]
	writer, value := testkit.MustDial(t, leader.Addr()), strings.Repeat("v", 256<<10)
	writer.MustDo(t, "SET", "session", "ada")
	keys := 0
	for ; ; keys++ {
		_, err := writer.Do("SET", fmt.Sprint(keys), value)
		if err != nil && strings.HasPrefix(err.Error(), oom) {
			break
		}
		if err != nil || keys*len(value) > limit {
			t.Fatalf("key %d: %v", keys, err)
		}
	}
	testkit.Eventually(t, harness.Timeout, "the follower has all keys", func() error {
		r, err := harness.Query(follower, "DBSIZE")
		return testkit.Check(err == nil && r.Int() == int64(keys+1), "%v, %v", r, err)
	})
	follower.Stop()

	// Write more data than the log retains after a snapshot. DEL is accepted even though memory is
	// full.
	for range 160 << 20 / len(value) {
		writer.MustDo(t, "DEL", value)
	}
	writer.MustDo(t, "DEL", "0")
	writer.MustDo(t, "SAVE")
	follower.Cont()
	loading := 0
	for start := testkit.Now(); ; testkit.Pause(t.Context(), time.Millisecond) {
		r, err := harness.Query(follower, "MGET", "session", "0")
		if err != nil && strings.HasPrefix(err.Error(), "LOADING") {
			loading++
		} else if err != nil || string(r.Elems[0].Text) != "ada" {
			t.Fatalf("follower replied %.40s, %v", r, err)
		} else if r.Elems[1].Null {
			break
		}
		if testkit.Now()-start > 4*harness.Timeout {
			t.Fatal("follower did not catch up")
		}
	}
	if loading == 0 {
		t.Error("follower never replied LOADING")
	}
	checkPeak := func(when string) {
		t.Helper()
		got := harness.PeakRSS(t, follower.Pid())
		t.Logf("%s: peak of %d MiB for %d MiB of values", when, got>>20, keys*len(value)>>20)
		if got > limit {
			t.Errorf("%s: the follower exceeded memory-limit", when)
		}
	}
	checkPeak("install")
	follower.Kill9()
	follower.Start()
	c.WaitHealthy(4 * harness.Timeout)
	checkPeak("restart")
}
