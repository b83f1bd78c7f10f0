package migration_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// packagedFile reads a file of Debian's Redis packages.
func packagedFile(t testing.TB, path string) []byte {
	t.Helper()
	text, err := os.ReadFile(testkit.Unpacked(path))
	if err != nil {
		testkit.Unavailable(t, "cannot read the files of Debian's Redis packages: %v", err)
	}
	return text
}

// migrationCommands returns the holdfast command lines in docs/guides/migrate.md that check the
// config files and start a node. It skips the import commands.
func migrationCommands(t testing.TB) (check, start []string) {
	t.Helper()
	var found [][]string
	for line := range strings.Lines(harness.ReadRepoFile(t, "docs/guides/migrate.md")) {
		if fields := strings.Fields(line); len(fields) > 0 && fields[0] == "holdfast" && fields[1] != "import" {
			found = append(found, fields[1:])
		}
	}
	if len(found) != 2 {
		t.Fatalf("docs/guides/migrate.md has the commands %q, want 2", found)
	}
	return found[0], found[1]
}

// The commands in docs/guides/migrate.md start a node from the unmodified config files that ship
// with Debian's redis-server and redis-sentinel packages. The node runs as a daemon and uses
// Redis's directories. CONFIG REWRITE preserves the comments in the files.
func TestPackagedFilesStartANode(t *testing.T) {
	t.Parallel()
	const redis, sentinel, pidfile = "/etc/redis/redis.conf", "/etc/redis/sentinel.conf", "/run/redis/redis-server.pid"
	redisConf, sentinelConf := packagedFile(t, redis), packagedFile(t, sentinel)
	if !testkit.Sandbox(t) {
		return
	}
	root := t.TempDir()
	binary, err := os.ReadFile(testkit.Binary(t))
	if err != nil {
		t.Fatal(err)
	}
	for path, content := range map[string][]byte{
		harness.InstalledBinary: binary, redis: redisConf, sentinel: sentinelConf, "/dev/null": nil,
		"/var/lib/redis/dump.rdb": []byte("of Redis"), "/var/log/redis/redis-server.log": nil, pidfile: nil,
	} {
		harness.WriteExecutable(t, filepath.Join(root, path), content)
	}
	t.Cleanup(func() {
		if log, err := os.ReadFile(filepath.Join(root, "/var/log/redis/redis-server.log")); t.Failed() {
			t.Logf("%v: node log:\n%s", err, log)
		}
	})
	check, start := migrationCommands(t)
	for _, args := range [][]string{check, start} {
		p := testkit.NewProcess(t, testkit.Command{Name: "holdfast", Path: harness.InstalledBinary, Args: args, Root: root, Dir: t.TempDir()})
		p.Start()
		if code := p.WaitExit(harness.Timeout); code != 0 {
			t.Fatalf("%q exited with code %d", args, code)
		}
	}
	text, err := os.ReadFile(filepath.Join(root, pidfile))
	if err != nil {
		t.Fatal(err)
	}
	pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = syscall.Kill(pid, syscall.SIGKILL) })
	c := testkit.MustDial(t, "127.0.0.1:6379")
	testkit.Eventually(t, harness.Timeout, "a write", func() error {
		_, err := c.Do("SET", "k", "v")
		return err
	})
	seen := testkit.MustDial(t, "127.0.0.1:26379").MustDo(t, "SENTINEL", "MASTER", testkit.MasterName).Map()
	for field, want := range map[string]string{"port": "6379", "quorum": "2", "down-after-milliseconds": "30000", "failover-timeout": "180000"} {
		if got := string(seen[field].Text); got != want {
			t.Errorf("SENTINEL MASTER field %s = %s, want %s", field, got, want)
		}
	}
	c.MustDo(t, "CONFIG", "SET", "timeout", "77")
	c.MustDo(t, "CONFIG", "REWRITE")
	after, err := os.ReadFile(filepath.Join(root, redis))
	if err != nil {
		t.Fatal(err)
	}
	want := strings.Replace(string(redisConf), "\ntimeout 0\n", "\ntimeout 77\n", 1)
	if !strings.HasPrefix(string(after), want) {
		t.Error("CONFIG REWRITE changed more than one line")
	}
	if text, err := os.ReadFile(filepath.Join(root, "/var/lib/redis/dump.rdb")); err != nil || string(text) != "of Redis" {
		t.Errorf("Redis's dump.rdb now contains %q, %v", text, err)
	}
}

// CONFIG GET returns every directive that Redis has. CONFIG SET accepts and rejects the same values
// as Redis.
func TestConfigAcceptsWhatRedisAccepts(t *testing.T) {
	t.Parallel()
	c := testkit.StartCluster(t, testkit.ClusterOptions{Size: 1})
	ours, theirs := harness.DialMaster(t, c), testkit.MustDial(t, testkit.StartRedis(t).Addr())
	own, reference := ours.MustDo(t, "CONFIG", "GET", "*").Map(), theirs.MustDo(t, "CONFIG", "GET", "*").Map()
	if len(reference) < 150 {
		t.Fatalf("Redis reports only %d directives", len(reference))
	}
	compare := func(name, value, otherValue string) {
		_, want := theirs.Do("CONFIG", "SET", name, otherValue)
		if _, got := ours.Do("CONFIG", "SET", name, value); fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("CONFIG SET %s %q = %v, want %v", name, value, got, want)
		}
	}
	for name, value := range reference {
		current, known := own[name]
		if !known {
			t.Errorf("CONFIG GET lacks %s", name)
			continue
		}
		compare(name, string(current.Text), string(value.Text))
	}
	for _, line := range []string{
		"maxmemory 100mb", "maxmemory-policy allkeys-lru", "maxmemory-policy nothing", "notify-keyspace-events KEA", "slowlog-log-slower-than -1",
		"slowlog-max-len 5", "save ", "save 900 1", "save 900", "appendfsync no", "appendfsync sometimes", "min-replicas-to-write 0", "hz 50", "hz x",
		"repl-backlog-size 2mb", "repl-backlog-size much", "lazyfree-lazy-user-del yes", "activedefrag no", "latency-monitor-threshold 100",
		"hash-max-ziplist-entries 5", "list-max-listpack-size -1", "oom-score-adj no", "masterauth s3cret", "masteruser me", "tcp-backlog 5",
		"include x",
	} {
		name, value, _ := strings.Cut(line, " ")
		compare(name, value, value)
	}
}

// P1: a node that loses its disk after a cluster secret rotation can rejoin using the file written
// by CONFIG REWRITE.
func TestWipedNodeRejoinsWithRewrittenConfig(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	var nodes []*harness.ConfigNode
	for range 3 {
		n := harness.NewConfigNode(t)
		lines := []string{"bind 127.0.0.1", "masterauth of-the-deployment", fmt.Sprintf("raft-port %d", n.Port+1), "election-timeout " + harness.StableTimeout.String()}
		if len(nodes) > 0 {
			lines = append(lines, fmt.Sprintf("replicaof 127.0.0.1 %d", nodes[0].Port))
		}
		n.Configure(t, lines...)
		n.Start()
		nodes = append(nodes, n)
	}
	waitHealthy := func(what string) {
		testkit.Eventually(t, 2*harness.Timeout, what, func() error {
			var errs []error
			for _, n := range nodes {
				errs = append(errs, harness.CheckRaftStatus(n.Addr, map[string]string{"voters": "3", "members": "3", "secret": "set"}))
			}
			return errors.Join(errs...)
		})
	}
	waitHealthy("three nodes form one cluster")
	changed := slices.ContainsFunc(nodes, func(n *harness.ConfigNode) bool {
		_, err := testkit.MustDial(t, n.Addr).Do("RAFT", "SECRET", "another-one")
		return err == nil
	})
	if !changed {
		t.Fatal("no node accepted RAFT SECRET")
	}
	waitHealthy("all nodes have the new secret")
	lost := nodes[2]
	testkit.MustDial(t, lost.Addr).MustDo(t, "CONFIG", "REWRITE")
	lost.Kill9()
	if err := os.RemoveAll(lost.Dir); err != nil {
		t.Fatal(err)
	}
	if text, err := os.ReadFile(lost.Conf); err != nil || !strings.Contains(string(text), "\ncluster-secret another-one\n") {
		t.Errorf("%v: config file contains\n%s", err, text)
	}
	lost.Start()
	waitHealthy("the wiped node rejoins")
}
