package deployment

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// Passwords for the data and Sentinel ports.
const (
	DataPassword     = "data-secret"
	SentinelPassword = "sentinel-secret"
)

// DefaultCredentials holds the logins for the systems that this package starts.
var DefaultCredentials = Credentials{Data: Login{Password: DataPassword}, Sentinel: Login{Password: SentinelPassword}}

// HealthyTimeout is how long a system may take to become healthy again. Redis Sentinel needs 10 s
// to turn a restarted master into a replica.
const HealthyTimeout = 90 * time.Second

// System is a master and two replicas, each on a machine with a Sentinel port: either three
// Holdfast nodes, or three redis-server and three redis-sentinel processes. Call its methods only
// from the test's goroutine.
type System struct {
	Name     string
	IsRedis  bool // Redis with Sentinel rather than Holdfast
	Machines []*Machine
	// settle is how long the system needs to recover before the next fault.
	settle time.Duration
}

// Machine is a group of processes that are started and killed together.
type Machine struct {
	Data, Sentinel string
	Credentials    Credentials
	Service        string // master name on the Sentinel port; defaults to testkit.MasterName
	Processes      []*testkit.Process
	Starts         int
}

// Start starts the machine's processes.
func (m *Machine) Start() {
	m.Starts++
	for _, p := range m.Processes {
		p.Start()
	}
}

// Kill kills the machine's processes with SIGKILL.
func (m *Machine) Kill() {
	for _, p := range m.Processes {
		p.Kill9()
	}
}

// Running reports whether all of the machine's processes are running.
func (m *Machine) Running() bool {
	return !slices.ContainsFunc(m.Processes, func(p *testkit.Process) bool { return !p.Running() })
}

// StartHoldfast starts a three-node Holdfast system with the election timeout of a stable cluster.
func StartHoldfast(t testing.TB) *System {
	t.Helper()
	return StartHoldfastWith(t, func(int) []string { return harness.StableFlags() })
}

// StartHoldfastWith starts a three-node Holdfast system with the default settings. If nodeArgs is
// not nil, it supplies extra flags for each node.
func StartHoldfastWith(t testing.TB, nodeArgs func(i int) []string) *System {
	t.Helper()
	s, _ := StartHoldfastCluster(t, nodeArgs)
	return s
}

// StartHoldfastCluster is like StartHoldfastWith but also returns the underlying cluster. The
// cluster's methods do not authenticate.
func StartHoldfastCluster(t testing.TB, nodeArgs func(i int) []string) (*System, *testkit.Cluster) {
	t.Helper()
	c := testkit.NewCluster(t, testkit.ClusterOptions{
		Args:     []string{"--requirepass", DataPassword, "--sentinel-requirepass", SentinelPassword},
		NodeArgs: nodeArgs,
	})
	s := &System{Name: "Holdfast"}
	for _, n := range c.Nodes {
		s.Machines = append(s.Machines, &Machine{Data: n.Addr(), Sentinel: n.SentinelAddr(), Credentials: DefaultCredentials, Processes: []*testkit.Process{n.Process}})
	}
	s.Start(t)
	return s, c
}

// StartRedis starts three Redis servers, the first as master, and three Sentinels with
// down-after-milliseconds 1000. All other settings are Debian's defaults, except for the failover
// timeout, whose default would force the tests to wait six minutes between failovers.
func StartRedis(t testing.TB) *System {
	t.Helper()
	const failoverTimeout = 5 * time.Second
	s := &System{Name: "Redis " + testkit.OracleVersion + " with Sentinel", IsRedis: true, settle: 2 * failoverTimeout}
	first := testkit.Ports(t)
	const sentinels = 8 // offset of the Sentinel ports in the port block
	for i := range 3 {
		data := fmt.Sprintf("port %d\nbind 127.0.0.1\ndir %%s\nsave \"\"\nappendonly yes\nrequirepass %s\nmasterauth %s\n", first+i, DataPassword, DataPassword)
		if i > 0 {
			data += fmt.Sprintf("replicaof 127.0.0.1 %d\n", first)
		}
		watch := fmt.Sprintf("port %d\nbind 127.0.0.1\ndir %%s\nrequirepass %s\nsentinel sentinel-pass %s\nsentinel monitor %s 127.0.0.1 %d 2\n",
			first+sentinels+i, SentinelPassword, SentinelPassword, testkit.MasterName, first)
		watch += fmt.Sprintf("sentinel auth-pass %[1]s %[2]s\nsentinel down-after-milliseconds %[1]s 1000\nsentinel failover-timeout %[1]s %[3]d\n",
			testkit.MasterName, DataPassword, failoverTimeout.Milliseconds())
		s.Machines = append(s.Machines, &Machine{
			Data: testkit.Loopback(first + i), Sentinel: testkit.Loopback(first + sentinels + i), Credentials: DefaultCredentials,
			Processes: []*testkit.Process{NewRedisProcess(t, "redis-server", i, data), NewRedisProcess(t, "redis-sentinel", i, watch)},
		})
	}
	s.Start(t)
	return s
}

// NewRedisProcess prepares a Redis process with a writable config file. In config, %s stands for
// the process's working directory, which is in memory because Redis blocks while it syncs a file.
func NewRedisProcess(t testing.TB, program string, i int, config string) *testkit.Process {
	t.Helper()
	dir := testkit.MemoryDir(t)
	file := filepath.Join(dir, program+".conf")
	if err := os.WriteFile(file, fmt.Appendf(nil, config, dir), 0o600); err != nil {
		t.Fatal(err)
	}
	return testkit.NewProcess(t, testkit.Command{Name: fmt.Sprintf("%s-%d", program, i+1), Path: program, Args: []string{file}, Dir: dir})
}

// Start starts all machines and waits until the system is healthy.
func (s *System) Start(t testing.TB) {
	t.Helper()
	for _, m := range s.Machines {
		m.Start()
	}
	s.WaitHealthy(t)
}

// Sentinels returns the addresses of all Sentinel ports.
func (s *System) Sentinels() []string {
	var list []string
	for _, m := range s.Machines {
		list = append(list, m.Sentinel)
	}
	return list
}

// Query sends one command to the data port.
func (m *Machine) Query(args ...string) (testkit.Reply, error) {
	return m.Credentials.Query(m.Data, m.Credentials.Data, args...)
}

// QuerySentinel sends "SENTINEL <command> <master name>" to the Sentinel port.
func (m *Machine) QuerySentinel(command string) (testkit.Reply, error) {
	return m.Credentials.Query(m.Sentinel, m.Credentials.Sentinel, "SENTINEL", command, cmp.Or(m.Service, testkit.MasterName))
}

// info returns an INFO section from the data port.
func (m *Machine) info(section string) (map[string]string, error) {
	r, err := m.Query("INFO", section)
	return testkit.ParseInfo(string(r.Text)), err
}

// master returns the index of the master. All running Sentinels must agree on it, and its ROLE must
// be master.
func (s *System) master() (int, error) {
	found := -1
	for _, m := range s.Machines {
		if !m.Running() {
			continue
		}
		r, err := m.QuerySentinel("GET-MASTER-ADDR-BY-NAME")
		if err != nil {
			return -1, err
		}
		addr := strings.Join(r.Strings(), ":")
		at := slices.IndexFunc(s.Machines, func(m *Machine) bool { return m.Data == addr })
		if at < 0 || found >= 0 && at != found {
			return -1, fmt.Errorf("master reported by Sentinel %s is %v", m.Sentinel, r)
		}
		found = at
	}
	if found < 0 || !s.Machines[found].Running() {
		return -1, errors.New("no Sentinel reports a running master")
	}
	role, err := s.Machines[found].Query("ROLE")
	if err != nil {
		return -1, err
	}
	return found, testkit.Check(string(role.Elems[0].Text) == "master", "ROLE of the master = %v", role)
}

// WaitMaster waits until a machine other than old is the master, and returns its index. Pass -1 to
// accept any master.
func (s *System) WaitMaster(t testing.TB, old int) int {
	t.Helper()
	at := -1
	testkit.Eventually(t, HealthyTimeout, s.Name+" has a new master", func() error {
		var err error
		if at, err = s.master(); err != nil {
			return err
		}
		return testkit.Check(at != old, "still the old master")
	})
	return at
}

// WaitSettled is like WaitHealthy but also waits until the system is ready for the next fault.
func (s *System) WaitSettled(t testing.TB) int {
	t.Helper()
	at := s.WaitHealthy(t)
	testkit.Pause(t.Context(), s.settle)
	return at
}

// WaitHealthy waits until every Sentinel reports all machines as healthy, and returns the master's
// index.
func (s *System) WaitHealthy(t testing.TB) int {
	t.Helper()
	at := -1
	testkit.Eventually(t, HealthyTimeout, s.Name+" is healthy", func() error {
		var err error
		if at, err = s.master(); err != nil {
			return err
		}
		return s.checkHealthy(at)
	})
	return at
}

// checkHealthy returns an error unless all machines are healthy and agree on the given master.
func (s *System) checkHealthy(at int) error {
	others := strconv.Itoa(len(s.Machines) - 1)
	_, port, _ := net.SplitHostPort(s.Machines[at].Data)
	for i, m := range s.Machines {
		info, err := m.info("default")
		if err != nil {
			return err
		}
		want := map[string]string{"loading": "0", "role": "slave", "master_link_status": "up", "master_port": port}
		if i == at {
			want = map[string]string{"loading": "0", "role": "master", "connected_slaves": others}
		}
		for field, value := range want {
			if info[field] != value {
				return fmt.Errorf("%s: %s is %q, want %q", m.Data, field, info[field], value)
			}
		}
		master := map[string]string{"flags": "master", "num-slaves": others, "num-other-sentinels": others}
		replica := map[string]string{"flags": "slave", "master-link-status": "ok", "master-port": port}
		if err := errors.Join(m.checkSentinelFields("MASTER", master), m.checkSentinelFields("REPLICAS", replica), m.checkSentinelFields("SENTINELS", map[string]string{"flags": "sentinel"})); err != nil {
			return err
		}
	}
	return nil
}

// checkSentinelFields returns an error unless every instance in the reply to a SENTINEL subcommand
// has the fields in want.
func (m *Machine) checkSentinelFields(command string, want map[string]string) error {
	r, err := m.QuerySentinel(command)
	if err != nil {
		return err
	}
	list := r.Elems
	if command == "MASTER" {
		list = []testkit.Reply{r}
	}
	for _, instance := range list {
		fields := instance.Map()
		for field, value := range want {
			if got := string(fields[field].Text); got != value {
				return fmt.Errorf("%s: SENTINEL %s: %s is %q, want %q", m.Sentinel, command, field, got, value)
			}
		}
	}
	return nil
}

// Failover sends SENTINEL FAILOVER and waits for the master to change. It retries if the reply is
// not OK or the master stays the same, which can happen on a busy machine.
func (s *System) Failover(t testing.TB) {
	t.Helper()
	const attempts, commandTimeout = 3, 10 * time.Second
	old := s.WaitMaster(t, -1)
	moved := func() error {
		at, err := s.master()
		return errors.Join(err, testkit.Check(at != old, "still the old master"))
	}
	// Any Sentinel accepts the command, so use one on a replica's machine.
	target := slices.IndexFunc(s.Machines, func(m *Machine) bool { return m != s.Machines[old] && m.Running() })
	for range attempts {
		testkit.Eventually(t, commandTimeout, s.Name+": SENTINEL FAILOVER", func() error {
			r, err := s.Machines[target].QuerySentinel("FAILOVER")
			if err == nil && r.String() == "+OK" || moved() == nil {
				return nil
			}
			return errors.Join(err, fmt.Errorf("got reply %v", r))
		})
		ctx, cancel := harness.WithTimeout(t, HealthyTimeout/attempts)
		err := testkit.Poll(ctx, moved)
		cancel()
		if err == nil {
			return
		}
	}
	t.Fatalf("%s: master did not change within %v", s.Name, HealthyTimeout)
}

// Counter reads an integer key from the master. It checks that the node is still master afterward,
// because a deposed master may return a stale value.
func (s *System) Counter(t testing.TB, key string) int64 {
	t.Helper()
	n := int64(0)
	testkit.Eventually(t, HealthyTimeout, "counter value from "+s.Name, func() error {
		at, err := s.master()
		if err != nil {
			return err
		}
		r, err := s.Machines[at].Query("GET", key)
		if err != nil {
			return err
		}
		n = r.Int()
		after, err := s.master()
		return errors.Join(err, testkit.Check(after == at, "master changed during the read"))
	})
	return n
}

// ReplicaReads returns how many GET commands the replicas have executed.
func (s *System) ReplicaReads(t testing.TB, master int) int {
	t.Helper()
	sum := 0
	for i, m := range s.Machines {
		if i == master {
			continue
		}
		var stats map[string]string
		testkit.Eventually(t, HealthyTimeout, "command statistics from "+m.Data, func() error {
			var err error
			stats, err = m.info("commandstats")
			return err
		})
		calls, _, _ := strings.Cut(strings.TrimPrefix(stats["cmdstat_get"], "calls="), ",")
		n, _ := strconv.Atoi(calls)
		sum += n
	}
	return sum
}
