//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os/exec"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/sharding/mesh"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/store/slotmap"
)

// The parameters of the sharding benchmark. The rates are per second, for all shards together.
const (
	shardSessions = 1_000_000
	shardReads    = 8000
	shardWrites   = 2000
)

// measureShards prints the figures for docs/guides/sharding.md. They have no counterpart in Redis,
// so they are not part of docs/performance.md.
func measureShards(o options, out io.Writer) error {
	// Each load generator occupies a processor while it waits.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2 * slotmap.MaxShards))
	var errs []error
	fmt.Fprintln(out, "| shards | CPU per shard | memory per shard |\n|--:|--:|--:|")
	for _, n := range []int{1, 2, 4, 8} {
		errs = append(errs, withHost(o.progress, func(h *host) {
			d := startShards(h, o, n, 1)
			d.run("rebalance")
			cpu, memory := d.measureLoad(d.fill())
			fmt.Fprintf(out, "| %d | %.1f%% | %d MiB |\n", n, 100*cpu, memory>>20)
		}))
	}
	return errors.Join(append(errs,
		withHost(o.progress, func(h *host) { startShards(h, o, slotmap.MaxShards, 1).measureLinks(out) }),
		withHost(o.progress, func(h *host) { startShards(h, o, 2, nodes).measureMove(out) }),
	)...)
}

// shards is a running deployment. Its methods call Fatal on failure.
type shards struct {
	h       *host
	o       options
	masters []*server
}

// startShards starts n shards of the given size. The first has all slots.
func startShards(h *host, o options, n, size int) *shards {
	d := &shards{h: h, o: o}
	for i := range n {
		c := testkit.StartCluster(h, testkit.ClusterOptions{Size: size, Path: o.binary, Args: append([]string{"--sharded", "yes"}, o.args...)})
		m := c.Nodes[c.WaitMaster(time.Minute)]
		if d.masters = append(d.masters, &server{h: h, addr: m.Addr(), pid: m.Pid(), admin: testkit.MustDial(h, m.Addr())}); i == 0 {
			d.run("init")
		} else {
			d.run("add", m.Addr())
		}
	}
	d.run("apply", "SESSION", "POLICY", "SET", "web", "PREFIX", "sess:", "OWNER", "@json/user", "TOMBSTONE", "3600")
	return d
}

func (d *shards) run(verb string, args ...string) {
	cmd := exec.CommandContext(d.h.Context(), d.o.binary, append([]string{"shard", verb, "--server", d.masters[0].addr}, args...)...) //nolint:gosec // the path comes from a flag
	if out, err := cmd.CombinedOutput(); err != nil {
		d.h.Fatalf("holdfast shard %s: %v: %s", verb, err, out)
	}
}

func (d *shards) slotMap(shard int) *slotmap.State {
	info, err := mesh.ParseInfo(d.masters[shard].admin.MustDo(d.h, "SHARD", "INFO").Text)
	d.h.must(err)
	return info.State
}

func sessionNumber(i int) string { return fmt.Sprintf("%0*d", len(randomKey), i) }

// saveSession returns the command that writes a session of 512 bytes.
func saveSession(number string) []string {
	return []string{"SET", "sess:" + number, fmt.Sprintf(`{"user":"%s","data":"%479s"}`, number, ""), "EX", "3600"}
}

// fill writes the sessions, and returns the session numbers of each shard.
func (d *shards) fill() [][]int {
	numbers := make([][]int, len(d.masters))
	for i, m := range d.masters {
		shard := d.slotMap(i)
		for n := range d.o.scaled(shardSessions) {
			if shard.Serves(slotmap.SlotOf("sess:" + sessionNumber(n))) {
				numbers[i] = append(numbers[i], n)
			}
		}
		for part := range slices.Chunk(numbers[i], 512) {
			var batch [][]string
			for _, n := range part {
				batch = append(batch, saveSession(sessionNumber(n)))
			}
			d.h.must(send(m.admin, batch))
		}
	}
	for _, m := range d.masters {
		m.waitQuiet()
	}
	return numbers
}

// measureLoad returns the masters' mean share of a CPU and their mean resident bytes under load.
func (d *shards) measureLoad(numbers [][]int) (cpu float64, memory int64) {
	n := len(d.masters)
	errs := make(chan error, 2*n)
	for i, m := range d.masters {
		cpu -= cpuSeconds(d.h, m.pid)
		for rate, command := range map[int][]string{shardReads: {"GET", "sess:" + randomKey}, shardWrites: saveSession(randomKey)} {
			j := new(job)
			j.Pipeline, j.Connections = 1, 25
			l, calls, number := newLoad(d.h, m.addr, command, j), 0, 0
			l.random = rand.New(rand.NewPCG(uint64(i), uint64(rate))) //nolint:gosec // the shards' requests must not coincide
			l.nextKey = func() int {                                  // a write has the same number in its key and its owner
				if calls++; (calls-1)%len(l.slots) == 0 {
					number = numbers[i][l.random.IntN(len(numbers[i]))]
				}
				return number
			}
			go func() {
				_, _, err := l.run(d.o.duration, rate/n)
				errs <- err
			}()
		}
	}
	for range cap(errs) {
		d.h.must(<-errs)
	}
	for _, m := range d.masters {
		resident, err := testkit.ResidentBytes(m.pid)
		d.h.must(err)
		cpu, memory = cpu+cpuSeconds(d.h, m.pid), memory+resident
	}
	return cpu / d.o.duration.Seconds() / float64(n), memory / int64(n)
}

// measureLinks prints the traffic of an idle node, which opens as many links as it serves.
func (d *shards) measureLinks(out io.Writer) {
	d.run("rebalance")
	m := d.masters[0]
	served := func() (bytes float64) {
		stats := info(d.h, m.admin, "stats")
		for _, field := range []string{"total_net_input_bytes", "total_net_output_bytes"} {
			n, err := strconv.ParseFloat(stats[field], 64)
			d.h.must(err)
			bytes += n
		}
		return bytes
	}
	testkit.Pause(d.h.Context(), d.o.duration/5) // the last slot map is still spreading
	bytes, cpu, seconds := served(), cpuSeconds(d.h, m.pid), d.o.duration.Seconds()
	testkit.Pause(d.h.Context(), d.o.duration)
	fmt.Fprintf(out, "\nIdle node with %d shards: %.0f bytes/s without TCP headers, %.1f%% CPU\n",
		len(d.masters), 2*(served()-bytes)/seconds, 100*(cpuSeconds(d.h, m.pid)-cpu)/seconds)
}

// measureMove prints how long it takes to move a third of the sessions, and the longest time that
// a write to one of them takes meanwhile.
func (d *shards) measureMove(out io.Writer) {
	const slots, writers = slotmap.Count / 3, 16 // at least one writer for each batch
	d.fill()
	ctx, stop := context.WithCancel(d.h.Context())
	defer stop()
	var running sync.WaitGroup
	redirected, longest, errs := make([]time.Duration, writers), make([]time.Duration, writers), make([]error, writers)
	for w, n := 0, 0; w < writers; n++ {
		if slotmap.SlotOf("sess:"+sessionNumber(n)) == w*slots/writers {
			i, clients := w, []*testkit.Client{testkit.MustDial(d.h, d.masters[0].addr), testkit.MustDial(d.h, d.masters[1].addr)}
			running.Go(func() { redirected[i], longest[i], errs[i] = longestWrite(ctx, clients, saveSession(sessionNumber(n))) })
			w++
		}
	}
	started := time.Now()
	d.run("move", slotmap.Range(0, slots-1).String(), d.masters[1].addr)
	took := time.Since(started)
	testkit.Eventually(d.h, 10*time.Minute, "the source has removed the keys", func() error {
		return testkit.Check(d.slotMap(0).Garbage.IsZero(), "still sweeping")
	})
	cleanup := time.Since(started) - took
	stop()
	running.Wait()
	d.h.must(errors.Join(errs...))
	fmt.Fprintf(out, "Moved %d of %d sessions in %.1f s, plus %.1f s for the cleanup\n",
		d.masters[1].admin.MustDo(d.h, "DBSIZE").Int(), d.o.scaled(shardSessions), took.Seconds(), cleanup.Seconds())
	fmt.Fprintf(out, "Longest write: %d ms; longest redirected write: %d ms\n", slices.Max(longest).Milliseconds(), slices.Max(redirected).Milliseconds())
}

// longestWrite repeats a write until ctx is canceled, switching to the next client after MOVED. The
// redirected write includes the pause between release and adoption.
func longestWrite(ctx context.Context, clients []*testkit.Client, write []string) (redirected, longest time.Duration, err error) {
	for ; ctx.Err() == nil && err == nil; testkit.Pause(ctx, 10*time.Millisecond) {
		started := time.Now()
		if err = send(clients[0], [][]string{write}); err != nil && strings.Contains(err.Error(), "MOVED") && len(clients) > 1 {
			clients = clients[1:]
			err = send(clients[0], [][]string{write})
			redirected = time.Since(started)
		}
		longest = max(longest, time.Since(started))
	}
	return redirected, longest, err
}
