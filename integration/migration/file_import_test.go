package migration_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/dice"
	"github.com/holdfast/holdfast/internal/testkit/differential"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// importCommand returns a "holdfast import" command for the files at path.
func importCommand(t testing.TB, path, server string, args ...string) *exec.Cmd {
	t.Helper()
	return exec.CommandContext(t.Context(), testkit.Binary(t), append([]string{"import", "--from-file", path, "--server", server}, args...)...)
}

// importFiles imports all keys from the files at path.
func importFiles(t testing.TB, path, server string) {
	t.Helper()
	if out, err := importCommand(t, path, server).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}

// redisDir returns a Redis server's data directory.
func redisDir(t testing.TB, redis *testkit.Client) string {
	t.Helper()
	return redis.MustDo(t, "CONFIG", "GET", "dir").Strings()[1]
}

// randomCommands returns n random commands, followed by enough stream commands to leave consumer
// groups with pending entries.
func randomCommands(d dice.Dice, n int) [][]string {
	return append(d.Commands(n), d.StreamCommands(n/4)...)
}

// P3: after a Redis server has run random commands, importing its files reproduces its data,
// including expire times to the millisecond. The append-only file consists of a base file and the
// commands that followed it.
func TestRedisFilesAreImported(t *testing.T) {
	t.Parallel()
	c := testkit.StartCluster(t, testkit.ClusterOptions{Size: 1})
	d := dice.New(testkit.Seed(t))
	p := differential.Pair{Holdfast: harness.DialMaster(t, c), Redis: testkit.MustDial(t, testkit.StartRedis(t, "--appendonly", "yes", "--enable-debug-command", "yes").Addr())}
	dir := redisDir(t, p.Redis)
	check := func(file string, origin differential.Origin) {
		p.Origin = origin
		p.Holdfast.MustDo(t, "FLUSHALL")
		importFiles(t, filepath.Join(dir, file), c.Nodes[0].Addr())
		for _, db := range []string{"0", "1", "2"} {
			keys, diff := p.DiffDatabase(t, db)
			if diff != "" {
				t.Fatalf("%s: %s", file, diff)
			}
			for _, key := range keys {
				if ours, redis := p.Do(t, []string{"PEXPIRETIME", key}); ours[0].Int() != redis[0].Int() {
					t.Errorf("%s: %q in database %s expires at %s, want %s", file, key, db, ours[0], redis[0])
				}
			}
		}
	}
	for range harness.Pick(1, 40) {
		if _, err := p.Redis.Pipeline(randomCommands(d, differential.CommandsPerRound)...); err != nil {
			t.Fatal(err)
		}
		p.Redis.MustDo(t, "SAVE")
		check("dump.rdb", differential.Copied)
		p.Redis.MustDo(t, "BGREWRITEAOF")
		testkit.Eventually(t, harness.Timeout, "BGREWRITEAOF completes", func() error {
			info := testkit.ParseInfo(string(p.Redis.MustDo(t, "INFO", "persistence").Text))
			return testkit.Check(info["aof_rewrite_in_progress"] == "0" && info["aof_rewrite_scheduled"] == "0", "still running")
		})
		if _, err := p.Redis.Pipeline(randomCommands(d, differential.CommandsPerRound)...); err != nil {
			t.Fatal(err)
		}
		// Reload Redis from the file first, because the file may omit partial effects of failed
		// commands.
		p.Redis.MustDo(t, "DEBUG", "LOADAOF")
		check("appendonlydir", differential.Propagated)
	}
}

// P1, P2: if the master is killed during a file import, the import continues on the new master. No
// key is missing and no element is duplicated.
func TestFileImportSurvivesFailover(t *testing.T) {
	t.Parallel()
	const length = 12_000
	keys, long := harness.Pick(5_000, 20_000), harness.Pick(5, 20)
	c := harness.StartStableCluster(t, testkit.ClusterOptions{})
	var file []byte
	for i := range keys {
		file = resp.AppendRequest(file, "SET", "session:"+strconv.Itoa(i), strings.Repeat("v", 300))
	}
	items := make([]string, length)
	for i := range items {
		items[i] = strconv.Itoa(i)
	}
	for i := range long {
		file = resp.AppendRequest(file, append([]string{"RPUSH", "list:" + strconv.Itoa(i)}, items...)...)
	}
	path := filepath.Join(t.TempDir(), "appendonly.aof")
	if err := os.WriteFile(path, file, 0o600); err != nil {
		t.Fatal(err)
	}
	at := c.WaitHealthy(harness.Timeout)
	old := testkit.MustDial(t, c.Nodes[at].Addr())
	run := importCommand(t, path, c.Nodes[(at+1)%len(c.Nodes)].Addr())
	var out strings.Builder
	run.Stdout, run.Stderr = &out, &out
	if err := run.Start(); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, harness.Timeout, "the first keys", func() error {
		return testkit.Check(old.MustDo(t, "DBSIZE").Int() > 0, "database is empty")
	})
	c.Nodes[at].Kill9()
	if err := run.Wait(); err != nil {
		t.Fatalf("%v: %s", err, &out)
	}
	m := harness.DialMaster(t, c)
	if n := m.MustDo(t, "DBSIZE").Int(); n != int64(keys+long) {
		t.Errorf("%d keys, want %d", n, keys+long)
	}
	for i := range long {
		if got := m.MustDo(t, "LRANGE", "list:"+strconv.Itoa(i), "0", "-1").Strings(); fmt.Sprint(got) != fmt.Sprint(items) {
			t.Errorf("list %d differs: %d items, want %d", i, len(got), length)
		}
	}
	if !strings.Contains(out.String(), fmt.Sprint("keys written: ", keys+long)) {
		t.Errorf("import printed %s", &out)
	}
}

// P1: no data is lost if "holdfast import" is killed at any point. The next invocation resumes or
// finishes the import.
func TestImportCommandsMayBeKilled(t *testing.T) {
	t.Parallel()
	keys := harness.Pick(2_000, 20_000)
	c := testkit.StartCluster(t, testkit.ClusterOptions{Size: 1})
	redis := testkit.StartRedis(t, "--enable-debug-command", "yes")
	old, server := testkit.MustDial(t, redis.Addr()), c.Nodes[0].Addr()
	command := func(args ...string) *exec.Cmd {
		return exec.CommandContext(t.Context(), testkit.Binary(t), append(append([]string{"import"}, args...), "--server", server)...)
	}
	run := func(args ...string) string {
		out, _ := command(args...).CombinedOutput()
		return string(out)
	}
	start := testkit.Now()
	run("status")
	usual := testkit.Now() - start
	kill := func(times int, args ...string) {
		t.Helper()
		cmd := command(args...)
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		after := time.Duration(rand.Int64N(int64(usual) * int64(times)))
		testkit.Pause(t.Context(), after)
		_ = cmd.Process.Kill()
		t.Logf("%s was killed after %v: %v", args[0], after, cmd.Wait())
	}
	// Repeat a command, as an operator would, until the import reaches the given phase.
	until := func(phase string, args ...string) {
		t.Helper()
		testkit.Eventually(t, harness.Timeout, "the import is "+phase, func() error {
			status := run("status")
			if strings.Contains(status, " "+phase+"\n") {
				return nil
			}
			return fmt.Errorf("%s%s", status, run(args...))
		})
	}
	old.MustDo(t, "DEBUG", "POPULATE", strconv.Itoa(keys), "session", "300")
	for range harness.Pick(1, 8) {
		count := old.MustDo(t, "INCR", "counter").Int()
		kill(4, "start", "--from", redis.Addr())
		until("following", "start", "--from", redis.Addr())
		kill(2, "abort")
		until("fenced", "abort")
		if now := old.MustDo(t, "INCR", "counter").Int(); now != count+1 {
			t.Errorf("counter = %d after one INCR, previous value %d", now, count)
		}
		until("following", "start", "--from", redis.Addr())
		kill(2, "cutover")
		until("primary", "cutover")
		until("standalone", "finish")
		old = testkit.MustDial(t, redis.Addr()) // the import closed all connections
		holdfast := harness.DialMaster(t, c)
		if _, err := old.Do("INCR", "counter"); err == nil {
			t.Error("Redis accepts writes after the cutover")
		}
		if now := holdfast.MustDo(t, "INCR", "counter").Int(); now != count+2 {
			t.Errorf("counter = %d after one INCR, previous value %d", now, count+1)
		}
		old.MustDo(t, "CONFIG", "SET", "min-replicas-to-write", "0")
		old.MustDo(t, "SAVE")
		file := filepath.Join(redisDir(t, old), "dump.rdb")
		holdfast.MustDo(t, "FLUSHALL")
		kill(4, "--from-file", file)
		if out := run("--from-file", file, "--replace"); !strings.Contains(out, fmt.Sprint("keys written: ", keys+1)) {
			t.Error(out)
		}
		if n := holdfast.MustDo(t, "DBSIZE").Int(); n != int64(keys+1) {
			t.Errorf("%d keys, want %d", n, keys+1)
		}
		holdfast.MustDo(t, "FLUSHALL")
	}
}
