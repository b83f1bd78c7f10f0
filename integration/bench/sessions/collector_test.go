package sessions

import (
	"strings"
	"testing"
	"time"
)

const ms = time.Millisecond

// Only commands that are in flight during a kill or scheduled in the following second count toward
// the kill window. Commands that completed earlier or were scheduled later do not, even if they are
// slow.
func TestKillWindowIsReportedSeparately(t *testing.T) {
	t.Parallel()
	for _, k := range []struct {
		due, done time.Duration
		within    bool
	}{
		{990 * ms, 999 * ms, false},
		{990 * ms, 1001 * ms, true},
		{1500 * ms, 1501 * ms, true},
		{1999 * ms, 5000 * ms, true},
		{2000 * ms, 2500 * ms, false},
	} {
		c := newCollector(0, Options{Duration: 10 * time.Second, Rate: 1})
		c.begin("kill", killed, 1000*ms)
		c.begin("back", routine, 1500*ms)
		c.answered(read, k.due, k.done)
		c.unknown(k.due, k.done)
		if got := c.mu.within[read].TotalCount() == 1; got != k.within || (c.mu.excused == 1) != k.within {
			t.Errorf("scheduled at %v, done at %v: in kill window = %v, excused writes = %d", k.due, k.done, got, c.mu.excused)
		}
	}
	c := newCollector(0, Options{Duration: 10 * time.Second, Rate: 1})
	c.begin("handover", handover, 1000*ms)
	c.answered(read, 1500*ms, 1600*ms)
	if c.mu.within[read].TotalCount() != 0 {
		t.Error("handover started a kill window")
	}
}

// Reply gaps are measured separately for reads and writes, from one fault to the next. A node
// restart does not count as a fault.
func TestGapsAfterFaults(t *testing.T) {
	t.Parallel()
	c := newCollector(0, Options{Duration: 10 * time.Second, Rate: 1})
	c.answered(write, 900*ms, 950*ms)
	c.begin("kill", killed, 1000*ms)
	c.answered(write, 1000*ms, 1001*ms)
	c.begin("back", routine, 1200*ms)
	c.answered(read, 1000*ms, 1300*ms)
	c.answered(write, 1000*ms, 1801*ms)
	c.begin("handover", handover, 5000*ms)
	c.answered(write, 5000*ms, 5100*ms)
	c.end(6000 * ms)
	kill, hand := c.mu.events[0], c.mu.events[2]
	// The silence from 1,801 ms to 5,000 ms is also attributed to the kill.
	if kill.gap[write] != 3199*ms || kill.gap[read] != 3700*ms {
		t.Errorf("gaps after kill: %v", kill.gap)
	}
	if hand.gap[write] != 900*ms || hand.gap[read] != 1000*ms {
		t.Errorf("gaps after handover: %v", hand.gap)
	}
	if c.mu.events[1].gap != [kinds]time.Duration{} {
		t.Error("gap was attributed to a restart")
	}
}

// The report shows latencies, faults and per-second statistics around each fault. Failures checks
// the results against the limits.
func TestReportOutputAndLimits(t *testing.T) {
	t.Parallel()
	o := Options{Sessions: 2, Connections: 1, Rate: 1, Duration: 20 * time.Second, TTL: time.Minute, Kill: true, Handover: HandoverNone, Seed: 7}
	c := newCollector(0, o)
	for i := range 20 {
		due := time.Duration(i) * time.Second
		if due == 10*time.Second {
			c.begin("kill of n1", killed, due)
			c.recordRetry(due)
			c.answered(write, due, due+800*ms)
			continue
		}
		c.answered(kind(i%2), due, due+time.Duration(i)*ms)
	}
	c.end(20 * time.Second)
	r := newReport(o, c, []*model{newTestModel(2)})
	var out strings.Builder
	if err := r.Write(&out); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"2 sessions with TTL 1m0s, 1 connections, 1 commands/s for 20s; kill: true, handover: none, seed 7",
		"| all reads | 9 | 8.00 | 18.0", "| all writes | 11 |", "| other writes | 10 |",
		"| writes within a second of a kill | 1 | 800.", "| 10.00 s | kill of n1 |",
		"| 9 | 0 | 0.00 | 1 | 9.00 | 0 | 0 | 0 |\n| 10 | 0 | 0.00 | 1 | 800.00 | 1 | 0 | 0 |\n| 11 |",
		"20 commands: 20 answered, 1 retries, 0 writes in doubt (0 due to a kill), 0 failed, 0 never sent.",
		"Verification: 2 live sessions, 0 deleted or expired, 0 in doubt",
	} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("missing %q in\n%s", want, out.String())
		}
	}
	if strings.Contains(out.String(), "| 13 |") {
		t.Errorf("report shows seconds that are not near a fault:\n%s", out.String())
	}
	if list := r.Failures(Limits{P99: 100 * ms, Answered: 1}); len(list) > 0 {
		t.Error(list)
	}
	if list := r.Failures(Limits{P99: 10 * ms, Answered: 1}); len(list) != 2 {
		t.Errorf("failures for p99 of 18 ms and 19 ms = %v, want 2 failures", list)
	}
}

// An abandoned command fails the run. It is not a correctness violation, because a busy machine can
// cause it.
func TestAbandonedCommandIsNotViolation(t *testing.T) {
	t.Parallel()
	o := Options{Rate: 1, Duration: time.Second}
	col := newCollector(0, o)
	col.giveUp(0)
	r := newReport(o, col, nil)
	if list := r.Violations(); len(list) > 0 {
		t.Errorf("unexpected violations: %v", list)
	}
	if list := r.Failures(Limits{}); len(list) != 1 {
		t.Errorf("failures = %v, want 1 failure", list)
	}
}
