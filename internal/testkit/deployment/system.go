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

// The passwords of the two ports.
const (
	DataPassword     = "data-secret"
	SentinelPassword = "sentinel-secret"
)

var DefaultCredentials = Credentials{Data: Login{Password: DataPassword}, Sentinel: Login{Password: SentinelPassword}}

// HealthyTimeout is the longest time until a system must be healthy again. A real Sentinel needs 10 s
// to make a replica of a former master that comes back.
const HealthyTimeout = 90 * time.Second

// System has three machines with the same data, one of them the master, and with a Sentinel
// port each: three nodes of Holdfast, or three redis-server with three redis-sentinel. Its methods
// are for the test's goroutine.
type System struct {
	Name     string
	IsRedis  bool // the real Redis
	Machines []*Machine
	// settle is the pause that the system needs between two faults.
	settle time.Duration
}

// Machine has the processes that are killed together.
type Machine struct {
	Data, Sentinel string
	Credentials    Credentials
	Service        string // the master's name on the Sentinel port, empty for testkit.MasterName
	Processes      []*testkit.Process
	Starts         int
}

func (m *Machine) Start() {
	m.Starts++
	for _, p := range m.Processes {
		p.Start()
	}
}

func (m *Machine) Kill() {
	for _, p := range m.Processes {
		p.Kill9()
	}
}

func (m *Machine) Running() bool {
	return !slices.ContainsFunc(m.Processes, func(p *testkit.Process) bool { return !p.Running() })
}

// StartHoldfast starts three nodes.
func StartHoldfast(t testing.TB) *System {
	t.Helper()
	return StartHoldfastWith(t, nil)
}

// StartHoldfastWith starts three nodes with further flags for each, by its index.
func StartHoldfastWith(t testing.TB, own func(i int) []string) *System {
	t.Helper()
	s, _ := StartHoldfastCluster(t, own)
	return s
}

// StartHoldfastCluster does that, and also returns the cluster, whose methods do not log in.
func StartHoldfastCluster(t testing.TB, own func(i int) []string) (*System, *testkit.Cluster) {
	t.Helper()
	c := testkit.NewCluster(t, testkit.ClusterOptions{
		Args:     []string{"--requirepass", DataPassword, "--sentinel-requirepass", SentinelPassword},
		NodeArgs: own,
	})
	s := &System{Name: "Holdfast"}
	for _, n := range c.Nodes {
		s.Machines = append(s.Machines, &Machine{Data: n.Addr(), Sentinel: n.SentinelAddr(), Credentials: DefaultCredentials, Processes: []*testkit.Process{n.Process}})
	}
	s.Start(t)
	return s, c
}

// StartRedis starts three redis-server, the first one as master, and three redis-sentinel with
// down-after-milliseconds 1000. The other settings are Debian's, except for the failover timeout:
// it is also the pause before the next failover, and the tests cannot wait for six minutes.
func StartRedis(t testing.TB) *System {
	t.Helper()
	const failoverTimeout = 5 * time.Second
	s := &System{Name: "Redis " + testkit.OracleVersion + " with Sentinel", IsRedis: true, settle: 2 * failoverTimeout}
	first := testkit.Ports(t)
	const sentinels = 8 // where in the block of ports the Sentinels begin
	for i := range 3 {
		data := fmt.Sprintf("port %d\nbind 127.0.0.1\ndir %%s\nsave \"\"\nappendonly yes\nrequirepass %s\nmasterauth %s\n", first+i, DataPassword, DataPassword)
		if i > 0 {
			data += fmt.Sprintf("replicaof 127.0.0.1 %d\n", first)
		}
		watch := fmt.Sprintf("port %d\nbind 127.0.0.1\ndir %%s\nrequirepass %s\nsentinel sentinel-pass %s\nsentinel monitor %s 127.0.0.1 %d 2\n",
			first+sentinels+i, SentinelPassword, SentinelPassword, testkit.MasterName, first)
		for _, option := range []string{"auth-pass %s " + DataPassword, "down-after-milliseconds %s 1000", fmt.Sprintf("failover-timeout %%s %d", failoverTimeout.Milliseconds())} {
			watch += "sentinel " + fmt.Sprintf(option, testkit.MasterName) + "\n"
		}
		s.Machines = append(s.Machines, &Machine{
			Data: testkit.Loopback(first + i), Sentinel: testkit.Loopback(first + sentinels + i), Credentials: DefaultCredentials,
			Processes: []*testkit.Process{NewRedisProcess(t, "redis-server", i, data), NewRedisProcess(t, "redis-sentinel", i, watch)},
		})
	}
	s.Start(t)
	return s
}

// NewRedisProcess prepares a process with a configuration file, which the process may rewrite. In the
// text %s is its directory.
func NewRedisProcess(t testing.TB, program string, i int, text string) *testkit.Process {
	t.Helper()
	dir := t.TempDir()
	file := filepath.Join(dir, program+".conf")
	if err := os.WriteFile(file, fmt.Appendf(nil, text, dir), 0o600); err != nil {
		t.Fatal(err)
	}
	return testkit.NewProcess(t, testkit.Command{Name: fmt.Sprintf("%s-%d", program, i+1), Path: program, Args: []string{file}, Dir: dir})
}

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

// QuerySentinel sends a subcommand of SENTINEL about the master.
func (m *Machine) QuerySentinel(command string) (testkit.Reply, error) {
	return m.Credentials.Query(m.Sentinel, m.Credentials.Sentinel, "SENTINEL", command, cmp.Or(m.Service, testkit.MasterName))
}

// info returns a section of INFO of the data port.
func (m *Machine) info(section string) (map[string]string, error) {
	r, err := m.Query("INFO", section)
	return testkit.ParseInfo(string(r.Text)), err
}

// master returns the index of the master. All Sentinels of running machines must name it, and its
// ROLE must be master.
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
			return -1, fmt.Errorf("the Sentinel %s names %v as master", m.Sentinel, r)
		}
		found = at
	}
	if found < 0 || !s.Machines[found].Running() {
		return -1, errors.New("no Sentinel names a master that runs")
	}
	role, err := s.Machines[found].Query("ROLE")
	if err != nil {
		return -1, err
	}
	return found, testkit.Check(string(role.Elems[0].Text) == "master", "the master says %v", role)
}

// WaitMaster waits for a master other than the given one, -1 for any.
func (s *System) WaitMaster(t testing.TB, not int) int {
	t.Helper()
	at := -1
	testkit.Eventually(t, HealthyTimeout, s.Name+" has a new master", func() error {
		var err error
		if at, err = s.master(); err != nil {
			return err
		}
		return testkit.Check(at != not, "still the old master")
	})
	return at
}

// WaitSettled waits until the system is whole, and then for the settle time. It returns the master's index.
func (s *System) WaitSettled(t testing.TB) int {
	t.Helper()
	at := s.WaitHealthy(t)
	testkit.Pause(t.Context(), s.settle)
	return at
}

// WaitHealthy waits until every Sentinel shows all machines as healthy. It returns the master's index.
func (s *System) WaitHealthy(t testing.TB) int {
	t.Helper()
	at := -1
	testkit.Eventually(t, HealthyTimeout, s.Name+" is whole", func() error {
		var err error
		if at, err = s.master(); err != nil {
			return err
		}
		return s.checkHealthy(at)
	})
	return at
}

// checkHealthy returns an error unless all machines are healthy with that master.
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
		shown := map[string]string{"flags": "master", "num-slaves": others, "num-other-sentinels": others}
		replica := map[string]string{"flags": "slave", "master-link-status": "ok", "master-port": port}
		if err := errors.Join(m.checkSentinelFields("MASTER", shown), m.checkSentinelFields("REPLICAS", replica), m.checkSentinelFields("SENTINELS", map[string]string{"flags": "sentinel"})); err != nil {
			return err
		}
	}
	return nil
}

// checkSentinelFields returns an error unless all instances in a reply of the Sentinel have the wanted fields.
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

// Failover makes a Sentinel change the master, and waits for that. It repeats the command if the
// reply is not OK or the master does not change, as may happen on a busy machine.
func (s *System) Failover(t testing.TB) {
	t.Helper()
	const times, accepted = 3, 10 * time.Second
	old := s.WaitMaster(t, -1)
	moved := func() error {
		at, err := s.master()
		return errors.Join(err, testkit.Check(at != old, "still the old master"))
	}
	// An operator may ask any Sentinel. This is one of a running replica.
	asked := slices.IndexFunc(s.Machines, func(m *Machine) bool { return m != s.Machines[old] && m.Running() })
	for range times {
		testkit.Eventually(t, accepted, s.Name+": SENTINEL FAILOVER", func() error {
			r, err := s.Machines[asked].QuerySentinel("FAILOVER")
			if err == nil && r.String() == "+OK" || moved() == nil {
				return nil
			}
			return errors.Join(err, fmt.Errorf("the answer is %v", r))
		})
		ctx, cancel := harness.WithTimeout(t, HealthyTimeout/times)
		err := testkit.Poll(ctx, moved)
		cancel()
		if err == nil {
			return
		}
	}
	t.Fatalf("%s: the master has not moved within %v", s.Name, HealthyTimeout)
}

// Counter returns the value of the key on the master. The node must still be master afterwards,
// because a former master may return an old value.
func (s *System) Counter(t testing.TB, key string) int64 {
	t.Helper()
	n := int64(0)
	testkit.Eventually(t, HealthyTimeout, "a counter of "+s.Name, func() error {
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
		return errors.Join(err, testkit.Check(after == at, "the master has moved"))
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
		testkit.Eventually(t, HealthyTimeout, "the statistics of "+m.Data, func() error {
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
