//go:build linux

package main

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/holdfast/holdfast/integration/bench/page"
	"github.com/holdfast/holdfast/internal/testkit"
)

// server is a single process: a Holdfast cluster of one node, or a Redis server without persistence
// or replicas. Its methods call Fatal on failure.
type server struct {
	h        *host
	holdfast bool
	addr     string
	pid      int
	admin    *testkit.Client
}

// startServer starts holdfast or redis as a single process.
func startServer(h *host, name string, o options) *server {
	s := &server{h: h, holdfast: name == holdfast}
	if s.holdfast {
		args := append([]string{"--dir", testkit.MemoryDir(h)}, o.args...)
		n := testkit.StartCluster(h, testkit.ClusterOptions{Size: 1, Path: o.binary, Args: args}).Nodes[0]
		s.addr, s.pid = n.Addr(), n.Pid()
	} else {
		r := testkit.StartRedisBinary(h, baseline().Path)
		s.addr, s.pid = r.Addr(), r.Pid()
	}
	s.admin = testkit.MustDial(h, s.addr)
	return s
}

// waitQuiet waits until the server has finished its background work, such as a snapshot, so that
// the work does not count toward the next measurement.
func (s *server) waitQuiet() {
	const interval, busy = 200 * time.Millisecond, 0.2 // fraction of a CPU
	testkit.Eventually(s.h, 2*time.Minute, "the server is idle", func() error {
		before := cpuSeconds(s.h, s.pid)
		testkit.Pause(s.h.Context(), interval)
		return testkit.Check(cpuSeconds(s.h, s.pid)-before < busy*interval.Seconds(), "still busy")
	})
}

// The parameters of the memory benchmark.
const (
	datasetBytes = 500 << 20
	keyOverhead  = 120 // approximate bytes per key, which count toward datasetBytes
	hashFields   = 6
	idleTime     = 3 * time.Second
)

// dataset is a number of values whose sizes are spread evenly from 2/3 to 4/3 of a mean. That is a
// factor of two, so the result does not depend on where the size classes of an allocator fall.
type dataset struct {
	command     string
	count, size int
}

// measureMemory loads each dataset into a new server of each kind.
func measureMemory(o options) (r page.Results, err error) {
	idle := time.Duration(min(o.scale, 1) * float64(idleTime))
	types := map[string]string{"SET": "strings", "HSET": "hashes", "XADD": "stream entries"}
	for _, size := range []int{100, 250, 1000, 2500, 5000, 10_000, 20_000, 50_000, 100_000} {
		for _, command := range []string{"SET", "HSET", "XADD"} {
			if !o.selected("commands", command) || command == "XADD" && size != 100 && size != 1000 {
				continue
			}
			d := dataset{command, max(1, o.scaled(datasetBytes)/(size+keyOverhead)), size}
			m := page.Memory{Type: types[command], Size: size, Count: d.count}
			err := errors.Join(
				withHost(o.progress, func(h *host) { m.Holdfast = d.measure(startServer(h, holdfast, o), idle) }),
				withHost(o.progress, func(h *host) { m.Redis = d.measure(startServer(h, redis, o), idle) }),
			)
			if err != nil {
				return r, fmt.Errorf("%s of %d bytes: %w", m.Type, size, err)
			}
			fmt.Fprintf(o.progress, "%8d %-14s of %6d bytes: %d MiB, Redis %d MiB\n", d.count, m.Type, size, m.Holdfast.Busy>>20, m.Redis.Busy>>20)
			r.Memory = append(r.Memory, m)
		}
	}
	return r, nil
}

// measure writes every value twice, each time with a random size. It returns the server's resident
// memory immediately after the last write, and after it has been idle for the given time.
func (d dataset) measure(s *server, idle time.Duration) page.Resident {
	const clients, passes = 8, 2
	pipeline, filler := min(128, 1+256<<10/d.size), strings.Repeat("v", 2*d.size)
	errs := make([]error, clients)
	var wg sync.WaitGroup
	for id := range clients {
		client, random := testkit.MustDial(s.h, s.addr), rand.New(rand.NewPCG(1, uint64(id))) //nolint:gosec // must be reproducible
		wg.Go(func() {
			var batch [][]string
			for i := id; i < passes*d.count && errs[id] == nil; i += clients {
				batch = append(batch, d.write(i%d.count, filler[:d.size*2/3+random.IntN(d.size*2/3)]))
				if len(batch) == pipeline || i+clients >= passes*d.count {
					errs[id], batch = send(client, batch), batch[:0]
				}
			}
		})
	}
	wg.Wait()
	busy, err := testkit.ResidentBytes(s.pid)
	s.h.must(errors.Join(append(errs, err)...))
	testkit.Pause(s.h.Context(), idle)
	later, err := testkit.ResidentBytes(s.pid)
	s.h.must(err)
	return page.Resident{Busy: busy, Idle: later}
}

// write returns the command that writes value i. A stream is trimmed instead of overwritten.
func (d dataset) write(i int, value string) []string {
	key := fmt.Sprintf("sess:%032x", i)
	switch d.command {
	case "SET":
		return []string{"SET", key, value, "EX", "1800"}
	case "XADD":
		return []string{"XADD", "events", "MAXLEN", "~", strconv.Itoa(d.count), "*", "data", value}
	}
	args := []string{"HSET", key}
	for f := range hashFields {
		args = append(args, "field"+strconv.Itoa(f), value[f*len(value)/hashFields:(f+1)*len(value)/hashFields])
	}
	return args
}
