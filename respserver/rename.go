package respserver

import (
	"strings"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// names are the names that clients use for renamed commands, in lower case, with the real ones. A
// name that no longer means anything has "".
type names map[string]string

// newNames returns nil if no command is renamed.
func newNames(renamed []config.Rename) names {
	if len(renamed) == 0 {
		return nil
	}
	n := names{}
	for _, r := range renamed {
		n[r.From] = ""
	}
	for _, r := range renamed { // a new name may be the old one of another command
		if r.To != "" {
			n[r.To] = r.From
		}
	}
	return n
}

// lookup finds the command that args call, and gives it its real name: other nodes know that one
// only.
func (s *Server) lookup(args [][]byte) (*command.Spec, error) {
	if s.names != nil {
		switch name, renamed := s.names[strings.ToLower(string(args[0]))]; {
		case renamed && name == "":
			return nil, resp.UnknownCommand(args)
		case renamed:
			args[0] = []byte(name)
		}
	}
	return s.table.Lookup(args)
}
