package discovery

import (
	"slices"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/respserver"
	"github.com/holdfast/holdfast/sentinelapi"
)

// While a node has no contact with a majority, its Sentinel port sends clients away, so that they ask
// another node. Clients on the same machine get answers, from a server with few commands: an operator
// may look for the fault there.

// duringOutage are the commands of that server.
var outageCommands = []string{"ping", "auth", "quit", "info", "sentinel|ckquorum"}

// outageTable has the commands of the Sentinel port. All but those of duringOutage close the connection
// without a reply, as the port did before any command.
func OutageTable(src sentinelapi.Source, settings sentinelapi.Settings) (*command.Table, error) {
	specs := slices.Concat(sentinelapi.Commands(src, settings), respserver.SentinelPortSpecs())
	for _, s := range specs {
		disable(s, s.Name)
		for _, sub := range s.Sub {
			disable(sub, s.Name+"|"+sub.Name)
		}
	}
	return command.Join(specs)
}

// closeInstead has a command close the connection, unless it is one of duringOutage or has
// subcommands.
func disable(s *command.Spec, name string) {
	if len(s.Sub) > 0 || slices.Contains(outageCommands, name) {
		return
	}
	s.Do = command.Locally(func(c command.Conn, _ [][]byte) resp.Value {
		c.CloseUnanswered()
		return resp.None
	})
}
