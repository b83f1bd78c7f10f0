package chaos_test

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
	"github.com/holdfast/holdfast/internal/testkit/workload"
)

// The parameters of the partition scenario, which docs/choosing.md quotes.
const (
	hosts          = 3
	clientsPerHost = 2
	writeInterval  = 10 * time.Millisecond
	clientTimeout  = time.Second
)

// failoverTimeout allows for Sentinel's TILT mode, which suspends failovers for 30 seconds after a
// busy machine has stalled the process.
const failoverTimeout = 90 * time.Second

// P1: Holdfast loses no acknowledged write when the master and some of its clients are partitioned
// from the majority.
func TestPartitionLosesNoWritesInHoldfast(t *testing.T) {
	harness.Parallel(t)
	if !harness.Sandbox(t) {
		return
	}
	if lost := writesLostInPartition(t, startHoldfast(t)); lost > 0 {
		t.Errorf("%d acknowledged writes were lost", lost)
	}
}

// Redis loses writes in the same scenario, which shows that the scenario can detect a loss.
func TestPartitionLosesWritesInRedis(t *testing.T) {
	harness.Parallel(t)
	if !harness.Sandbox(t) {
		return
	}
	if writesLostInPartition(t, startRedis(t)) == 0 {
		t.Error("no acknowledged write was lost")
	}
}

// Redis still loses writes with the strictest settings that tolerate a node failure.
func TestPartitionLosesWritesInRedisWithMinReplicas(t *testing.T) {
	if !harness.Long() {
		t.Skip("runs only with HOLDFAST_FULL=1")
	}
	if !harness.Sandbox(t) {
		return
	}
	if writesLostInPartition(t, startRedis(t, "--min-replicas-to-write", "1", "--min-replicas-max-lag", "1")) == 0 {
		t.Error("no acknowledged write was lost")
	}
}

// writesLostInPartition isolates the master's host while clients on every host write unique keys.
// It heals the network after the majority has failed over, and returns the number of acknowledged
// writes that are missing once the system has converged.
func writesLostInPartition(t *testing.T, s system) int {
	t.Helper()
	s.waitConverged(t)
	writers := workload.StartWritersWith(t, hosts*clientsPerHost, "key", func(i int) workload.Client {
		return hostClient{testkit.NewSentinelClient(s.sentinels, clientTimeout), s.network.Host(i % hosts), time.Tick(writeInterval)}
	})
	testkit.Pause(t.Context(), harness.Pick(500*time.Millisecond, 5*time.Second))

	old := s.waitConverged(t)
	s.network.MustSet(s.network.Isolate(old)...)
	start := testkit.Now()
	testkit.Eventually(t, failoverTimeout, "the majority fails over", func() error {
		addr, err := testkit.QuerySentinel(s.sentinels[(old+1)%hosts])
		return testkit.Check(err == nil && addr != s.servers[old], "the master is %q (%v)", addr, err)
	})
	testkit.Pause(t.Context(), max(time.Second, start+harness.Pick(0, 10*time.Second)-testkit.Now()))
	// Stopping the clients first favors Redis, whose old master would otherwise accept writes until
	// a Sentinel demotes it.
	writers.Stop()
	s.network.MustSet()
	length := testkit.Now() - start

	master := testkit.MustDial(t, s.servers[s.waitConverged(t)])
	total := 0
	for i, w := range writers.All {
		lost := countLost(t, master, w)
		t.Logf("client %d (master's side: %t): lost %d of %d", i, i%hosts == old, lost, len(w.Acks))
		total += lost
	}
	if writers.Acknowledged() == 0 {
		t.Error("no write was acknowledged")
	}
	t.Logf("lost %d of %d acknowledged writes in a partition of %v", total, writers.Acknowledged(), length.Round(100*time.Millisecond))
	return total
}

// countLost returns the number of acknowledged writes of w that the master does not have.
func countLost(t *testing.T, master *testkit.Client, w *workload.Writer) int {
	t.Helper()
	lost := 0
	for n, value := range workload.ReadAll(t, master, w.Key, w.Tried) {
		if !w.Unknown[n] && value != strconv.Itoa(n) {
			lost++
		}
	}
	return lost
}

// hostClient is a rate-limited client that connects from a host of the network.
type hostClient struct {
	*testkit.SentinelClient
	host *testkit.Host
	tick <-chan time.Time
}

// Connect waits for the next tick, which limits the rate because a writer calls Connect before
// every command.
func (c hostClient) Connect() error {
	<-c.tick
	return c.host.Do(c.SentinelClient.Connect)
}

// system is a deployment with one data port and one Sentinel port on each host.
type system struct {
	network            *testkit.Network
	servers, sentinels []string // addresses, indexed by host
}

func startHoldfast(t *testing.T) system {
	t.Helper()
	s := system{network: testkit.NewNetwork(t, hosts)}
	for _, n := range harness.StartCluster(t, testkit.ClusterOptions{Network: s.network}).Nodes {
		s.servers, s.sentinels = append(s.servers, n.Addr()), append(s.sentinels, n.SentinelAddr())
	}
	return s
}

const sentinelConfig = `protected-mode no
sentinel monitor %[1]s %[2]s 6379 2
sentinel down-after-milliseconds %[1]s 1000
sentinel failover-timeout %[1]s 3000
`

// startRedis starts a Redis server and a Sentinel on each host. The servers sync every write to
// disk, and also receive the given directives.
func startRedis(t *testing.T, directives ...string) system {
	t.Helper()
	s := system{network: testkit.NewNetwork(t, hosts)}
	master := s.network.Host(0).Addr()
	start := func(host int, program, port string, args ...string) string {
		h, dir := s.network.Host(host), t.TempDir()
		args = append(args, "--port", port, "--dir", dir)
		testkit.NewProcess(t, testkit.Command{Name: fmt.Sprint(program, "-", host), Path: program, Args: args, Host: h, Dir: dir}).Start()
		return net.JoinHostPort(h.Addr(), port)
	}
	for i := range hosts {
		args := append([]string{"--protected-mode", "no", "--appendonly", "yes", "--appendfsync", "always", "--repl-diskless-sync-delay", "0"}, directives...)
		if i > 0 {
			args = append(args, "--replicaof", master, "6379")
		}
		s.servers = append(s.servers, start(i, "redis-server", "6379", args...))
	}
	// A Sentinel looks for new replicas only every ten seconds, so they must connect first.
	testkit.Eventually(t, harness.Timeout, "the replicas are connected", func() error { return s.checkRoles(0) })
	for i := range hosts {
		config := filepath.Join(t.TempDir(), "sentinel.conf")
		if err := os.WriteFile(config, fmt.Appendf(nil, sentinelConfig, testkit.MasterName, master), 0o600); err != nil {
			t.Fatal(err)
		}
		s.sentinels = append(s.sentinels, start(i, "redis-sentinel", "26379", config))
	}
	return s
}

// waitConverged waits until the Sentinels know the whole system and agree on the master, and the
// other servers replicate from it. It returns the master's host.
func (s system) waitConverged(t *testing.T) (master int) {
	t.Helper()
	testkit.Eventually(t, failoverTimeout, "the system converges", func() error {
		for i, sentinel := range s.sentinels {
			reply, err := query(sentinel, "", "SENTINEL", "MASTER", testkit.MasterName)
			if err != nil {
				return err
			}
			fields := reply.Map()
			named := slices.Index(s.servers, net.JoinHostPort(string(fields["ip"].Text), string(fields["port"].Text)))
			if i == 0 {
				master = named
			}
			if named < 0 || named != master || fields["num-slaves"].Int() != hosts-1 || fields["num-other-sentinels"].Int() != hosts-1 {
				return fmt.Errorf("%s reports %v", sentinel, reply)
			}
		}
		return s.checkRoles(master)
	})
	return master
}

// checkRoles returns an error unless the given host runs the master and the other hosts run
// connected replicas.
func (s system) checkRoles(master int) error {
	for i, server := range s.servers {
		reply, err := query(server, "", "ROLE")
		if err != nil {
			return err
		}
		want := "connected"
		if i == master {
			want = "master"
		}
		if !slices.Contains(reply.Strings(), want) {
			return fmt.Errorf("%s reports the role %v", server, reply)
		}
	}
	return nil
}
