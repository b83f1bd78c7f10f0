//go:build linux

package operations_test

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// queryOnce opens a new connection from the given local address to a Sentinel port, asks for the
// master, and returns the latency.
func queryOnce(addr string, from net.IP) (time.Duration, error) {
	start := testkit.Now()
	dialer := net.Dialer{Timeout: harness.Timeout, LocalAddr: &net.TCPAddr{IP: from}}
	conn, err := dialer.DialContext(context.Background(), "tcp", addr)
	if err != nil {
		return 0, err
	}
	c := testkit.NewClient(conn, harness.Timeout)
	defer c.Close()
	r, err := c.Do("SENTINEL", "GET-MASTER-ADDR-BY-NAME", testkit.MasterName)
	if err == nil && len(r.Elems) != 2 {
		err = fmt.Errorf("unexpected reply %v", r)
	}
	return testkit.Now() - start, err
}

// queryAtRate sends count queries at 1,000 per second and returns their latencies.
func queryAtRate(t testing.TB, addr string, count int) []time.Duration {
	t.Helper()
	var (
		mu       sync.Mutex
		times    []time.Duration
		wg       sync.WaitGroup
		failures []error
	)
	start := testkit.Now()
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for i := range count {
		// A ticker drops ticks when the receiver is slow, so pace the clients by elapsed time.
		for testkit.Now()-start < time.Duration(i)*time.Millisecond {
			<-tick.C
		}
		// A single address would run out of ephemeral ports.
		from := net.IPv4(127, 0, 0, byte(2+i%8))
		wg.Go(func() {
			took, err := queryOnce(addr, from)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				failures = append(failures, err)
				return
			}
			times = append(times, took)
		})
	}
	took := testkit.Now() - start
	wg.Wait()
	if len(failures) > 0 {
		t.Errorf("%d of %d queries failed, the first with: %v", len(failures), count, failures[0])
	}
	if _, measuring := t.(*testing.B); measuring && took > time.Duration(count)*time.Millisecond*11/10 {
		t.Errorf("sending %d queries took %v: this machine is too slow for the benchmark", count, took)
	}
	return times
}

// usage is a process's resource usage.
type usage struct{ goroutines, files, memory float64 }

func usageOf(t testing.TB, n *testkit.Node) (u usage) {
	t.Helper()
	for name, to := range map[string]*float64{
		"go_goroutines": &u.goroutines, "process_open_fds": &u.files, "process_resident_memory_bytes": &u.memory,
	} {
		v, err := harness.Metric(t, n, name)
		if err != nil {
			t.Fatal(err)
		}
		*to = v
	}
	return u
}

// P7, P8: 1,000 clients per second connect to one Sentinel port, ask for the master's address and
// disconnect. All receive a reply, and no resources leak.
func TestSentinelPortServesShortConnections(t *testing.T) {
	t.Parallel()
	serveShortConnections(t)
}

// P8: at that rate, the p99 latency is at most 10 ms.
func BenchmarkSentinelShortConnections(b *testing.B) {
	for b.Loop() {
		for role, p99 := range serveShortConnections(b) {
			harness.CheckLatency(b, role+"-p99", p99, 10*time.Millisecond)
		}
	}
}

// serveShortConnections returns the p99 latency of the queries, by the node's role.
func serveShortConnections(t testing.TB) map[string]time.Duration {
	t.Helper()
	p99 := map[string]time.Duration{}
	c := harness.StartStableCluster(t, testkit.ClusterOptions{})
	at := c.WaitHealthy(harness.Timeout)
	for role, n := range map[string]*testkit.Node{"master": c.Nodes[at], "replica": c.Nodes[(at+1)%3]} {
		queryAtRate(t, n.SentinelAddr(), harness.Pick(500, 2000)) // warm up buffers and pools
		before := usageOf(t, n)
		p99[role] = harness.Quantile(queryAtRate(t, n.SentinelAddr(), harness.Pick(500, 10_000)), 0.99)
		testkit.Eventually(t, harness.Timeout, "resources are released", func() error {
			after := usageOf(t, n)
			const more, bytes = 10, 16 << 20
			return testkit.Check(after.goroutines <= before.goroutines+more && after.files <= before.files+more && after.memory <= before.memory+bytes,
				"before %+v, after %+v", before, after)
		})
	}
	return p99
}

// P8: many subscribers on one Sentinel port receive +switch-master, even though some other
// subscribers never read.
func TestManySubscribersAreNotified(t *testing.T) {
	t.Parallel()
	notifySubscribers(t, harness.Pick(500, 5000))
}

// P8: 5,000 subscribers are notified within 350 ms, which includes a deliberate 100 ms delay.
func BenchmarkManySubscribers(b *testing.B) {
	for b.Loop() {
		harness.CheckLatency(b, "last", notifySubscribers(b, 5000), 350*time.Millisecond)
	}
}

// notifySubscribers kills the master. It returns the time from the port's first report of the new
// master until the last subscriber is notified.
func notifySubscribers(t testing.TB, subscribers int) time.Duration {
	t.Helper()
	const stalled = 50
	c := harness.StartStableCluster(t, testkit.ClusterOptions{})
	at := c.WaitHealthy(harness.Timeout)
	old, n := c.Nodes[at], c.Nodes[(at+1)%3]
	var clients []*testkit.Client
	for range subscribers {
		s := testkit.MustDial(t, n.SentinelAddr())
		s.MustDo(t, "SUBSCRIBE", "+switch-master")
		clients = append(clients, s)
	}
	for range stalled {
		testkit.MustDial(t, n.SentinelAddr()).MustDo(t, "PSUBSCRIBE", "*")
	}
	notified, failures := make([]time.Duration, subscribers), make([]error, subscribers)
	var wg sync.WaitGroup
	for i, s := range clients {
		wg.Go(func() {
			m, err := s.ReadWithin(2 * harness.Timeout)
			notified[i], failures[i] = testkit.Now(), testkit.Check(err == nil && strings.HasSuffix(m.String(), `"]`), "got %v, %v", m, err)
		})
	}
	old.Kill9()
	reported := waitReportsNewMaster(t, n, old)
	wg.Wait()
	if err := cmp.Or(failures...); err != nil {
		t.Errorf("a subscriber was not notified: %v", err)
	}
	return slices.Max(notified) - min(reported, slices.Min(notified))
}

// waitReportsNewMaster waits until n's Sentinel port reports a new master. It returns the time of
// that report.
func waitReportsNewMaster(t testing.TB, n, old *testkit.Node) time.Duration {
	t.Helper()
	client := testkit.MustDial(t, n.SentinelAddr())
	testkit.Eventually(t, harness.Timeout, "a new master", func() error {
		fields := client.MustDo(t, "SENTINEL", "MASTER", testkit.MasterName).Map()
		flags, port := string(fields["flags"].Text), string(fields["port"].Text)
		return testkit.Check(flags == "master" && port != strconv.Itoa(old.Port), "port %s has flags %s", port, flags)
	})
	return testkit.Now()
}
