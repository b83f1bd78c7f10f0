package command

import (
	"strings"

	"github.com/holdfast/holdfast/internal/redis/glob"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// TableSpecs returns COMMAND and its subcommands. These specs are part of the table and must be
// created before it, so the table is passed as a function.
func TableSpecs(table func() *Table) []*Spec {
	sub := func(s Spec, run func(args [][]byte) resp.Value) *Spec {
		s.Flags |= FlagLoading | FlagStale
		s.Group = "server"
		s.Do = Locally(func(_ Conn, args [][]byte) resp.Value { return run(args) })
		return &s
	}
	perCommand := []string{"nondeterministic_output_order"}
	root := sub(Spec{
		Name: "command", Arity: -1, Tips: perCommand, Since: "2.8.13", Complexity: "O(N) in the number of commands",
		Summary: "Returns the arity, flags and key positions of every command.",
	}, func([][]byte) resp.Value { return table().info(nil) })
	root.Sub = []*Spec{
		sub(Spec{
			Name: "count", Arity: 2, Since: "2.8.13", Complexity: "O(1)", Summary: "Returns the number of supported commands.",
		}, func([][]byte) resp.Value { return resp.Int(int64(table().Len())) }),
		sub(Spec{
			Name: "docs", Arity: -2, Tips: perCommand, Since: "7.0.0", Complexity: "O(N) in the number of commands specified",
			Summary: "Returns the documentation of the specified commands, or of all commands.", Syntax: "[command-name ...]",
		}, func(args [][]byte) resp.Value { return table().docs(args[2:]) }),
		sub(Spec{
			Name: "getkeys", Arity: -4, Since: "2.8.13", Complexity: "O(N) in the number of command arguments",
			Summary: "Lists the keys that a given command would access.", Syntax: "command [arg ...]",
		}, func(args [][]byte) resp.Value { return table().keys(args[2:], false) }),
		sub(Spec{
			Name: "getkeysandflags", Arity: -4, Since: "7.0.0", Complexity: "O(N) in the number of command arguments",
			Summary: "Lists the keys that a given command would access, with their access flags.", Syntax: "command [arg ...]",
		}, func(args [][]byte) resp.Value { return table().keys(args[2:], true) }),
		sub(Spec{
			Name: "help", Arity: 2, Since: "5.0.0", Complexity: "O(1)", Summary: "Lists the subcommands.",
		}, func([][]byte) resp.Value { return Help(root) }),
		sub(Spec{
			Name: "info", Arity: -2, Tips: perCommand, Since: "2.8.13", Complexity: "O(N) in the number of commands specified",
			Summary: "Returns the arity, flags and key positions of the specified commands.", Syntax: "[command-name ...]",
		}, func(args [][]byte) resp.Value { return table().info(args[2:]) }),
		sub(Spec{
			Name: "list", Arity: -2, Tips: perCommand, Since: "7.0.0", Complexity: "O(N) in the number of commands",
			Summary: "Lists command names, optionally filtered.", Syntax: "[FILTERBY <MODULE module-name | ACLCAT category | PATTERN pattern>]",
		}, func(args [][]byte) resp.Value { return listReply(table(), args[2:]) }),
	}
	return []*Spec{root}
}

func listReply(t *Table, options [][]byte) resp.Value {
	if len(options) == 0 {
		return t.list(func(*Spec) bool { return true })
	}
	if len(options) != 3 || !is(options[0], "filterby") {
		return resp.Err(resp.ErrSyntax)
	}
	// Limit pattern matching to a few milliseconds, because the Sentinel port is often open to
	// anyone.
	const commandListWork = 1 << 20
	switch kind, arg := options[1], options[2]; {
	case is(kind, "aclcat"):
		category := string(arg)
		return t.list(func(s *Spec) bool { return s.acl.In(category) })
	case is(kind, "pattern"):
		left := glob.Work(commandListWork)
		if list := t.list(func(s *Spec) bool { return glob.MatchFoldWithin(&left, arg, s.FullName()) }); left > 0 {
			return list
		}
		return resp.Err(resp.ErrPattern)
	case is(kind, "module"):
		return resp.Array() // modules are not supported
	}
	return resp.Err(resp.ErrSyntax)
}

// Help returns the reply to a container command's HELP subcommand. As in Redis, the reply is a
// heading followed by each subcommand's syntax and summary.
func Help(container *Spec) resp.Value {
	lines := []resp.Value{resp.Simple(strings.ToUpper(container.Name) + " <subcommand> [<arg> [value] [opt] ...]. Subcommands are:")}
	if container.Do.Route != 0 {
		lines = append(lines, resp.Simple("(no subcommand)"), resp.Simple("    "+container.Summary))
	}
	for _, sub := range container.Sub {
		if sub.Has(FlagInternal) {
			continue
		}
		lines = append(lines, resp.Simple(strings.TrimSpace(strings.ToUpper(sub.Name)+" "+sub.Syntax)), resp.Simple("    "+sub.Summary))
	}
	return resp.Array(lines...)
}
