package differential

import (
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
	"github.com/holdfast/holdfast/internal/testkit/script"
)

// ScriptPaths returns the paths of all command scripts.
func ScriptPaths(t testing.TB) []string {
	t.Helper()
	return script.Paths(t, harness.RepoPath("integration/testdata"), harness.RepoPath("internal/command/testdata"))
}

// StartRedis starts the redis-server that serves as the reference.
func StartRedis(t testing.TB) *testkit.Redis {
	t.Helper()
	return StartOracle(t, testkit.Oracle{})
}

// StartOracle is like StartRedis for any oracle. It skips the test if a newer one is not installed.
func StartOracle(t testing.TB, o testkit.Oracle) *testkit.Redis {
	t.Helper()
	return o.Start(t, "--enable-debug-command", "yes", "--notify-keyspace-events", "KEA", "--hz", "100")
}

// RunScript runs s against the server at addr(). It empties the store first.
func RunScript(t testing.TB, s *script.Script, addr func() string, opt script.Options) {
	t.Helper()
	session, err := script.Dial(addr(), opt.Proto)
	if err != nil {
		t.Fatal(err)
	}
	defer session.CloseAll()
	s.Run(t, session, opt)
	if s.Uses("BGSAVE") { // the next script may need to start a snapshot
		testkit.Eventually(t, harness.Timeout, "the snapshot is complete", func() error {
			info, err := session.Do("(info)", []string{"INFO", "persistence"})
			return testkit.Check(testkit.ParseInfo(string(info.Text))["rdb_bgsave_in_progress"] == "0", "%v, %v", info, err)
		})
	}
}
