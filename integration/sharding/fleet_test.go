package sharding_test

import (
	"cmp"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast/holdfast/internal/sharding/mesh"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
	"github.com/holdfast/holdfast/store/slotmap"
)

// Keys with these hash tags are in the lowest, middle and highest third of the slots.
const (
	low    = "{b}" // slot 3300
	middle = "{c}" // slot 7365
	high   = "{a}" // slot 15495

	upperHalf = "8192-16383"
)

var thirds = []string{low, middle, high}

func eventually(t testing.TB, what string, cond func() error) {
	t.Helper()
	testkit.Eventually(t, harness.Timeout, what, cond)
}

// conn is a connection that does not follow redirections. Its methods split commands at spaces.
type conn struct {
	*testkit.Client
	t testing.TB
}

func dial(t testing.TB, n *testkit.Node) conn {
	t.Helper()
	return conn{testkit.MustDial(t, n.Addr()), t}
}

func (c conn) send(line string) {
	c.t.Helper()
	if err := c.Send(strings.Fields(line)...); err != nil {
		c.t.Fatalf("%s: %v", line, err)
	}
}

// receive fails the test unless the next reply, which may be an error, contains want.
func (c conn) receive(want string) {
	c.t.Helper()
	if r, err := c.ReadWithin(harness.Timeout); !strings.Contains(r.String(), want) {
		c.t.Fatalf("got %.500s (%v), want %s", r, err, want)
	}
}

func (c conn) expect(line, want string) {
	c.t.Helper()
	c.send(line)
	c.receive(want)
}

// shard is a cluster with "sharded yes". Methods that take a command line split it at spaces.
type shard struct {
	*testkit.Cluster
	t    testing.TB
	gate *gate // nil if the nodes advertise their own ports
}

// layout describes the shards of a test.
type layout struct {
	nodes int // per shard; the default is 1
	gated bool
	flags []string
}

// replicated returns a layout with three nodes per shard. In a test, the shards are stable.
func replicated(t testing.TB) layout {
	if _, timed := t.(*testing.B); timed {
		return layout{nodes: 3}
	}
	return layout{nodes: 3, flags: harness.StableFlags()}
}

func newShard(t testing.TB, l layout) *shard {
	t.Helper()
	opts := testkit.ClusterOptions{Size: cmp.Or(l.nodes, 1), Args: append([]string{"--sharded", "yes"}, l.flags...)}
	s := &shard{Cluster: testkit.NewCluster(t, opts), t: t}
	if l.gated {
		s.gate = newGate(t, s.Nodes)
	}
	return s
}

// addr returns the address of a running node.
func (s *shard) addr() string { return s.Nodes[s.Alive()[0]].Addr() }

func (s *shard) master() *testkit.Node { return s.Nodes[s.WaitMaster(harness.Timeout)] }

func (s *shard) dial() conn { return dial(s.t, s.master()) }

func (s *shard) start() { fleet{s}.start() }

func (s *shard) kill() {
	for _, n := range s.Nodes {
		n.Kill9()
	}
}

// do sends a command to the master until it succeeds.
func (s *shard) do(line string) testkit.Reply {
	s.t.Helper()
	return harness.DoOnMaster(s.t, s.Cluster, strings.Fields(line)...)
}

// expect sends a command to the master once; see conn.receive.
func (s *shard) expect(line, want string) {
	s.t.Helper()
	c := s.dial()
	defer c.Close()
	c.expect(line, want)
}

// waitReply repeats a command until its reply contains want.
func (s *shard) waitReply(line, want string) {
	s.t.Helper()
	eventually(s.t, line, func() error {
		r, err := harness.Query(s.master(), strings.Fields(line)...)
		return testkit.Check(strings.Contains(r.String(), want), "got %s (%v), want %s", r, err, want)
	})
}

func (s *shard) slotMap() *slotmap.State {
	s.t.Helper()
	info, err := mesh.ParseInfo(s.do("SHARD INFO").Text)
	if err != nil {
		s.t.Fatal(err)
	}
	return info.State
}

// tool is a run of the holdfast command.
type tool struct {
	*testkit.Process
	t testing.TB
}

func startTool(t testing.TB, args []string, env ...string) tool {
	t.Helper()
	p := testkit.NewProcess(t, testkit.Command{Name: "holdfast", Path: testkit.Binary(t), Args: args, Env: env, Dir: t.TempDir()})
	p.Start()
	return tool{p, t}
}

// run starts a holdfast command, whose name has two words, against a node of the shard.
func (s *shard) run(line string, env ...string) tool {
	s.t.Helper()
	return startTool(s.t, slices.Insert(strings.Fields(line), 2, "--server", s.addr()), env...)
}

// move starts to move the upper half of the slots to another shard.
func (s *shard) move(to *shard) tool { return s.run("shard move " + upperHalf + " " + to.addr()) }

// wait returns the command's output on one line, and whether the command succeeded.
func (p tool) wait() (out string, ok bool) {
	p.t.Helper()
	code := p.WaitExit(4 * harness.Timeout)
	return strings.Join(strings.Fields(p.Tail(harness.MiB)), " "), code == 0
}

func (p tool) succeeds() {
	p.t.Helper()
	p.prints("")
}

func (p tool) prints(want string) {
	p.t.Helper()
	if out, ok := p.wait(); !ok || !strings.Contains(out, want) {
		p.t.Fatalf("got %q (success: %t), want a success with %q", out, ok, want)
	}
}

func (p tool) fails(want string) {
	p.t.Helper()
	out, ok := p.wait()
	if ok || !strings.Contains(out, want) {
		p.t.Fatalf("got %q, want a failure with %q", out, want)
	}
	p.t.Log(out)
}

// fleet is the list of a deployment's shards.
type fleet []*shard

// startClusters starts n clusters that are not shards yet.
func startClusters(t testing.TB, n int, l layout) (f fleet) {
	t.Helper()
	for range n {
		f = append(f, newShard(t, l))
	}
	f.start()
	return f
}

// startFleet starts n linked shards, of which the first serves all slots.
func startFleet(t testing.TB, n int, l layout) fleet {
	t.Helper()
	f := startClusters(t, n, l)
	f.link()
	return f
}

func (f fleet) link() {
	f[0].t.Helper()
	f[0].run("shard init").succeeds()
	for _, s := range f[1:] {
		f[0].run("shard add " + s.addr()).succeeds()
	}
}

// startThirds starts three shards, of which shard i serves the keys with the tag thirds[i].
func startThirds(t testing.TB, l layout) fleet {
	t.Helper()
	f := startFleet(t, 3, l)
	f[0].run("shard move 5461-10922 " + f[1].addr()).succeeds()
	f[0].run("shard move 10923-16383 " + f[2].addr()).succeeds()
	f.checkCluster()
	return f
}

func (f fleet) nodes() (list []*testkit.Node) {
	for _, s := range f {
		list = append(list, s.Nodes...)
	}
	return list
}

func (f fleet) addrs() (list []string) {
	for _, n := range f.nodes() {
		list = append(list, n.Addr())
	}
	return list
}

// start starts the nodes that are not running, and waits until each cluster is healthy.
func (f fleet) start() {
	for _, n := range f.nodes() {
		if !n.Running() {
			n.Start()
		}
	}
	for _, s := range f {
		s.WaitHealthy(harness.Timeout)
	}
}

// client returns a go-redis client with the settings from docs/guides/clients.md.
func (f fleet) client() *redis.ClusterClient {
	c := redis.NewClusterClient(&redis.ClusterOptions{
		Addrs: f.addrs(), ClusterStateReloadInterval: time.Second, DialerRetries: 1, ReadTimeout: harness.Timeout,
	})
	f[0].t.Cleanup(func() { _ = c.Close() })
	return c
}

// checkCluster waits until "redis-cli --cluster check" passes. A benchmark allows two seconds.
func (f fleet) checkCluster() {
	t, started := f[0].t, testkit.Now()
	t.Helper()
	testkit.Need(t, "redis-cli")
	eventually(t, "redis-cli --cluster check passes", func() error {
		out, err := exec.CommandContext(t.Context(), "redis-cli", "--cluster", "check", f[0].addr()).CombinedOutput()
		complete := strings.Contains(string(out), fmt.Sprintf("keys in %d masters", len(f)))
		return testkit.Check(err == nil && complete, "%s (%v)", out, err)
	})
	if b, timed := t.(*testing.B); timed {
		harness.CheckLatency(b, "cluster-check", testkit.Now()-started, 2*time.Second)
	}
}

// checkSettled waits until the deployment is healthy, exactly one shard serves each slot, and no
// node stores a hidden key. Clients must not be adding or removing keys.
func (f fleet) checkSettled() {
	t := f[0].t
	t.Helper()
	f.checkCluster()
	eventually(t, "the deployment is healthy and idle", func() error {
		out, ok := f[0].run("shard status").wait()
		return testkit.Check(ok && !strings.Contains(out, "is migrating"), "%s", out)
	})
	var served slotmap.Set
	for _, s := range f {
		own := s.slotMap().Served()
		if own.Overlaps(served) {
			t.Fatalf("two shards serve slots %s", own.Intersect(served))
		}
		served = served.Union(own)
		s.checkNoHiddenKeys()
	}
	if served.Len() != slotmap.Count {
		t.Fatalf("only slots %s are served", served)
	}
}

// checkNoHiddenKeys compares DBSIZE, which counts hidden keys, with KEYS, which omits them.
func (s *shard) checkNoHiddenKeys() {
	s.t.Helper()
	visible := int64(len(s.do("KEYS *").Elems))
	for _, n := range s.Nodes {
		eventually(s.t, "hidden keys are removed", func() error {
			r, err := harness.ReadLocal(n, "DBSIZE")
			return testkit.Check(err == nil && r.Int() == visible, "%s has %s keys (%v), want %d", n.Addr(), r, err, visible)
		})
	}
}
