package respserver

import (
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

func latencyHistory(conn command.Conn, args [][]byte) resp.Value {
	samples, _ := conn.(*client).srv.cfg.Latency.History(string(args[2]))
	list := make([]resp.Value, len(samples))
	for i, s := range samples {
		list[i] = resp.Array(resp.Int(s.Second), resp.Int(s.Took.Milliseconds()))
	}
	return resp.Array(list...)
}

func latencyLatest(conn command.Conn, _ [][]byte) resp.Value {
	events := conn.(*client).srv.cfg.Latency
	var list []resp.Value
	for _, name := range events.Names() {
		if samples, worst := events.History(name); len(samples) > 0 {
			last := samples[len(samples)-1]
			list = append(list, resp.Array(resp.BulkString(name), resp.Int(last.Second), resp.Int(last.Took.Milliseconds()), resp.Int(worst.Milliseconds())))
		}
	}
	return resp.Array(list...)
}

func latencyReset(conn command.Conn, args [][]byte) resp.Value {
	names := make([]string, 0, len(args))
	for _, a := range args[2:] {
		names = append(names, string(a))
	}
	return resp.Int(int64(conn.(*client).srv.cfg.Latency.Reset(names...)))
}

func latencyGraph(conn command.Conn, args [][]byte) resp.Value {
	graph := conn.(*client).srv.cfg.Latency.Graph(string(args[2]))
	if graph == "" {
		return resp.Err(resp.NoLatencySamples.With(resp.RedactOption(args[2])))
	}
	return resp.Verbatim(graph)
}

func latencyDoctor(conn command.Conn, _ [][]byte) resp.Value {
	return resp.Verbatim(latencyReport(conn.(*client).srv.cfg.Latency))
}

// latencyHistogram returns the call count and cumulative latency histogram, in microseconds, of
// each command that has been called. The bucket bounds match those of Redis.
func latencyHistogram(conn command.Conn, args [][]byte) resp.Value {
	s := conn.(*client).srv
	var list []resp.Value
	for _, e := range s.table.selectEntries(args[2:]) {
		n := s.callStats(e)
		if n.calls == 0 {
			continue
		}
		var steps []resp.Value
		for _, step := range n.histogram.Steps() {
			steps = append(steps, resp.Int(redisBucketBound(step.Max).Microseconds()), resp.Int(step.Count))
		}
		list = append(list, resp.BulkString(e.name), resp.Map(
			resp.BulkString("calls"), resp.Int(n.calls),
			resp.BulkString("histogram_usec"), resp.Map(steps...),
		))
	}
	return resp.Map(list...)
}

// redisBucketBound converts a bucket bound to the value reported by Redis, whose histograms have
// 128 sub-buckets per power of two.
func redisBucketBound(limit time.Duration) time.Duration { return limit + limit/128 - 1 }

// selectEntries returns the named commands and their subcommands, or all commands if none is named.
func (t *table) selectEntries(names [][]byte) []*entry {
	if len(names) == 0 {
		return t.sorted
	}
	var list []*entry
	for _, name := range names {
		spec := t.ByName(string(name))
		if spec == nil {
			continue
		}
		if spec.Do.Route != 0 {
			list = append(list, t.entries[spec])
		}
		for _, sub := range spec.Sub {
			list = append(list, t.entries[sub])
		}
	}
	return list
}

func latencySpec() *command.Spec {
	sub := func(name string, arity int, do handler) *command.Spec {
		s := serverSpec(name, arity, flagsAdmin, "2.8.13", do)
		s.Tips, s.PerNode = []string{"nondeterministic_output", "request_policy:all_nodes", "response_policy:special"}, true
		return s
	}
	histogram := withDocs(sub("histogram", -2, latencyHistogram), "[command [command ...]]", "Returns the cumulative latency distribution of commands.")
	histogram.Since, histogram.Complexity = "7.0.0", "O(N) where N is the number of commands with latency information being retrieved."
	reset := withDocs(sub("reset", -2, latencyReset), "[event [event ...]]", "Resets the latency samples of the given events, or of all events.")
	reset.Tips = []string{"request_policy:all_nodes", "response_policy:all_succeeded"}
	container := &command.Spec{
		Name: "latency", Arity: -2, Group: "server", Since: "2.8.13", Complexity: dependsOnSubcommand,
		Summary: "A container for latency diagnostics commands.",
		Sub: []*command.Spec{
			withDocs(sub("doctor", 2, latencyDoctor), "", "Returns a latency analysis with advice."),
			withDocs(sub("graph", 3, latencyGraph), "event", "Returns a latency graph for an event."),
			histogram,
			withDocs(sub("history", 3, latencyHistory), "event", "Returns the latency samples of an event."),
			withDocs(sub("latest", 2, latencyLatest), "", "Returns the latest and maximum latency of each event."),
			reset,
		},
	}
	container.Sub = append(container.Sub, command.HelpSpec(container, "2.8.13"))
	return container
}
