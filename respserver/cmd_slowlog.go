package respserver

import (
	"math"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

const defaultSlowLogCount = 10

func slowLogGet(conn command.Conn, args [][]byte) resp.Value {
	limit := int64(defaultSlowLogCount)
	if len(args) > 3 {
		return resp.Err(resp.SubcommandArity("slowlog", args[1]))
	}
	if len(args) == 3 {
		var err error
		if limit, err = resp.ParseInt(args[2]); err != nil || limit < -1 {
			return resp.Err(resp.ErrSlowLogCount)
		}
		if limit == -1 {
			limit = math.MaxInt
		}
	}
	entries, _ := conn.(*client).srv.diag.slow.latest(int(limit))
	list := make([]resp.Value, len(entries))
	for i, e := range entries {
		list[i] = resp.Array(resp.Int(e.id), resp.Int(e.second), resp.Int(e.elapsed.Microseconds()), resp.Array(bulks(e.args)...),
			resp.BulkString(e.client), resp.BulkString(e.name))
	}
	return resp.Array(list...)
}

func slowLogLen(conn command.Conn, _ [][]byte) resp.Value {
	_, n := conn.(*client).srv.diag.slow.latest(0)
	return resp.Int(int64(n))
}

func slowLogReset(conn command.Conn, _ [][]byte) resp.Value {
	conn.(*client).srv.diag.slow.trim(0)
	return resp.OK
}

func slowLogSpec() *command.Spec {
	const everywhere = "request_policy:all_nodes"
	sub := func(name string, arity int, do handler, tips ...string) *command.Spec {
		s := serverSpec(name, arity, command.FlagAdmin|flagsAnytime, "2.2.12", do)
		s.Tips, s.PerNode = append([]string{everywhere}, tips...), true
		return s
	}
	get := withDocs(sub("get", -2, slowLogGet, "nondeterministic_output"), "[count]", "Returns recent slow log entries, each with a time breakdown.")
	get.Complexity = "O(N) where N is the number of entries returned"
	reset := withDocs(sub("reset", 2, slowLogReset, "response_policy:all_succeeded"), "", "Clears the slow log.")
	reset.Complexity = "O(N) where N is the number of entries in the slowlog"
	container := &command.Spec{
		Name: "slowlog", Arity: -2, Group: "server", Since: "2.2.12", Complexity: dependsOnSubcommand,
		Summary: "A container for slow log commands.",
		Sub: []*command.Spec{
			get,
			withDocs(sub("len", 2, slowLogLen, "response_policy:agg_sum", "nondeterministic_output"), "", "Returns the number of entries in the slow log."),
			reset,
		},
	}
	container.Sub = append(container.Sub, command.HelpSpec(container, "6.2.0"))
	return container
}
