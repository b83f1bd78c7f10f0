package failover_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// recorder records the messages that a Sentinel port publishes on any channel.
type recorder struct {
	node *testkit.Node
	mu   sync.Mutex
	seen []string // channel and payload
	err  error
}

// record subscribes to all channels of a node's Sentinel port, once the node has applied the log
// entries that earlier events came from.
func record(t testing.TB, c *testkit.Cluster, n *testkit.Node) *recorder {
	t.Helper()
	harness.WaitEqualInfo(t, c, "raft_applied_index")
	client := testkit.MustDial(t, n.SentinelAddr())
	client.MustDo(t, "PSUBSCRIBE", "*")
	if greeting, err := client.Read(); !slices.Contains(greeting.Strings(), "+reset-master") {
		t.Fatalf("a new subscriber got %v, %v; want +reset-master", greeting, err)
	}

	r := &recorder{node: n}
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			m, err := client.ReadWithin(time.Hour)
			r.mu.Lock()
			if err != nil || len(m.Elems) != 4 {
				r.err = fmt.Errorf("%v: %w", m, err)
				r.mu.Unlock()
				return
			}
			r.seen = append(r.seen, string(m.Elems[2].Text)+" "+string(m.Elems[3].Text))
			r.mu.Unlock()
		}
	})
	t.Cleanup(func() { _ = client.Close(); wg.Wait() })
	return r
}

// from returns the recorded events, starting at index skip.
func (r *recorder) from(skip int) []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.seen[skip:])
}

// readErr returns the error that stopped the recording, if any.
func (r *recorder) readErr() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.err
}

// expectEvents checks that each recorder receives exactly the events in want, in order. The keys of
// after are the recorders, and the values are the numbers of earlier events to ignore.
func expectEvents(t testing.TB, what string, after map[*recorder]int, want []string) {
	t.Helper()
	for r, skip := range after {
		testkit.Eventually(t, harness.Timeout, "events for "+what+" from "+r.node.ID, func() error {
			got := r.from(skip)
			if err := r.readErr(); err != nil {
				t.Fatalf("%s: subscription to %s failed after %q: %v", what, r.node.ID, got, err)
			}
			return testkit.Check(len(got) >= len(want), "%q", got)
		})
	}
	waitQuiescent(t, after)
	for r, skip := range after {
		got := r.from(skip)
		for i, text := range got {
			if i < len(want) && want[i] == "+new-epoch ?" && strings.HasPrefix(text, "+new-epoch ") {
				got[i] = want[i]
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: %s published\n%s\nwant\n%s", what, r.node.ID, strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
	}
}

// waitQuiescent waits until all recorders have received the same number of new events and no more
// arrive. It gives up silently after a timeout, leaving the caller to report the difference.
func waitQuiescent(t testing.TB, after map[*recorder]int) {
	t.Helper()
	const interval, limit = 300 * time.Millisecond, 10 * time.Second
	last := -1
	for start := testkit.Now(); testkit.Now()-start < limit; testkit.Pause(t.Context(), interval) {
		var counts []int
		for r, skip := range after {
			counts = append(counts, len(r.from(skip)))
		}
		fewest, highest := slices.Min(counts), slices.Max(counts)
		if fewest == highest && highest == last {
			return
		}
		last = highest
	}
}

// marks returns each recorder's current event count.
func marks(list ...*recorder) map[*recorder]int {
	all := map[*recorder]int{}
	for _, r := range list {
		all[r] = len(r.from(0))
	}
	return all
}

// slave formats a replica as it appears in event payloads.
func slave(n, master *testkit.Node) string {
	return fmt.Sprintf("slave %s 127.0.0.1 %d @ mymaster 127.0.0.1 %d", n.Addr(), n.Port, master.Port)
}

func masterName(n *testkit.Node) string { return fmt.Sprintf("master mymaster 127.0.0.1 %d", n.Port) }

func sentinelName(t testing.TB, n, master *testkit.Node) string {
	t.Helper()
	id := string(testkit.MustDial(t, n.SentinelAddr()).MustDo(t, "SENTINEL", "MYID").Text)
	return fmt.Sprintf("sentinel %s 127.0.0.1 %d @ mymaster 127.0.0.1 %d", id, n.SentinelPort, master.Port)
}

// P3, P8: every node publishes the same events in the same order, with Sentinel's channel names and
// payloads. The test covers a replica restart, a master crash and restart, a handover, and a node
// joining and leaving.
func TestSentinelEvents(t *testing.T) {
	t.Parallel()
	c := harness.StartStableCluster(t, testkit.ClusterOptions{})
	at := c.WaitMaster(harness.Timeout)
	m, r, x := c.Nodes[at], c.Nodes[(at+1)%3], c.Nodes[(at+2)%3]
	waitHealthRecord(t, c, m)
	onM, onX := record(t, c, m), record(t, c, x)

	before := marks(onM, onX)
	rs := sentinelName(t, r, m)
	r.Kill9()
	expectEvents(t, "replica crash", before, []string{"+sdown " + slave(r, m), "+sdown " + rs})
	checkFlag(t, x, "REPLICAS", r.Port, "s_down")

	before = marks(onM, onX)
	r.Start()
	expectEvents(t, "replica restart", before, []string{"+reboot " + slave(r, m), "-sdown " + slave(r, m), "-sdown " + rs})
	c.WaitHealthy(harness.Timeout)
	testkit.Eventually(t, harness.Timeout, "the master logs the failure and the recovery", func() error {
		return testkit.Check(m.LogContains("level=WARN", r.ID+" is unreachable") && m.LogContains("level=INFO", r.ID+" is reachable again"), "log: %s", m.Tail(500))
	})
	onR := record(t, c, r)

	before = marks(onX, onR)
	ms := sentinelName(t, m, m)
	m.Kill9()
	n := c.Nodes[c.WaitMaster(harness.Timeout)] // either r or x is elected
	other := r
	if n == r {
		other = x
	}
	crash := slices.Insert(failoverEvents(m, n, other, true), 1, "+sdown "+ms)
	ms = strings.Replace(ms, fmt.Sprint(" ", m.Port), fmt.Sprint(" ", n.Port), 1)
	expectEvents(t, "master crash", before, append(crash, "+sdown "+slave(m, n)))

	before = marks(onX, onR)
	m.Start()
	expectEvents(t, "old master restart", before, []string{
		"-sdown " + slave(m, n), "-sdown " + ms,
		"+convert-to-slave " + slave(m, n), "+role-change " + slave(m, n) + " new reported role is slave",
	})
	c.WaitHealthy(harness.Timeout)
	onM = record(t, c, m)
	checkMembershipEvents(t, c, checkHandoverEvents(t, c, n, onM, onR, onX), onM, onR, onX)
}

// waitHealthRecord waits until the first master has recorded the nodes' health. No command exposes
// that record while all nodes are up, but the master commits it right after their addresses.
func waitHealthRecord(t testing.TB, c *testkit.Cluster, master *testkit.Node) {
	t.Helper()
	testkit.Eventually(t, harness.Timeout, "the master records all addresses", func() error {
		return testkit.Check(master.LogLines("recorded member address") >= len(c.Nodes), "log: %s", master.Tail(500))
	})
	harness.DoOnMaster(t, c, "SET", "k", "v")
}

// checkHandoverEvents triggers a handover, checks its events and returns the new master.
func checkHandoverEvents(t testing.TB, c *testkit.Cluster, from *testkit.Node, on ...*recorder) *testkit.Node {
	t.Helper()
	before := marks(on...)
	testkit.MustDial(t, from.SentinelAddr()).MustDo(t, "SENTINEL", "FAILOVER", testkit.MasterName)
	var to *testkit.Node
	testkit.Eventually(t, harness.Timeout, "a new master", func() error {
		at, err := c.FindMaster()
		if err != nil {
			return err
		}
		to = c.Nodes[at]
		return testkit.Check(to != from, "%s is still master", from.ID)
	})
	var other *testkit.Node
	for _, n := range c.Nodes {
		if n != from && n != to {
			other = n
		}
	}
	expectEvents(t, "handover", before, append(failoverEvents(from, to, other, false),
		"+convert-to-slave "+slave(from, to), "+role-change "+slave(from, to)+" new reported role is slave"))
	return to
}

// failoverEvents returns the events expected for a failover from one node to another.
func failoverEvents(from, to, other *testkit.Node, crash bool) []string {
	moved := fmt.Sprintf("mymaster 127.0.0.1 %d 127.0.0.1 %d", from.Port, to.Port)
	var events []string
	if crash {
		events = append(events, "+sdown "+masterName(from), "+odown "+masterName(from)+" #quorum 2/2")
	}
	events = append(events,
		"+new-epoch ?", "+try-failover "+masterName(from), "+elected-leader "+masterName(from), "+selected-slave "+slave(to, from),
		"-role-change "+slave(to, from)+" new reported role is master", "+promoted-slave "+slave(to, from), "+slave-reconf-done "+slave(other, from))
	if crash {
		events = append(events, "-odown "+masterName(from))
	}
	events = append(events, "+failover-end "+masterName(from), "+switch-master "+moved, "+slave "+slave(other, to), "+slave "+slave(from, to))
	return append(events, "switch-master "+moved, "failover-end "+masterName(from), "selected-slave "+slave(to, from))
}

// checkFlag checks that, in n's reply to the SENTINEL subcommand named by list, the instance on
// port has the given flag.
func checkFlag(t testing.TB, n *testkit.Node, list string, port int, flag string) {
	t.Helper()
	for _, e := range testkit.MustDial(t, n.SentinelAddr()).MustDo(t, "SENTINEL", list, testkit.MasterName).Elems {
		if f := e.Map(); f["port"].Int() == int64(port) && !strings.Contains(string(f["flags"].Text), flag) {
			t.Errorf("%s reports the instance on port %d with flags %q, want %s", n.ID, port, f["flags"].Text, flag)
		}
	}
}

// checkMembershipEvents adds a node, removes it again and checks the events.
func checkMembershipEvents(t testing.TB, c *testkit.Cluster, master *testkit.Node, on ...*recorder) {
	t.Helper()
	before := marks(on...)
	j := c.NewJoiner("j1", c.Nodes...)
	j.Start()
	harness.WaitVoters(t, append([]*testkit.Node{j}, c.Nodes...)...)
	js := sentinelName(t, j, master)
	expectEvents(t, "node join", before, []string{"+slave " + slave(j, master), "+sentinel " + js})

	before = marks(on...)
	testkit.MustDial(t, master.Addr()).MustDo(t, "RAFT", "REMOVE", j.ID)
	gone := []string{"+sdown " + slave(j, master), "+sdown " + js, "+reset-master " + masterName(master)}
	for _, n := range c.Nodes {
		if n != master {
			gone = append(gone, "+slave "+slave(n, master))
		}
	}
	for _, n := range c.Nodes {
		gone = append(gone, "+sentinel "+sentinelName(t, n, master))
	}
	expectEvents(t, "node removal", before, gone)
}
