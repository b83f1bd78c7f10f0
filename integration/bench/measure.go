//go:build linux

package main

import (
	"bytes"
	"encoding/csv"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/holdfast/holdfast/integration/bench/page"
	"github.com/holdfast/holdfast/internal/testkit"
)

const rateLimiter = `local n = redis.call("INCR", KEYS[1]) if n == 1 then redis.call("PEXPIRE", KEYS[1], ARGV[1]) end return n`

func commandNames() []string { return []string{"SET", "GET", "HSET", "ZADD", "XADD", "EVAL"} }

// command returns the arguments of the named command, for a dataset with the given number of keys.
func command(name string, keys int) []string {
	key, value := "key:"+randomKey, strings.Repeat("v", 512)
	return map[string][]string{
		"SET":  {"SET", key, value},
		"GET":  {"GET", key},
		"HSET": {"HSET", key, "data", value},
		"ZADD": {"ZADD", "index", randomKey, key},
		"XADD": {"XADD", "events", "MAXLEN", "~", strconv.Itoa(keys), "*", "data", value[:100]},
		"EVAL": {"EVAL", rateLimiter, "1", key, "60000"},
	}[name]
}

// job is one measurement. It has its own servers and data directories, so that it cannot inherit
// work from the previous measurement, and so that an append-only file cannot fill the disk.
type job struct {
	System system
	page.Workload
	Keys             int
	Warmup, Duration time.Duration

	Result page.Sample
}

// run takes the measurement and stores the result in j. A delay requires a sandbox.
func (j *job) run(h *host) {
	var network *testkit.Network
	if j.Delay > 0 {
		network = newDelayedNetwork(h, time.Duration(j.Delay)*time.Microsecond)
	}
	r := j.System.start(h, network)
	addr, trip := r.addrs[r.master], time.Duration(0)
	master := testkit.MustDial(h, addr)
	settle := func() {
		testkit.Eventually(h, time.Minute, "the replicas catch up", func() error { return j.System.checkReplicas(h, master, 50*time.Millisecond) })
	}
	settle()
	if network != nil {
		trip = roundTrip(h, network.Host((r.master+1)%nodes), addr)
	}
	j.fill(h, addr)
	settle()
	unix.Sync() // finishes writing the data, and deleting that of the previous measurement
	syncs := info(h, master, "stats")["sync_full"]

	l := newLoad(h, addr, command(j.Command, j.Keys), j)
	warm, _, err := l.run(j.Warmup, j.Offered)
	h.must(err)
	var commands int64
	masterCPU, clientCPU := cpuSeconds(h, r.pid), cpuSeconds(h, os.Getpid())
	if j.System.CrossCheck {
		commands = max(int64(j.Connections*j.Pipeline), int64(float64(warm.PerSecond)*j.Duration.Seconds()))
		j.Result, clientCPU = j.redisBenchmark(h, addr, commands)
	} else {
		j.Result, commands, err = l.run(j.Duration, j.Offered)
		h.must(err)
		clientCPU = cpuSeconds(h, os.Getpid()) - clientCPU
	}
	masterCPU = cpuSeconds(h, r.pid) - masterCPU
	j.Result.MasterCPU, j.Result.ClientCPU = int64(masterCPU*1e9)/commands, int64(clientCPU*1e9)/commands
	j.Result.RoundTrip = trip.Microseconds()

	// A system whose replicas have fallen far behind was not in a steady state.
	h.must(j.System.checkReplicas(h, master, max(j.Duration/4, 5*time.Second/2)))
	h.must(testkit.Check(info(h, master, "stats")["sync_full"] == syncs, "a replica needed a full resynchronization"))
}

// fill writes every key once, so that reads never miss and the dataset has its final size.
func (j *job) fill(h *host, addr string) {
	h.must(withHost(h.out, func(h *host) {
		filler := &job{Workload: page.Workload{Connections: 8, Pipeline: 64}}
		l := newLoad(h, addr, command(strings.Replace(j.Command, "GET", "SET", 1), j.Keys), filler)
		perCommand, used := len(l.slots)/filler.Pipeline, -1
		l.nextKey = func() int {
			used++
			return used / perCommand % j.Keys
		}
		for written := int64(0); written < int64(j.Keys); {
			_, n, err := l.run(20*time.Millisecond, 0)
			h.must(err)
			written += n
		}
	}))
}

// redisBenchmark has redis-benchmark send the given number of commands. It returns the throughput,
// and the CPU time that redis-benchmark has used.
func (j *job) redisBenchmark(h *host, addr string, commands int64) (s page.Sample, cpuSeconds float64) {
	ip, port, _ := net.SplitHostPort(addr)
	flags := fmt.Sprintf("-h %s -p %s -c %d -P %d -n %d -r %d --csv", ip, port, j.Connections, j.Pipeline, commands, j.Keys)
	cmd := exec.CommandContext(h.Context(), "redis-benchmark", append(strings.Fields(flags), command(j.Command, j.Keys)...)...) //nolint:gosec // fixed commands
	out, err := cmd.Output()
	if err != nil {
		h.Fatalf("redis-benchmark: %v", err)
	}
	rows, err := csv.NewReader(bytes.NewReader(out)).ReadAll()
	if err != nil || len(rows) != 2 || len(rows[1]) < 2 {
		h.Fatalf("redis-benchmark printed %q", out)
	}
	rate, err := strconv.ParseFloat(rows[1][1], 64)
	h.must(err)
	return page.Sample{PerSecond: int64(rate)}, (cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Seconds()
}

// send executes a pipeline, and returns an error if any of its commands fails.
func send(client *testkit.Client, batch [][]string) error {
	replies, err := client.Pipeline(batch...)
	if err != nil {
		return err
	}
	for _, r := range replies {
		if err := r.Err(); err != nil {
			return err
		}
	}
	return nil
}

// cpuSeconds returns the CPU time that a process has used so far.
func cpuSeconds(h *host, pid int) float64 {
	t, err := testkit.CPUSeconds(pid)
	h.must(err)
	return t
}
