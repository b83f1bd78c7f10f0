package respserver

import (
	"strings"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// renameMap maps lower-case aliases to real command names, and disabled names to "".
type renameMap map[string]string

func newRenameMap(renamed []config.Rename) renameMap {
	if len(renamed) == 0 {
		return nil
	}
	n := renameMap{}
	for _, r := range renamed {
		n[r.From] = ""
	}
	for _, r := range renamed { // a new name may be another command's old name
		if r.To != "" {
			n[r.To] = r.From
		}
	}
	return n
}

// lookup finds the command for args. It replaces an alias in args[0] with the real name, because
// other nodes recognize only real names.
func (s *Server) lookup(args [][]byte) (*command.Spec, error) {
	if s.renames != nil {
		switch name, renamed := s.renames[strings.ToLower(string(args[0]))]; {
		case renamed && name == "":
			return nil, resp.UnknownCommand(args)
		case renamed:
			args[0] = []byte(name)
		}
	}
	return s.table.Lookup(args)
}
