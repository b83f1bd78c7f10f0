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

// A node that was given no id draws one, and keeps it whatever its settings say later. Only a node
// that is to meet no others is n1.
func TestNodeKeepsTheIDItHasDrawn(t *testing.T) {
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
		t.Errorf("a lone node is %s", got)
	}
	joins := lone
	joins.ReplicaOf = "10.0.0.1 6379"
	drawn := id(joins)
	if drawn == "n1" || id(joins) != drawn {
		t.Errorf("it drew %s, then %s", drawn, id(joins))
	}
	if err := raftlog.WriteObject(filepath.Join(dir, "node.json"), map[string]any{"format": 2, "node_id": drawn}); err != nil {
		t.Fatal(err)
	}
	if got := id(lone); got != drawn {
		t.Errorf("without replicaof it is %s, not %s", got, drawn)
	}
	joins.Dir = t.TempDir()
	if got := id(joins); got == drawn {
		t.Error("it has the same id in an empty directory")
	}
	for host, want := range map[string]string{"web-2.example": "web-2-01234567", "": "node-01234567", strings.Repeat("x", 90): strings.Repeat("x", 40) + "-01234567"} {
		if got := generateID(host, "0123456789"); got != want {
			t.Errorf("%q gives %s", host, got)
		}
	}
}

// A node must not begin alone only if its files say that others watch it from elsewhere.
func TestOnlyAWatchedFirstMasterWaitsForASecondNode(t *testing.T) {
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

// P1: a node that has not read its data yet does not give it up for another cluster. Nor does one that
// has users whom only its cluster knows.
func TestNodeThatIsStartingKeepsItsData(t *testing.T) {
	t.Parallel()
	m := single(t)
	testkit.Eventually(t, soon, "without data it may leave", m.node.mayLeave) // it is master before it is ready
	m.dial().MustDo(t, "ACL", "SETUSER", "app", "on")
	if err := m.node.mayLeave(); err == nil || !strings.Contains(err.Error(), "app") {
		t.Errorf("with a user: %v", err)
	}
	m.dial().MustDo(t, "ACL", "DELUSER", "app")
	if r, err := m.do("SET", "k", "v"); err != nil || r.String() != "+OK" {
		t.Fatal(r, err)
	}
	m.halt()
	cfg := m.cfg
	n, err := open(&Config{Directives: &cfg})
	if err != nil {
		t.Fatal(err)
	}
	defer n.close()
	if n.mayLeave() == nil {
		t.Error("it would leave its cluster, and lose the key")
	}
}

// P1: three nodes whose files name only the data port of the first one become one cluster, in which
// nothing is served before two are there. Each keeps its id, and is announced where it is reached.
func TestNodesBecomeAClusterByReplicaof(t *testing.T) {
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
		t.Errorf("alone it answers %v", reply)
	}
	all[1].start()
	if _, err := waitWhole(t, all).do("SET", "k", "v"); err != nil {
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
	waitWhole(t, all)
	if got := master.node.raft.View().Self; got != own {
		t.Errorf("%s became %s", own, got)
	}
}

// Two nodes that name each other wait, and each says what to do about it.
func TestNodesThatNameEachOtherSayWhatToDo(t *testing.T) {
	t.Parallel()
	const ports = 4
	first := testkit.Ports(t)
	var both []*member
	for i := range 2 {
		both = append(both, &member{tb: t, cfg: *conf(t, "", first+ports*i, "cluster-secret", "s", "replicaof", "127.0.0.1 "+strconv.Itoa(first+ports*(1-i)))})
		both[i].start()
	}
	for _, m := range both {
		testkit.Eventually(t, soon, "it says what to do", func() error {
			waiting := m.node.raft.View().Waiting
			return testkit.Check(strings.Contains(waiting, "must start without replicaof"), "it waits for %q", waiting)
		})
	}
}

// Redis's own files are named in the log, and stay as they are.
func TestFilesOfRedisStay(t *testing.T) {
	t.Parallel()
	m := &member{tb: t, cfg: *conf(t, "n1", testkit.Ports(t), "dbfilename", "sessions.rdb")}
	file, folder := filepath.Join(m.cfg.Dir, "sessions.rdb"), filepath.Join(m.cfg.Dir, "appendonlydir")
	if err := errors.Join(os.Mkdir(folder, 0o750), os.WriteFile(file, []byte("REDIS0010"), 0o640),
		os.Chtimes(folder, time.Time{}, time.Unix(1, 0))); err != nil {
		t.Fatal(err)
	}
	m.start()
	m.waitRole("master")
	if _, err := m.do("SET", "k", "v"); err != nil {
		t.Error(err)
	}
	m.halt()
	if log := m.log.String(); !strings.Contains(log, `files="[sessions.rdb appendonlydir]"`) {
		t.Errorf("the log does not name them: %s", log)
	}
	if log, want := m.log.String(), fmt.Sprintf("holdfast import --from-file %s --server 127.0.0.1:%d", file, m.cfg.Port); !strings.Contains(log, want) {
		t.Errorf("the log does not say %q: %s", want, log)
	}
	for path, mode := range map[string]os.FileMode{file: 0o640, folder: os.ModeDir | 0o750} {
		if info, err := os.Stat(path); err != nil || info.Mode() != mode {
			t.Errorf("%s: %v, %v", path, info, err)
		}
	}
	if text, err := os.ReadFile(file); string(text) != "REDIS0010" {
		t.Errorf("%q, %v", text, err)
	}
}
