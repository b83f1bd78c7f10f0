package node

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/consensus/logstore"
	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/leak"
	"github.com/holdfast/holdfast/store"
)

// soon is a generous timeout for operations that normally take milliseconds on an idle machine.
const soon = time.Minute

// patient is the election timeout of multi-node clusters. It keeps a busy machine from causing
// elections that the tests do not expect.
const patient = "2s"

// TestMain fails the package if a test leaks a goroutine.
func TestMain(m *testing.M) {
	// The tests mostly wait for elections, so they can outnumber the CPUs. The -parallel flag takes
	// precedence.
	flag.Set("test.parallel", "16")
	leak.Main(m)
}

// onDisk lets a test node have a data directory. Tests that need the other extensions are in
// package full.
var onDisk = Extensions{LogDriver: logstore.Driver{}}

// smallFiles keeps a node from allocating 160 MiB at startup, which is slow on a tmpfs.
func smallFiles(c *raftnode.Config) { c.Log.SegmentBytes, c.Space.Reserve = 4<<20, 0 }

// member is an in-process node run by a test.
type member struct {
	tb   testing.TB
	cfg  config.Config
	tune func(*raftnode.Config) // may be nil

	log   *testkit.LogBuffer
	node  *Node // replaced on every start
	stop  context.CancelFunc
	ended chan error // receives the result of serve
}

// conf returns the configuration for the node with the given ID. The node uses four consecutive
// ports, starting at the given one. The directives are name-value pairs.
func conf(tb testing.TB, id string, first int, directives ...string) *config.Config {
	tb.Helper()
	return confWith(tb, "", id, first, directives...)
}

// confWith is like conf, but also loads a config file.
func confWith(tb testing.TB, file, id string, first int, directives ...string) *config.Config {
	tb.Helper()
	args := []string{
		"node-id", id, "dir", testkit.MemoryDir(tb), "bind", "127.0.0.1",
		"port", strconv.Itoa(first), "sentinel-port", strconv.Itoa(first + 1),
		"raft-port", strconv.Itoa(first + 2), "metrics-port", strconv.Itoa(first + 3),
	}
	args = append(args, directives...)
	src := config.Sources{File: file, ReadFile: os.ReadFile}
	for i := 0; i < len(args); i += 2 {
		src.Flags = append(src.Flags, config.Setting{Name: args[i], Value: args[i+1]})
	}
	cfg, err := config.Load(src)
	if err != nil {
		tb.Fatal(err)
	}
	return cfg
}

// single starts a single-node cluster.
func single(tb testing.TB, directives ...string) *member {
	tb.Helper()
	m := &member{tb: tb, cfg: *conf(tb, "n1", testkit.Ports(tb), directives...)}
	m.start()
	m.waitRole("master")
	// The cluster view is updated after the role.
	testkit.Eventually(tb, soon, "the node is ready", func() error { return m.node.status.Ready(tb.Context()) })
	return m
}

// trio starts a three-node cluster. The map holds additional directives for individual nodes, by
// node ID.
func trio(tb testing.TB, own map[string][]string, directives ...string) []*member {
	tb.Helper()
	const size, ports = 3, 4
	first := testkit.Ports(tb)
	var peers []string
	for i := range size {
		peers = append(peers, fmt.Sprintf("n%d=%s", i+1, testkit.Loopback(first+ports*i+2)))
	}
	directives = append([]string{"peers", strings.Join(peers, ","), "cluster-secret", "s", "election-timeout", patient}, directives...)
	var all []*member
	for i := range size {
		id := "n" + strconv.Itoa(i+1)
		m := &member{tb: tb, cfg: *conf(tb, id, first+ports*i, append(directives, own[id]...)...)}
		m.start()
		all = append(all, m)
	}
	waitHealthy(tb, all)
	return all
}

// start runs the node until halt is called or the test finishes.
func (m *member) start() {
	m.tb.Helper()
	cfg := m.cfg // open takes ownership of its argument
	tune := func(c *raftnode.Config) {
		smallFiles(c)
		if m.tune != nil {
			m.tune(c)
		}
	}
	n, err := open(&Config{Extensions: onDisk, Tune: tune, Directives: &cfg, Log: m.logger(), Version: "test"})
	if err != nil {
		m.tb.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	m.node, m.stop, m.ended = n, stop, ended
	go func() { ended <- n.serve(ctx) }()
	m.tb.Cleanup(func() {
		if m.ended != nil {
			m.node.stopper.now.Store(true) // skips the handover
			m.halt()
		}
	})
}

// logger returns a logger that writes to the test's output and to m.log.
func (m *member) logger() *slog.Logger {
	m.log = new(testkit.LogBuffer)
	return slog.New(slog.NewTextHandler(io.MultiWriter(m.log, m.tb.Output()), nil)).With("node", m.cfg.NodeID)
}

// halt stops the node as a signal would, and checks that it exits without error.
func (m *member) halt() {
	m.tb.Helper()
	m.stop()
	if err := m.wait(soon); err != nil {
		m.tb.Errorf("%s exited with %v", m.cfg.NodeID, err)
	}
}

// wait returns the result of serve.
func (m *member) wait(limit time.Duration) error {
	defer func() { m.ended = nil }()
	t := time.NewTimer(limit)
	defer t.Stop()
	select {
	case err := <-m.ended:
		return err
	case <-t.C:
		return errors.New("the node is still running")
	}
}

func (m *member) data() string     { return testkit.Loopback(m.cfg.Port) }
func (m *member) sentinel() string { return testkit.Loopback(m.cfg.SentinelPort) }

func (m *member) dial() *testkit.Client {
	m.tb.Helper()
	return testkit.MustDial(m.tb, m.data())
}

// do sends one command to the data port on a new connection.
func (m *member) do(args ...string) (testkit.Reply, error) { return doAt(m.data(), args...) }

// doAt sends one command to addr on a new connection.
func doAt(addr string, args ...string) (testkit.Reply, error) {
	const limit = soon / 2
	conn, err := (&net.Dialer{Timeout: limit}).DialContext(context.Background(), "tcp", addr)
	if err != nil {
		return testkit.Reply{}, err
	}
	c := testkit.NewClient(conn, limit)
	defer c.Close()
	return c.Do(args...)
}

// masterOf asks a Sentinel port for the master's address. It blocks if the port delays the reply.
func masterOf(sentinel string) (addr string, err error) {
	r, err := doAt(sentinel, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", testkit.MasterName)
	if fields := r.Strings(); len(fields) == 2 {
		return net.JoinHostPort(fields[0], fields[1]), err
	}
	return "", errors.Join(err, fmt.Errorf("got %v, want an address", r))
}

func (m *member) info() map[string]string {
	m.tb.Helper()
	var r testkit.Reply
	// Retry, because a node closes its connections when it steps down.
	testkit.Eventually(m.tb, soon, "INFO", func() (err error) {
		r, err = m.do("INFO")
		return err
	})
	return testkit.ParseInfo(string(r.Text))
}

// role returns the role that ROLE reports. Unlike testkit.Role, it tolerates a slow reply.
func (m *member) role() (string, error) {
	r, err := m.do("ROLE")
	if err != nil {
		return "", err
	}
	return string(r.Elems[0].Text), nil
}

// waitValue waits until the node has applied the write that sets key to want.
func (m *member) waitValue(key, want string) {
	m.tb.Helper()
	testkit.Eventually(m.tb, soon, key+" reaches "+m.cfg.NodeID, func() error {
		var got string
		m.node.fsm.View(0, func(r *store.Reader) {
			if e := r.Peek([]byte(key)); e != nil {
				got = string(e.Value().Bytes())
			}
		})
		return testkit.Check(got == want, "got %q", got)
	})
}

func (m *member) waitRole(want string) {
	m.tb.Helper()
	testkit.Eventually(m.tb, soon, m.cfg.NodeID+" is "+want, func() error {
		role, err := testkit.RoleInCluster(m.data())
		return errors.Join(err, testkit.Check(role == want, "got %s", role))
	})
	m.waitRefresh()
}

// waitRefresh waits for a role change in progress to finish. A former master closes its client
// connections once more after it has published its new role.
func (m *member) waitRefresh() {
	m.tb.Helper()
	last := m.node.roles.LastRefresh()
	m.node.roles.Notify()
	testkit.Eventually(m.tb, soon, m.cfg.NodeID+" refreshes its role", func() error {
		return testkit.Check(m.node.roles.LastRefresh() != last, "not yet")
	})
}

// waitMaster waits until one node reports that it is master and all Sentinel ports agree, and
// returns that node.
func waitMaster(tb testing.TB, all ...*member) *member {
	tb.Helper()
	var master *member
	testkit.Eventually(tb, soon, "a master", func() error {
		for _, m := range all {
			if role, err := testkit.RoleInCluster(m.data()); err == nil && role == "master" {
				master = m
				return checkSentinels(master, all)
			}
		}
		return errors.New("no node is master")
	})
	return master
}

// checkSentinels returns an error unless every Sentinel port reports the given master. The Sentinel
// ports of a cluster that rejects writes report no master, so they are not checked.
func checkSentinels(master *member, all []*member) error {
	if !master.node.state.Primacy().Writable() {
		return nil
	}
	for _, m := range all {
		if addr, err := masterOf(m.sentinel()); err != nil || addr != master.data() {
			return fmt.Errorf("%s reports %q, %w", m.cfg.NodeID, addr, err)
		}
	}
	return nil
}

// waitHealthy waits until there is a master, and all nodes are ready and know each other.
func waitHealthy(tb testing.TB, all []*member) *member {
	tb.Helper()
	master := waitMaster(tb, all...)
	testkit.Eventually(tb, soon, "members are known and ready everywhere", func() error {
		for _, m := range all {
			if err := m.node.status.Ready(tb.Context()); err != nil {
				return fmt.Errorf("%s: %w", m.cfg.NodeID, err)
			}
			if m.node.roles.Role().Loading { // the role is updated after the cluster view
				return fmt.Errorf("%s is loading", m.cfg.NodeID)
			}
			if v := master.node.raft.View(); m != master && !master.node.members.PeerReady(&v, m.node.members.Self().ID) {
				return fmt.Errorf("the master does not know that %s is ready", m.cfg.NodeID)
			}
			if got := len(m.node.members.Committed()); got != len(all) {
				return fmt.Errorf("%s has %d member records", m.cfg.NodeID, got)
			}
		}
		return nil
	})
	for _, m := range all {
		m.waitRefresh()
	}
	return master
}

func others(all []*member, but *member) []*member {
	var rest []*member
	for _, m := range all {
		if m != but {
			rest = append(rest, m)
		}
	}
	return rest
}

func itoa(n int) string { return strconv.Itoa(n) }

// unstarted returns a node that has been opened but is not running.
func unstarted(t *testing.T) *Node {
	t.Helper()
	m := &member{tb: t, cfg: *conf(t, "n1", testkit.Ports(t))}
	fake := &clock.Fake{}
	fake.Advance(time.Hour)
	n, err := open(&Config{Extensions: onDisk, Tune: smallFiles, Directives: &m.cfg, Log: m.logger(), Version: "test", Clock: fake})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := n.close(); err != nil {
			t.Error(err)
		}
	})
	return n
}
