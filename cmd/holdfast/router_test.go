package main

import (
	"cmp"
	"fmt"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast"
	"github.com/holdfast/holdfast/holdfasttest"
	"github.com/holdfast/holdfast/internal/migrate/redisfiles"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/testkit"
)

func startShard(t *testing.T) string {
	t.Helper()
	n, err := holdfast.Open(holdfast.Options{
		Directives: []string{"sharded yes", "bind 127.0.0.1", "dir " + t.TempDir()},
		Data:       holdfast.AnyPort(), Sentinel: holdfast.Disabled(), Metrics: holdfast.Disabled(), Raft: []net.Listener{listen(t)},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() })
	testkit.Eventually(t, time.Minute, "the node is master", func() error { return cmp.Or(n.Ready(t.Context()), n.VerifyMaster(t.Context())) })
	return n.DataAddr().String()
}

// runOn runs a command line against a server, and checks its exit code and part of its output.
func runOn(t *testing.T, addr, line string, code int, want string) {
	t.Helper()
	if o := runProgram(t, nil, nil, append(strings.Fields(line), "--server", addr)...); o.code != code || !strings.Contains(o.stdout+o.stderr, want) {
		t.Fatalf("%s: exit code %d, want %d and %q in:\n%s%s", line, o.code, code, want, o.stdout, o.stderr)
	}
}

func TestImportAndDiscoverCoverAllShards(t *testing.T) {
	t.Parallel()
	file := writeAOF(t)
	aof := resp.AppendRequest(nil, "FUNCTION", "LOAD", "#!lua name=lib\nredis.register_function('one', function() return 1 end)")
	for i := range 100 {
		aof = resp.AppendRequest(aof, "SET", fmt.Sprintf("sess:%032d", i), fmt.Sprintf(`{"passport":{"user":%d}}`, i))
	}
	if err := os.WriteFile(file, aof, 0o600); err != nil {
		t.Fatal(err)
	}
	first, second, slotless := startShard(t), startShard(t), startShard(t)
	load, search := "import --from-file "+file, "session discover --owner 42"
	for _, line := range []string{load, search, "restore --from none --at latest"} {
		runOn(t, first, line, exitFailed, "serves no slots")
	}
	for _, action := range []string{"init", "add " + second, "rebalance", "add " + slotless} {
		runOn(t, first, "shard "+action, exitOK, "")
	}
	runOn(t, first, "import --from-file "+writeAOF(t, "SELECT 1", "SET k v"), exitFailed, "shards have only database 0")
	runOn(t, first, load, exitOK, "keys written: 100")
	runOn(t, slotless, load, exitFailed, "not empty")
	runOn(t, slotless, search, exitOK, "Dry run: keys 100, owned 100")
	runOn(t, second, search, exitOK, "holdfast shard apply")
	for _, addr := range []string{first, second, slotless} {
		if r := testkit.MustDial(t, addr).MustDo(t, "FUNCTION", "LIST"); len(r.Elems) != 1 {
			t.Errorf("%s has the libraries %v", addr, r)
		}
	}
}

func TestImportFollowsSlotsToANewShard(t *testing.T) {
	t.Parallel()
	first, second := startShard(t), startShard(t)
	runOn(t, first, "shard init", exitOK, "")
	shards, err := newRouter(t.Context(), &writer{known: []string{first}})
	if err != nil {
		t.Fatal(err)
	}
	defer shards.close()
	runOn(t, first, "shard add "+second, exitOK, "")
	runOn(t, first, "shard rebalance", exitOK, "")
	data, err := redisfiles.Open(t.Context(), writeAOF(t, "RPUSH a x", "RPUSH b x"))
	if err != nil {
		t.Fatal(err)
	}
	defer data.Close()
	if _, err := (importOptions{}).copy(t.Context(), program{stdout: t.Output()}, data, shards, target{maxBytes: 100}); err != nil {
		t.Fatal(err)
	}
	for key, addr := range map[string]string{"a": second, "b": first} {
		if r := testkit.MustDial(t, addr).MustDo(t, "LLEN", key); r.Int() != 1 {
			t.Errorf("LLEN %s returned %v", key, r)
		}
	}
}

func TestImportIntoEphemeralNodeInClusterMode(t *testing.T) {
	t.Parallel()
	addr := holdfasttest.Start(t, "cluster-enabled yes").Addr()
	runOn(t, addr, "import --from-file "+writeAOF(t, "SET k v"), exitOK, "keys written: 1")
}
