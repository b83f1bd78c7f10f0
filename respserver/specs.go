package respserver

import (
	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// body is what a Local command runs.
type body = func(command.Conn, [][]byte) resp.Value

// Frequent sets of flags.
const (
	flagsAnytime = command.FlagLoading | command.FlagStale
	flagsAdmin   = command.FlagAdmin | command.FlagNoScript | flagsAnytime
)

const dependsOnSubcommand = "Depends on subcommand." // the complexity of a container

// serverSpec is the frame of a command of group server.
func serverSpec(name string, arity int, flags command.Flags, since string, do body) *command.Spec {
	return &command.Spec{
		Name: name, Arity: arity, Flags: flags, Since: since, Group: "server", Complexity: "O(1)", Do: command.Locally(do),
	}
}

// connectionSpec is the frame of a command about the connection it comes from.
func connectionSpec(name string, arity int, flags command.Flags, since string, do body) *command.Spec {
	s := serverSpec(name, arity, flags, since, do)
	s.Group = "connection"
	return s
}

// documented adds what documents say to a spec.
func documented(s *command.Spec, syntax, summary string) *command.Spec {
	s.Syntax, s.Summary = syntax, summary
	return s
}
