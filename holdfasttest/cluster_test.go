package holdfasttest_test

import (
	"errors"
	"net"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast/holdfast/holdfasttest"
	"github.com/holdfast/holdfast/internal/testkit"
)

// patient keeps an overloaded machine from causing elections that the tests do not expect.
const patient = "election-timeout 1500ms"

// failoverClient returns a function that increments a counter on the master that the Sentinel ports
// report, without retrying, and checks that no earlier increment was lost.
func failoverClient(t *testing.T, c *holdfasttest.Cluster) (write func()) {
	t.Helper()
	var last int64
	return func() {
		t.Helper()
		for _, addr := range c.SentinelAddrs() {
			sentinel, err := testkit.Dial(addr, timeout)
			if err != nil {
				continue
			}
			master, _ := sentinel.Do("SENTINEL", "GET-MASTER-ADDR-BY-NAME", c.MasterName())
			sentinel.Close()
			if len(master.Elems) == 2 {
				last++
				if got := query(t, strings.Join(master.Strings(), ":"), "INCR", "counter"); got.Int() != last {
					t.Fatalf("INCR = %v, want %d", got, last)
				}
				return
			}
		}
		t.Fatal("no Sentinel port reports a master")
	}
}

func without(nodes []*holdfasttest.Node, excluded ...*holdfasttest.Node) []*holdfasttest.Node {
	return slices.DeleteFunc(nodes, func(n *holdfasttest.Node) bool { return slices.Contains(excluded, n) })
}

// checkReported checks that the Sentinel ports of the given nodes report the master.
func checkReported(t *testing.T, c *holdfasttest.Cluster, master *holdfasttest.Node, nodes []*holdfasttest.Node) {
	t.Helper()
	for _, n := range nodes {
		got := query(t, n.SentinelAddr(), "SENTINEL", "GET-MASTER-ADDR-BY-NAME", c.MasterName()).Strings()
		if strings.Join(got, ":") != master.Addr() {
			t.Errorf("%s reports %q as master, want %s", n.SentinelAddr(), got, master.Addr())
		}
	}
}

func checkRejectsWrites(t *testing.T, nodes ...*holdfasttest.Node) {
	t.Helper()
	for _, n := range nodes {
		if got := query(t, n.Addr(), "SET", "key", "value"); got.Err() == nil {
			t.Errorf("SET on %s: %v", n.Addr(), got)
		}
	}
}

func TestFailover(t *testing.T) {
	t.Parallel()
	c := holdfasttest.StartCluster(t, 3, patient, "replica-mode redis")
	write := failoverClient(t, c)
	write()
	for range 2 {
		old := c.Master()
		c.Failover()
		checkRejectsWrites(t, old)
		checkReported(t, c, c.Master(), c.Nodes())
		write()
	}
}

func TestKill(t *testing.T) {
	t.Parallel()
	c := holdfasttest.StartCluster(t, 3, patient)
	write := failoverClient(t, c)
	write()
	old := c.Master()
	conn := testkit.MustDial(t, old.Addr())
	conn.MustDo(t, "PING")

	c.Kill(old)
	if _, err := conn.Read(); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("read from the killed node: %v, want a reset", err)
	}
	if l, err := net.Listen("tcp", old.SentinelAddr()); err == nil {
		l.Close()
		t.Error("another server can take over the killed node's port")
	}
	survivors := without(c.Nodes(), old)
	checkReported(t, c, c.Master(), survivors)
	write()

	// Neither Heal nor a second Kill brings the node back, so the next failure ends the quorum.
	c.Heal()
	c.Kill(old)
	master := c.Master()
	c.Kill(without(survivors, master)[0])
	checkRejectsWrites(t, master)
	if c.Master() != nil {
		t.Error("one node of three is master")
	}
	if status := string(query(t, master.Addr(), "RAFT", "STATUS").Text); strings.Contains(status, "have been lost") {
		t.Errorf("the status promises durability: %s", status)
	}
}

func TestPartition(t *testing.T) {
	t.Parallel()
	c := holdfasttest.StartCluster(t, 5, patient, "replica-mode redis")
	write := failoverClient(t, c)
	write()
	old := c.Master()
	minority := []*holdfasttest.Node{old, without(c.Nodes(), old)[0]}

	c.Partition(minority...)
	checkRejectsWrites(t, minority...)
	checkReported(t, c, c.Master(), without(c.Nodes(), minority...))
	write()

	c.Heal()
	want := string(query(t, c.Master().Addr(), "GET", "counter").Text)
	for _, n := range minority {
		if got := string(query(t, n.Addr(), "GET", "counter").Text); got != want {
			t.Errorf("counter on %s = %s, want %s", n.Addr(), got, want)
		}
	}
	checkReported(t, c, c.Master(), c.Nodes())
	write()
}

func TestPartitionWithoutMajority(t *testing.T) {
	t.Parallel()
	c := holdfasttest.StartCluster(t, 2, patient)
	write := failoverClient(t, c)
	write()
	c.Partition(c.Master())
	checkRejectsWrites(t, c.Nodes()...)
	if c.Master() != nil {
		t.Error("one node of two is master")
	}
	c.FastForward(time.Hour)
	c.Heal()
	write()
}

// A node that has missed more than the retained log catches up from a snapshot in memory.
func TestHealSendsSnapshot(t *testing.T) {
	t.Parallel()
	c := holdfasttest.StartCluster(t, 3, patient, "replica-mode redis")
	behind := without(c.Nodes(), c.Master())[0]
	c.Partition(behind)
	// The retained log is 2 MiB. The writes before it must not fit in one AppendEntries request,
	// which the master may have prepared before the snapshot.
	value := strings.Repeat("x", 32<<10)
	for range 200 {
		query(t, c.Master().Addr(), "SET", "key", value)
	}
	for _, n := range without(c.Nodes(), behind) {
		query(t, n.Addr(), "RAFT", "SNAPSHOT")
	}
	c.Heal()
	if got := string(query(t, behind.Addr(), "RAFT", "STATUS").Map()["snapshot-index"].Text); got == "0" {
		t.Error("no snapshot was installed")
	}
	if got := string(query(t, behind.Addr(), "GET", "key").Text); got != value {
		t.Errorf("the value has %d bytes, want %d", len(got), len(value))
	}
}

func TestFastForwardInCluster(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	c := holdfasttest.StartCluster(t, 3, "read-mode lease", "replica-mode redis", patient)
	master := c.Master().Addr()
	term, before := info(t, master)["raft_term"], serverTime(t, master)
	query(t, master, "SET", "short", "v", "EX", "86400")
	query(t, master, "SET", "long", "v", "EX", "172800")

	c.FastForward(day)
	for _, n := range c.Nodes() {
		if got := info(t, n.Addr()); got["expired_keys"] != "1" || got["raft_term"] != term {
			t.Errorf("%s removed %s keys and is in term %s; want 1 key and term %s", n.Addr(), got["expired_keys"], got["raft_term"], term)
		}
		if ttl := query(t, n.Addr(), "TTL", "long").Int(); ttl > 86400 || ttl < 86000 {
			t.Errorf("TTL on %s = %d, want about 86400", n.Addr(), ttl)
		}
	}
	if advice := string(query(t, master, "RAFT", "STATUS").Map()["advice"].Text); strings.Contains(advice, "clock") {
		t.Errorf("the status reports a clock problem: %s", advice)
	}

	c.Failover()
	if d := serverTime(t, c.Master().Addr()).Sub(before); d < day || d > day+timeout {
		t.Errorf("TIME on the new master advanced by %v", d)
	}
}
