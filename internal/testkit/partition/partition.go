// Package partition subjects Holdfast and Redis with Sentinel to the same failures of the master's
// host. The hosts are network namespaces, so each System needs its own testkit.Sandbox.
package partition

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

// The parameters of the scenarios, which docs/performance.md quotes.
const (
	hosts          = 3
	clientsPerHost = 2
	writeInterval  = 10 * time.Millisecond
	clientTimeout  = time.Second
)

// failoverTimeout allows for Sentinel's TILT mode, which suspends failovers for 30 seconds after a
// busy machine has stalled the process.
const failoverTimeout = 90 * time.Second

// minWriting is how long the clients write at least, before a fault and after the failover.
const minWriting = 500 * time.Millisecond

// System is a deployment with one data port and one Sentinel port on each host.
type System struct {
	network            *testkit.Network
	servers, sentinels []string // addresses, indexed by host
	processes          [hosts][]*testkit.Process
}

// IsolateMaster isolates the master's host while clients on every host write unique keys, starting
// half of length earlier. It heals the network after length, but not before the majority has failed
// over. It returns the number of acknowledged writes, and how many of them are missing once the
// system has converged.
func (s System) IsolateMaster(t testing.TB, length time.Duration) (acknowledged, lost int) {
	t.Helper()
	writers := s.startWriters(t)
	testkit.Pause(t.Context(), max(minWriting, length/2))

	old := s.waitConverged(t)
	s.network.MustSet(s.network.Isolate(old)...)
	start := testkit.Now()
	s.waitFailover(t, old)
	testkit.Pause(t.Context(), max(time.Second, start+length-testkit.Now()))
	// Stopping the clients first favors Redis, whose old master would otherwise accept writes until
	// a Sentinel demotes it.
	writers.Stop()
	s.network.MustSet()
	t.Logf("the partition lasted %v", (testkit.Now() - start).Round(100*time.Millisecond))

	s.waitConverged(t)
	master := harness.RetryClient{SentinelClient: testkit.NewSentinelClient(s.sentinels, harness.Timeout)}
	defer master.Close()
	for i, w := range writers.All {
		n := countLost(t, master, w)
		t.Logf("client %d (master's side: %t): lost %d of %d", i, i%hosts == old, n, len(w.Acks))
		lost += n
	}
	if writers.Acknowledged() == 0 {
		t.Fatal("no write was acknowledged")
	}
	return writers.Acknowledged(), lost
}

// KillMaster kills the processes on the master's host while clients on every host write. It returns
// the longest time for which no write was acknowledged.
func (s System) KillMaster(t testing.TB) time.Duration {
	t.Helper()
	writers := s.startWriters(t)
	testkit.Pause(t.Context(), minWriting)

	old := s.waitConverged(t)
	start := testkit.Now()
	for _, p := range s.processes[old] {
		p.Kill9()
	}
	s.waitFailover(t, old)
	replaced := testkit.Now()
	testkit.Pause(t.Context(), minWriting)
	writers.Stop()
	if !slices.ContainsFunc(writers.All, func(w *workload.Writer) bool { return len(w.Acks) > 0 && slices.Max(w.Acks) > replaced }) {
		t.Fatalf("the new master acknowledged no write: %v", writers.Failures())
	}
	outage, _ := writers.Gaps(start)
	return outage
}

// startWriters waits until the system is ready, and starts the clients.
func (s System) startWriters(t testing.TB) *workload.Writers {
	t.Helper()
	s.waitConverged(t)
	return workload.StartWritersWith(t, hosts*clientsPerHost, "key", func(i int) workload.Client {
		return hostClient{testkit.NewSentinelClient(s.sentinels, clientTimeout), s.network.Host(i % hosts), time.Tick(writeInterval)}
	})
}

// waitFailover waits until the Sentinels on the other hosts name a master that is not on host old.
func (s System) waitFailover(t testing.TB, old int) {
	t.Helper()
	for i := 1; i < hosts; i++ {
		testkit.Eventually(t, failoverTimeout, "the majority fails over", func() error {
			addr, err := testkit.QuerySentinel(s.sentinels[(old+i)%hosts])
			return testkit.Check(err == nil && addr != s.servers[old], "the master is %q (%v)", addr, err)
		})
	}
}

// countLost returns the number of acknowledged writes of w that the master does not have.
func countLost(t testing.TB, master harness.Doer, w *workload.Writer) int {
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

// StartHoldfast starts a node with the default settings on each host. It runs the binary at path,
// or the current code if path is empty.
func StartHoldfast(t testing.TB, path string) System {
	t.Helper()
	s := System{network: testkit.NewNetwork(t, hosts)}
	for i, n := range testkit.StartCluster(t, testkit.ClusterOptions{Network: s.network, Path: path}).Nodes {
		s.processes[i] = append(s.processes[i], n.Process)
		s.servers, s.sentinels = append(s.servers, n.Addr()), append(s.sentinels, n.SentinelAddr())
	}
	return s
}

const sentinelConfig = `protected-mode no
sentinel monitor %[1]s %[2]s 6379 2
sentinel down-after-milliseconds %[1]s 1000
sentinel failover-timeout %[1]s 3000
`

// StartRedis runs program, a redis-server, as a server and as a Sentinel on each host. The servers
// sync every write to disk, and also receive the given directives.
func StartRedis(t testing.TB, program string, directives ...string) System {
	t.Helper()
	s := System{network: testkit.NewNetwork(t, hosts)}
	master := s.network.Host(0).Addr()
	start := func(host int, name, port string, args ...string) string {
		h, dir := s.network.Host(host), t.TempDir()
		args = append(args, "--port", port, "--dir", dir)
		p := testkit.NewProcess(t, testkit.Command{Name: fmt.Sprint(name, "-", host), Path: program, Args: args, Host: h, Dir: dir})
		p.Start()
		s.processes[host] = append(s.processes[host], p)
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
		s.sentinels = append(s.sentinels, start(i, "redis-sentinel", "26379", config, "--sentinel"))
	}
	return s
}

// waitConverged waits until the Sentinels know the whole system and agree on the master, and the
// other servers replicate from it. It returns the master's host.
func (s System) waitConverged(t testing.TB) (master int) {
	t.Helper()
	testkit.Eventually(t, failoverTimeout, "the system converges", func() error {
		for i, sentinel := range s.sentinels {
			reply, err := query(sentinel, "SENTINEL", "MASTER", testkit.MasterName)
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
func (s System) checkRoles(master int) error {
	for i, server := range s.servers {
		reply, err := query(server, "ROLE")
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

// query sends one command on a new connection.
func query(addr string, args ...string) (testkit.Reply, error) {
	c, err := testkit.Dial(addr, time.Second)
	if err != nil {
		return testkit.Reply{}, err
	}
	defer c.Close()
	return c.Do(args...)
}
