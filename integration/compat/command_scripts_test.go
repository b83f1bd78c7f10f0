package compat_test

import (
	"flag"
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/differential"
	"github.com/holdfast/holdfast/internal/testkit/harness"
	"github.com/holdfast/holdfast/internal/testkit/script"
)

var rewrite = flag.Bool("rewrite", false, "update the scripts in integration/testdata with the replies of redis-server")

// The command scripts pass when run over a socket in RESP2 and RESP3. They also pass against
// redis-server, except for steps marked @since or @differs. Scripts for data commands also run
// against the master of a three-node cluster.
func TestScriptsOverSockets(t *testing.T) {
	t.Parallel()
	debug := []string{"--enable-debug-command", "yes"}
	one, three := testkit.StartCluster(t, testkit.ClusterOptions{Size: 1, Args: debug}), harness.StartStableCluster(t, testkit.ClusterOptions{Size: 3, Args: debug})
	reference := differential.StartRedis(t)
	for i, path := range differential.ScriptPaths(t) {
		s, err := script.Parse(path)
		if err != nil {
			t.Fatal(err)
		}
		for _, proto := range []int{2, 3} {
			if s.Proto != 0 && s.Proto != proto {
				continue
			}
			t.Run(fmt.Sprintf("%s/holdfast/%d", s.Name, proto), func(t *testing.T) {
				differential.RunScript(t, s, one.Nodes[0].Addr, script.Options{Proto: proto})
			})
			if strings.HasPrefix(path, harness.RepoPath("internal/command")) && harness.Pick(i, proto)%2 == proto%2 {
				t.Run(fmt.Sprintf("%s/master/%d", s.Name, proto), func(t *testing.T) {
					differential.RunScript(t, s, func() string { return harness.MasterAddr(three) }, script.Options{Proto: proto})
				})
			}
			t.Run(fmt.Sprintf("%s/redis/%d", s.Name, proto), func(t *testing.T) {
				differential.RunScript(t, s, reference.Addr, script.Options{Proto: proto, Oracle: true})
			})
		}
	}
}

// Newer servers confirm the replies that are marked with a version.
func TestScriptsAgainstNewerServers(t *testing.T) {
	t.Parallel()
	for _, o := range testkit.NewerOracles {
		t.Run(o.String(), func(t *testing.T) {
			reference := differential.StartOracle(t, o)
			for _, s := range verifiedScripts(t, o) {
				for _, proto := range []int{2, 3} {
					if s.Proto == 0 || s.Proto == proto {
						differential.RunScript(t, s, reference.Addr, script.Options{Proto: proto, Oracle: true, Server: o})
					}
				}
			}
		})
	}
}

// verifiedScripts returns the scripts in integration/testdata that o verifies, keyed by path.
func verifiedScripts(t *testing.T, o testkit.Oracle) map[string]*script.Script {
	t.Helper()
	scripts := map[string]*script.Script{}
	for _, path := range script.Paths(t, harness.RepoPath("integration/testdata")) {
		s, err := script.Parse(path)
		if err != nil {
			t.Fatal(err)
		}
		if s.VerifiedBy(o) {
			scripts[path] = s
		}
	}
	return scripts
}

// With -rewrite, this test updates the scripts with the replies of the installed oracles.
func TestRewriteScripts(t *testing.T) {
	if !*rewrite {
		t.Skip("only with -rewrite")
	}
	for _, o := range append([]testkit.Oracle{{}}, testkit.NewerOracles...) {
		t.Run(o.String(), func(t *testing.T) { rewriteScripts(t, o) })
	}
}

func rewriteScripts(t *testing.T, o testkit.Oracle) {
	t.Helper()
	reference := differential.StartOracle(t, o)
	for path := range verifiedScripts(t, o) {
		var last *script.Socket
		err := script.Update(path, o, func(proto int) (script.Session, error) {
			if last != nil {
				last.CloseAll()
			}
			var err error
			last, err = script.Dial(reference.Addr(), proto)
			return last, err
		})
		if err != nil {
			t.Errorf("%s: %v", path, err)
		}
		last.CloseAll()
	}
}

// Every command and subcommand appears in at least one script.
func TestEveryCommandHasAScript(t *testing.T) {
	c := testkit.StartCluster(t, testkit.ClusterOptions{Size: 1})
	m := harness.DialMaster(t, c)
	covered := map[string]bool{}
	for _, path := range differential.ScriptPaths(t) {
		s, err := script.Parse(path)
		if err != nil {
			t.Fatal(err)
		}
		for _, args := range s.Commands() {
			name := strings.ToLower(args[0])
			covered[name] = true
			if len(args) > 1 {
				covered[name+"|"+strings.ToLower(args[1])] = true
			}
		}
	}
	const subcommands = 9 // index of the subcommands in a COMMAND INFO entry
	for _, name := range m.MustDo(t, "COMMAND", "LIST").Strings() {
		if strings.Contains(name, "|") {
			continue
		}
		if !covered[name] {
			t.Errorf("no script covers %s", name)
		}
		info := m.MustDo(t, "COMMAND", "INFO", name).Elems[0]
		for _, sub := range info.Elems[subcommands].Elems {
			if full := string(sub.Elems[0].Text); !covered[full] {
				t.Errorf("no script covers %s", full)
			}
		}
	}
}
