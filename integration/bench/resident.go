//go:build linux

package main

import (
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

// resident is a server process whose resident memory is measured after every session has been
// written twice.
type resident struct {
	name   string
	addr   string
	pid    int
	memory int64   // resident set size in bytes
	micros float64 // mean CPU time per subsequent write, in µs
}

// runResident loads the given number of sessions into redis-server and a single-node Holdfast
// cluster, and prints their resident memory and CPU time per write. If against names a commit,
// Holdfast is also measured at that commit. Each round measures all servers in turn. CPU time is
// reported as a mean because a round contains only a few garbage collections and at most one
// snapshot.
func runResident(sessions, rounds int, against string, out, progress io.Writer) error {
	h := newHost(progress)
	defer h.close()
	return h.guard(func() error {
		r := testkit.StartRedis(h, "--save", "")
		servers := []*resident{{name: "redis-server", addr: r.Addr(), pid: r.Pid()}, startSingleNode(h, holdfast, "")}
		if against != "" {
			servers = append(servers, startSingleNode(h, baseline, testkit.BinaryAt(h, against)))
		}
		for round := range 2 + rounds {
			for _, s := range servers {
				micros, err := s.write(sessions, round)
				if err != nil {
					return err
				}
				if round >= 2 {
					s.micros += micros / float64(rounds)
				} else if s.memory, err = testkit.ResidentBytes(s.pid); err != nil {
					return err
				}
			}
		}
		fmt.Fprintf(out, "| %d sessions of 512 B | memory, MB | relative to redis-server | CPU per write, µs |\n|---|---:|---:|---:|\n", sessions)
		for _, s := range servers {
			fmt.Fprintf(out, "| %s | %d | %.2f | %.1f |\n", s.name, s.memory>>20, float64(s.memory)/float64(servers[0].memory), s.micros)
		}
		return nil
	})
}

// startSingleNode starts a single-node cluster with the binary at path, or with the current build
// if path is empty.
func startSingleNode(h *host, name, path string) *resident {
	c := testkit.StartCluster(h, testkit.ClusterOptions{Size: 1, Path: path, Args: []string{"--dir", testkit.MemoryDir(h)}})
	c.WaitMaster(time.Minute)
	return &resident{name: name, addr: c.Nodes[0].Addr(), pid: c.Nodes[0].Pid()}
}

// write writes every session once and returns the server's CPU time per write in µs.
func (r *resident) write(sessions, round int) (micros float64, err error) {
	before, err := testkit.CPUSeconds(r.pid)
	if err != nil {
		return 0, err
	}
	if err := writeSessions(r.addr, sessions, round%10); err != nil {
		return 0, err
	}
	after, err := testkit.CPUSeconds(r.pid)
	return (after - before) * 1e6 / float64(sessions), err
}

// writeSessions writes every session once.
func writeSessions(addr string, sessions, round int) error {
	const clients, batchSize = 8, 16
	value := strings.Repeat(strconv.Itoa(round), 512)
	errs := make([]error, clients)
	var wg sync.WaitGroup
	for id := range clients {
		wg.Go(func() {
			client, err := testkit.Dial(addr, time.Minute)
			if err != nil {
				errs[id] = err
				return
			}
			defer client.Close()
			var batch [][]string
			for i := id; i < sessions && errs[id] == nil; i += clients {
				batch = append(batch, []string{"SET", fmt.Sprintf("sess:%032x", i), value, "EX", "1800"})
				if len(batch) == batchSize || i+clients >= sessions {
					_, errs[id] = client.Pipeline(batch...)
					batch = batch[:0]
				}
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}
