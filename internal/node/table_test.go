package node

import (
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/reference"
	"github.com/holdfast/holdfast/internal/testkit/script"
	"github.com/holdfast/holdfast/sentinelapi"
)

// noView is a sentinelapi.Source with an empty view.
type noView struct{}

var _ sentinelapi.Source = noView{}

func (noView) View() sentinelapi.View { return sentinelapi.View{} }

func (noView) Failover() error { return nil }

// tables returns the command tables of both ports.
func tables(tb testing.TB) map[string]*command.Table {
	tb.Helper()
	data, err := LogTable()
	if err != nil {
		tb.Fatal(err)
	}
	sentinel, err := sentinelTable(noView{}, nil)
	if err != nil {
		tb.Fatal(err)
	}
	return map[string]*command.Table{"data": data, "sentinel": sentinel}
}

// specs returns all commands, subcommands and containers of both ports, keyed by port and name.
func specs(tb testing.TB) map[string]*command.Spec {
	tb.Helper()
	all := map[string]*command.Spec{}
	for port, table := range tables(tb) {
		n := 0
		for s := range table.Each() {
			n++
			all[port+"/"+s.FullName()] = s
		}
		if n < table.Len() || table.Len() < 10 {
			tb.Errorf("the table of the %s port has %d commands", port, n)
		}
	}
	return all
}

// scriptableRenamed finds the renamed commands that scripts can still call, so that the node can
// warn about them.
func TestScriptsCallRenamedCommands(t *testing.T) {
	var renamed []config.Rename
	for _, name := range []string{"flushall", "config", "keys", "shutdown", "object", "acl", "debug", "nonsense"} {
		renamed = append(renamed, config.Rename{From: name})
	}
	if got := scriptableRenamed(tables(t)["data"], renamed); !slices.Equal(got, []string{"flushall", "keys", "object"}) {
		t.Errorf("scripts can call %v", got)
	}
}

// Each command has exactly one route and defines only the handlers for that route. A command that
// merely groups subcommands has no route.
func TestEveryCommandHasExactlyOneRoute(t *testing.T) {
	type parts struct{ check, read, frozen, apply, local bool }
	want := map[command.Route]parts{
		0:                       {},
		command.RouteRead:       {check: true, read: true},
		command.RouteWrite:      {check: true, apply: true},
		command.RouteReplicated: {check: true, apply: true},
		command.RouteLocal:      {check: true, local: true},
	}
	for name, s := range specs(t) {
		t.Run(name, func(t *testing.T) {
			d := &s.Do
			w, known := want[d.Route]
			// A read command may have a Frozen handler in addition to Read.
			w.frozen = d.Route == command.RouteRead && d.Frozen != nil
			got := parts{d.Check != nil, d.Read != nil, d.Frozen != nil, d.Apply != nil, d.Local != nil}
			if d.Script != nil { // scripts can run as either reads or writes
				w.read, w.apply = false, false
			}
			if !known || got != w {
				t.Errorf("route %d has the handlers %+v, want %+v", d.Route, got, w)
			}
			if d.Route == 0 && len(s.Sub) == 0 {
				t.Error("command has neither a route nor subcommands")
			}
			if strings.HasPrefix(name, "sentinel/") && d.Route != 0 && d.Route != command.RouteLocal {
				t.Errorf("route %d on the Sentinel port, which has no data", d.Route)
			}
		})
	}
}

// Arity counts the command name, which is two words for a subcommand. A positive arity is exact,
// and a negative one is a minimum.
func TestArityAgreesWithAccepts(t *testing.T) {
	const limit = 40
	for name, s := range specs(t) {
		t.Run(name, func(t *testing.T) {
			minArgs := max(s.Arity, -s.Arity)
			if nameLen := strings.Count(s.FullName(), "|") + 1; minArgs < nameLen {
				t.Errorf("arity %d is too small for a name of %d words", s.Arity, nameLen)
			}
			for n := range limit {
				want := n == minArgs || n > minArgs && s.Arity < 0
				if got := s.Accepts(n); got != want {
					t.Errorf("arity %d: %d arguments accepted: %t", s.Arity, n, got)
				}
			}
		})
	}
}

// For any argument count, key positions lie within the arguments and after the command name. A
// command that takes keys has at least one key even in its shortest form, unless it declares
// otherwise.
func TestKeysAreWithinTheArguments(t *testing.T) {
	for name, s := range specs(t) {
		t.Run(name, func(t *testing.T) {
			minArgs := max(s.Arity, -s.Arity)
			for _, filler := range []string{"x", "1", "2", "-1", "99999999999999999999", "KEYS", "STREAMS", "STORE", ""} {
				for n := minArgs; n < minArgs+6 && s.Accepts(n); n++ {
					args := strings.Split(s.FullName(), "|")
					for len(args) < n {
						args = append(args, filler)
					}
					keys := s.KeysOf(nil, byteArgs(args))
					for _, k := range keys {
						if k.Pos < 1 || k.Pos >= len(args) {
							t.Errorf("%q: key position %d is out of range", args, k.Pos)
						}
						if k.Flags == 0 {
							t.Errorf("%q: the key at %d has no flags", args, k.Pos)
						}
					}
					if s.HasKeys() && filler == "x" && len(keys) == 0 && !s.Has(command.FlagNoMandatoryKeys) && !s.Has(command.FlagMovableKeys) {
						t.Errorf("%q has no key", args)
					}
				}
			}
		})
	}
}

func byteArgs(args []string) [][]byte {
	list := make([][]byte, len(args))
	for i, a := range args {
		list[i] = []byte(a)
	}
	return list
}

// ACL rules accept every command, and each command's categories and flags are consistent.
func TestCategoriesAgreeWithFlags(t *testing.T) {
	for name, s := range specs(t) {
		t.Run(name, func(t *testing.T) {
			flagNames, c := s.FlagNames(), s.ACL()
			has := func(name string) bool { return slices.Contains(flagNames, name) }
			if has("write") && has("readonly") {
				t.Error("command is both write and readonly")
			}
			if s.Do.Route == command.RouteWrite && !has("write") || s.Do.Route == command.RouteReplicated && has("write") {
				t.Errorf("flags %q contradict route %d", flagNames, s.Do.Route)
			}
			if s.Has(command.FlagInternal) {
				return
			}
			if c == 0 {
				t.Error("ACL rules do not accept the command")
			}
			if c.In("fast") == c.In("slow") {
				t.Error("command must be either fast or slow")
			}
			// These commands bypass key permissions, so +@read and +@write must not grant them.
			betweenShards := strings.HasPrefix(s.FullName(), "shard|")
			if betweenShards && (c.In("read") || c.In("write")) {
				t.Errorf("categories %q are open to applications", c.Categories())
			}
			for name, implied := range map[string][]string{
				"write": {"write"}, "admin": {"admin", "dangerous"}, "pubsub": {"pubsub"}, "blocking": {"blocking"}, "fast": {"fast"},
			} {
				for _, category := range implied {
					if has(name) && !c.In(category) && (name != "write" || !betweenShards) {
						t.Errorf("command has flag %s but not category %q", name, category)
					}
				}
			}
			if c.In("write") && !has("write") || c.In("read") && !has("readonly") {
				t.Errorf("categories %q contradict flags %q", c.Categories(), flagNames)
			}
		})
	}
}

// Every command has the metadata that the documentation and COMMAND DOCS need.
func TestEveryCommandIsDescribed(t *testing.T) {
	for name, s := range specs(t) {
		t.Run(name, func(t *testing.T) {
			for part, text := range map[string]string{"summary": s.Summary, "group": s.Group, "since": s.Since, "complexity": s.Complexity} {
				if text == "" {
					t.Errorf("missing %s", part)
				}
			}
			if !strings.HasSuffix(s.Summary, ".") {
				t.Errorf("the summary %q is not a sentence", s.Summary)
			}
			if _, err := s.Arguments(); err != nil {
				t.Errorf("cannot parse the syntax: %v", err)
			}
			if (s.Deprecated == "") != (s.ReplacedBy == "") && s.ReplacedBy != "" {
				t.Error("command is replaced but not deprecated")
			}
		})
	}
}

// COMMAND describes every data port command as redis-server does, so clients see no difference.
func TestCommandDescriptionsMatchRedis(t *testing.T) {
	t.Parallel()
	theirs := testkit.MustDial(t, testkit.StartRedis(t).Addr())
	compare(t, "data", single(t).dial(), theirs, reference.Data)
}

// The Sentinel port has exactly the commands of Redis 7.2 Sentinel, with the same descriptions.
func TestSentinelCommandDescriptionsMatchRedis(t *testing.T) {
	t.Parallel()
	theirs := testkit.MustDial(t, testkit.StartSentinel(t, testkit.StartRedis(t), testkit.MasterName).Addr())
	m := single(t)
	compare(t, "sentinel", testkit.MustDial(t, testkit.Loopback(m.cfg.SentinelPort)), theirs, reference.Sentinel)
	known := map[string]bool{}
	for s := range tables(t)["sentinel"].Each() {
		known[s.FullName()] = true
	}
	for _, name := range theirs.MustDo(t, "COMMAND", "LIST").Strings() {
		if !known[name] {
			t.Errorf("there is no %s", name)
		}
	}
}

// compare checks the descriptions of a port's commands against those of Redis.
func compare(t *testing.T, port string, ours, redis *testkit.Client, differences reference.Differences) {
	t.Helper()
	table := tables(t)[port]
	reference.Compare(t, table,
		func(args ...string) testkit.Reply { return ours.MustDo(t, args...) },
		func(args ...string) testkit.Reply { return redis.MustDo(t, args...) }, differences)
	for name := range differences {
		if table.ByName(name) == nil {
			t.Errorf("%s is listed as different but does not exist", name)
		}
	}
}

// Every data port command and subcommand is covered by a test script, whose replies are compared
// with redis-server's.
func TestEveryCommandHasAScript(t *testing.T) {
	table := tables(t)["data"]
	played := map[string]bool{}
	for _, path := range script.Paths(t, "../command/testdata", "../../integration/testdata") {
		s, err := script.Parse(path)
		if err != nil {
			t.Fatal(err)
		}
		for _, args := range s.Commands() {
			// Scripts may include invalid commands.
			if spec, err := table.Lookup(byteArgs(args)); err == nil {
				played[spec.FullName()] = true
			}
		}
	}
	for s := range table.Each() {
		if s.Do.Route != 0 && !played[s.FullName()] {
			t.Errorf("no script covers %s", s.FullName())
		}
	}
}

// Commands that both ports serve have the same description on each.
func TestPortsAgreeOnCommonCommands(t *testing.T) {
	both := tables(t)
	common := 0
	for s := range both["sentinel"].Each() {
		twin := both["data"].ByName(s.FullName())
		if twin == nil || s.FullName() == "client" || s.Group == "sentinel" || s.Name == "role" {
			continue // Sentinel has its own ROLE command
		}
		common++
		if s.Arity != twin.Arity || s.Syntax != twin.Syntax || !slices.Equal(s.FlagNames(), twin.FlagNames()) {
			t.Errorf("%s differs between the ports", s.FullName())
		}
	}
	if common < 10 {
		t.Errorf("%d commands are common to both ports", common)
	}
}
