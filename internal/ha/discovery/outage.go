package discovery

import (
	"slices"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/respserver"
	"github.com/holdfast/holdfast/sentinelapi"
)

// While a node has no quorum, its Sentinel port disconnects clients so that they try another node.
// Local clients are passed to a restricted server instead, so that an operator can diagnose the
// fault.

var outageCommands = []string{"ping", "auth", "quit", "info", "sentinel|ckquorum"}

// OutageTable returns the restricted server's command table. Any Sentinel command that is not in
// outageCommands closes the connection without a reply.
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

func disable(s *command.Spec, name string) {
	if len(s.Sub) > 0 || slices.Contains(outageCommands, name) {
		return
	}
	s.Audit.Never = true // nothing is executed
	s.Do = command.Locally(func(c command.Conn, _ [][]byte) resp.Value {
		c.CloseUnanswered()
		return resp.None
	})
}
