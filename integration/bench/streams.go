//go:build linux

package main

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/holdfast/holdfast/integration/bench/page"
	"github.com/holdfast/holdfast/internal/testkit"
)

// The parameters of the stream workloads.
const (
	shortStream = 1000 // entries; more than the connections have in flight
	longStream  = 1_000_000
	entryBytes  = 100
	streamGroup = "workers"
)

// stream is a stream that the workloads trim to a constant number of entries.
type stream struct{ entries int }

func (s stream) key() string { return "stream:" + strconv.Itoa(s.entries) }

// fill creates the stream, and a group that has read half of it.
func (s stream) fill(client *testkit.Client, value string) error {
	const batchSize = 1000
	for first := 0; first < s.entries; first += batchSize {
		var batch [][]string
		for i := first; i < min(first+batchSize, s.entries); i++ {
			batch = append(batch, []string{"XADD", s.key(), strconv.Itoa(1 + i), "data", value})
		}
		if err := send(client, batch); err != nil {
			return err
		}
	}
	return send(client, [][]string{{"XGROUP", "CREATE", s.key(), streamGroup, strconv.Itoa(s.entries / 2)}})
}

// ops returns the stream's workloads. The first one keeps the group in the middle of the stream,
// and the second one leaves the group behind, so they must be measured in this order.
func (s stream) ops() []op {
	key, limit := s.key(), strconv.Itoa(s.entries)
	add := func(b []byte, _, value string) []byte {
		return testkit.AppendCommand(b, "XADD", key, "MAXLEN", "~", limit, "*", "data", value)
	}
	read := testkit.AppendCommand(nil, "XREADGROUP", "GROUP", streamGroup, "worker", "COUNT", "1", "STREAMS", key, ">")
	return []op{
		{
			name:  page.StreamWorkload("XADD + XREADGROUP + XACK", s.entries),
			build: func(b []byte, _, value string) []byte { return append(add(b, "", value), read...) },
			acknowledge: func(b []byte, id string) []byte {
				return testkit.AppendCommand(b, "XACK", key, streamGroup, id)
			},
		},
		{name: page.StreamWorkload("XADD", s.entries), build: add},
	}
}

// consume makes l repeat the two commands of o.build, of which the second returns an entry, and
// acknowledge each entry in the connection's next pipeline. The three commands count as one.
func (l *load) consume(o op, pipeline int, value string) {
	commands := o.build(nil, "", value)
	l.replies = 3 * pipeline
	l.fresh = func(c *conn) []byte {
		b, ids := c.batch[:0], strings.Fields(string(c.parser.ids))
		c.parser.entries, c.parser.ids = true, c.parser.ids[:0]
		for i := range pipeline {
			id := "0-1" // for the first pipeline, which has nothing to acknowledge
			if len(ids) > 0 {
				id = ids[i]
			}
			b = append(o.acknowledge(b, id), commands...)
		}
		return b
	}
}

// measureStreams measures the stream workloads on a short and a long stream, with SET for
// comparison, and then the memory of a long stream.
func measureStreams(o sectionOptions) (r page.Results, err error) {
	short, long := stream{shortStream}, stream{max(o.scaled(longStream), 2*shortStream)}
	names := []string{"SET"}
	for i, workload := range short.ops() {
		names = append(names, workload.name, long.ops()[i].name)
	}
	opts := o.load(cells(names, []int{poolSize}, []int{1, 16}))
	opts.systems, opts.size, opts.streams = comparedNames(), entryBytes, []stream{short, long}
	if r.Streams, err = throughputRows(opts, o.progress); err != nil {
		return r, err
	}
	d := dataset{
		name: fmt.Sprintf("entries of %d B", entryBytes), keys: long.entries, size: entryBytes, passes: 1, pipeline: 128,
		command: func(_ int, value string) []string { return []string{"XADD", long.key(), "*", "data", value} },
	}
	for _, name := range opts.systems {
		err := withHost(o.progress, func(h *host) error {
			r.StreamMemory = append(r.StreamMemory, d.measure(startServer(h, name, o, "--dir", testkit.MemoryDir(h))))
			return nil
		})
		if err != nil {
			return r, fmt.Errorf("%s, %s: %w", name, d.name, err)
		}
	}
	return r, nil
}
