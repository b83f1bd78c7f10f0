package full

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/node"
	"github.com/holdfast/holdfast/internal/ops/monitor"
	"github.com/holdfast/holdfast/internal/security/audit"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/leak"
)

const (
	// soon is a generous timeout for operations that normally take milliseconds.
	soon = time.Minute
	// patient is the election timeout of multi-node clusters. It keeps a busy machine from causing
	// elections that the tests do not expect.
	patient = "2s"
)

func TestMain(m *testing.M) {
	flag.Set("test.parallel", "8") // the tests mostly wait for elections
	leak.Main(m)
}

// smallFiles keeps a node from allocating 160 MiB at startup, which is slow on a tmpfs.
func smallFiles(c *raftnode.Config) { c.Log.SegmentBytes, c.Space.Reserve = 4<<20, 0 }

// member is an in-process node run by a test.
type member struct {
	tb  testing.TB
	cfg config.Config

	// These fields are replaced on every start.
	log     *testkit.LogBuffer
	node    *node.Instance
	monitor *monitor.Monitor
	table   *command.Table
}

// newMember configures a node on four consecutive ports. The directives are name-value pairs.
func newMember(tb testing.TB, id string, first int, directives ...string) *member {
	tb.Helper()
	var src config.Sources
	for pair := range slices.Chunk(append([]string{
		"node-id", id, "dir", testkit.MemoryDir(tb), "bind", "127.0.0.1", "port", itoa(first),
		"sentinel-port", itoa(first + 1), "raft-port", itoa(first + 2), "metrics-port", itoa(first + 3),
	}, directives...), 2) {
		src.Flags = append(src.Flags, config.Setting{Name: pair[0], Value: pair[1]})
	}
	cfg, err := config.Load(src)
	if err != nil {
		tb.Fatal(err)
	}
	return &member{tb: tb, cfg: *cfg}
}

// single starts a single-node cluster.
func single(tb testing.TB, directives ...string) *member {
	tb.Helper()
	m := newMember(tb, "n1", testkit.Ports(tb), directives...)
	m.start()
	waitMaster(tb, m)
	return m
}

// trio starts a three-node cluster. The map holds additional directives by node ID.
func trio(tb testing.TB, own map[string][]string, directives ...string) (all []*member) {
	tb.Helper()
	first := testkit.Ports(tb)
	peers := fmt.Sprintf("n1=127.0.0.1:%d,n2=127.0.0.1:%d,n3=127.0.0.1:%d", first+2, first+6, first+10)
	common := []string{"peers", peers, "cluster-secret", "s", "election-timeout", patient}
	for i, id := range []string{"n1", "n2", "n3"} {
		all = append(all, newMember(tb, id, first+4*i, slices.Concat(common, directives, own[id])...))
		all[i].start()
	}
	waitMaster(tb, all...)
	return all
}

// start runs the node until halt is called or the test finishes.
func (m *member) start() {
	m.tb.Helper()
	ext, err := extensions(&m.cfg)
	if err != nil {
		m.tb.Fatal(err)
	}
	newBackups, newServer := ext.Backups, ext.HTTP
	ext.Backups = func(c *node.BackupConfig) node.Backups {
		m.table = c.Table
		return newBackups(c)
	}
	ext.HTTP = func(status *monitor.Monitor, trail *audit.Trail) node.HTTPServer {
		m.monitor = status
		return newServer(status, trail)
	}
	n, err := node.Open(node.Config{Directives: &m.cfg, Log: m.logger(), Version: "test", Extensions: ext, Tune: smallFiles})
	if err != nil {
		m.tb.Fatal(err)
	}
	m.node = n
	m.tb.Cleanup(func() {
		if err := n.Abort(); err != nil {
			m.tb.Errorf("%s exited with %v", m.cfg.NodeID, err)
		}
	})
}

func (m *member) halt() {
	m.tb.Helper()
	if err := m.node.Close(); err != nil {
		m.tb.Errorf("%s exited with %v", m.cfg.NodeID, err)
	}
}

// waitMaster waits until all nodes are ready and report the same master, and returns that node.
func waitMaster(tb testing.TB, all ...*member) (master *member) {
	tb.Helper()
	testkit.Eventually(tb, soon, "a master", func() error {
		i := slices.IndexFunc(all, func(m *member) bool { return m.node.State().Writable })
		if i < 0 {
			return errors.New("no node is master")
		}
		master = all[i]
		for _, m := range all {
			if err := m.node.Ready(tb.Context()); err != nil || m.node.State().Master != master.cfg.NodeID {
				return fmt.Errorf("%s does not follow %s: %w", m.cfg.NodeID, master.cfg.NodeID, err)
			}
		}
		return nil
	})
	return master
}

func others(all []*member, but *member) []*member {
	return slices.DeleteFunc(slices.Clone(all), func(m *member) bool { return m == but })
}

func itoa(n int) string { return strconv.Itoa(n) }

func (m *member) data() string { return testkit.Loopback(m.cfg.Port) }

func (m *member) dial() *testkit.Client {
	m.tb.Helper()
	return testkit.MustDial(m.tb, m.data())
}

// do sends one command to the data port on a new connection.
func (m *member) do(args ...string) (testkit.Reply, error) {
	c, err := testkit.Dial(m.data(), soon)
	if err != nil {
		return testkit.Reply{}, err
	}
	defer c.Close()
	return c.Do(args...)
}

func (m *member) must(args ...string) {
	m.tb.Helper()
	if _, err := m.do(args...); err != nil {
		m.tb.Fatalf("%s: %v", args[0], err)
	}
}

// logger returns a logger that writes to the test's output and to m.log.
func (m *member) logger() *slog.Logger {
	m.log = new(testkit.LogBuffer)
	return slog.New(slog.NewTextHandler(io.MultiWriter(m.log, m.tb.Output()), nil)).With("node", m.cfg.NodeID)
}
