package respserver

import (
	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// importSpec is IMPORT: commands that take over the data of a Redis.
func importSpec() *command.Spec {
	list := &command.Spec{
		Name: "import", Arity: -2, Group: "server", Since: "1.0.0", Complexity: dependsOnSubcommand,
		Summary: "Holds the commands that take over the data of a running Redis.", Newer: true,
		Sub: []*command.Spec{
			stateSpec("start", -3, "<host:port [BYSCAN] | SENTINEL host:port name [BYSCAN] | CLUSTER host:port>",
				"Follows a Redis, if all of its data can be taken.",
				withImporter(func(c *client, i Importer, args [][]byte) resp.Value {
					from, ok := importSource(args[2:])
					if !ok {
						return resp.Err(resp.ErrSyntax)
					}
					remark, err := i.Start(c.life.ctx, from)
					return remarked(c, remark, err)
				})),
			stateSpec("status", 2, "", "Returns how far the import is.",
				withImporter(func(c *client, i Importer, _ [][]byte) resp.Value {
					return pairs(i.Status(c.life.ctx))
				})),
			stateSpec("cutover", -2, "[STOPPED | ACCEPTLOSS]", "Takes the writes in place of the Redis.",
				withImporter(func(c *client, i Importer, args [][]byte) resp.Value {
					var say Cutover
					switch {
					case len(args) == 2:
					case len(args) == 3 && word(args[2], "STOPPED"):
						say.Stopped = true
					case len(args) == 3 && word(args[2], "ACCEPTLOSS"):
						say.AcceptLoss = true
					default:
						return resp.Err(resp.ErrSyntax)
					}
					return outcome(c.life.ctx, c, i.Cutover(c.life.ctx, say))
				})),
			stateSpec("abort", 2, "", "Ends the import and removes the keys. The Redis goes on.",
				withImporter(func(c *client, i Importer, _ [][]byte) resp.Value {
					remark, err := i.Abort(c.life.ctx)
					return remarked(c, remark, err)
				})),
		},
	}
	help := command.HelpSpec(list, "1.0.0")
	help.Newer = true
	list.Sub = append(list.Sub, help)
	return list
}

// importSource reads the arguments of IMPORT START.
func importSource(args [][]byte) (from ImportSource, ok bool) {
	if last := len(args) - 1; last > 0 && word(args[last], "BYSCAN") {
		from.Scan, args = true, args[:last]
	}
	switch {
	case len(args) == 1:
		from.Addr = string(args[0])
	case len(args) == 3 && word(args[0], "SENTINEL"):
		from.Addr, from.Name = string(args[1]), string(args[2])
	case len(args) == 2 && word(args[0], "CLUSTER"):
		from.Addr, from.Cluster = string(args[1]), true
	default:
		return from, false
	}
	return from, true
}

// pairs are names with what they say, as a status shows them.
func pairs(list []Pair) resp.Value {
	words := make([]resp.Value, 0, 2*len(list))
	for _, p := range list {
		words = append(words, resp.BulkString(p.Name), resp.BulkString(p.Value))
	}
	return resp.Map(words...)
}

func withImporter(run func(c *client, i Importer, args [][]byte) resp.Value) body {
	return func(conn command.Conn, args [][]byte) resp.Value {
		c := conn.(*client)
		if c.srv.cfg.Import == nil {
			return resp.Err(resp.ErrInternal)
		}
		return run(c, c.srv.cfg.Import, args)
	}
}

// remarked is outcome with a remark behind OK.
func remarked(c *client, remark string, err error) resp.Value {
	if err == nil && remark != "" {
		return resp.Simple("OK, but " + remark)
	}
	return outcome(c.life.ctx, c, err)
}
