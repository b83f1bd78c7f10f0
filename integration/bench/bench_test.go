//go:build linux

package main

import (
	"bufio"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

// The parser counts complete replies regardless of how the stream is split into reads.
func TestParserCountsRepliesAcrossReads(t *testing.T) {
	t.Parallel()
	stream := "+OK\r\n:1\r\n$3\r\nabc\r\n$0\r\n\r\n$5\r\n\r\n$1\n\r\n+PONG\r\n*3\r\n$1\r\na\r\n:1\r\n$0\r\n\r\n+OK\r\n"
	for size := 1; size <= len(stream); size++ {
		var p parser
		for rest := stream; rest != ""; {
			n := min(size, len(rest))
			if err := p.feed([]byte(rest[:n])); err != nil {
				t.Fatalf("chunk size %d: %v", size, err)
			}
			rest = rest[n:]
		}
		if p.complete != 8 {
			t.Errorf("chunk size %d: got %d replies, want 8", size, p.complete)
		}
	}
}

// Error replies and malformed or unexpected replies fail the measurement.
func TestParserRejectsBadReplies(t *testing.T) {
	t.Parallel()
	for _, stream := range []string{"-READONLY no\r\n", "$-1\r\n", "\r\n", "$x\r\n", "*0\r\n", "*1\r\n*1\r\n", strings.Repeat("+", 2*maxLine)} {
		var p parser
		if err := p.feed([]byte(stream)); err == nil {
			t.Errorf("%.20q was accepted", stream)
		}
	}
}

// Invalid flags are rejected, and the defaults select all default systems and commands.
func TestOptions(t *testing.T) {
	t.Parallel()
	for _, args := range []string{"-pipelines 0", "-pipelines x", "-commands DEL", "-systems redis", "-rounds 0", "-connections -1", "-duration 0s"} {
		if _, err := parseOptions(strings.Fields(args), io.Discard); err == nil {
			t.Errorf("%s was accepted", args)
		}
	}
	opts, err := parseOptions(nil, io.Discard)
	if err != nil || len(opts.systems) != len(systemNames()) || len(opts.cells) != 2*len(opNames()) {
		t.Errorf("defaults are %+v, %v", opts, err)
	}
}

// The load generator keeps one pipeline in flight per connection, sends the configured commands and
// does not count WAITs as commands.
func TestLoadCountsCommands(t *testing.T) {
	t.Parallel()
	for _, host := range []string{"127.0.0.1", "::1"} {
		t.Run(host, func(t *testing.T) { loadCounts(t, echoOK(t, host)) })
	}
}

func loadCounts(t *testing.T, addr string) {
	t.Helper()
	set := op{name: "SET", build: buildSet, perCommand: appendWait}
	l, err := newLoad(addr, nil, set, cell{connections: 3, pipeline: 4}, options{size: 10, keys: 5})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(l.close)
	if err := l.begin(); err != nil {
		t.Fatal(err)
	}
	for l.done < 100 {
		if err := l.run(time.Millisecond, true); err != nil {
			t.Fatal(err)
		}
	}
	if l.done%4 != 0 {
		t.Errorf("counted %d commands, want a multiple of 4", l.done)
	}
	if got := l.hist.TotalCount(); got != l.done {
		t.Errorf("%d latencies for %d commands", got, l.done)
	}
	if got := strings.Count(string(l.batches[0]), "WAIT"); got != 4 {
		t.Errorf("%d WAITs in a pipeline of 4 commands", got)
	}
}

func TestLoadReportsClosedConnections(t *testing.T) {
	t.Parallel()
	var cfg net.ListenConfig
	listener, err := cfg.Listen(t.Context(), "tcp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			_ = conn.Close()
		}
	}()
	t.Cleanup(func() { _ = listener.Close() })
	l, err := newLoad(listener.Addr().String(), nil, op{build: buildGet}, cell{connections: 1, pipeline: 1}, options{size: 1, keys: 1})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(l.close)
	if err := errors.Join(l.begin(), l.run(time.Minute, true)); err == nil {
		t.Error("load succeeded although the server closed the connection")
	}
}

// echoOK starts a server on host that replies +OK to every command, and returns its address.
func echoOK(t *testing.T, host string) string {
	t.Helper()
	var cfg net.ListenConfig
	listener, err := cfg.Listen(t.Context(), "tcp", net.JoinHostPort(host, "0"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go replyOK(conn)
		}
	}()
	return listener.Addr().String()
}

func replyOK(conn net.Conn) {
	defer conn.Close()
	in := bufio.NewScanner(conn)
	for in.Scan() {
		if strings.HasPrefix(in.Text(), "*") {
			if _, err := conn.Write([]byte("+OK\r\n")); err != nil {
				return
			}
		}
	}
}

// The report shows the median round and Holdfast's throughput relative to each system.
func TestReportShowsMedianAndRatio(t *testing.T) {
	t.Parallel()
	var all []result
	set := cell{"SET", 50, 1}
	for _, n := range []float64{100, 5000, 200} {
		all = append(all, result{system: always, cell: set, perSecond: n, p50: time.Millisecond})
	}
	all = append(all, result{system: holdfast, cell: set, perSecond: 300, cpu: 1.25})
	var out strings.Builder
	opts := options{cells: []cell{set}, systems: []string{always, holdfast}, rounds: 3}
	if err := writeReport(&out, opts, all); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"| redis-always | 200 | 1.00 | 0.00 | 0.00 | × 1.50 |", "| holdfast | 300 | 0.00 | 0.00 | 1.25 | – |"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("missing row %q in\n%s", want, out.String())
		}
	}
}

// The confidence interval of the median matches published sign test tables. For small samples it is
// the full range.
func TestMedianInterval(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		n                 int
		middle, low, high float64
	}{
		{1, 1, 1, 1}, {5, 3, 1, 5}, {6, 3.5, 1, 6}, {9, 5, 2, 8}, {20, 10.5, 6, 15}, {25, 13, 8, 18},
	} {
		var values []float64
		for i := range c.n {
			values = append(values, float64(c.n-i))
		}
		if mid, low, high := medianInterval(values); mid != c.middle || low != c.low || high != c.high {
			t.Errorf("medianInterval(1..%d) = %v, %v, %v; want %v, %v, %v", c.n, mid, low, high, c.middle, c.low, c.high)
		}
	}
}

// Ratios are computed per pair of runs, so variations in machine speed cancel out.
func TestPairedComparison(t *testing.T) {
	t.Parallel()
	var all []result
	loads := cells([]string{"SET", "GET"}, []int{50}, []int{1})
	for _, slow := range []float64{1, 3, 2} {
		for _, c := range loads {
			all = append(all, result{system: baseline, cell: c, perSecond: 100 / slow, cpu: 4 * slow},
				result{system: holdfast, cell: c, perSecond: 200 / slow, cpu: 3 * slow})
		}
	}
	var out strings.Builder
	if err := writePairs(&out, options{cells: loads, against: "abc", rounds: 3}, all); err != nil {
		t.Fatal(err)
	}
	if want := "| SET | 1 | × 0.750 | 0.750 to 0.750 | × 2.000 | 2.000 to 2.000 |"; !strings.Contains(out.String(), want) {
		t.Errorf("missing row %q in\n%s", want, out.String())
	}
}

// host.guard turns a helper's call to Fatal into an error, and host.close runs the cleanups in
// reverse order.
func TestHostGuardsAndCleansUp(t *testing.T) {
	t.Parallel()
	h := newHost(io.Discard)
	var undone []int
	h.Cleanup(func() { undone = append(undone, 1) })
	h.Cleanup(func() { undone = append(undone, 2) })
	err := h.guard(func() error {
		h.Fatalf("no %s", "port")
		return nil
	})
	if err == nil || !strings.Contains(err.Error(), "no port") || !h.Failed() {
		t.Errorf("guard returned %v", err)
	}
	h.close()
	if len(undone) != 2 || undone[0] != 2 {
		t.Errorf("cleaned up in order %v", undone)
	}
}

// The session load defaults match the documentation, and invalid flags are rejected.
func TestSessionOptions(t *testing.T) {
	t.Parallel()
	progress, err := os.Create(filepath.Join(t.TempDir(), "progress"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = progress.Close() })
	opts, err := parseSessions(nil, progress)
	if err != nil {
		t.Fatal(err)
	}
	o := opts.load
	if o.Sessions != 50_000 || o.Connections != 200 || o.Rate != 5000 || o.Duration != 10*time.Minute || !o.Kill || opts.limits.P99 != 10*time.Millisecond {
		t.Errorf("defaults are %+v", opts)
	}
	if o.Live {
		t.Error("regular file was detected as a terminal")
	}
	for _, args := range []string{"-rate 0", "-handover reboot", "-ttl 1500ms", "-sessions 3", "now"} {
		if err := execute(append([]string{"sessions"}, strings.Fields(args)...), io.Discard, progress); err == nil {
			t.Errorf("%s was accepted", args)
		}
	}
}

// The proxy delivers data intact and in order after the delay. When one side closes its connection,
// the proxy closes the other.
func TestDelayProxy(t *testing.T) {
	t.Parallel()
	const roundTrip = 20 * time.Millisecond
	_, port, err := net.SplitHostPort(echoOK(t, "127.0.0.1"))
	if err != nil {
		t.Fatal(err)
	}
	h := newHost(io.Discard)
	t.Cleanup(h.close)
	d := newDelayProxy(h, 1, roundTrip)
	n := &testkit.Node{}
	if n.RaftPort, err = strconv.Atoi(port); err != nil {
		t.Fatal(err)
	}
	d.open(h, []*testkit.Node{n})
	if want := "n1=127.0.0.1:" + strconv.Itoa(d.ports[0]); d.peers() != want {
		t.Errorf("peers are %q, want %q", d.peers(), want)
	}
	var dialer net.Dialer
	c, err := dialer.DialContext(t.Context(), "tcp", testkit.Loopback(d.ports[0]))
	if err != nil {
		t.Fatal(err)
	}
	startTime := testkit.Now()
	requests := strings.Repeat("*\r\n", 100_000)
	if _, err := c.Write([]byte(requests)); err != nil {
		t.Fatal(err)
	}
	in := bufio.NewReader(c)
	for i := range strings.Count(requests, "*") {
		line, err := in.ReadString('\n')
		if err != nil || line != "+OK\r\n" {
			t.Fatalf("reply %d is %q, %v", i, line, err)
		}
		if took := testkit.Now() - startTime; took < roundTrip {
			t.Fatalf("reply %d arrived too early, after %v", i, took)
		}
	}
	if err := c.(*net.TCPConn).CloseWrite(); err != nil {
		t.Fatal(err)
	}
	if rest, err := io.ReadAll(in); err != nil || len(rest) > 0 {
		t.Errorf("read after close = %q, %v; want EOF", rest, err)
	}
}

// The leases subcommand rejects invalid flags and reports the speedup over paired rounds.
func TestLeaseComparison(t *testing.T) {
	t.Parallel()
	opts, err := parseLeases(strings.Fields("-rounds 3"), io.Discard)
	if err != nil || len(opts.cells) != 6 || opts.rounds != 3 {
		t.Fatalf("%+v, %v", opts, err)
	}
	for _, args := range []string{"-rounds 0", "-duration 0s", "now", "-connections 3"} {
		if _, err := parseLeases(strings.Fields(args), io.Discard); err == nil {
			t.Errorf("%s was accepted", args)
		}
	}
	opts.cells, opts.delay = opts.cells[:1], 2*time.Millisecond
	var all []result
	for _, slow := range []float64{1, 4, 2} {
		all = append(all, result{system: holdfast, cell: opts.cells[0], perSecond: 400 / slow, p50: 2 * time.Millisecond},
			result{system: leased, cell: opts.cells[0], perSecond: 1000 / slow, p50: time.Millisecond})
	}
	var b strings.Builder
	writeSpeedups(&b, opts, all)
	if want := "| 2ms | 1 | 1 | 200 | 500 | × 2.50 | 2.50 to 2.50 | 2.00 | 1.00 |\n"; b.String() != want {
		t.Errorf("got %q, want %q", b.String(), want)
	}
}
