//go:build linux

package main

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/holdfast/holdfast/integration/bench/page"
	"github.com/holdfast/holdfast/internal/testkit"
)

// The names of the systems.
const (
	holdfast      = "holdfast"
	before        = "holdfast-before"
	quorum        = "holdfast-quorum"
	withStandby   = "holdfast-standby"
	holdfastCheck = "holdfast-crosscheck"
	redis         = "redis"
	rewrites      = "redis-rewrites"
	durable       = "redis-durable"
	redisCheck    = "redis-crosscheck"
	valkey        = "valkey"
)

func systemNames() []string {
	return []string{holdfast, quorum, withStandby, holdfastCheck, redis, rewrites, durable, redisCheck, valkey}
}

// nodes is the number of servers in each system: a master and two replicas.
const nodes = 3

// system describes a system under test.
type system struct {
	Label      string
	Path       string // of the server; empty if it is not available
	Args       []string
	Redis      bool // the server is Redis or Valkey
	Wait       bool // each pipeline ends with WAIT
	Standby    bool
	CrossCheck bool // redis-benchmark generates the load
}

// system returns the named system.
func (o options) system(name string) system {
	ours := system{Label: page.Holdfast, Path: o.binary, Args: o.args}
	theirs := system{Label: baseline().String(), Path: baseline().Path, Redis: true, Args: []string{"--auto-aof-rewrite-percentage", "0"}}
	switch name {
	case before:
		ours.Label, ours.Path = ours.Label+page.Before, o.before
	case quorum:
		ours.Label, ours.Args = ours.Label+page.WithQuorum, append(slices.Clone(o.args), "--read-mode", "quorum")
	case withStandby:
		ours.Label, ours.Standby = ours.Label+page.WithStandby, true
	case holdfastCheck:
		ours.Label, ours.CrossCheck = ours.Label+page.CrossCheck, true
	case rewrites:
		theirs.Label, theirs.Args = theirs.Label+page.WithRewrites, nil
	case durable:
		theirs.Label, theirs.Args, theirs.Wait = theirs.Label+page.Durable, append(theirs.Args, "--appendfsync", "always"), true
	case redisCheck:
		theirs.Label, theirs.CrossCheck = theirs.Label+page.CrossCheck, true
	case valkey:
		b := newest(installed(), "Valkey")
		theirs.Label, theirs.Path = b.String(), b.Path
	}
	if strings.HasPrefix(name, holdfast) {
		return ours
	}
	return theirs
}

// installed returns the Redis and Valkey servers on the PATH.
var installed = sync.OnceValue(testkit.RedisBinaries)

// baseline returns the server to which ratios refer: Redis 7.0, or else the newest Redis. If there
// is none, the result fails to start.
func baseline() testkit.RedisBinary {
	missing := testkit.RedisBinary{Path: "redis-server", Product: "Redis"}
	candidates := []testkit.RedisBinary{newest(installed(), "Redis 7.0."), newest(installed(), "Redis"), missing}
	return candidates[slices.IndexFunc(candidates, func(b testkit.RedisBinary) bool { return b.Path != "" })]
}

// newest returns the newest server whose name and version start with prefix, or the zero value.
func newest(servers []testkit.RedisBinary, prefix string) (found testkit.RedisBinary) {
	for _, b := range servers {
		if strings.HasPrefix(b.String(), prefix) && slices.Compare(b.Version, found.Version) > 0 {
			found = b
		}
	}
	return found
}

// running is a system that has been started.
type running struct {
	addrs  []string // by host
	master int      // index in addrs
	pid    int      // of the master
}

// start starts the system, which runs until h is closed. If network is not nil, each server runs
// on one of its hosts.
func (s system) start(h *host, network *testkit.Network) (r running) {
	if s.Redis {
		return s.startRedis(h, network)
	}
	cluster := testkit.StartCluster(h, testkit.ClusterOptions{Size: nodes, Path: s.Path, Args: s.Args, Network: network})
	r.master = cluster.WaitHealthy(time.Minute)
	r.pid = cluster.Nodes[r.master].Pid()
	for _, n := range cluster.Nodes {
		r.addrs = append(r.addrs, n.Addr())
	}
	if s.Standby {
		// The standby has only one node, because it takes CPU time from the primary cluster that it
		// would not take in another data center.
		standby := testkit.StartCluster(h, testkit.ClusterOptions{Size: 1, Path: s.Path}).Nodes[0]
		h.run(s.Path, "standby", "start", "--from", r.addrs[r.master], "--server", standby.Addr())
	}
	return r
}

func (s system) startRedis(h *host, network *testkit.Network) (r running) {
	first := testkit.Ports(h)
	// Without a limit on its output buffer, a replica that lags is not disconnected.
	args := append([]string{
		"--protected-mode", "no", "--save", "", "--appendonly", "yes", "--appendfsync", "everysec",
		"--repl-diskless-sync-delay", "0", "--client-output-buffer-limit", "replica 0 0 0",
	}, s.Args...)
	for i := range nodes {
		ip, port := "127.0.0.1", strconv.Itoa(first+i)
		c := testkit.Command{Name: "redis-" + port, Path: s.Path, Dir: h.TempDir()}
		if network != nil {
			c.Host, ip = network.Host(i), network.Host(i).Addr()
		}
		c.Args = append(slices.Clone(args), "--bind", ip, "--port", port, "--dir", c.Dir)
		p := testkit.NewProcess(h, c)
		p.Start()
		r.addrs, r.pid = append(r.addrs, net.JoinHostPort(ip, port)), cmp.Or(r.pid, p.Pid())
		var client *testkit.Client
		testkit.Eventually(h, time.Minute, s.Label+" listens", func() (err error) {
			client, err = testkit.Dial(r.addrs[i], stallTimeout)
			return err
		})
		h.Cleanup(func() { // stops a rewrite, whose process would outlive the server
			_, _ = client.Do("CONFIG", "SET", "appendonly", "no")
			_ = client.Close()
		})
		if i == 0 {
			args = append(args, "--replicaof", ip, port)
		}
	}
	return r
}

// checkReplicas returns an error unless all replicas catch up with the master within limit, and a
// standby is connected if the system has one.
func (s system) checkReplicas(h *host, master *testkit.Client, limit time.Duration) error {
	master.MustDo(h, "INCR", "probe")
	if n := master.MustDo(h, "WAIT", strconv.Itoa(nodes-1), strconv.FormatInt(limit.Milliseconds(), 10)).Int(); n < nodes-1 {
		return fmt.Errorf("only %d replicas caught up within %v", n, limit)
	}
	online := strings.Contains(info(h, master, "replication")["holdfast_replica0"], "state=online")
	return testkit.Check(online || !s.Standby, "the standby is not connected")
}

// info returns the fields of an INFO section.
func info(h *host, c *testkit.Client, section string) map[string]string {
	return testkit.ParseInfo(string(c.MustDo(h, "INFO", section).Text))
}
