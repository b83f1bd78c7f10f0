package clientlib

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// Library is one way to use a client library, as a program of clients/.
type Library struct {
	Name, Version string
	Dir           string // below clients
	Args          []string
	MaxOutage     time.Duration // its longest outage, 0 for outageLimit
	OutageReason  string        // why it may take longer than outageLimit
	FailureReason string        // why increments may fail during a handover; empty if none may
	ReadsNearest  bool          // its replica reads may go to the master
	noReplicas    bool          // it does not read from replicas
	Interval      time.Duration // between two increments; 0 for the usual

	command []string // the command line, once it is built
}

// scriptCommand returns the command line of a program with an interpreter.
func (l Library) scriptCommand(t testing.TB) []string {
	t.Helper()
	dir := filepath.Join(testkit.Root(), "integration", "clients", l.Dir)
	interpreters := map[string]string{
		".js": "node", ".php": "php", ".rb": "ruby", ".pl": "perl", ".sh": "bash",
		".py": "/usr/bin/python3", // the one that Debian's python3-redis is for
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

// Build returns the libraries with their programs built and installed. That keeps the processors
// busy, so no cluster should run at the same time.
func Build(t testing.TB, libraries []Library) []Library {
	t.Helper()
	list := slices.Clone(libraries)
	for i, l := range list {
		if !strings.HasPrefix(l.Dir, "go/") {
			list[i].command = l.scriptCommand(t)
			continue
		}
		list[i].command = append([]string{testkit.Program(t, "integration/clients/"+l.Dir)}, l.Args...)
	}
	return list
}

// radixMaxOutage allows for one question by radix that comes too early, in the short form for two.
var radixMaxOutage = harness.Pick(13*time.Second, 8*time.Second)

// detectorFails is rare: the present increment fails with the connection.
const detectorFails = "a +switch-master that it hears while it asks for the master ends it"

// Batch is a group of clients that share a cluster and its faults.
type Batch struct {
	Name      string
	Libraries []Library
}

var Batches = []Batch{
	{"Go, C, Perl, Ruby", []Library{
		{Name: "go-redis FailoverClient", Version: "9.23.0", Dir: "go/goredis", Args: []string{"failover"}},
		{
			Name: "go-redis FailoverClusterClient, RouteByLatency", Version: "9.23.0", Dir: "go/goredis", Args: []string{"latency"}, ReadsNearest: true,
			FailureReason: "its repetitions end before it has looked for the master",
		},
		{
			Name: "go-redis FailoverClusterClient, RouteRandomly", Version: "9.23.0", Dir: "go/goredis", Args: []string{"random"},
			FailureReason: "its repetitions end before it has looked for the master",
		},
		{Name: "rueidis", Version: "1.0.79", Dir: "go/rueidis", FailureReason: "it repeats no writes"},
		{
			Name: "radix", Version: "4.1.4", Dir: "go/radix", FailureReason: "it repeats nothing",
			MaxOutage: radixMaxOutage, OutageReason: "asks every 5 s, and hears of a move from one Sentinel only",
		},
		{Name: "redis-cli", Version: "7.0.15", Dir: "redis-cli", Args: []string{"story.sh"}, FailureReason: "it repeats nothing"},
		{
			Name: "Redis.pm", Version: "2.000", Dir: "perl", Args: []string{"story.pl"}, noReplicas: true,
			FailureReason: "a command that crosses the end of its connection is an error",
		},
		{Name: "redis-rb", Version: "4.8.0", Dir: "ruby", Args: []string{"redis_rb.rb"}},
	}},
	{"Node, Python, PHP", []Library{
		{Name: "ioredis 5", Version: "5.11.1", Dir: "node", Args: []string{"ioredis-story.js", "ioredis"}},
		{Name: "ioredis 5, failoverDetector", Version: "5.11.1", Dir: "node", Args: []string{"ioredis-story.js", "ioredis", "detect"}, FailureReason: detectorFails},
		{Name: "ioredis 6", Version: "6.0.0", Dir: "node", Args: []string{"ioredis-story.js", "ioredis6"}},
		{Name: "ioredis 6, failoverDetector", Version: "6.0.0", Dir: "node", Args: []string{"ioredis-story.js", "ioredis6", "detect"}, FailureReason: detectorFails},
		{Name: "iovalkey", Version: "0.4.0", Dir: "node", Args: []string{"ioredis-story.js", "iovalkey"}},
		{
			Name: "node-redis 5", Version: "5.12.1", Dir: "node-redis5", Args: []string{"story.js"},
			MaxOutage: 5 * time.Second, OutageReason: "looks for the master once a second",
		},
		{
			Name: "node-redis 6", Version: "6.3.1", Dir: "node-redis6", Args: []string{"story.js"},
			MaxOutage: 5 * time.Second, OutageReason: "looks for the master once a second",
		},
		{Name: "redis-py", Version: "4.3.4", Dir: "python", Args: []string{"redis_py.py"}, FailureReason: "it repeats nothing"},
		{Name: "redis-py asyncio", Version: "4.3.4", Dir: "python", Args: []string{"redis_py_asyncio.py"}, FailureReason: "it repeats nothing"},
		{Name: "phpredis", Version: "5.3.7", Dir: "php", Args: []string{"phpredis.php"}, FailureReason: "it repeats nothing"},
		{Name: "predis", Version: "1.1.10", Dir: "php", Args: []string{"predis.php"}, FailureReason: "it crosses Sentinels off its list that have died"},
	}},
}

// All returns the libraries of all batches.
func All() []Library {
	var all []Library
	for _, b := range Batches {
		all = append(all, b.Libraries...)
	}
	return all
}

// Representative has a library of each language that is used much. Short forms use them where the library is not
// the subject.
var Representative = []string{"go-redis FailoverClient", "redis-cli", "ioredis 5", "redis-py", "phpredis"}
