package sessions

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

// small returns the options for a short, light run.
func small() Options {
	return Options{
		Sessions: 20, Connections: 4, Rate: 200, Duration: 500 * time.Millisecond, TTL: time.Hour / 2,
		Handover: HandoverNone, Seed: 1, Progress: io.Discard,
	}
}

// drive runs a workload against a fake server and returns the report.
func drive(t *testing.T, f *fake, o Options) *Report {
	t.Helper()
	all := newModels(o)
	if err := fill(t.Context(), f.find, all); err != nil {
		t.Fatal(err)
	}
	workers, err := newWorkers(t.Context(), []string{f.addr()}, all, o)
	if err != nil {
		t.Fatal(err)
	}
	col := newCollector(testkit.Now(), o)
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	done := make(chan struct{})
	for _, w := range workers {
		go func() {
			w.run(ctx, col)
			done <- struct{}{}
		}()
	}
	for range workers {
		<-done
	}
	col.end(testkit.Now())
	f.setOverride(nil)
	if err := verify(t.Context(), f.find, all); err != nil {
		t.Fatal(err)
	}
	return newReport(o, col, all)
}

// A correct server produces no failures, and every scheduled command is answered.
func TestGoodServerPasses(t *testing.T) {
	t.Parallel()
	o := small()
	r := drive(t, newFake(t), o)
	if failures := r.Failures(Limits{P99: time.Minute, Answered: 1}); len(failures) > 0 {
		t.Error(failures)
	}
	if got, want := r.answered(), totalCommands(o); got != want || r.totals.checked == 0 {
		t.Errorf("%d commands answered, want %d; %d replies compared", got, want, r.totals.checked)
	}
}

// Latency is measured from the scheduled time, so a stall affects every command scheduled during
// it, not only those in flight.
func TestNoCoordinatedOmission(t *testing.T) {
	t.Parallel()
	o := small()
	f := newFake(t)
	var first atomic.Int64
	const stall = 250 * time.Millisecond
	f.setOverride(func(args []string) (string, bool) {
		if args[0] != "SET" { // do not stall while the server is being populated
			first.CompareAndSwap(0, int64(testkit.Now()))
			testkit.Pause(t.Context(), time.Duration(first.Load())+stall-testkit.Now())
		}
		return "", false
	})
	r := drive(t, f, o)
	late := 0
	for _, h := range r.normal {
		for _, bar := range h.Distribution() {
			if bar.From > (50 * ms).Microseconds() {
				late += int(bar.Count)
			}
		}
	}
	// At 200 commands/s, 40 commands are scheduled in the first 200 ms of the stall and wait more
	// than 50 ms. Only four of them, one per connection, have actually been sent.
	if late < 20 {
		t.Errorf("%d commands count as late, want about 40", late)
	}
}

// Rejected commands are retried until they succeed, and none is left in doubt.
func TestRejectedCommandsAreRetried(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	var n atomic.Int64
	o := small()
	f.setOverride(func(args []string) (string, bool) {
		return "-READONLY You can't write against a read only replica.\r\n", args[0] == "EXPIRE" && n.Add(1)%2 == 0
	})
	r := drive(t, f, o)
	if failures := r.Failures(Limits{Answered: 1}); len(failures) > 0 {
		t.Error(failures)
	}
	if r.sums.retries == 0 || r.sums.unknown != 0 {
		t.Errorf("%d retries, %d in doubt", r.sums.retries, r.sums.unknown)
	}
}

// If the connection closes without a reply, reads are retried and writes are marked in doubt. The
// model accepts either outcome of those writes.
func TestClosedConnectionsLeaveWritesInDoubt(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	// Separate counters ensure that both reads and writes are hit, however the workers interleave.
	var gets, others atomic.Int64
	f.setOverride(func(args []string) (string, bool) {
		if args[0] == "GET" {
			return "", gets.Add(1)%10 == 0
		}
		n := others.Add(1)
		return "", n%10 == 0 && n > 20
	})
	o := small()
	r := drive(t, f, o)
	if r.sums.unknown == 0 || r.sums.retries == 0 || r.totals.doubts != r.sums.unknown {
		t.Errorf("%d writes in doubt, %d in the model; %d reads retried", r.sums.unknown, r.totals.doubts, r.sums.retries)
	}
	if r.totals.mismatches > 0 || r.sums.finished() != totalCommands(o) {
		t.Errorf("findings %v; %d commands finished", r.totals.findings, r.sums.finished())
	}
	if list := r.Failures(Limits{Answered: 1}); len(list) != 1 || !strings.Contains(list[0], "answered") {
		t.Errorf("failures = %v, want one for in-doubt writes without a kill", list)
	}
}

// A lost connection leaves writes in doubt during the fill phase but is harmless during
// verification. Rejected commands are retried, and any other error aborts the phase.
func TestBatchClientReconnects(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	var n atomic.Int64
	f.setOverride(func(args []string) (string, bool) {
		switch n.Add(1) {
		case 3:
			return "", true
		case 9:
			return "-READONLY You can't write against a read only replica.\r\n", true
		case 11:
			return "-INDOUBT the outcome is unknown\r\n", true
		}
		return "", false
	})
	all := newModels(small())
	if err := fill(t.Context(), f.find, all); err != nil {
		t.Fatal(err)
	}
	live, doubts, checked := 0, 0, 0
	for _, b := range all {
		live, doubts = live+len(b.live), doubts+len(b.doubts)
	}
	if live != small().Sessions || doubts < 2 {
		t.Errorf("%d live sessions, %d in doubt", live, doubts)
	}
	n.Store(0)
	if err := verify(t.Context(), f.find, all); err != nil {
		t.Fatal(err)
	}
	for _, b := range all {
		checked += b.checked
		for _, text := range b.findings {
			t.Error(text)
		}
	}
	if checked != 2*live+doubts {
		t.Errorf("%d replies checked for %d live and %d in-doubt sessions", checked, live, doubts)
	}
	f.setOverride(func([]string) (string, bool) { return "-ERR no\r\n", true })
	if err := verify(t.Context(), f.find, all); err == nil || !strings.Contains(err.Error(), "GET: ERR no") {
		t.Errorf("verify against a failing server returned %v", err)
	}
	f.setOverride(func([]string) (string, bool) { return "", true })
	if err := fill(t.Context(), f.find, newModels(small())); err == nil {
		t.Error("fill succeeded although the server closes every connection")
	}
}

// The model detects a server that acknowledges writes without storing them.
func TestDroppedWritesAreDetected(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	var n atomic.Int64
	f.setOverride(func(args []string) (string, bool) { return "+OK\r\n", args[0] == "SET" && n.Add(1) > 20 })
	r := drive(t, f, small())
	list := r.Failures(Limits{})
	if r.totals.mismatches == 0 || len(list) < 2 || !strings.Contains(strings.Join(list, "\n"), "was acknowledged") {
		t.Errorf("failures = %v, want lost writes", list)
	}
}

// An unexpected error reply fails the run and appears in the failure message.
func TestErrorRepliesFailTheRun(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.setOverride(func(args []string) (string, bool) { return "-OOM out of memory\r\n", args[0] == "EXPIRE" })
	r := drive(t, f, small())
	if list := r.Failures(Limits{}); len(list) != 1 || !strings.Contains(list[0], "EXPIRE: OOM out of memory") {
		t.Errorf("failures = %v, want the OOM error", list)
	}
}

func TestCheckTransferSupport(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	const spec = "*1\r\n*2\r\n$13\r\nraft|transfer\r\n:-2\r\n"
	for _, reply := range []string{spec, "*1\r\n*-1\r\n", "*1\r\n$-1\r\n", "-ERR unknown command\r\n"} {
		f.setOverride(func([]string) (string, bool) { return reply, true })
		if err := checkTransferSupport(f.addr()); (err == nil) != (reply == spec) {
			t.Errorf("%q: %v", reply, err)
		}
	}
}

// No faults are injected after the run is canceled.
func TestNoFaultsAfterCancel(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	o := small()
	o.Kill, o.Handover, o.Duration = true, HandoverKill, time.Hour
	col := newCollector(testkit.Now(), o)
	if err := runFaults(ctx, &testkit.Cluster{}, col, o); !errors.Is(err, context.Canceled) || len(col.mu.events) != 0 {
		t.Errorf("%v, events %+v", err, col.mu.events)
	}
}

// Progress output has one status line per second and one line per event. On a terminal, each status
// line overwrites the previous one.
func TestProgressLines(t *testing.T) {
	t.Parallel()
	for _, live := range []bool{false, true} {
		col := newCollector(0, Options{Rate: 3, Duration: 10 * time.Second})
		var out bytes.Buffer
		p := &progress{out: &out, live: live}
		col.answered(read, 500*time.Millisecond, 502*time.Millisecond)
		col.answered(write, 600*time.Millisecond, 608*time.Millisecond)
		p.show(col, time.Second)
		col.begin("kill", killed, 1200*time.Millisecond)
		p.show(col, 2*time.Second)
		text := out.String()
		for _, want := range []string{
			"1 s      2/s  reads p99 2.00 max 2.00  writes p99 8.00", "behind 1", "1.2 s  kill", "2 s      0/s  reads p99 0.00", "behind 4",
		} {
			if !strings.Contains(text, want) {
				t.Errorf("live %v: missing %q in %q", live, want, text)
			}
		}
		if lines := strings.Count(text, "\n"); live && lines != 1 || !live && lines != 3 {
			t.Errorf("live %v: %d newlines in %q", live, lines, text)
		}
	}
}
