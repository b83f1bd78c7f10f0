//go:build linux

package main

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/integration/bench/page"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// server is a single process whose memory is measured: a Holdfast cluster of one node, or a Redis
// server without persistence or replicas. Its methods call Fatal on failure.
type server struct {
	h     *host
	label string
	addr  string
	pid   int
	node  *testkit.Node // nil for Redis
	admin *testkit.Client
}

// startServer starts the named system as a single process. It passes args to Holdfast only.
func startServer(h *host, name string, o sectionOptions, args ...string) *server {
	s := &server{h: h, label: label(name)}
	if name == holdfast {
		s.node = testkit.StartCluster(h, testkit.ClusterOptions{Size: 1, Path: o.path, Args: args}).Nodes[0]
		s.addr, s.pid = s.node.Addr(), s.node.Pid()
	} else {
		r := testkit.StartRedisBinary(h, redisOf(name).Path)
		s.addr, s.pid = r.Addr(), r.Pid()
	}
	s.admin = testkit.MustDial(h, s.addr)
	return s
}

// resident returns the server's resident set size in bytes.
func (s *server) resident() int64 {
	n, err := testkit.ResidentBytes(s.pid)
	if err != nil {
		s.h.Fatal(err)
	}
	return n
}

// write executes command(i) for every i below n, in pipelines of the given depth on several
// connections. It skips nil commands.
func (s *server) write(n, pipeline int, command func(i int) []string) {
	const clients = 8
	errs := make([]error, clients)
	var wg sync.WaitGroup
	for id := range clients {
		client := testkit.MustDial(s.h, s.addr)
		wg.Go(func() {
			defer client.Close()
			var batch [][]string
			for i := id; i < n && errs[id] == nil; i += clients {
				if cmd := command(i); cmd != nil {
					batch = append(batch, cmd)
				}
				if len(batch) == pipeline || i+clients >= n {
					errs[id] = send(client, batch)
					batch = batch[:0]
				}
			}
		})
	}
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		s.h.Fatalf("%s: %v", s.label, err)
	}
}

func sessionKey(i int) string { return fmt.Sprintf("sess:%032x", i) }

func setSession(i int, value string) []string {
	return []string{"SET", sessionKey(i), value, "EX", "1800"}
}

// dataset is a set of sessions whose memory usage is measured.
type dataset struct {
	name       string
	keys, size int
	passes     int // how often each key is written
	pipeline   int
	command    func(i int, value string) []string
	collect    bool // also measure Holdfast's latency during a garbage collection
}

func datasets() []dataset {
	hash := func(i int, value string) []string { return hashCommand(sessionKey(i), value) }
	return []dataset{
		{name: "sessions of 512 B, rewritten", keys: 1_000_000, size: 512, passes: 2, pipeline: 16, command: setSession},
		{name: "hashes of 6 × 85 B", keys: 1_000_000, size: 512, passes: 1, pipeline: 16, command: hash},
		{name: "sessions of 100 B", keys: 10_000_000, size: 100, passes: 1, pipeline: 128, command: setSession, collect: true},
	}
}

// measureMemory loads each dataset into a new server of each kind, and reads the server's resident
// memory immediately after the last write.
func measureMemory(o sectionOptions) (r page.Results, err error) {
	for _, d := range datasets() {
		d.keys = o.scaled(d.keys)
		for _, name := range comparedNames() {
			err := withHost(o.progress, func(h *host) (err error) {
				s := startServer(h, name, o, "--dir", testkit.MemoryDir(h))
				r.Memory = append(r.Memory, d.measure(s))
				if d.collect && s.node != nil {
					r.Collection, err = measureCollection(s, d.keys, o)
				}
				return err
			})
			if err != nil {
				return r, fmt.Errorf("%s, %s: %w", name, d.name, err)
			}
		}
	}
	return r, nil
}

func (d dataset) measure(s *server) page.Memory {
	for pass := range d.passes {
		value := strings.Repeat(strconv.Itoa(pass), d.size)
		s.write(d.keys, d.pipeline, func(i int) []string { return d.command(i, value) })
	}
	m := page.Memory{System: s.label, Dataset: d.name, Keys: d.keys, Resident: s.resident(), Peak: harness.PeakRSS(s.h, s.pid)}
	s.h.Logf("%-24s %d %s: %d MiB", s.label, d.keys, d.name, m.Resident>>20)
	return m
}

// measureCollection measures the latency of GET on a node that holds the given number of sessions,
// before a garbage collection and for as long as the collection runs. MEMORY PURGE starts the
// collection and replies when it has finished.
func measureCollection(s *server, keys int, o sectionOptions) (*page.Collection, error) {
	const rate, collections = 10_000, "go_gc_duration_seconds_count"
	get := op{build: func(b []byte, _, _ string) []byte {
		return buildGet(b, sessionKey(rand.IntN(keys)), "") //nolint:gosec // not security-sensitive
	}}
	l, err := newLoad(s.addr, nil, get, cell{connections: poolSize, pipeline: 1}, o.load(nil))
	if err != nil {
		return nil, err
	}
	defer l.close()
	s.waitQuiet()
	c := &page.Collection{Keys: keys}
	if c.Before, err = l.offerFor(rate, time.Second); err != nil {
		return nil, err
	}
	before, err := harness.Metric(s.h, s.node, collections)
	if err != nil {
		return nil, err
	}
	var finished atomic.Bool
	purged := make(chan error, 1)
	go func() {
		purged <- send(s.admin, [][]string{{"MEMORY", "PURGE"}})
		finished.Store(true)
	}()
	c.During, err = l.offer(rate, func(time.Duration) bool { return !finished.Load() })
	if err := errors.Join(err, <-purged); err != nil {
		return nil, err
	}
	after, err := harness.Metric(s.h, s.node, collections)
	return c, errors.Join(err, testkit.Check(after > before, "MEMORY PURGE did not run a garbage collection"))
}

// waitQuiet waits until the server has finished its background work, such as a snapshot, so that
// the work does not count toward the next measurement.
func (s *server) waitQuiet() {
	const interval, busy = 200 * time.Millisecond, 0.2 // fraction of a CPU
	testkit.Eventually(s.h, 2*time.Minute, s.label+" is idle", func() error {
		before, err := testkit.CPUSeconds(s.pid)
		if err != nil {
			return err
		}
		testkit.Pause(s.h.Context(), interval)
		after, err := testkit.CPUSeconds(s.pid)
		return errors.Join(err, testkit.Check(after-before < busy*interval.Seconds(), "still busy"))
	})
}

// measureConnections measures how much resident memory an idle connection adds, depending on the
// depth of the pipeline that it last sent.
func measureConnections(o sectionOptions) (r page.Results, err error) {
	for _, pipeline := range []int{1, 16} {
		err := withHost(o.progress, func(h *host) error {
			r.Connections = append(r.Connections, idleConnections(h, pipeline, o)...)
			return nil
		})
		if err != nil {
			return r, err
		}
	}
	return r, nil
}

// idleConnections opens many connections to each kind of server, uses each one for a pipeline of
// SETs and a pipeline of GETs, and leaves them idle for o.duration. It compares each server with a
// second one that received the same commands on a single connection, so that memory that depends on
// the number of commands, such as the log cache, does not count.
func idleConnections(h *host, pipeline int, o sectionOptions) (rows []page.Connections) {
	count := o.scaled(3000)
	var sets, gets [][]string
	for i := range pipeline {
		sets, gets = append(sets, setSession(i, strings.Repeat("v", 512))), append(gets, []string{"GET", sessionKey(i)})
	}
	use := func(c *testkit.Client) {
		if err := errors.Join(send(c, sets), send(c, gets)); err != nil {
			h.Fatal(err)
		}
	}
	var pairs [][2]*server
	for _, name := range comparedNames() {
		many, one := startServer(h, name, o, "--dir", testkit.MemoryDir(h)), startServer(h, name, o, "--dir", testkit.MemoryDir(h))
		for range count {
			use(testkit.MustDial(h, many.addr))
			use(one.admin)
		}
		pairs = append(pairs, [2]*server{many, one})
	}
	testkit.Pause(h.Context(), o.duration)
	for _, pair := range pairs {
		each := func() int64 { return (pair[0].resident() - pair[1].resident()) / int64(count) }
		row := page.Connections{System: pair[0].label, Pipeline: pipeline, Count: count, Each: each()}
		for _, s := range pair {
			s.admin.MustDo(h, "MEMORY", "PURGE")
		}
		row.Purged = each()
		rows = append(rows, row)
	}
	return rows
}
