package stacks_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/deployment"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

const (
	machines       = 3            // per system
	hostsPerSystem = machines + 1 // only Redis Cluster uses the last host

	// Indexes of hosts on the network. The applications run on another host, with the test.
	firstHoldfastHost = 0
	firstRedisHost    = hostsPerSystem

	dataPort, sentinelPort, clusterPort = 6379, 26379, 7000

	// keyspaceEvents is the directive that Spring Session's indexed repository needs.
	keyspaceEvents = "notify-keyspace-events Egx\n"
)

// The logins that secureConfig defines.
var (
	operatorLogin = deployment.Login{User: "operator", Password: "operator-password"}
	operator      = deployment.Credentials{Data: operatorLogin, Sentinel: operatorLogin}
	application   = deployment.Credentials{
		Data:     deployment.Login{User: "app", Password: "app-password"},
		Sentinel: deployment.Login{Password: "sentinel-password"},
	}
)

// network connects the hosts of Holdfast, which have the addresses in the guides, and of Redis.
type network struct {
	*testkit.Network

	mu      sync.Mutex
	dropped map[*system][]testkit.Path // guarded by mu
}

func newNetwork(t *testing.T) *network {
	t.Helper()
	var addrs []string
	for host := range 2 * hostsPerSystem {
		addrs = append(addrs, ip(host))
	}
	return &network{Network: testkit.NewNetworkOf(t, addrs...), dropped: map[*system][]testkit.Path{}}
}

// drop replaces the broken paths of one system, and leaves those of the other as they are.
func (n *network) drop(t *testing.T, s *system, paths []testkit.Path) {
	t.Helper()
	n.mu.Lock()
	defer n.mu.Unlock()

	n.dropped[s] = paths
	var all []testkit.Path
	for _, list := range n.dropped {
		all = append(all, list...)
	}
	if err := n.Set(all...); err != nil {
		t.Fatal(err)
	}
}

func ip(host int) string { return fmt.Sprint("10.0.0.", host+1) }

func address(host, port int) string { return fmt.Sprint(ip(host), ":", port) }

// system is a master and two replicas of Holdfast or Redis, on consecutive hosts.
type system struct {
	control

	machines    []*deployment.Machine
	network     *network
	firstHost   int
	clusterMode bool   // clients use the Redis Cluster protocol
	reference   bool   // the results are only reported, because Holdfast is not involved
	dir         string // contains certs/ if the system uses TLS
}

// control is the part of deployment.System that Redis Cluster implements differently.
type control interface {
	WaitHealthy(t testing.TB) (master int)
	Failover(t testing.TB)
}

// endpoints returns the addresses that clients are configured with.
func (s *system) endpoints() []string {
	port := sentinelPort
	if s.clusterMode {
		port = clusterPort
	}

	var list []string
	for i := range machines {
		list = append(list, address(s.firstHost+i, port))
	}
	return list
}

// localize replaces the addresses and paths in settings from a guide with those of the system.
func (s *system) localize(settings string) string {
	pairs := []string{"certs/", s.dir + "/certs/"}
	for i := range machines {
		pairs = append(pairs, ip(i), ip(s.firstHost+i))
	}
	return strings.NewReplacer(pairs...).Replace(settings)
}

// startMachines starts the given processes on each host, and waits until the Sentinel ports report
// a healthy system.
func (s *system) startMachines(t *testing.T, as deployment.Credentials, processes func(host int) []*testkit.Process) {
	t.Helper()
	for host := s.firstHost; host < s.firstHost+machines; host++ {
		s.machines = append(s.machines, &deployment.Machine{
			Data: address(host, dataPort), Sentinel: address(host, sentinelPort),
			Credentials: as, Processes: processes(host),
		})
	}

	d := &deployment.System{Name: t.Name(), Machines: s.machines}
	d.Start(t)
	s.control = d
}

// server prepares a server with a config file and an empty data directory.
func (n *network) server(t *testing.T, host int, path, config string) *testkit.Process {
	t.Helper()
	dir := testkit.MemoryDir(t)
	file := filepath.Join(t.TempDir(), "server.conf")
	if err := os.WriteFile(file, []byte(config+"dir "+dir+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	return testkit.NewProcess(t, testkit.Command{
		Name: filepath.Base(path) + "@" + ip(host), Path: path, Args: []string{file},
		Dir: filepath.Dir(file), Host: n.Host(host),
	})
}

// startSecureHoldfast starts the cluster from the security guide. Unless the run is a full one, the
// election timeout is long, because other packages keep the machine busy.
func startSecureHoldfast(t *testing.T, n *network) *system {
	t.Helper()
	s := &system{network: n, dir: t.TempDir()}
	flags := harness.Between(t, harness.ReadRepoFile(t, securityGuide), "\nholdfast certs ", "\n")
	runHoldfast(t, s.dir, strings.Fields("certs "+flags)...)

	certs := s.dir + "/certs/"
	as := operator
	as.TLS = &deployment.TLSFiles{CA: certs + "app/ca.crt", Cert: certs + "app/tls.crt", Key: certs + "app/tls.key"}

	s.startMachines(t, as, func(host int) []*testkit.Process {
		config := strings.ReplaceAll(secureConfig(t), "/etc/holdfast", fmt.Sprint(certs, "n", host+1))
		node := n.server(t, host, testkit.Binary(t), config)
		node.AddArgs(harness.Pick(harness.StableFlags(), nil)...)
		return []*testkit.Process{node}
	})
	return s
}

// startHoldfast starts the cluster from the security guide without TLS, which not all the programs
// are configured for. The cluster also has a cluster port, and a login for imports.
func startHoldfast(t *testing.T, n *network) *system {
	t.Helper()
	tlsDirectives := regexp.MustCompile(`(?m)^(\S*tls\S* .*|\S*port 0)\n`)
	config := tlsDirectives.ReplaceAllString(secureConfig(t), "") +
		keyspaceEvents + replicationLogin + fmt.Sprintln("cluster-client-port", clusterPort)

	s := &system{network: n, firstHost: firstHoldfastHost}
	s.startMachines(t, operator, func(host int) []*testkit.Process {
		return []*testkit.Process{n.server(t, host, testkit.Binary(t), config)}
	})
	return s
}

func startHoldfastInClusterMode(t *testing.T, n *network) *system {
	t.Helper()
	s := startHoldfast(t, n)
	s.clusterMode = true
	return s
}

// startImport starts Redis and a cluster that follows it. Clients use the Redis Sentinels.
func startImport(t *testing.T, n *network) *system {
	t.Helper()
	s := startRedisSentinel(t, n)
	s.reference = false
	startHoldfast(t, n)

	runImport(t, "start", "--from-sentinel", s.endpoints()[0], "--name", testkit.MasterName)
	testkit.Eventually(t, deployment.HealthyTimeout, "the cluster follows Redis", func() error {
		status := runImport(t, "status")
		return testkit.Check(regexp.MustCompile(`phase\W+following`).MatchString(status), "%s", status)
	})
	return s
}

func runImport(t *testing.T, args ...string) string {
	t.Helper()
	args = append(args, "--server", address(firstHoldfastHost, dataPort), "--user", operatorLogin.User)
	return runHoldfast(t, "", append([]string{"import"}, args...)...)
}

// runHoldfast runs a holdfast command in dir with the operator's password, and returns its output.
func runHoldfast(t *testing.T, dir string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), testkit.Binary(t), args...)
	cmd.Dir = dir
	cmd.Env = []string{"REDISCLI_AUTH=" + operatorLogin.Password}

	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("holdfast %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return string(out)
}
