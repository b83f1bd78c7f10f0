package clientlib

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

// Library describes one configuration of a client library and the program that exercises it.
type Library struct {
	Name, Version string
	Dir           string // relative to integration/clients
	Args          []string
	MaxOutage     time.Duration // overrides the package's MaxOutage if nonzero
	OutageReason  string        // why the library needs a higher MaxOutage
	FailureReason string        // why increments may fail during a handover; empty if they must not
	ReadsNearest  bool          // replica reads may be routed to the master
	noReplicas    bool          // the library cannot read from replicas
	Interval      time.Duration // pause between increments; 0 for the default

	Command []string // command line of the program; Build derives it from Dir and Args
}

// scriptCommand installs the dependencies of an interpreted program and returns its command line.
func (l Library) scriptCommand(t testing.TB) []string {
	t.Helper()
	dir := filepath.Join(testkit.Root(), "integration", "clients", l.Dir)
	interpreters := map[string]string{
		".js": "node", ".php": "php", ".rb": "ruby", ".pl": "perl", ".sh": "bash",
		".py": "/usr/bin/python3", // Debian installs python3-redis for this interpreter
	}
	interpreter := interpreters[filepath.Ext(l.Args[0])]
	if interpreter == "node" {
		testkit.InstallNode(t, dir)
		if dir != filepath.Join(testkit.Root(), "integration", "clients", "node") {
			testkit.InstallNode(t, filepath.Join(testkit.Root(), "integration", "clients", "node"))
		}
	}
	return append([]string{interpreter, filepath.Join(dir, l.Args[0])}, l.Args[1:]...)
}

// Build compiles or installs each library's program and returns runnable copies of the libraries.
// It is CPU-intensive, so call it before starting a cluster.
func Build(t testing.TB, libraries []Library) []Library {
	t.Helper()
	list := slices.Clone(libraries)
	for i, l := range list {
		if !strings.HasPrefix(l.Dir, "go/") {
			list[i].Command = l.scriptCommand(t)
			continue
		}
		list[i].Command = append([]string{testkit.Program(t, "integration/clients/"+l.Dir)}, l.Args...)
	}
	return list
}

// radixMaxOutage covers the case where radix polls before the new master is elected and has to wait
// for its next poll.
const radixMaxOutage = 8 * time.Second

// detectorFails is the FailureReason of libraries that occasionally drop their connection during a
// handover, which fails the increment in flight.
const detectorFails = "disconnects if +switch-master arrives during master discovery"

// Batch is a group of clients that run against the same cluster and see the same faults.
type Batch struct {
	Name      string
	Libraries []Library
}

// Batches lists all libraries under test.
var Batches = []Batch{
	{"Go, C, Perl, Ruby", []Library{
		{Name: "go-redis FailoverClient", Version: "9.23.0", Dir: "go/goredis", Args: []string{"failover"}},
		{
			Name: "go-redis FailoverClusterClient, RouteByLatency", Version: "9.23.0", Dir: "go/goredis", Args: []string{"latency"}, ReadsNearest: true,
			FailureReason: "runs out of retries before it rediscovers the master",
		},
		{
			Name: "go-redis FailoverClusterClient, RouteRandomly", Version: "9.23.0", Dir: "go/goredis", Args: []string{"random"},
			FailureReason: "runs out of retries before it rediscovers the master",
		},
		{Name: "rueidis", Version: "1.0.79", Dir: "go/rueidis", FailureReason: "does not retry writes"},
		{
			Name: "radix", Version: "4.1.4", Dir: "go/radix", FailureReason: "does not retry",
			MaxOutage: radixMaxOutage, OutageReason: "polls every 5 s and subscribes to only one Sentinel",
		},
		{Name: "redis-cli", Version: "7.0.15", Dir: "redis-cli", Args: []string{"driver.sh"}, FailureReason: "does not retry"},
		{
			Name: "Redis.pm", Version: "2.000", Dir: "perl", Args: []string{"driver.pl"}, noReplicas: true,
			FailureReason: "fails a command that races with the connection closing",
		},
		{Name: "redis-rb", Version: "4.8.0", Dir: "ruby", Args: []string{"redis_rb.rb"}},
	}},
	{"Node, Python, PHP", []Library{
		{Name: "ioredis 5", Version: "5.11.1", Dir: "node", Args: []string{"ioredis-driver.js", "ioredis"}},
		{Name: "ioredis 5, failoverDetector", Version: "5.11.1", Dir: "node", Args: []string{"ioredis-driver.js", "ioredis", "detect"}, FailureReason: detectorFails},
		{Name: "ioredis 6", Version: "6.0.0", Dir: "node", Args: []string{"ioredis-driver.js", "ioredis6"}},
		{Name: "ioredis 6, failoverDetector", Version: "6.0.0", Dir: "node", Args: []string{"ioredis-driver.js", "ioredis6", "detect"}, FailureReason: detectorFails},
		{Name: "iovalkey", Version: "0.4.0", Dir: "node", Args: []string{"ioredis-driver.js", "iovalkey"}},
		{
			Name: "node-redis 5", Version: "5.12.1", Dir: "node-redis5", Args: []string{"driver.js"},
			MaxOutage: 5 * time.Second, OutageReason: "polls for the master once a second",
		},
		{
			Name: "node-redis 6", Version: "6.3.1", Dir: "node-redis6", Args: []string{"driver.js"},
			MaxOutage: 5 * time.Second, OutageReason: "polls for the master once a second",
		},
		{Name: "redis-py", Version: "4.3.4", Dir: "python", Args: []string{"redis_py.py"}, FailureReason: "does not retry"},
		{Name: "redis-py asyncio", Version: "4.3.4", Dir: "python", Args: []string{"redis_py_asyncio.py"}, FailureReason: "does not retry"},
		{Name: "phpredis", Version: "5.3.7", Dir: "php", Args: []string{"phpredis.php"}, FailureReason: "does not retry"},
		{Name: "predis", Version: "1.1.10", Dir: "php", Args: []string{"predis.php"}, FailureReason: "permanently drops Sentinels that have failed"},
	}},
}

// ClusterLibraries lists the libraries that are tested in cluster mode.
var ClusterLibraries = []Library{
	{
		Name: "go-redis ClusterClient", Version: "9.23.0", Dir: "go/goredis", Args: []string{"cluster"},
		FailureReason: "returns its cached dial error for up to a second after a node has restarted",
	},
	// rueidis does not send READONLY to its seed addresses, so those nodes redirect reads to the
	// master.
	{Name: "rueidis, cluster", Version: "1.0.79", Dir: "go/rueidis", Args: []string{"cluster"}, ReadsNearest: true},
	{Name: "ioredis Cluster", Version: "5.11.1", Dir: "node", Args: []string{"cluster-driver.js", "ioredis"}},
	{Name: "node-redis createCluster", Version: "6.3.1", Dir: "node-redis6", Args: []string{"cluster.js"}},
	{
		Name: "redis-py RedisCluster", Version: "4.3.4", Dir: "python", Args: []string{"redis_py_cluster.py"},
		MaxOutage: 4 * time.Second, OutageReason: "tries a dead node five times, 0.25 s apart",
	},
	{Name: "phpredis RedisCluster", Version: "5.3.7", Dir: "php", Args: []string{"phpredis_cluster.php"}},
}

// All returns the libraries of all batches.
func All() []Library {
	var all []Library
	for _, b := range Batches {
		all = append(all, b.Libraries...)
	}
	return all
}

// Representative names one popular library per language. Short runs use only these in tests that
// are not about a particular library.
var Representative = []string{"go-redis FailoverClient", "redis-cli", "ioredis 5", "redis-py", "phpredis"}
