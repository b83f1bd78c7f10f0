//go:build linux

package operations_test

import (
	"context"
	"fmt"
	"net"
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
	if testkit.Full() && took > time.Duration(count)*time.Millisecond*11/10 {
		t.Errorf("sending %d queries took %v: this machine is too slow for the test", count, took)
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
// disconnect. All receive a reply, and no resources leak. In full test runs, the p99 must be below
// 10 ms.
func TestSentinelPortServesShortConnections(t *testing.T) {
	t.Parallel()
	c := harness.StartStableCluster(t, testkit.ClusterOptions{})
	at := c.WaitHealthy(harness.Timeout)
	for role, n := range map[string]*testkit.Node{"master": c.Nodes[at], "replica": c.Nodes[(at+1)%3]} {
		queryAtRate(t, n.SentinelAddr(), harness.Pick(1000, 2000)) // warm up buffers and pools
		before := usageOf(t, n)
		times := queryAtRate(t, n.SentinelAddr(), harness.Pick(1500, 10_000))
		p99 := harness.Quantile(times, 0.99)
		t.Logf("%s: %d replies, median %v, p99 %v, max %v", role, len(times), harness.Quantile(times, 0.5), p99, harness.Quantile(times, 1))
		if limit := 10 * time.Millisecond; testkit.Full() && p99 > limit {
			t.Errorf("%s: p99 is %v, want at most %v", role, p99, limit)
		}
		testkit.Eventually(t, 20*time.Second, "resources are released", func() error {
			after := usageOf(t, n)
			const more, bytes = 10, 16 << 20
			return testkit.Check(after.goroutines <= before.goroutines+more && after.files <= before.files+more && after.memory <= before.memory+bytes,
				"before %+v, after %+v", before, after)
		})
	}
}

// P8: 5,000 subscribers on one Sentinel port receive +switch-master, even though some other
// subscribers never read. In full test runs, that must happen within 350 ms after the port first
// reports the new master. The limit includes a deliberate 100 ms delay.
func TestManySubscribersAreNotifiedInTime(t *testing.T) {
	t.Parallel()
	const subscribers, stalled = 5000, 50
	c := harness.StartStableCluster(t, testkit.ClusterOptions{})
	at := c.WaitHealthy(harness.Timeout)
	harness.WaitHealthRecord(t)
	old, n := c.Nodes[at], c.Nodes[(at+1)%3]
	notified := make(chan time.Duration, subscribers)
	var wg sync.WaitGroup
	for i := range subscribers + stalled {
		s := testkit.MustDial(t, n.SentinelAddr())
		if i >= subscribers {
			s.MustDo(t, "PSUBSCRIBE", "*")
			continue
		}
		s.MustDo(t, "SUBSCRIBE", "+switch-master")
		wg.Go(func() {
			if m, err := s.ReadWithin(harness.Timeout); err == nil && strings.HasSuffix(m.String(), `"]`) {
				notified <- testkit.Now()
			}
		})
	}
	memory, err := testkit.ResidentBytes(n.Pid())
	if err != nil {
		t.Fatal(err)
	}
	old.Kill9()
	reported := waitReportsNewMaster(t, n, old)
	wg.Wait()
	close(notified)
	var times, late []time.Duration
	for when := range notified {
		times = append(times, when)
	}
	start := min(reported, harness.Quantile(times, 0))
	for _, when := range times {
		late = append(late, when-start)
	}
	t.Logf("%d of %d notified: first after %v, median %v, last after %v; node uses %d MB",
		len(late), subscribers, harness.Quantile(late, 0), harness.Quantile(late, 0.5), harness.Quantile(late, 1), memory>>20)
	if len(late) != subscribers {
		t.Errorf("%d subscribers were not notified", subscribers-len(late))
	}
	if limit := 350 * time.Millisecond; testkit.Full() && harness.Quantile(late, 1) > limit {
		t.Errorf("last subscriber was notified after %v, want at most %v", harness.Quantile(late, 1), limit)
	}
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
