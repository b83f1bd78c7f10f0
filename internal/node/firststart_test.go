package node

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/consensus/raftlog"
	"github.com/holdfast/holdfast/internal/testkit"
)

// If node-id is not set, a node generates an ID and keeps it across configuration changes. Only a
// standalone node defaults to the ID "n1".
func TestGeneratedNodeIDIsPersistent(t *testing.T) {
	id := func(c config.Config) string {
		t.Helper()
		got, err := nodeID(&c)
		if err != nil {
			t.Fatal(err)
		}
		return got
	}
	dir := t.TempDir()
	lone := config.Config{Dir: dir}
	if got := id(lone); got != "n1" {
		t.Errorf("standalone node has ID %s", got)
	}
	joins := lone
	joins.ReplicaOf = "10.0.0.1 6379"
	generated := id(joins)
	if generated == "n1" || id(joins) != generated {
		t.Errorf("generated ID changed from %s to %s", generated, id(joins))
	}
	if err := raftlog.WriteObject(filepath.Join(dir, "node.json"), map[string]any{"format": 2, "node_id": generated}); err != nil {
		t.Fatal(err)
	}
	if got := id(lone); got != generated {
		t.Errorf("ID without replicaof is %s, want %s", got, generated)
	}
	joins.Dir = t.TempDir()
	if got := id(joins); got == generated {
		t.Error("an empty directory produced the same ID")
	}
	for host, want := range map[string]string{"web-2.example": "web-2-01234567", "": "node-01234567", strings.Repeat("x", 90): strings.Repeat("x", 40) + "-01234567"} {
		if got := generateID(host, "0123456789"); got != want {
			t.Errorf("host %q: got ID %s", host, got)
		}
	}
}

// P3: a member whose config file lists no peers must not restart as an empty, ephemeral master.
func TestDurableNodeCannotBecomeEphemeral(t *testing.T) {
	c := config.Config{Dir: t.TempDir(), File: "holdfast.conf", Ephemeral: true}
	if _, err := nodeID(&c); err != nil {
		t.Errorf("with an empty directory: %v", err)
	}
	if err := raftlog.WriteObject(filepath.Join(c.Dir, "node.json"), map[string]any{"format": 2, "node_id": "n2"}); err != nil {
		t.Fatal(err)
	}
	if _, err := nodeID(&c); err == nil || !strings.Contains(err.Error(), "durable node n2") {
		t.Errorf("with a member's directory: %v", err)
	}
}

// A node waits for a peer before bootstrapping only if its sentinel.conf indicates a deployment on
// several machines.
func TestNeedsPeerToBootstrap(t *testing.T) {
	watched := config.Monitor{Addr: "10.0.0.1:6379", Quorum: 2}
	for name, tc := range map[string]struct {
		c    config.Config
		want bool
	}{
		"first master":         {config.Config{Monitor: watched}, true},
		"no sentinel.conf":     {config.Config{}, false},
		"one Sentinel":         {config.Config{Monitor: config.Monitor{Addr: "10.0.0.1:6379", Quorum: 1}}, false},
		"on one machine":       {config.Config{Monitor: config.Monitor{Addr: "127.0.0.1:6379", Quorum: 2}}, false},
		"a replica":            {config.Config{Monitor: watched, ReplicaOf: "10.0.0.1 6379"}, false},
		"with a list of nodes": {config.Config{Monitor: watched, Peers: []config.Peer{{ID: "a", Addr: "b:1"}}}, false},
	} {
		if got := needsPeerToBootstrap(&tc.c); got != tc.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}

// P1: a node does not leave its cluster before it has loaded its data, or while it has users that
// exist only in that cluster.
func TestStartingNodeDoesNotLeaveCluster(t *testing.T) {
	t.Parallel()
	m := single(t)
	testkit.Eventually(t, soon, "an empty node may leave", m.node.checkLeave)
	m.dial().MustDo(t, "ACL", "SETUSER", "app", "on")
	if err := m.node.checkLeave(); err == nil || !strings.Contains(err.Error(), "app") {
		t.Errorf("with a user: %v", err)
	}
	m.dial().MustDo(t, "ACL", "DELUSER", "app")
	if r, err := m.do("SET", "k", "v"); err != nil || r.String() != "+OK" {
		t.Fatal(r, err)
	}
	m.halt()
	cfg := m.cfg
	n, err := open(&Config{Extensions: onDisk, Tune: smallFiles, Directives: &cfg})
	if err != nil {
		t.Fatal(err)
	}
	defer n.close()
	if n.checkLeave() == nil {
		t.Error("node may leave its cluster although that would lose the key")
	}
}

// P1: three nodes that know only the first node's data port form a single cluster, which serves no
// clients until two nodes are up. Each node keeps its ID and advertises the address at which its
// peers reached it.
func TestBootstrapWithReplicaof(t *testing.T) {
	t.Parallel()
	const ports = 4
	first := testkit.Ports(t)
	prepare := func(i int, directives ...string) *member {
		return &member{tb: t, cfg: *conf(t, "", first+ports*i, append(directives, "cluster-secret", "s")...)}
	}
	master := prepare(0)
	master.cfg.Monitor = config.Monitor{Addr: "192.0.2.1:6379", Quorum: 2}
	all := []*member{master}
	for i := 1; i < 3; i++ {
		all = append(all, prepare(i, "replicaof", "127.0.0.1 "+strconv.Itoa(first)))
	}
	all[2].start()
	master.start()
	if reply, err := master.do("SET", "k", "v"); err == nil {
		t.Errorf("without a peer, got %v", reply)
	}
	all[1].start()
	if _, err := waitHealthy(t, all).do("SET", "k", "v"); err != nil {
		t.Error(err)
	}
	ids := map[string]bool{}
	for _, m := range all {
		ids[m.node.raft.View().Self] = true
	}
	if len(ids) != 3 || ids["n1"] {
		t.Errorf("ids %v", ids)
	}
	own := master.node.raft.View().Self
	master.halt()
	master.start()
	waitHealthy(t, all)
	if got := master.node.raft.View().Self; got != own {
		t.Errorf("%s became %s", own, got)
	}
}

// Two nodes configured as replicas of each other keep waiting, and each reports how to fix the
// configuration.
func TestMutualReplicaofReportsRemedy(t *testing.T) {
	t.Parallel()
	const ports = 4
	first := testkit.Ports(t)
	var both []*member
	for i := range 2 {
		both = append(both, &member{tb: t, cfg: *conf(t, "", first+ports*i, "cluster-secret", "s", "replicaof", "127.0.0.1 "+strconv.Itoa(first+ports*(1-i)))})
		both[i].start()
	}
	for _, m := range both {
		testkit.Eventually(t, soon, "the remedy is reported", func() error {
			waiting := m.node.raft.View().Local.Waiting
			return testkit.Check(strings.Contains(waiting, "must start without replicaof"), "waiting for %q", waiting)
		})
	}
}

// Redis data files are mentioned in the log and left untouched.
func TestRedisFilesAreLeftUntouched(t *testing.T) {
	t.Parallel()
	m := &member{tb: t, cfg: *conf(t, "n1", testkit.Ports(t), "dbfilename", "sessions.rdb")}
	file, aofDir := filepath.Join(m.cfg.Dir, "sessions.rdb"), filepath.Join(m.cfg.Dir, "appendonlydir")
	if err := errors.Join(os.Mkdir(aofDir, 0o750), os.WriteFile(file, []byte("REDIS0010"), 0o640),
		os.Chtimes(aofDir, time.Time{}, time.Unix(1, 0))); err != nil {
		t.Fatal(err)
	}
	m.start()
	m.waitRole("master")
	if _, err := m.do("SET", "k", "v"); err != nil {
		t.Error(err)
	}
	m.halt()
	if log := m.log.String(); !strings.Contains(log, `files="[sessions.rdb appendonlydir]"`) {
		t.Errorf("the log does not mention the files: %s", log)
	}
	if log, want := m.log.String(), fmt.Sprintf("holdfast import --from-file %s --server 127.0.0.1:%d", file, m.cfg.Port); !strings.Contains(log, want) {
		t.Errorf("the log does not contain %q: %s", want, log)
	}
	for path, mode := range map[string]os.FileMode{file: 0o640, aofDir: os.ModeDir | 0o750} {
		if info, err := os.Stat(path); err != nil || info.Mode() != mode {
			t.Errorf("%s: %v, %v", path, info, err)
		}
	}
	if text, err := os.ReadFile(file); string(text) != "REDIS0010" {
		t.Errorf("%q, %v", text, err)
	}
}
