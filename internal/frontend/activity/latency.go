package activity

import (
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/latency"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// Conn is the connection that the server passes to this package's handlers.
type Conn interface{ Activity() *Registry }

type handler = func(Conn, [][]byte) resp.Value

// Commands returns SLOWLOG and LATENCY.
func Commands() []*command.Spec { return []*command.Spec{slowLogSpec(), latencySpec()} }

func latencyHistory(c Conn, args [][]byte) resp.Value {
	samples, _ := c.Activity().Latency.History(string(args[2]))
	return resp.ArrayOf(samples, func(s latency.Sample) resp.Value {
		return resp.Array(resp.Int(s.Second), resp.Int(s.Took.Milliseconds()))
	})
}

func latencyLatest(c Conn, _ [][]byte) resp.Value {
	events := c.Activity().Latency
	var list []resp.Value
	for _, name := range events.Names() {
		if samples, worst := events.History(name); len(samples) > 0 {
			last := samples[len(samples)-1]
			list = append(list, resp.Array(resp.BulkString(name), resp.Int(last.Second), resp.Int(last.Took.Milliseconds()), resp.Int(worst.Milliseconds())))
		}
	}
	return resp.Array(list...)
}

func latencyReset(c Conn, args [][]byte) resp.Value {
	names := make([]string, 0, len(args))
	for _, a := range args[2:] {
		names = append(names, string(a))
	}
	return resp.Int(int64(c.Activity().Latency.Reset(names...)))
}

func latencyGraph(c Conn, args [][]byte) resp.Value {
	graph := c.Activity().Latency.Graph(string(args[2]))
	if graph == "" {
		return resp.Err(resp.NoLatencySamples.With(resp.RedactOption(args[2])))
	}
	return resp.Verbatim(graph)
}

func latencyDoctor(c Conn, _ [][]byte) resp.Value {
	return resp.Verbatim(c.Activity().Latency.Report())
}

// latencyHistogram returns the call count and cumulative latency histogram, in microseconds, of
// each command that has been called. The bucket bounds match those of Redis.
func latencyHistogram(c Conn, args [][]byte) resp.Value {
	g := c.Activity()
	var list []resp.Value
	for _, e := range g.selectCommands(args[2:]) {
		n := g.callStats(e)
		if n.Calls == 0 {
			continue
		}
		var steps []resp.Value
		for _, step := range n.Histogram.Steps() {
			steps = append(steps, resp.Int(RedisBucketBound(step.Max).Microseconds()), resp.Int(step.Count))
		}
		list = append(list, resp.BulkString(e.name), resp.Map(
			resp.BulkString("calls"), resp.Int(n.Calls),
			resp.BulkString("histogram_usec"), resp.Map(steps...),
		))
	}
	return resp.Map(list...)
}

// RedisBucketBound converts a bucket bound to the value reported by Redis, whose histograms have
// 128 sub-buckets per power of two.
func RedisBucketBound(limit time.Duration) time.Duration { return limit + limit/128 - 1 }

// selectCommands returns the named commands and their subcommands, or all commands if none is
// named.
func (g *Registry) selectCommands(names [][]byte) (list []*Command) {
	if len(names) == 0 {
		return g.commands
	}
	for _, name := range names {
		spec := g.table.ByName(string(name))
		if spec == nil {
			continue
		}
		if spec.Do.Route != 0 {
			list = append(list, g.bySpec[spec])
		}
		for _, sub := range spec.Sub {
			list = append(list, g.bySpec[sub])
		}
	}
	return list
}

func latencySpec() *command.Spec {
	sub := func(name string, arity int, do handler) *command.Spec {
		s := command.LocalSpec(name, arity, command.FlagsAdmin, "2.8.13", do)
		s.Tips, s.PerNode = []string{"nondeterministic_output", "request_policy:all_nodes", "response_policy:special"}, true
		return s
	}
	histogram := sub("histogram", -2, latencyHistogram).WithDocs("[command [command ...]]", "Returns the cumulative latency distribution of commands.")
	histogram.Since, histogram.Complexity = "7.0.0", "O(N) where N is the number of commands with latency information being retrieved."
	reset := sub("reset", -2, latencyReset).WithDocs("[event [event ...]]", "Resets the latency samples of the given events, or of all events.")
	reset.Tips = []string{"request_policy:all_nodes", "response_policy:all_succeeded"}
	return command.ContainerSpec("latency", "2.8.13", "2.8.13", "A container for latency diagnostics commands.",
		sub("doctor", 2, latencyDoctor).WithDocs("", "Returns a latency analysis with advice.").Unaudited(),
		sub("graph", 3, latencyGraph).WithDocs("event", "Returns a latency graph for an event.").Unaudited(),
		histogram.Unaudited(),
		sub("history", 3, latencyHistory).WithDocs("event", "Returns the latency samples of an event.").Unaudited(),
		sub("latest", 2, latencyLatest).WithDocs("", "Returns the latest and maximum latency of each event.").Unaudited(),
		reset,
	)
}
