//go:build linux

package operations_test

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// policies lists the values of maxmemory-policy.
var policies = []string{
	"noeviction", "allkeys-lru", "allkeys-lfu", "allkeys-random", "volatile-lru", "volatile-lfu", "volatile-random", "volatile-ttl",
}

const oom = "OOM command not allowed when used memory > "

// fullNode is a node that the test keeps filling with data.
type fullNode struct {
	*testkit.Node
	master *testkit.Client
	rounds int
}

// initialSessions is the number of sessions with a TTL that a fullNode starts with.
const initialSessions = 1000

func startFullNode(t *testing.T, opts testkit.ClusterOptions) *fullNode {
	t.Helper()
	c := testkit.StartCluster(t, opts)
	n := &fullNode{Node: c.Nodes[0], master: harness.DialMaster(t, c)}
	var sessions [][]string
	for i := range initialSessions {
		sessions = append(sessions, []string{"SET", fmt.Sprint("session:", i), "user", "EX", "3600"})
	}
	replies, err := n.master.Pipeline(sessions...)
	if err = errors.Join(err, errors.Join(harness.ReplyErrors(replies)...)); err != nil {
		t.Fatal(err)
	}
	return n
}

// checkSessions fails the test if any of the initial sessions is missing.
func (n *fullNode) checkSessions(t *testing.T, when string) {
	t.Helper()
	for i := range initialSessions {
		if v := n.master.MustDo(t, "GET", fmt.Sprint("session:", i)); string(v.Text) != "user" {
			t.Fatalf("%s: session %d is %v", when, i, v)
		}
	}
}

// fill writes roughly the given number of bytes as new values of the given size. It returns the
// number of rejected writes.
func (n *fullNode) fill(t *testing.T, bytes, size int) (rejected int) {
	t.Helper()
	const clients = 8
	var wg sync.WaitGroup
	var mu sync.Mutex
	for id := range clients {
		wg.Go(func() {
			client, err := testkit.Dial(n.Addr(), time.Minute)
			if err != nil {
				t.Error(err)
				return
			}
			defer client.Close()
			value := strings.Repeat("v", size)
			for i := range bytes / size / clients {
				_, err := client.Do("SET", fmt.Sprintf("fill:%d:%d:%d", n.rounds, id, i), value, "EX", "7200")
				if err == nil {
					continue
				}
				if !strings.HasPrefix(err.Error(), oom) {
					t.Errorf("SET: %v", err)
					return
				}
				mu.Lock()
				rejected++
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	n.rounds++
	return rejected
}

// checkEviction fills the node under an eviction policy and checks that the dataset stays near
// maxMemory.
func (n *fullNode) checkEviction(t *testing.T, policy string, maxMemory, size int) {
	t.Helper()
	n.master.MustDo(t, "CONFIG", "SET", "maxmemory", strconv.Itoa(maxMemory), "maxmemory-policy", policy)
	var info map[string]string
	checkSize := func() error {
		info = testkit.ParseInfo(string(n.master.MustDo(t, "INFO").Text))
		used, _ := strconv.Atoi(info["used_memory_dataset"])
		return testkit.Check(used <= maxMemory+(4<<20) && info["evicted_keys"] != "0",
			"%s: dataset is %d bytes, %s keys evicted", policy, used, info["evicted_keys"])
	}
	// Existing data is evicted in the background, and rejected writes do not wait for that.
	testkit.Eventually(t, harness.Timeout, "the excess is evicted", checkSize)
	rejected := n.fill(t, 2*maxMemory, size)
	if err := checkSize(); err != nil {
		t.Error(err)
	}
	t.Logf("%s: %d writes rejected, %s keys evicted so far, peak %d MB", policy, rejected, info["evicted_keys"], harness.PeakRSS(t, n.Pid())>>20)
}

// Under any policy, a node that keeps receiving new data either rejects writes or evicts keys,
// and the process never exceeds memory-limit. Sessions that have a TTL are not evicted under
// noeviction, or because memory-limit is reached.
func TestFullNodeStaysWithinMemoryLimit(t *testing.T) {
	t.Parallel()
	const (
		limit     = 192 << 20
		maxMemory = 24 << 20
		size      = 8 << 10
	)
	n := startFullNode(t, testkit.ClusterOptions{
		Size: 1, Args: []string{"--memory-limit", strconv.Itoa(limit)},
	})
	if n.fill(t, harness.Pick(limit, 2*limit), size) == 0 {
		t.Error("no write was rejected without maxmemory")
	}
	n.checkSessions(t, "at memory-limit")
	n.master.MustDo(t, "CONFIG", "SET", "maxmemory", strconv.Itoa(maxMemory))
	if n.fill(t, maxMemory/4, size) == 0 {
		t.Error("no write was rejected with noeviction")
	}
	n.checkSessions(t, "noeviction")
	for _, policy := range harness.Pick([]string{"allkeys-lfu", "volatile-ttl"}, policies[1:]) {
		n.checkEviction(t, policy, maxMemory, size)
	}
	if got := harness.PeakRSS(t, n.Pid()); got > limit {
		t.Errorf("peak memory = %d MB", got>>20)
	}
}

// A node detects its cgroup's memory limit and stays within it, so the kernel does not kill it. The
// cgroup also counts dirty pages of the files that the node writes.
func TestFullNodeIsNotOOMKilled(t *testing.T) {
	t.Parallel()
	testkit.SkipIfShort(t)
	const (
		limit     = 128 << 20
		maxMemory = 16 << 20
		size      = 64 << 10
	)
	n := startFullNode(t, testkit.ClusterOptions{
		Size: 1, Path: testkit.WithMemoryLimit(t, testkit.Binary(t), limit), Args: []string{"--dir", testkit.DiskDir(t)},
	})
	if info := testkit.ParseInfo(string(n.master.MustDo(t, "INFO", "memory").Text)); info["memory_limit"] != strconv.Itoa(limit) {
		t.Fatalf("memory-limit is %s", info["memory_limit"])
	}
	if n.fill(t, 2*limit, size) == 0 {
		t.Error("no write was rejected")
	}
	n.checkSessions(t, "noeviction")
	for _, policy := range harness.Pick([]string{"volatile-lru"}, policies[1:]) {
		n.checkEviction(t, policy, maxMemory, size)
	}
	if !n.Running() {
		t.Fatal("the node was killed")
	}
	n.Kill9() // the node must also be able to restart with a full dataset
	n.Start()
	testkit.Eventually(t, harness.Timeout, "the node serves again", func() error {
		role, err := testkit.Role(n.Addr())
		if err == nil && role != "master" {
			err = errors.New(role)
		}
		return err
	})
}

// P6: all nodes evict the same keys while clients write more than maxmemory, even if the master is
// killed partway through. The new master applies the same policy.
func TestEvictionContinuesAfterFailover(t *testing.T) {
	t.Parallel()
	const maxMemory = 4 << 20
	c := testkit.StartCluster(t, testkit.ClusterOptions{})
	c.WaitHealthy(harness.Timeout)
	harness.DoOnMaster(t, c, "CONFIG", "SET", "maxmemory", strconv.Itoa(maxMemory), "maxmemory-policy", "allkeys-lru")
	value := strings.Repeat("v", 1000)
	// write sends three times maxmemory worth of data to the current master. If toKill is not nil,
	// it kills that node partway through.
	write := func(round string, toKill *testkit.Node) {
		t.Helper()
		var m *testkit.Client
		for i := 0; i < 3*maxMemory/len(value); {
			if toKill != nil && i > maxMemory/len(value) {
				toKill.Kill9()
				toKill = nil
			}
			if m == nil {
				m = harness.DialMaster(t, c)
			}
			var batch [][]string
			for range 100 {
				batch = append(batch, []string{"SET", fmt.Sprint(round, i+len(batch)), value})
			}
			replies, err := m.Pipeline(batch...)
			if err = errors.Join(err, errors.Join(harness.ReplyErrors(replies)...)); err != nil {
				m = nil // the master was killed; resend the batch
				continue
			}
			i += len(batch)
		}
	}
	killed := c.Nodes[c.WaitMaster(harness.Timeout)]
	write("during", killed)
	killed.Start()
	c.WaitHealthy(harness.Timeout)
	write("after", nil)
	harness.WaitEqualInfo(t, c, "raft_applied_index", "raft_digest")
	for _, n := range c.Nodes {
		testkit.Eventually(t, harness.Timeout, n.ID+" has evicted the excess", func() error {
			info := testkit.ParseInfo(string(harness.MustQuery(t, n, "INFO").Text))
			used, _ := strconv.Atoi(info["used_memory_dataset"])
			return testkit.Check(used <= maxMemory+(1<<20) && used >= maxMemory/2 &&
				info["maxmemory"] == strconv.Itoa(maxMemory) && info["maxmemory_policy"] == "allkeys-lru",
				"dataset is %d bytes, maxmemory is %s, policy is %s", used, info["maxmemory"], info["maxmemory_policy"])
		})
	}
}
