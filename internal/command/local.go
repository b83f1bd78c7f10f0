package command

import (
	"slices"

	"github.com/holdfast/holdfast/internal/redis/resp"
)

// Common flag combinations of local commands.
const (
	FlagsAnytime = FlagLoading | FlagStale // allowed regardless of the state of the node's data
	FlagsAdmin   = FlagAdmin | FlagNoScript | FlagsAnytime
)

// LocalSpec returns the spec of an O(1) RouteLocal command in the group "server". The handler sees
// the connection as a C, which the server's Conn must therefore be or implement.
func LocalSpec[C any](name string, arity int, flags Flags, since string, do func(C, [][]byte) resp.Value) *Spec {
	return &Spec{
		Name: name, Arity: arity, Flags: flags, Since: since, Group: "server", Complexity: "O(1)",
		Do: Locally(func(c Conn, args [][]byte) resp.Value { return do(c.(C), args) }),
	}
}

// ContainerSpec returns the spec of a command that consists of the given subcommands and a HELP
// subcommand, which Redis introduced in helpSince. It belongs to the group of its first subcommand.
func ContainerSpec(name, since, helpSince, summary string, sub ...*Spec) *Spec {
	s := &Spec{Name: name, Arity: -2, Group: sub[0].Group, Since: since, Complexity: "Depends on subcommand.", Summary: summary}
	s.Sub = append(slices.Clip(sub), HelpSpec(s, helpSince))
	return s
}

// WithDocs sets the syntax and summary of s, and returns s.
func (s *Spec) WithDocs(syntax, summary string) *Spec {
	s.Syntax, s.Summary = syntax, summary
	return s
}
