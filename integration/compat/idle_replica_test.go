package compat_test

import (
	"strconv"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// On an idle cluster, replicas and client-side caches reflect each write.
func TestIdleReplicasAreUpToDate(t *testing.T) {
	t.Parallel()
	c := harness.StartStableCluster(t, testkit.ClusterOptions{})
	at := c.WaitHealthy(harness.Timeout)
	forwarding, local := c.Nodes[(at+1)%3], c.Nodes[(at+2)%3]
	t.Run("WAIT", func(t *testing.T) { checkWaitCounts(t, harness.DialMaster(t, c)) })
	t.Run("caches", func(t *testing.T) { checkInvalidations(t, c, forwarding.Addr()) })

	local.AddArgs("--replica-mode", "redis")
	local.Kill9()
	local.Start()
	c.WaitHealthy(harness.Timeout)
	t.Run("local reads", func(t *testing.T) { replicaLag(t, harness.DialMaster(t, c), []string{local.Addr()}) })
	t.Run("local reads after WAIT", func(t *testing.T) { checkReadAfterWait(t, harness.DialMaster(t, c), local) })
}

// checkReadAfterWait checks that a replica shows a write once WAIT has counted it (P2).
func checkReadAfterWait(t testing.TB, m *testkit.Client, replica *testkit.Node) {
	t.Helper()
	r := testkit.MustDial(t, replica.Addr())
	for range 100 {
		want := m.MustDo(t, "INCR", "waited").Int()
		m.MustDo(t, "WAIT", "2", "0")
		if got := r.MustDo(t, "GET", "waited").Int(); got != want {
			t.Fatalf("the replica shows %d after WAIT, want %d", got, want)
		}
	}
}

// checkWaitCounts checks that WAIT and WAITAOF count a replica as soon as a write is acknowledged
// (P1). It runs them inside EXEC, where they do not block.
func checkWaitCounts(t testing.TB, m *testkit.Client) {
	t.Helper()
	for i := range 30 {
		testkit.Pause(t.Context(), time.Duration(i)*time.Millisecond)
		m.MustDo(t, "SET", "k", strconv.Itoa(i))
		m.MustDo(t, "MULTI")
		m.MustDo(t, "WAIT", "1", "0")
		m.MustDo(t, "WAITAOF", "1", "1", "0")
		r := m.MustDo(t, "EXEC")
		if replicas, synced := r.Elems[0].Int(), r.Elems[1].Elems[1].Int(); replicas < 1 || synced < 1 {
			t.Fatalf("write %d was acknowledged; WAIT counts %d replicas and WAITAOF %d", i, replicas, synced)
		}
	}
}

// A write appears on a replica without waiting for the next heartbeat.
func BenchmarkIdleReplicaLag(b *testing.B) {
	c := harness.StartStableCluster(b, testkit.ClusterOptions{Args: []string{"--replica-mode", "redis"}})
	at := c.WaitHealthy(harness.Timeout)
	lag := replicaLag(b, harness.DialMaster(b, c), []string{c.Nodes[(at+1)%3].Addr(), c.Nodes[(at+2)%3].Addr()})
	harness.CheckLatency(b, "median", lag, 5*time.Millisecond)
}

// replicaLag checks that writes appear on the replicas and returns the median delay.
func replicaLag(t testing.TB, m *testkit.Client, replicas []string) time.Duration {
	t.Helper()
	var took []time.Duration
	for i := range 20 {
		r := testkit.MustDial(t, replicas[i%len(replicas)])
		testkit.Pause(t.Context(), 20*time.Millisecond)
		want := strconv.Itoa(i)
		m.MustDo(t, "SET", "shown", want)
		written := testkit.Now()
		for string(r.MustDo(t, "GET", "shown").Text) != want {
			if testkit.Now()-written > harness.Timeout {
				t.Fatal("write never became visible on the replica")
			}
		}
		took = append(took, testkit.Now()-written)
		_ = r.Close()
	}
	return harness.Quantile(took, 0.5)
}

// checkInvalidations checks the invalidations that a tracking client receives on a forwarding node.
// The client's own write, made before it read the key, must not invalidate the key, but a later
// write by another client must.
func checkInvalidations(t testing.TB, c *testkit.Cluster, addr string) {
	t.Helper()
	client := dialCaching(t, addr)
	for i := range 20 {
		want := strconv.Itoa(i)
		if _, err := client.do("SET", "cached", want); err != nil {
			t.Fatal(err)
		}
		if err := client.get("cached"); err != nil || client.cache["cached"] != want {
			t.Fatalf("cached %q after writing %s, %v", client.cache["cached"], want, err)
		}
		client.drain(t, c)
		if client.cache["cached"] != want {
			t.Fatalf("write %d: key was invalidated although it has not changed since the read", i)
		}
	}
	harness.DialMaster(t, c).MustDo(t, "SET", "cached", "by another client")
	client.drain(t, c)
	if value, kept := client.cache["cached"]; kept {
		t.Errorf("%q is still cached after another client changed the key", value)
	}
}

// drain waits until the client has received the invalidations for all writes so far.
func (c *cachingClient) drain(t testing.TB, of *testkit.Cluster) {
	t.Helper()
	harness.WaitEqualInfo(t, of, "raft_applied_index")
	if _, err := c.do("PING"); err != nil {
		t.Fatal(err)
	}
}
