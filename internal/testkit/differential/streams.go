package differential

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

// Origin describes how one server of a Pair obtained the other's data, which determines how closely
// their streams must agree.
type Origin int

// Origins.
const (
	// Executed means that both servers executed the same commands, at different times.
	Executed Origin = iota
	// Copied means that the data was transferred. Delivery times and counters must agree.
	Copied
	// Propagated means that Holdfast executed the commands that Redis logs and replicates. These
	// omit some consumers without pending entries, and Redis does not derive entries-read from
	// them as Holdfast does.
	Propagated
)

// StreamQuery returns the command whose reply DescribeStream takes.
func StreamQuery(key string) []string { return []string{"XINFO", "STREAM", key, "FULL", "COUNT", "0"} }

// DescribeStream returns what a transfer preserves of a stream, with the delivery times listed
// separately. Consumer timestamps are omitted, because they are not replicated.
func DescribeStream(info testkit.Reply, origin Origin) (text string, times []int64) {
	var b strings.Builder
	stream := info.Map()
	for _, name := range []string{"length", "last-generated-id", "max-deleted-entry-id", "entries-added", "entries"} {
		fmt.Fprintln(&b, name, stream[name])
	}
	for _, g := range stream["groups"].Elems {
		group := g.Map()
		fmt.Fprintln(&b, "group", group["name"], group["last-delivered-id"])
		if origin != Propagated {
			fmt.Fprintln(&b, "entries-read", group["entries-read"].String())
		}
		for _, p := range group["pending"].Elems {
			fmt.Fprintln(&b, "pending", p.Elems[0], p.Elems[1], p.Elems[3])
			times = append(times, p.Elems[2].Int())
		}
		for _, c := range group["consumers"].Elems {
			if consumer := c.Map(); origin != Propagated || consumer["pel-count"].Int() > 0 {
				fmt.Fprintln(&b, "consumer", consumer["name"], consumer["pel-count"])
			}
		}
	}
	return b.String(), times
}

// DiffStreams compares the streams among the given keys. It describes the first difference, or
// returns "" if there is none.
func (p Pair) DiffStreams(t testing.TB, keys ...string) string {
	t.Helper()
	if p.Origin == Executed {
		return ""
	}
	return p.diffStreams(t, keys, keys)
}

// diffStreams compares each key on Holdfast with the corresponding key on Redis.
func (p Pair) diffStreams(t testing.TB, onHoldfast, onRedis []string) string {
	t.Helper()
	// Redis replaces a delivery time that is ahead of its clock, as cluster time can be.
	const toleranceMillis = 20
	var toHoldfast, toRedis [][]string
	for i := range onHoldfast {
		toHoldfast, toRedis = append(toHoldfast, StreamQuery(onHoldfast[i])), append(toRedis, StreamQuery(onRedis[i]))
	}
	holdfast, redis := p.DoEach(t, toHoldfast, toRedis)
	for i, key := range onHoldfast {
		if holdfast[i].Err() != nil && redis[i].Err() != nil { // another type
			continue
		}
		got, gotTimes := DescribeStream(holdfast[i], p.Origin)
		want, wantTimes := DescribeStream(redis[i], p.Origin)
		if got != want || !slices.EqualFunc(gotTimes, wantTimes, func(a, b int64) bool { return max(a-b, b-a) <= toleranceMillis }) {
			return fmt.Sprintf("stream %q:\nHoldfast has %s%v\nRedis has %s%v", key, got, gotTimes, want, wantTimes)
		}
	}
	return ""
}
