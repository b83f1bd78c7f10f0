//go:build linux

package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/integration/bench/page"
	"github.com/holdfast/holdfast/internal/node"
	"github.com/holdfast/holdfast/internal/testkit"
)

func TestMain(m *testing.M) { os.Exit(testkit.Main(m)) }

// mustHost calls f with a host, and fails the test if f fails.
func mustHost(t *testing.T, f func(h *host)) {
	t.Helper()
	if err := withHost(t.Output(), f); err != nil {
		t.Fatal(err)
	}
}

// The parser counts complete replies regardless of how the stream is split into reads.
func TestParserCountsRepliesAcrossReads(t *testing.T) {
	t.Parallel()
	stream := "+OK\r\n:1\r\n$3\r\nabc\r\n$0\r\n\r\n$5\r\n\r\n$1\n\r\n+PONG\r\n"
	for size := 1; size <= len(stream); size++ {
		var p parser
		for chunk := range slices.Chunk([]byte(stream), size) {
			if err := p.feed(chunk); err != nil {
				t.Fatalf("chunk size %d: %v", size, err)
			}
		}
		if p.complete != 6 {
			t.Errorf("chunk size %d: got %d replies, want 6", size, p.complete)
		}
	}
}

// Error replies and malformed or unexpected replies fail the measurement.
func TestParserRejectsBadReplies(t *testing.T) {
	t.Parallel()
	for _, stream := range []string{"-READONLY no\r\n", "$-1\r\n", "\r\n", "$x\r\n", "*0\r\n", strings.Repeat("+", 2*maxLine)} {
		var p parser
		if err := p.feed([]byte(stream)); err == nil {
			t.Errorf("%.20q was accepted", stream)
		}
	}
}

// Invalid flags are rejected, and so is saving results that the documentation does not describe.
func TestOptions(t *testing.T) {
	t.Parallel()
	for _, args := range []string{
		"speed", "memory,", "memory -scale 0", "memory -rounds -1", "memory now", "-commands DEL", "-systems etcd",
		"-save -systems holdfast", "-save -before old", "throughput -save -commands SET", "sessions -save -kill=false",
		"sessions -save -p99 0", "-save -scale 0.5", "-save -scenarios pool", "-scenarios busy",
	} {
		if _, _, err := parse(strings.Fields(args), io.Discard); err == nil {
			t.Errorf("%s was accepted", args)
		}
	}
	for args, want := range map[string]int{"": 1, "all -save": len(sections()) - 1, "shards": 1, "-scenarios idle,pool": 1, "network,latency -delays 500us": 2} {
		if chosen, _, err := parse(strings.Fields(args), io.Discard); err != nil || len(chosen) != want {
			t.Errorf("%q selects %d sections, %v; want %d", args, len(chosen), err, want)
		}
	}
}

func TestFailedSectionDoesNotStopOthers(t *testing.T) {
	t.Parallel()
	failure := errors.New("no master")
	var out strings.Builder
	err := runSections([]section{
		{name: "failover", measure: func(options) (page.Results, error) { return page.Results{}, failure }},
		{name: "partition", measure: func(options) (page.Results, error) {
			return page.Results{Partition: []page.Partition{{System: "a", Acknowledged: 2, Lost: 1}}}, nil
		}},
	}, options{binary: "unused", progress: io.Discard}, &out)
	if !errors.Is(err, failure) || !strings.Contains(out.String(), "| a | 2 | 1 |") {
		t.Errorf("got error %v and output\n%s", err, out.String())
	}
}

// The load generator counts as many commands as the server executes, and uses the keys that exist.
func TestLoadCountsCommands(t *testing.T) {
	t.Parallel()
	addr := testkit.StartRedis(t).Addr()
	client := testkit.MustDial(t, addr)
	for _, name := range commandNames() {
		mustHost(t, func(h *host) {
			j := &job{Workload: page.Workload{Command: name, Connections: 3, Pipeline: 4}, Keys: 24}
			client.MustDo(t, "FLUSHALL")
			j.fill(h, addr)
			keys := client.MustDo(t, "DBSIZE").Int()
			if members := client.MustDo(t, "ZCARD", "index").Int(); name != "XADD" && max(keys, members) != int64(j.Keys) {
				t.Errorf("%s: filled %d keys and %d members, want %d", name, keys, members, j.Keys)
			}
			client.MustDo(t, "CONFIG", "RESETSTAT")
			_, commands, err := newLoad(h, addr, command(name, j.Keys), j).run(20*time.Millisecond, 0)
			stats := info(h, client, "commandstats")["cmdstat_"+strings.ToLower(name)]
			if err != nil || !strings.HasPrefix(stats, fmt.Sprintf("calls=%d,", commands)) || client.MustDo(t, "DBSIZE").Int() != keys {
				t.Errorf("%s: counted %d commands, %v; the server reports %s", name, commands, err, stats)
			}
		})
	}
}

// serveOnce starts a server that passes its first connection to serve, and then closes it.
func serveOnce(t *testing.T, serve func(net.Conn)) string {
	t.Helper()
	listener, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	go func() {
		if conn, err := listener.Accept(); err == nil {
			defer conn.Close()
			serve(conn)
		}
	}()
	return listener.Addr().String()
}

func pingLoad(h *host, addr string) *load {
	return newLoad(h, addr, []string{"PING"}, &job{Workload: page.Workload{Connections: 1, Pipeline: 1}})
}

func TestLoadReportsClosedConnections(t *testing.T) {
	t.Parallel()
	mustHost(t, func(h *host) {
		if _, _, err := pingLoad(h, serveOnce(t, func(net.Conn) {})).run(time.Minute, 0); err == nil {
			t.Error("the load succeeded although the server closed the connection")
		}
	})
}

// The commands that become due during a stall are all sent, and their latency includes the wait. A
// closed loop would send one command and record one slow reply.
func TestOpenLoopCountsQueueing(t *testing.T) {
	t.Parallel()
	const stall, offered, rate = 300 * time.Millisecond, 100 * time.Millisecond, 2000
	addr := serveOnce(t, func(conn net.Conn) {
		for in, pause := bufio.NewScanner(conn), stall; in.Scan(); {
			if in.Text() == "PING" {
				testkit.Pause(t.Context(), pause)
				pause = 0
				conn.Write([]byte("+PONG\r\n"))
			}
		}
	})
	mustHost(t, func(h *host) {
		got, commands, err := pingLoad(h, addr).run(offered, rate)
		if err != nil || commands < 150 || commands > 250 || got.P50 < (stall-offered).Microseconds() {
			t.Errorf("got %d commands, %+v, %v; want about 200 with a median latency of at least %v", commands, got, err, stall-offered)
		}
	})
}

// A write that waits for a replica takes a round trip between the hosts.
func TestDelayAppliesBetweenHosts(t *testing.T) {
	t.Parallel()
	if !testkit.Sandbox(t) {
		return
	}
	tun, err := os.OpenFile("/dev/net/tun", os.O_RDWR, 0)
	if err != nil {
		t.Skip(err)
	}
	tun.Close()
	w := page.Workload{Command: "SET", Connections: 2, Pipeline: 16, Delay: 10_000}
	j := job{System: options{}.system(durable), Workload: w, Keys: 1000, Duration: 100 * time.Millisecond}
	if mustHost(t, j.run); j.Result.P50 < w.Delay || j.Result.RoundTrip < w.Delay {
		t.Errorf("got %+v with a delay of %d µs", j.Result, w.Delay)
	}
}

// A measurement does not count if a replica has stopped keeping up.
func TestLaggingReplicaIsDetected(t *testing.T) {
	t.Parallel()
	mustHost(t, func(h *host) {
		s := options{}.system(redis)
		r := s.start(h, nil)
		master := testkit.MustDial(h, r.addrs[0])
		testkit.Eventually(h, time.Minute, "the replicas catch up", func() error { return s.checkReplicas(h, master, time.Second) })
		testkit.MustDial(h, r.addrs[1]).MustDo(h, "REPLICAOF", "NO", "ONE")
		if s.checkReplicas(h, master, 50*time.Millisecond) == nil {
			t.Error("a missing replica was accepted")
		}
	})
}

// Every command that has a key has a case in the growth benchmark, or is skipped explicitly.
func TestGrowthCoversEveryCommand(t *testing.T) {
	t.Parallel()
	table, err := node.LogTable()
	if err != nil {
		t.Fatal(err)
	}
	datasets, covered := parseGrowth()
	for _, d := range datasets {
		for _, args := range expand(strings.Join(d.cases, ";"), 1, 1, 1) {
			covered = append(covered, args[0], strings.Join(args[:min(2, len(args))], "|"))
		}
	}
	for spec := range table.Each() {
		if name := strings.ToUpper(spec.FullName()); len(spec.Keys) > 0 && !slices.Contains(covered, name) {
			t.Errorf("%s is missing from testdata/growth.txt", name)
		}
	}
}

// Small runs of the sections print their tables.
func TestSectionsRun(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]string{
		"throughput -commands SET -pipelines 16 -systems redis,redis-crosscheck": ", SET, pipeline 16 | ",
		"memory -commands XADD": "| 1 kB | **",
	} {
		t.Run(strings.Fields(args)[0], func(t *testing.T) {
			t.Parallel()
			if strings.Contains(args, redisCheck) {
				testkit.Need(t, "redis-benchmark")
			}
			var out strings.Builder
			err := execute(append(strings.Fields(args+" -scale 0.001 -duration 100ms -rounds 1 -binary"), testkit.Binary(t)), &out, t.Output())
			if err != nil || !strings.Contains(out.String(), want) {
				t.Errorf("got error %v, want a table with %q\n%s", err, want, out.String())
			}
		})
	}
}
