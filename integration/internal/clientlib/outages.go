package clientlib

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

// CheckClient fails the test if c made no progress or failed during a handover.
func (s *Scenario) CheckClient(t testing.TB, c *Client) {
	t.Helper()
	if (c.MaxOutage > 0) != (c.OutageReason != "") {
		t.Errorf("%s: MaxOutage and OutageReason must be set together", c.Name)
	}
	if n, _ := c.Tally(); n == 0 { // losses are reported by CheckLosses
		t.Errorf("%s: no increment was acknowledged", c.Name)
	}
	for i, p := range s.Phases {
		planned := p.Name == PhaseHandover || p.Name == PhaseStop
		if failed := c.Failed(p.From, s.PhaseEnd(i)); planned && c.FailureReason == "" && len(failed) > 0 {
			t.Errorf("%s: increments failed during a handover: %v", c.Name, failed)
		}
	}
}

// CheckOutages fails the benchmark if a client exceeded its outage limit while there was a quorum.
func (s *Scenario) CheckOutages(b *testing.B) {
	b.Helper()
	for _, c := range s.Clients {
		for name, took := range s.outages(c) {
			if limit := max(c.MaxOutage, MaxOutage); took > limit && name != phaseNoQuorum {
				b.Errorf("%s: outage of %v in phase %q, want at most %v", c.Name, took.Round(time.Millisecond), name, limit)
			}
		}
	}
}

// outages returns c's longest outage by phase name.
func (s *Scenario) outages(c *Client) map[string]time.Duration {
	list := map[string]time.Duration{}
	for i, p := range s.Phases {
		list[p.Name] = max(list[p.Name], c.Outage(p.From, s.PhaseEnd(i)))
	}
	return list
}

// PhaseEnd returns the end time of phase i, or the current time if the phase is still running.
func (s *Scenario) PhaseEnd(i int) time.Duration {
	switch {
	case i+1 < len(s.Phases):
		return s.Phases[i+1].From
	case s.end > 0:
		return s.end
	}
	return testkit.Now()
}

// Describe returns one line per phase with c's outage and failures.
func (s *Scenario) Describe(c *Client) string {
	var b strings.Builder
	for i, p := range s.Phases {
		fmt.Fprintf(&b, "\n    %-16s outage %4d ms, failures %v", p.Name+":", c.Outage(p.From, s.PhaseEnd(i)).Milliseconds(), c.Failed(p.From, s.PhaseEnd(i)))
	}
	return b.String()
}

// OutageTable collects the outages of each client on Holdfast and on Redis.
type OutageTable struct {
	rows []*outageRow // in client order
}

// outageRow holds the results for one library.
type outageRow struct {
	library  Library
	holdfast *outageStats
	redis    *outageStats // nil if the scenario was not run on Redis
}

// outageStats holds the results for one library on one system.
type outageStats struct {
	outages            map[string]time.Duration // longest outage by phase name
	acknowledged, lost int
}

// Add records and logs the outages of a scenario.
func (o *OutageTable) Add(t testing.TB, s *Scenario) {
	t.Helper()
	for _, c := range s.Clients {
		row := o.row(c.Library)
		got := &outageStats{outages: s.outages(c)}
		got.acknowledged, got.lost = c.Tally()
		if s.System.IsRedis {
			row.redis = got
		} else {
			row.holdfast = got
		}
		t.Logf("%s on %s: %d acknowledged, %d lost%s", c.Name, s.System.Name, got.acknowledged, got.lost, s.Describe(c))
	}
}

func (o *OutageTable) row(l Library) *outageRow {
	for _, r := range o.rows {
		if r.library.Name == l.Name {
			return r
		}
	}
	r := &outageRow{library: l}
	o.rows = append(o.rows, r)
	return r
}

// longest returns the longest outage in the given phases.
func (s *outageStats) longest(phases ...string) time.Duration {
	longest := time.Duration(0)
	for _, p := range phases {
		longest = max(longest, s.outages[p])
	}
	return longest
}

// CompareWithRedis fails the test if a client's outage after a crash is longer on Holdfast than on
// Redis. Clients whose outage depends on their own polling interval are allowed an extra second.
// Handovers are not compared, because Redis keeps acknowledging writes during them and then loses
// those writes.
func (o *OutageTable) CompareWithRedis(t testing.TB) {
	t.Helper()
	for _, r := range o.rows {
		ours, theirs := r.holdfast.longest(phaseCrash), r.redis.longest(phaseCrash)
		if r.library.OutageReason != "" {
			theirs += time.Second
		}
		if ours > theirs {
			t.Errorf("%s: outage after a crash is %v, but only %v on Redis", r.library.Name, ours, r.redis.longest(phaseCrash))
		}
	}
}

// String formats the table as Markdown for docs/guides/clients.md. It omits the variants of a
// library, whose names contain a comma, and the writes lost on Holdfast, which fail the test.
func (o *OutageTable) String() string {
	var b strings.Builder
	b.WriteString("| library | crash | handover | crash with Redis | writes lost with Redis |\n")
	b.WriteString("|---|--:|--:|--:|--:|\n")
	for _, r := range o.rows {
		if strings.Contains(r.library.Name, ",") {
			continue
		}
		redis := "– | –"
		if r.redis != nil {
			redis = fmt.Sprintf("%.1f s | %d of %d", r.redis.longest(phaseCrash).Seconds(), r.redis.lost, r.redis.acknowledged)
		}
		crash, handover := r.holdfast.longest(phaseCrash), r.holdfast.longest(phaseSentinelLoss, phaseSecondSentinelLoss, PhaseHandover)
		fmt.Fprintf(&b, "| %s (%s) | %.1f s | %.1f s | %s |\n", r.library.Name, r.library.Version, crash.Seconds(), handover.Seconds(), redis)
	}
	return b.String()
}

// Markers around the table in docs/guides/clients.md.
const (
	tableBegin = "<!-- outages: written by BenchmarkSentinelClientOutages with -write-outages -->\n"
	tableEnd   = "<!-- end of outages -->\n"
)

// WriteToDocs writes the table into docs/guides/clients.md.
func (o *OutageTable) WriteToDocs(t testing.TB) {
	t.Helper()
	path := filepath.Join(testkit.Root(), "docs", "guides/clients.md")
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	before, rest, ok := strings.Cut(string(text), tableBegin)
	_, after, ok2 := strings.Cut(rest, tableEnd)
	if !ok || !ok2 {
		t.Fatalf("table markers not found in %s", path)
	}
	text = []byte(before + tableBegin + o.String() + tableEnd + after)
	if err := os.WriteFile(path, text, 0o644); err != nil {
		t.Fatal(err)
	}
}
