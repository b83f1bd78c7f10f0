//go:build linux

package main

import (
	"math/rand/v2"
	"net"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

// System names, in the order in which they are measured and reported.
const (
	everysec    = "redis-everysec"
	always      = "redis-always"
	wait        = "redis-always-wait"
	waitBatch   = "redis-always-wait-batch"
	holdfast    = "holdfast"
	leased      = "holdfast-lease" // this and the following systems run only if listed in -systems
	withStandby = "holdfast-standby"
	withPolicy  = "holdfast-policy" // only in the policies section
	redisTLS    = "redis-tls"
	holdfastTLS = "holdfast-tls"
	baseline    = "holdfast-before" // only with -against
)

// replicas is the number of replicas in each system.
const replicas = 2

// systemNames returns the systems that are measured by default.
func systemNames() []string {
	return slices.Concat([]string{everysec}, otherNames(), []string{always, wait, waitBatch, holdfast})
}

// knownSystems returns all systems that -systems accepts.
func knownSystems() []string {
	return append(systemNames(), leased, withStandby, redisTLS, holdfastTLS)
}

// describe returns a one-line description of the named system.
func describe(name string) string {
	if name == everysec || slices.Contains(otherNames(), name) {
		return redisOf(name).String() + ", 1 master + 2 replicas, appendfsync everysec"
	}
	switch name {
	case withStandby:
		return "3 nodes, with a single-node standby cluster attached"
	case always:
		return "1 master + 2 replicas, appendfsync always"
	case wait:
		return "like redis-always, each write followed by `WAIT 1 0`"
	case waitBatch:
		return "like redis-always, one `WAIT 1 0` at the end of each pipeline"
	case leased:
		return "3 nodes, `read-mode lease`"
	case redisTLS:
		return "like redis-everysec, with TLS for clients"
	case holdfastTLS:
		return "3 nodes, with TLS for clients"
	case baseline:
		return "3 nodes, default settings, built at the earlier commit"
	default:
		return "3 nodes, default settings"
	}
}

// system is a running system under test.
type system struct {
	name string
	addr string // address of the master
	pids []int  // all server processes
	ops  []op

	master int // process ID of the master
	// check, if not nil, returns an error if the system has shed work that it should be doing.
	check func() error

	tls *tlsEndpoint // if not nil, the load is sent here instead of to addr
}

// op describes a command to benchmark.
type op struct {
	name       string
	build      func(b []byte, key, value string) []byte // appends one command
	perCommand func(b []byte) []byte                    // appended after each command, if not nil
	perBatch   func(b []byte) []byte                    // appended after each pipeline, if not nil
	// minPipeline is the smallest pipeline depth at which the command is measured.
	minPipeline int
	// newKeys makes every command use a key that was not used before, and an empty value.
	newKeys bool
	// pair, if not nil, replaces build. It is called for each request, and appends two commands
	// that count as one.
	pair func(b []byte, value string) []byte
	// acknowledge, if not nil, appends the XACK for an entry; see load.consume.
	acknowledge func(b []byte, id string) []byte
}

// op returns the command for cell c and reports whether the system supports that cell.
func (sys *system) op(c cell) (o op, supported bool) {
	i := slices.IndexFunc(sys.ops, func(o op) bool { return o.name == c.op && o.minPipeline <= c.pipeline })
	if i < 0 {
		return op{}, false
	}
	return sys.ops[i], true
}

// writeOps returns the write commands to measure. A session is either a string or a hash of
// hashFields fields with the same total size. One sorted set indexes all sessions by expire time,
// and each user has a set of sessions. saddLarge adds new members to a single set.
func writeOps() []op {
	return []op{
		{name: "SET", build: buildSet},
		{name: "HSET", build: func(b []byte, key, value string) []byte {
			return testkit.AppendCommand(b, "HSET", "hash:"+key, "field0", value[:len(value)/hashFields])
		}},
		{name: "ZADD", build: func(b []byte, key, _ string) []byte {
			return testkit.AppendCommand(b, "ZADD", largeSortedSet, randomScore(), key)
		}},
		{name: "SADD", build: func(b []byte, key, _ string) []byte {
			return testkit.AppendCommand(b, "SADD", "user:"+key[:len(key)-1], key)
		}},
		{name: saddLarge, newKeys: true, build: func(b []byte, key, _ string) []byte {
			return testkit.AppendCommand(b, "SADD", largeSet, key)
		}},
	}
}

// saddLarge is the name of the workload that adds members to largeSet.
const saddLarge = "SADD-large"

// Keys of the collections that have a member for every session.
const (
	largeSortedSet = "ends"
	largeSet       = "live"
)

// randomScore returns an expire time in a range of half an hour.
func randomScore() string {
	return strconv.Itoa(1_700_000_000_000 + rand.IntN(1_800_000)) //nolint:gosec // not security-sensitive
}

func readOps() []op {
	return []op{
		{name: "GET", build: buildGet},
		{name: "HGETALL", build: func(b []byte, key, _ string) []byte { return testkit.AppendCommand(b, "HGETALL", "hash:"+key) }},
	}
}

// hashFields is the number of fields in a session hash.
const hashFields = 6

// opNames returns the command names in report order.
func opNames() []string {
	return []string{"SET", "GET", "HSET", "HGETALL", "ZADD", "SADD", saddLarge, publish}
}

func buildSet(b []byte, key, value string) []byte {
	return testkit.AppendCommand(b, "SET", key, value)
}

func buildGet(b []byte, key, _ string) []byte { return testkit.AppendCommand(b, "GET", key) }

func appendWait(b []byte) []byte { return testkit.AppendCommand(b, "WAIT", "1", "0") }

// start starts the named system, which runs until h is closed.
func start(h *host, name string, opts options) system {
	writes := writeOps()
	all := slices.Concat(writeOps(), readOps(), releaseOps(), []op{{name: publish, build: buildPublish}})
	for _, s := range opts.streams {
		all = append(all, s.ops()...)
	}
	if opts.measures(newSession) {
		all = policyOps(opts.keys)
	}
	switch name {
	case holdfast:
		return startHoldfast(h, opts, name, all)
	case withPolicy:
		sys := startHoldfast(h, opts, name, all)
		sys.check = setPolicy(h, sys.addr)
		return sys
	case withStandby:
		sys := startHoldfast(h, opts, name, all)
		sys.check = attachStandby(h, opts, sys.addr)
		return sys
	case leased:
		opts.args = append(slices.Clone(opts.args), "--read-mode", "lease")
		return startHoldfast(h, opts, name, all)
	case redisTLS, holdfastTLS:
		return startTLS(h, opts, name, all)
	case baseline:
		opts.path = testkit.BinaryAt(h, opts.against)
		return startHoldfast(h, opts, name, all)
	case wait:
		for i := range writes {
			writes[i].perCommand = appendWait
		}
		return startRedis(h, opts, name, "always", writes)
	case waitBatch:
		for i := range writes {
			writes[i].perBatch, writes[i].minPipeline = appendWait, 2
		}
		return startRedis(h, opts, name, "always", writes)
	case always:
		return startRedis(h, opts, name, "always", all)
	default:
		return startRedis(h, opts, name, "everysec", all)
	}
}

// startTLS starts a system whose master also listens on a TLS port.
func startTLS(h *host, opts options, name string, ops []op) system {
	directives, client := newCertificates(h)
	first := testkit.Ports(h)
	port := func(i int) []string { return append(slices.Clone(directives), "--tls-port", strconv.Itoa(first+i)) }
	var sys system
	master := 0
	if name == redisTLS {
		opts.master = port(0)
		sys = startRedis(h, opts, name, "everysec", ops)
	} else {
		sys, master = startNodes(h, opts, name, ops, port)
	}
	sys.tls = &tlsEndpoint{net.JoinHostPort(opts.host, strconv.Itoa(first+master)), client}
	return sys
}

func startRedis(h *host, opts options, name, fsync string, ops []op) system {
	directives := []string{"--bind", "127.0.0.1 -::1", "--appendonly", "yes", "--appendfsync", fsync}
	master := testkit.StartRedisBinary(h, redisOf(name).Path, append(slices.Clone(directives), opts.master...)...)
	sys := system{name: name, addr: net.JoinHostPort(opts.host, strconv.Itoa(master.Port)), pids: []int{master.Pid()}, master: master.Pid(), ops: ops}
	for range replicas {
		sys.pids = append(sys.pids, testkit.StartReplica(h, master, directives...).Pid())
	}
	return sys
}

func startHoldfast(h *host, opts options, name string, ops []op) system {
	sys, _ := startNodes(h, opts, name, ops, nil)
	return sys
}

// startNodes starts a three-node cluster and returns it along with the master's index. If nodeArgs
// is not nil, it supplies extra flags for each node.
func startNodes(h *host, opts options, name string, ops []op, nodeArgs func(i int) []string) (sys system, master int) {
	var proxy *delayProxy
	if opts.delay > 0 {
		proxy = newDelayProxy(h, 1+replicas, opts.delay)
		opts.args = append(slices.Clone(opts.args), "--peers", proxy.peers())
	}
	cluster := testkit.NewCluster(h, testkit.ClusterOptions{Size: 1 + replicas, Path: opts.path, Args: opts.args, Host: opts.host, NodeArgs: nodeArgs})
	if proxy != nil {
		proxy.open(h, cluster.Nodes)
	}
	for _, n := range cluster.Nodes {
		n.Start()
	}
	master = cluster.WaitHealthy(time.Minute)
	sys = system{name: name, addr: cluster.Nodes[master].Addr(), master: cluster.Nodes[master].Pid(), ops: ops}
	for _, n := range cluster.Nodes {
		sys.pids = append(sys.pids, n.Pid())
	}
	return sys, master
}

// attachStandby starts a standby of the cluster whose master is at addr. The standby has only one
// node, because it takes CPU time from the primary that it would not take in another data center.
// attachStandby returns a function that reports whether the standby is still following.
func attachStandby(h *host, opts options, addr string) (check func() error) {
	standby := testkit.StartCluster(h, testkit.ClusterOptions{Size: 1, Path: opts.path}).Nodes[0]
	cmd := exec.CommandContext(h.Context(), opts.binary(h), "standby", "start", "--from", addr, "--server", standby.Addr()) //nolint:gosec // the path comes from a flag
	if out, err := cmd.CombinedOutput(); err != nil {
		h.Fatalf("holdfast standby start: %v: %s", err, out)
	}
	master := testkit.MustDial(h, addr)
	check = func() error {
		state := info(h, master, "replication")["holdfast_replica0"]
		return testkit.Check(strings.Contains(state, "state=online"), "the standby fell behind and was disconnected")
	}
	testkit.Eventually(h, time.Minute, "the standby follows", check)
	return check
}

// binary returns the path of the Holdfast binary to measure, building it if necessary.
func (o options) binary(h *host) string {
	if o.path == "" {
		return testkit.Binary(h)
	}
	return o.path
}

// info returns the fields of an INFO section.
func info(h *host, c *testkit.Client, section string) map[string]string {
	return testkit.ParseInfo(string(c.MustDo(h, "INFO", section).Text))
}
