package failover_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
	"github.com/holdfast/holdfast/internal/testkit/workload"
)

// P2, P3, P5: within one second of losing the other two nodes, the survivor rejects reads and
// writes or closes the connection. No port reports a master without flagging it as down. Once a
// second node returns, the cluster serves clients again and no data has been lost.
//
// A busy machine may miss the one-second limit, so short runs allow several attempts. The test
// always fails if a write succeeds or if a master is still reported later.
func TestQuorumLossAndRecovery(t *testing.T) {
	for _, survivor := range []string{"master", "replica"} {
		t.Run(survivor, func(t *testing.T) {
			harness.Parallel(t)
			test := t
			testkit.Retry(t, harness.Pick(4, 1), func(t testing.TB) { lostQuorum(t, test, survivor == "master") })
		})
	}
}

func lostQuorum(t, test testing.TB, masterSurvives bool) {
	c := harness.StartCluster(t, testkit.ClusterOptions{})
	at := c.WaitHealthy(harness.Timeout)
	testkit.MustDial(t, c.Nodes[at].Addr()).MustDo(t, "SET", "kept", "value")
	last := at
	if !masterSurvives {
		last = (at + 1) % 3
	}
	node := c.Nodes[last]
	reader, writer := testkit.MustDial(t, node.Addr()), testkit.MustDial(t, node.Addr())
	for _, n := range harness.OtherNodes(c, node) {
		n.Kill9()
	}
	killed := testkit.Now()
	if masterSurvives {
		if got := expectRejected(t, killed, reader, "GET", "kept"); got != nil {
			t.Errorf("GET without a quorum = %v", got)
		}
	}
	// From here on, no write may succeed.
	if got := expectRejected(t, killed, writer, "SET", "kept", "changed"); got != nil {
		test.Errorf("SET without a quorum = %v", got)
	}
	time.Sleep(time.Second - (testkit.Now() - killed))
	for range 20 {
		reporter := t
		if testkit.Now()-killed > 2*time.Second {
			reporter = test
		}
		checkNoMaster(reporter, c)
		time.Sleep(100 * time.Millisecond)
	}
	if client, err := testkit.Dial(node.Addr(), 5*time.Second); err == nil && masterSurvives {
		defer client.Close()
		if got := expectRejected(t, testkit.Now(), client, "SET", "kept", "changed"); got != nil {
			test.Errorf("SET without a quorum = %v", got)
		}
	}
	started := testkit.Now()
	c.Nodes[(last+1)%3].Start()
	f := testkit.NewSentinelClient(c.Sentinels(), time.Second)
	t.Cleanup(f.Close)
	testkit.Eventually(t, harness.Timeout, "writes succeed with two nodes", func() error {
		_, _, err := f.Do("SET", "back", "yes")
		return err
	})
	t.Logf("writes resumed %v after the second node started", testkit.Now()-started)
	if got := string(harness.DoOnMaster(t, c, "GET", "kept").Text); got != "value" && got != "changed" {
		test.Errorf("kept is %q", got)
	}
	c.Nodes[(last+2)%3].Start()
	c.WaitHealthy(harness.Timeout)
}

// expectRejected sends a command and checks that the server rejects it or closes the connection
// within one second of the given time. If the command succeeds instead, expectRejected returns the
// reply.
func expectRejected(t testing.TB, since time.Duration, client *testkit.Client, args ...string) *testkit.Reply {
	t.Helper()
	reply, err := client.Do(args...)
	took := testkit.Now() - since
	t.Logf("%v returned after %v: %v", args, took.Round(time.Millisecond), err)
	if took > time.Second {
		t.Errorf("%v without a quorum took %v to fail with %v", args, took, err)
	}
	if err == nil {
		return &reply
	}
	return nil
}

// checkNoMaster checks that no port reports a master. SENTINEL MASTER and SENTINEL MASTERS may
// still list one, provided that it is flagged as down.
func checkNoMaster(t testing.TB, c *testkit.Cluster) {
	t.Helper()
	for _, i := range c.Alive() {
		n := c.Nodes[i]
		if addr, err := testkit.QuerySentinel(n.SentinelAddr()); err == nil {
			t.Errorf("%s reports %s as master", n.ID, addr)
		}
		if role, err := testkit.Role(n.Addr()); err == nil && role == "master" {
			t.Errorf("%s reports its role as master", n.ID)
		}
		for _, f := range masterFlags(n.SentinelAddr()) {
			if !strings.Contains(f, "s_down") || !strings.Contains(f, "o_down") {
				t.Errorf("%s lists a master with flags %q", n.ID, f)
			}
		}
	}
}

// masterFlags returns the master's flags as reported by SENTINEL MASTER and SENTINEL MASTERS, if
// the Sentinel port replies.
func masterFlags(sentinel string) []string {
	client, err := testkit.Dial(sentinel, 500*time.Millisecond)
	if err != nil {
		return nil
	}
	defer client.Close()
	var list []string
	if r, err := client.Do("SENTINEL", "MASTER", testkit.MasterName); err == nil {
		list = append(list, string(r.Map()["flags"].Text))
	}
	if r, err := client.Do("SENTINEL", "MASTERS"); err == nil {
		for _, m := range r.Elems {
			list = append(list, string(m.Map()["flags"].Text))
		}
	}
	return list
}

// P1, P4: acknowledged writes and TTLs survive when all nodes are killed and restarted in any
// order.
func TestFullRestartInAnyOrder(t *testing.T) {
	harness.Parallel(t)
	c := harness.StartCluster(t, testkit.ClusterOptions{})
	orders := [][]int{{0, 1, 2}, {2, 0, 1}, {1, 2, 0}, {2, 1, 0}, {0, 2, 1}, {1, 0, 2}}
	total := 0
	for round, order := range orders[:harness.Pick(3, 6)] {
		prefix := fmt.Sprintf("r%d:", round)
		var commands [][]string
		for i := range 500 {
			commands = append(commands, []string{"SET", prefix + strconv.Itoa(i+1), strconv.Itoa(i + 1), "EX", "1000"})
		}
		harness.PipelineOnMaster(t, c, commands...)
		total += len(commands)
		for _, n := range c.Nodes {
			n.Kill9()
		}
		started := testkit.Now()
		for _, i := range order {
			c.Nodes[i].Start()
			time.Sleep(200 * time.Millisecond)
		}
		c.WaitHealthy(harness.Timeout)
		t.Logf("order %v: healthy after %v", order, testkit.Now()-started)
		if got := harness.DoOnMaster(t, c, "DBSIZE").Int(); got != int64(total) {
			t.Errorf("order %v: %d keys, want %d", order, got, total)
		}
		for n, value := range workload.ReadAll(t, harness.MasterClient{Cluster: c}, prefix, 500) {
			if value != strconv.Itoa(n) {
				t.Errorf("order %v: %s%d holds %q", order, prefix, n, value)
			}
		}
		if ttl := harness.DoOnMaster(t, c, "TTL", prefix+"1").Int(); ttl < 900 || ttl > 1000 {
			t.Errorf("order %v: TTL is %d after the restart", order, ttl)
		}
	}
}
