package raftnode_test

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/leadership"
	"github.com/holdfast/holdfast/internal/consensus/logstore"
	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/testkit"
)

// machine is a test state machine that holds a map and the term of the last establishing entry.
type machine struct {
	restores atomic.Int64

	established, applied atomic.Uint64
	lowMemory            atomic.Bool
	notify               func()

	mu   sync.Mutex
	data map[string]string
}

const establishing = "establish"

func (m *machine) Apply(l *raft.Log) any {
	defer m.applied.Store(l.Index)
	if strings.HasPrefix(string(l.Data), establishing) {
		m.established.Store(l.Term)
		if m.notify != nil {
			m.notify()
		}
		return nil
	}
	k, v, _ := strings.Cut(string(l.Data), "=")
	m.mu.Lock()
	defer m.mu.Unlock()
	m.data[k] = v
	return v
}

func (m *machine) get(k string) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.data[k]
}

// image is the snapshot of a machine.
type image struct {
	Data                 map[string]string
	Applied, Established uint64
}

func (m *machine) Snapshot() (raft.FSMSnapshot, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return image{maps.Clone(m.data), m.applied.Load(), m.established.Load()}, nil
}

func (m *machine) Restore(r io.ReadCloser) error {
	var i image
	if err := json.NewDecoder(r).Decode(&i); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.data = i.Data
	m.restores.Add(1)
	m.applied.Store(i.Applied)
	m.established.Store(i.Established)
	return nil
}

func (i image) Persist(sink raft.SnapshotSink) error {
	if err := json.NewEncoder(sink).Encode(i); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

func (image) Release() {}

// The following methods implement most of raftnode.Source.
func (m *machine) Established() uint64 { return m.established.Load() }
func (m *machine) Applied() uint64     { return m.applied.Load() }
func (m *machine) Time() (int64, bool) { return int64(m.applied.Load()), true }
func (m *machine) LowMemory() bool     { return m.lowMemory.Load() }

type source struct {
	*machine
	id string
}

func (s source) Info() []byte { return []byte("info of " + s.id) }

// member is a node with its state machine.
type member struct {
	id    string
	cfg   raftnode.Config
	fsm   *machine
	node  *raftnode.Node
	wires *wires // nil if the node uses TCP

	prepare func(*raftnode.Node) // called between Open and Run; may be nil

	stop   context.CancelFunc
	ended  chan struct{} // closed when Run has returned
	result error         // result of Run, valid once ended is closed
}

// testCluster is a cluster under test. By default it starts with three nodes.
type testCluster struct {
	t       testing.TB
	wires   *wires // nil if the nodes use TCP
	members map[string]*member
	ids     []string
	tweak   func(*raftnode.Config)
	dir     string // parent of the data directories
}

const testElection = 300 * time.Millisecond

// waitTimeout is how long tests wait for an expected event. Hitting this timeout indicates a bug,
// even on a busy machine.
const waitTimeout = time.Minute

// emptyCluster returns a cluster without members, for use inside simulate. Members added later are
// stopped before their directories are removed.
func emptyCluster(tb testing.TB) *testCluster {
	tb.Helper()
	c := tcpCluster(tb)
	c.wires = newWires()
	return c
}

// tcpCluster is like emptyCluster, but its members use real sockets, and so real time.
func tcpCluster(tb testing.TB) *testCluster {
	tb.Helper()
	c := &testCluster{t: tb, members: map[string]*member{}, dir: testkit.MemoryDir(tb)}
	tb.Cleanup(c.close)
	return c
}

// add prepares a node without a static peer list, but does not start it.
func (c *testCluster) add(id string) *member {
	c.t.Helper()
	m := &member{id: id, wires: c.wires, cfg: raftnode.Config{
		Log:    raftnode.LogConfig{Driver: logstore.Driver{}},
		NodeID: id, Dir: filepath.Join(c.dir, id), Bind: c.freeAddr(),
		Secret: "open sesame", ElectionTimeout: testElection, Logger: testLogger(c.t, id),
	}}
	if c.wires != nil {
		m.cfg.Dial = c.wires.dialer(id)
	}
	c.members[id], c.ids = m, append(c.ids, id)
	return m
}

// listed prepares three nodes with a static peer list, but does not start them.
func (c *testCluster) listed(tweak func(*raftnode.Config)) *testCluster {
	c.t.Helper()
	c.tweak = tweak
	peers := []datadir.Peer{{ID: "n1"}, {ID: "n2"}, {ID: "n3"}}
	for i, p := range peers {
		m := c.add(p.ID)
		peers[i].Addr, m.cfg.Peers = m.cfg.Bind, peers
	}
	return c
}

// newCluster prepares three nodes without starting them.
func newCluster(tb testing.TB, tweak func(*raftnode.Config)) *testCluster {
	tb.Helper()
	return emptyCluster(tb).listed(tweak)
}

// startCluster starts a three-node cluster.
func startCluster(tb testing.TB, tweak func(*raftnode.Config)) *testCluster {
	tb.Helper()
	return newCluster(tb, tweak).startAll()
}

func (c *testCluster) startAll() *testCluster {
	c.t.Helper()
	for _, id := range c.ids {
		c.start(id)
	}
	return c
}

func (c *testCluster) close() {
	if c.wires != nil {
		c.wires.heal()
	}
	for _, id := range c.ids {
		c.kill(id)
	}
}

// start opens and runs a node.
func (c *testCluster) start(id string) *member {
	c.t.Helper()
	m := c.members[id]
	if c.tweak != nil {
		c.tweak(&m.cfg)
	}
	if err := m.start(); err != nil {
		c.t.Fatalf("open %s: %v", id, err)
	}
	return m
}

// startBroken starts a node whose log appends fail whenever the given function returns an error.
func (c *testCluster) startBroken(id string, err func() error) *member {
	c.t.Helper()
	m := c.members[id]
	m.prepare = func(n *raftnode.Node) { n.BreakLog(err) }
	defer func() { m.prepare = nil }()
	return c.start(id)
}

// makeLeader repeatedly isolates the current leader until m is elected.
func (c *testCluster) makeLeader(m *member) {
	c.t.Helper()
	for {
		l := c.leader()
		if l == m {
			return
		}
		c.eventually(m.id+" is ready", func() bool { return m.node.View().Ready })
		rest := c.others(l)
		c.wires.isolate(l.id, rest[0].id, rest[1].id)
		c.leaderAmong(rest[0].id, rest[1].id)
		c.wires.heal()
		c.eventually(l.id+" follows", func() bool { return !l.node.View().Local.RaftLeader && l.node.View().Leader != "" })
	}
}

// testSegment is the size of a log segment. Small segments make startup cheap.
const testSegment = 256 << 10

func (m *member) start() error {
	m.fsm = &machine{data: map[string]string{}}
	m.cfg.Log.SegmentBytes = cmp.Or(m.cfg.Log.SegmentBytes, testSegment)
	if m.cfg.Clock == nil {
		m.cfg.Clock = testClock{}
	}
	if m.wires != nil {
		m.cfg.Listen = m.wires.listener(m.id, m.cfg.Bind)
	}
	m.cfg.FSM, m.cfg.Source = m.fsm, source{m.fsm, m.id}
	node, err := raftnode.Open(m.cfg)
	if err != nil {
		return err
	}
	m.node, m.fsm.notify = node, node.Notify
	if m.prepare != nil {
		m.prepare(node)
	}
	ctx, cancel := context.WithCancel(context.Background())
	m.stop, m.ended = cancel, make(chan struct{})
	ended := m.ended
	go func() {
		defer close(ended)
		m.result = node.Run(ctx)
	}()
	go m.fsm.establish(node, m.ended)
	return nil
}

// establish proposes an establishing entry whenever the node is elected.
func (m *machine) establish(node *raftnode.Node, ended <-chan struct{}) {
	var term uint64
	for {
		if v := node.View(); v.Local.RaftLeader && v.Term != term {
			term = v.Term
			// Like a real establishing entry, it is unique to the process.
			node.Apply(fmt.Appendf(nil, "%s %016x", establishing, v.Process), time.Second)
		}
		select {
		case <-ended:
			return
		case <-node.Changed():
		}
	}
}

// kill stops a node, if it is running, and waits for it to exit.
func (c *testCluster) kill(id string) {
	c.t.Helper()
	m := c.members[id]
	if m.node == nil {
		return
	}
	m.stop()
	<-m.ended
	if err := m.node.Close(); err != nil {
		c.t.Logf("close %s: %v", id, err)
	}
	m.node = nil
}

func (c *testCluster) live() (list []*member) {
	for _, id := range c.ids {
		if c.members[id].node != nil {
			list = append(list, c.members[id])
		}
	}
	return list
}

// leader waits for a confirmed leader.
func (c *testCluster) leader() *member {
	c.t.Helper()
	return c.leaderAmong(c.ids...)
}

func (c *testCluster) leaderAmong(ids ...string) *member {
	c.t.Helper()
	var found *member
	c.eventually(fmt.Sprintf("a leader among %v", ids), func() bool {
		for _, id := range ids {
			m := c.members[id]
			if m.node == nil {
				continue
			}
			ctx, cancel := context.WithTimeout(context.Background(), testElection)
			err := m.node.Confirm(ctx)
			cancel()
			if err == nil && m.node.View().IsLeader {
				found = m
				return true
			}
		}
		return false
	})
	return found
}

// checkSoleLeader checks that no other node is confirmed in the term that l leads.
func (c *testCluster) checkSoleLeader(l *member) {
	c.t.Helper()
	v := l.node.View()
	for _, m := range c.others(l) {
		err := confirm(m, time.Second)
		if err == nil && v.Local.RaftLeader && m.node.Stats().Term == v.Term {
			c.t.Errorf("%s is confirmed in term %d, which %s leads", m.id, v.Term, l.id)
		}
		if !errors.Is(err, leadership.ErrNotMaster) {
			c.t.Errorf("%s: %v", m.id, err)
		}
	}
}

func (c *testCluster) others(m *member) (list []*member) {
	for _, o := range c.live() {
		if o != m {
			list = append(list, o)
		}
	}
	return list
}

// join prepares, but does not start, a node that joins the cluster through the given members.
func (c *testCluster) join(id string, through ...string) *member {
	c.t.Helper()
	m := c.add(id)
	m.cfg.Advertise = m.cfg.Bind
	for _, at := range through {
		m.cfg.Join = append(m.cfg.Join, c.members[at].cfg.Bind)
	}
	return m
}

// awaitVoters waits until the given nodes are ready and the voter set consists of exactly those
// nodes.
func (c *testCluster) awaitVoters(ids ...string) {
	c.t.Helper()
	c.eventually(fmt.Sprintf("the voters are %v", ids), func() bool {
		for _, id := range ids {
			v := c.members[id].node.View()
			if !slices.Equal(v.Voters, ids) || !v.Ready || v.Leader == "" {
				return false
			}
		}
		return true
	})
}

// change retries a membership change on the leader until it succeeds. A leader may fail after
// applying the change, so a retry also counts as successful if its error message contains the
// substring applied.
func (c *testCluster) change(what, applied string, f func(ctx context.Context, n *raftnode.Node) error) {
	c.t.Helper()
	var last error
	again := false
	defer func() {
		if c.t.Failed() {
			c.t.Logf("%s: %v", what, last)
		}
	}()
	c.eventually(what, func() bool {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		last = f(ctx, c.leader().node)
		done := last == nil || again && strings.Contains(last.Error(), applied)
		again = true
		return done
	})
}

// put retries a write on the leader until it succeeds.
func (c *testCluster) put(k, v string) {
	c.t.Helper()
	c.eventually("a write of "+k, func() bool {
		return c.leader().node.Apply([]byte(k+"="+v), time.Second).Error() == nil
	})
}

// awaitValue waits until m's state has k=v.
func (c *testCluster) awaitValue(m *member, k, v string) {
	c.t.Helper()
	c.eventually(fmt.Sprintf("%s=%.20s on %s", k, v, m.id), func() bool { return m.fsm.get(k) == v })
}

func (c *testCluster) eventually(what string, cond func() bool) {
	c.t.Helper()
	eventually(c.t, what, cond)
}

func eventually(tb testing.TB, what string, cond func() bool) {
	tb.Helper()
	deadline := clock.Mono() + waitTimeout
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for !cond() {
		if clock.Mono() > deadline {
			tb.Fatalf("timed out after %v waiting for: %s", waitTimeout, what)
		}
		<-tick.C
	}
}

// rounds returns short if the -short flag is set, and full otherwise.
func rounds(short, full int) int {
	if testing.Short() {
		return short
	}
	return full
}

// pause sleeps for d. Tests use it to check that something does not happen.
func pause(d time.Duration) { <-time.After(d) }

// freeAddr returns an address that is reserved until the end of the test.
func (c *testCluster) freeAddr() string {
	c.t.Helper()
	if c.wires != nil {
		return c.wires.freeAddr()
	}
	return testkit.Loopback(testkit.Ports(c.t))
}

// testLogger logs to stderr if HOLDFAST_TEST_LOG is set.
func testLogger(tb testing.TB, id string) *slog.Logger {
	tb.Helper()
	if os.Getenv("HOLDFAST_TEST_LOG") == "" {
		return slog.New(slog.DiscardHandler)
	}
	return slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug})).With("n", id)
}

// stopsWith waits for the node to stop on its own with the given error.
func (m *member) stopsWith(t *testing.T, want error) {
	t.Helper()
	select {
	case <-m.ended:
	case <-time.After(waitTimeout):
		t.Fatalf("%s is still running", m.id)
	}
	if !errors.Is(m.result, want) {
		t.Fatalf("%s stopped with %v, want %v", m.id, m.result, want)
	}
}

// dirOptions returns the data directory options for a valid configuration.
func dirOptions(cfg raftnode.Config) *datadir.Options {
	opts, err := cfg.DirOptions()
	if err != nil {
		panic(err)
	}
	return opts
}

func confirm(m *member, d time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	defer cancel()
	return m.node.Confirm(ctx)
}

// single starts a standalone node, for use inside simulate.
func single(t *testing.T, tweak func(*raftnode.Config), prepare ...func(*raftnode.Node)) *member {
	t.Helper()
	m := &member{id: "solo", wires: newWires(), cfg: raftnode.Config{
		Log:    raftnode.LogConfig{Driver: logstore.Driver{}},
		NodeID: "solo", Dir: testkit.MemoryDir(t), ElectionTimeout: testElection, Logger: testLogger(t, "solo"),
	}}
	if tweak != nil {
		tweak(&m.cfg)
	}
	m.prepare = func(n *raftnode.Node) {
		for _, do := range prepare {
			do(n)
		}
	}
	if err := m.start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		m.stop()
		<-m.ended
		if m.node != nil {
			_ = m.node.Close()
		}
	})
	return m
}

// halt stops a node and closes its files.
func (m *member) halt(t *testing.T) {
	t.Helper()
	m.stop()
	<-m.ended
	if err := m.node.Close(); err != nil {
		t.Fatal(err)
	}
}

func restart(t *testing.T, m *member) {
	t.Helper()
	m.halt(t)
	if err := m.start(); err != nil {
		t.Fatal(err)
	}
}
