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

var rewrite = flag.Bool("rewrite", false, "take the replies of redis-server over into the scripts of integration/testdata")

// Every command has the replies of the scripts over a socket in both protocol versions. So has the
// real redis-server, except for steps that are marked as newer or different. Data commands are also
// sent to the master of three nodes.
func TestScriptsOverSockets(t *testing.T) {
	harness.Parallel(t)
	debug := []string{"--enable-debug-command", "yes"}
	one, three := harness.StartCluster(t, testkit.ClusterOptions{Size: 1, Args: debug}), harness.StartCluster(t, testkit.ClusterOptions{Size: 3, Args: debug})
	real1 := differential.StartRedis(t)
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
				differential.RunScript(t, s, real1.Addr, script.Options{Proto: proto, Oracle: true})
			})
		}
	}
}

// With -rewrite the test writes the replies of redis-server into the scripts.
func TestRewriteScripts(t *testing.T) {
	if !*rewrite {
		t.Skip("only with -rewrite")
	}
	real1 := differential.StartRedis(t)
	for _, path := range script.Paths(t, harness.RepoPath("integration/testdata")) {
		var last *script.Socket
		err := script.Update(path, func(proto int) (script.Session, error) {
			if last != nil {
				last.End()
			}
			var err error
			last, err = script.Dial(real1.Addr(), proto)
			return last, err
		})
		if err != nil {
			t.Errorf("%s: %v", path, err)
		}
		last.End()
	}
}

// Every command and subcommand of the server is in a script.
func TestEveryCommandHasAScript(t *testing.T) {
	c := harness.StartCluster(t, testkit.ClusterOptions{Size: 1})
	m := harness.DialMaster(t, c)
	played := map[string]bool{}
	for _, path := range differential.ScriptPaths(t) {
		s, err := script.Parse(path)
		if err != nil {
			t.Fatal(err)
		}
		for _, args := range s.Commands() {
			name := strings.ToLower(args[0])
			played[name] = true
			if len(args) > 1 {
				played[name+"|"+strings.ToLower(args[1])] = true
			}
		}
	}
	const subcommands = 9 // their place in an element of COMMAND INFO
	for _, name := range m.MustDo(t, "COMMAND", "LIST").Strings() {
		if strings.Contains(name, "|") {
			continue
		}
		if !played[name] {
			t.Errorf("no script plays %s", name)
		}
		info := m.MustDo(t, "COMMAND", "INFO", name).Elems[0]
		for _, sub := range info.Elems[subcommands].Elems {
			if full := string(sub.Elems[0].Text); !played[full] {
				t.Errorf("no script plays %s", full)
			}
		}
	}
}
