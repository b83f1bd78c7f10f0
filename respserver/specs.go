package respserver

import (
	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// handler implements a local command.
type handler = func(command.Conn, [][]byte) resp.Value

const (
	flagsAnytime = command.FlagLoading | command.FlagStale
	flagsAdmin   = command.FlagAdmin | command.FlagNoScript | flagsAnytime
)

const dependsOnSubcommand = "Depends on subcommand." // complexity of container commands

func serverSpec(name string, arity int, flags command.Flags, since string, do handler) *command.Spec {
	return &command.Spec{
		Name: name, Arity: arity, Flags: flags, Since: since, Group: "server", Complexity: "O(1)", Do: command.Locally(do),
	}
}

func connectionSpec(name string, arity int, flags command.Flags, since string, do handler) *command.Spec {
	s := serverSpec(name, arity, flags, since, do)
	s.Group = "connection"
	return s
}

func withDocs(s *command.Spec, syntax, summary string) *command.Spec {
	s.Syntax, s.Summary = syntax, summary
	return s
}
