//go:build linux

package main

import (
	"bufio"
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/integration/bench/page"
	"github.com/holdfast/holdfast/internal/testkit"
)

func TestMain(m *testing.M) { os.Exit(testkit.Main(m)) }

// The baseline is Redis 7.0 or else the oldest Redis, whatever the order of the PATH.
func TestBaselineComesFirst(t *testing.T) {
	t.Parallel()
	server := func(product string, version ...int) testkit.RedisBinary {
		return testkit.RedisBinary{Product: product, Version: version}
	}
	for want, servers := range map[string][]testkit.RedisBinary{
		"Redis 7.0.15": {server("Valkey", 7, 0, 0), server("Redis", 6, 2, 1), server("Redis", 8, 0, 0), server("Redis", 7, 0, 15)},
		"Redis 8.2.0":  {server("Valkey", 7, 2, 0), server("Redis", 8, 10, 0), server("Redis", 8, 2, 0)},
	} {
		if got := baselineFirst(servers)[0].String(); got != want {
			t.Errorf("the baseline is %s, want %s", got, want)
		}
	}
}

func TestSectionOptions(t *testing.T) {
	t.Parallel()
	for _, args := range []string{"speed", "memory,", "memory -scale 0", "memory -rounds -1", "memory now"} {
		if _, _, err := parseSections(strings.Fields(args), io.Discard); err == nil {
			t.Errorf("%s was accepted", args)
		}
	}
	if chosen, _, err := parseSections([]string{"all,churn"}, io.Discard); err != nil || len(chosen) != len(sections()) {
		t.Errorf("all,churn selects %d sections, %v", len(chosen), err)
	}
}

func TestFailedSectionDoesNotStopOthers(t *testing.T) {
	t.Parallel()
	failure := errors.New("no master")
	var out strings.Builder
	err := runSections([]section{
		{name: "failover", measure: func(sectionOptions) (page.Results, error) { return page.Results{}, failure }},
		{name: "partition", measure: func(sectionOptions) (page.Results, error) {
			return page.Results{Partition: []page.Partition{{System: "a", Acknowledged: 2, Lost: 1}}}, nil
		}},
	}, sectionOptions{path: "unused", progress: io.Discard}, &out)
	if !errors.Is(err, failure) || !strings.Contains(out.String(), "| a | 2 | 1 |") {
		t.Errorf("got error %v and output\n%s", err, out.String())
	}
}

// The commands that become due during a stall are all sent, and their latency includes the wait. A
// closed loop would send one command and record one slow reply.
func TestOpenLoopCountsQueueing(t *testing.T) {
	t.Parallel()
	const stall, offered, rate = 300 * time.Millisecond, 100 * time.Millisecond, 2000
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	go func() {
		conn, err := listener.Accept()
		if err != nil {
			return
		}
		for line, in := "", bufio.NewReader(conn); err == nil && !strings.HasPrefix(line, "key:"); {
			line, err = in.ReadString('\n')
		}
		testkit.Pause(t.Context(), stall)
		_, _ = conn.Write([]byte("+OK\r\n"))
		replyOK(conn)
	}()
	l, err := newLoad(listener.Addr().String(), nil, op{build: buildGet}, cell{connections: 1, pipeline: 1}, options{size: 1, keys: 1})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(l.close)
	got, err := l.offerFor(rate, offered)
	if err != nil {
		t.Fatal(err)
	}
	if got.Commands < 150 || got.Commands > 250 || got.P50 < (stall-offered).Microseconds() {
		t.Errorf("got %+v, want about 200 commands with a median latency of at least %v", got, stall-offered)
	}
}

// Every command of saddLarge adds a member, even after the prebuilt requests would have repeated.
func TestLargeSetKeepsGrowing(t *testing.T) {
	t.Parallel()
	c := cell{saddLarge, 2, 4}
	opts := options{size: 1, keys: 10, cells: []cell{c}}
	sys := system{addr: testkit.StartRedis(t).Addr(), ops: writeOps()}
	if err := fill(sys, opts); err != nil {
		t.Fatal(err)
	}
	o, _ := sys.op(c)
	l, err := sys.load(o, c, opts)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(l.close)
	for l.done < int64(4*c.pipeline*len(l.batches)) {
		if err := l.run(time.Millisecond, true); err != nil {
			t.Fatal(err)
		}
	}
	// Allow for a few random members that coincide.
	if members := testkit.MustDial(t, sys.addr).MustDo(t, "SCARD", largeSet).Int(); members < l.done {
		t.Errorf("%d members after %d commands", members, l.done)
	}
}

// The consumer workload acknowledges the entries that it reads, and keeps both the stream and the
// group's backlog at their initial lengths.
func TestConsumersKeepUp(t *testing.T) {
	t.Parallel()
	s := stream{shortStream}
	c := cell{s.ops()[0].name, 2, 4}
	opts := options{size: 1, keys: 10, streams: []stream{s}}
	sys := system{addr: testkit.StartRedis(t).Addr()}
	if err := fill(sys, opts); err != nil {
		t.Fatal(err)
	}
	l, err := sys.load(s.ops()[0], c, opts)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(l.close)
	for l.done < 2*shortStream {
		if err := l.run(time.Millisecond, true); err != nil {
			t.Fatal(err)
		}
	}
	client := testkit.MustDial(t, sys.addr)
	group := client.MustDo(t, "XINFO", "GROUPS", s.key()).Elems[0].Map()
	length, inFlight := client.MustDo(t, "XLEN", s.key()).Int(), int64(c.connections*c.pipeline)
	if group["pending"].Int() > inFlight || length > shortStream*3/2 {
		t.Errorf("the stream has %d entries and the group %v", length, group)
	}
	backlog := client.MustDo(t, "XRANGE", s.key(), "("+string(group["last-delivered-id"].Text), "+")
	if n := int64(len(backlog.Elems)) - shortStream/2; n < -inFlight || n > inFlight {
		t.Errorf("the backlog has changed by %d entries", n)
	}
}

// The sections that measure single processes run to completion and print their tables.
func TestMemorySectionsRun(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]string{
		"memory":      "| during a collection |",
		"connections": "| 3 connections, pipeline 16 |",
		"expiry":      "| Holdfast |",
		"churn":       "| cycle 6 |",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var out, progress strings.Builder
			chosen, o, err := parseSections([]string{name, "-scale", "0.001", "-duration", "200ms"}, &progress)
			if err != nil {
				t.Fatal(err)
			}
			o.path = testkit.Binary(t)
			if err := runSections(chosen, o, &out); err != nil || !strings.Contains(out.String(), want) {
				t.Errorf("got error %v, want a table with %q\n%s%s", err, want, progress.String(), out.String())
			}
		})
	}
}
