package command

import (
	"strings"

	"github.com/holdfast/holdfast/internal/redis/resp"
)

// Help returns the reply to the HELP subcommand of a container command. As in Redis, it has a
// heading followed by the syntax and summary of each subcommand.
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
