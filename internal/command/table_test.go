package command_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// reads, writes and local return placeholder handlers for specs that are never executed.
func reads() command.Handler {
	return command.Reads(func([][]byte) (int, error) { return 0, nil }, func(*store.Reader, int) resp.Value { return resp.OK })
}

func writes() command.Handler {
	return command.Writes(func([][]byte) (int, error) { return 0, nil }, func(*store.Tx, int) resp.Value { return resp.OK })
}

func local() command.Handler {
	return command.Locally(func(command.Conn, [][]byte) resp.Value { return resp.OK })
}

// For each kind of invalid spec, Join returns an error that names the command and the problem.
func TestJoinRejectsInvalidSpecs(t *testing.T) {
	good := func() *command.Spec { return &command.Spec{Name: "good", Arity: 2, Do: reads()} }
	with := func(change func(s *command.Spec)) []*command.Spec {
		s := good()
		change(s)
		return []*command.Spec{s}
	}
	for fault, list := range map[string][]*command.Spec{
		"duplicate name":        {good(), good()},
		"empty or too long":     with(func(s *command.Spec) { s.Name = "" }),
		"must be lowercase":     with(func(s *command.Spec) { s.Name = "Good" }),
		"missing arity":         with(func(s *command.Spec) { s.Arity = 0 }),
		"missing handler":       with(func(s *command.Spec) { s.Do = command.Handler{} }),
		"not match the route":   with(func(s *command.Spec) { s.Do.Route = command.RouteWrite }),
		"match the route":       with(func(s *command.Spec) { s.Do.Check = nil }),
		"invalid start or step": with(func(s *command.Spec) { s.Keys = []command.Keys{{Flags: command.KeyRO, First: 1}} }),
		"invalid start":         with(func(s *command.Spec) { s.Keys = []command.Keys{{Flags: command.KeyRO, First: -1, Step: 1}} }),
		"set Vary":              with(func(s *command.Spec) { s.Keys = []command.Keys{{Flags: command.KeyVariableFlags, First: 1, Step: 1}} }),
		"brackets":              with(func(s *command.Spec) { s.Syntax = "key [x" }),
		"subcommand arity":      {{Name: "box", Arity: -2, Sub: []*command.Spec{{Name: "sub", Arity: 1, Do: local()}}}},
		"box|sub: duplicate":    {{Name: "box", Arity: -2, Sub: []*command.Spec{{Name: "sub", Arity: 2, Do: local()}, {Name: "sub", Arity: 2, Do: local()}}}},
	} {
		_, err := command.Join(list)
		if err == nil || !strings.Contains(err.Error(), fault) {
			t.Errorf("want an error about %q, got %v", fault, err)
		}
	}
	if _, err := command.Join([]*command.Spec{good()}, nil); err != nil {
		t.Errorf("Join rejected a valid list: %v", err)
	}
}

// A subcommand belongs to only one container.
func TestJoinRejectsSharedSubcommand(t *testing.T) {
	sub := &command.Spec{Name: "sub", Arity: 2, Do: local()}
	_, err := command.Join([]*command.Spec{
		{Name: "a", Arity: -2, Sub: []*command.Spec{sub}},
		{Name: "b", Arity: -2, Sub: []*command.Spec{sub}},
	})
	if err == nil {
		t.Error("a subcommand of two containers is accepted")
	}
}

// containerTable returns a table with a plain container, a container that is also a command, and an
// internal operation.
func containerTable(tb testing.TB) *command.Table {
	tb.Helper()
	table, err := command.Join([]*command.Spec{
		{Name: "box", Arity: -2, Sub: []*command.Spec{
			{Name: "zeta", Arity: 3, Do: writes()},
			{Name: "alpha", Arity: -2, Do: reads()},
		}},
		{Name: "both", Arity: -1, Do: local(), Sub: []*command.Spec{{Name: "sub", Arity: 2, Do: local()}}},
		{Name: "hidden", Arity: -1, Flags: command.FlagInternal, Do: writes()},
		{Name: "plain", Arity: 2, Do: reads()},
	})
	if err != nil {
		tb.Fatal(err)
	}
	return table
}

// Lookup is case-insensitive, checks the arity, and finds only commands that clients may call.
func TestLookupFindsClientCommands(t *testing.T) {
	table := containerTable(t)
	for line, want := range map[string]string{
		"plain x":                      "plain",
		"PlAiN x":                      "plain",
		"box alpha":                    "box|alpha",
		"BOX ALPHA more":               "box|alpha",
		"box zeta x":                   "box|zeta",
		"both":                         "both",
		"both SUB":                     "both|sub",
		"plain":                        "ERR wrong number of arguments for 'plain' command",
		"plain x y":                    "ERR wrong number of arguments for 'plain' command",
		"box":                          "ERR wrong number of arguments for 'box' command",
		"box zeta":                     "ERR wrong number of arguments for 'box|zeta' command",
		"box nosuch":                   "ERR unknown subcommand 'nosuch'. Try BOX HELP.",
		"both nosuch":                  "ERR unknown subcommand 'nosuch'. Try BOTH HELP.",
		"both sub x":                   "ERR wrong number of arguments for 'both|sub' command",
		"hidden":                       "ERR unknown command 'hidden', with args beginning with: ",
		"box|alpha":                    "ERR unknown command 'box|alpha', with args beginning with: ",
		"alpha x":                      "ERR unknown command 'alpha', with args beginning with: 'x' ",
		strings.Repeat("p", 60) + " x": "ERR unknown command '" + strings.Repeat("p", 60) + "', with args beginning with: 'x' ",
	} {
		spec, err := table.Lookup(byteArgs(strings.Fields(line)))
		got := ""
		switch {
		case err != nil && (spec != nil) != strings.Contains(want, "wrong number"):
			t.Errorf("%q: spec = %v, want a spec only for an arity error", line, spec)
		case err != nil:
			got = err.Error()
			if _, ok := errors.AsType[resp.Error](err); !ok {
				t.Errorf("%q: the error is of type %T", line, err)
			}
		default:
			got = spec.FullName()
		}
		if got != want {
			t.Errorf("%q: got %q, want %q", line, got, want)
		}
	}
}

// ByName finds commands and internal operations by canonical name.
func TestByNameFindsEverythingByCanonicalName(t *testing.T) {
	table := containerTable(t)
	for _, name := range []string{"box", "box|zeta", "box|alpha", "both|sub", "hidden", "plain"} {
		if s := table.ByName(name); s == nil || s.FullName() != name {
			t.Errorf("ByName(%q) did not find the command", name)
		}
	}
	for _, name := range []string{"", "Plain", "alpha", "box|", "box|nosuch"} {
		if table.ByName(name) != nil {
			t.Errorf("ByName(%q) found a command, want nil", name)
		}
	}
}

// Iteration is sorted by name and omits internal operations.
func TestIterationIsSortedByName(t *testing.T) {
	table := containerTable(t)
	var top, all []string
	for s := range table.All() {
		top = append(top, s.FullName())
	}
	for s := range table.Each() {
		all = append(all, s.FullName())
	}
	if want := []string{"both", "box", "plain"}; !slices.Equal(top, want) || table.Len() != len(want) {
		t.Errorf("All yields %q, Len is %d", top, table.Len())
	}
	if want := []string{"both", "both|sub", "box", "box|alpha", "box|zeta", "plain"}; !slices.Equal(all, want) {
		t.Errorf("Each yields %q", all)
	}
	for s := range table.Each() {
		if s.Name == "box" {
			break // breaking early must not panic
		}
	}
}

func TestLookupDoesNotAllocate(t *testing.T) {
	table := containerTable(t)
	for _, line := range []string{"PLAIN x", "box ALPHA"} {
		args := byteArgs(strings.Fields(line))
		if n := testing.AllocsPerRun(100, func() { _, _ = table.Lookup(args) }); n != 0 {
			t.Errorf("%q allocates %v times", line, n)
		}
	}
}

// Flags implied by the route need not be declared.
func TestImpliedFlags(t *testing.T) {
	for _, c := range []struct {
		spec  command.Spec
		flags string
	}{
		{command.Spec{Do: reads()}, "readonly"},
		{command.Spec{Do: writes(), Flags: command.FlagFast}, "write fast"},
		{command.Spec{Do: local()}, ""},
		{command.Spec{}, ""},
		{command.Spec{Do: local(), Flags: command.FlagAdmin | command.FlagNoScript}, "admin noscript"},
		{command.Spec{Do: local(), Flags: command.FlagPubSub | command.FlagFast}, "pubsub fast"},
		{command.Spec{Do: writes(), Flags: command.FlagBlocking | command.FlagDenyOOM}, "write denyoom blocking"},
		{command.Spec{Do: local(), Flags: command.FlagMarkedWrite}, "write"},
		{command.Spec{Do: reads(), Flags: command.FlagMarkedWrite}, "write"},
		{
			command.Spec{Do: local(), Flags: command.FlagLoading | command.FlagStale | command.FlagNoAuth | command.FlagAllowBusy | command.FlagNoMulti},
			"loading stale no_auth no_multi allow_busy",
		},
	} {
		if got := strings.Join(c.spec.FlagNames(), " "); got != c.flags {
			t.Errorf("flags: got %q, want %q", got, c.flags)
		}
	}
}
