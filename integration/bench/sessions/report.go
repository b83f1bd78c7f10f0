package sessions

import (
	"fmt"
	"io"
	"maps"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// Limits are the performance thresholds that a run must meet in addition to being correct.
type Limits struct {
	// P99 limits the p99 latency of reads and writes outside kill windows. Zero disables the check.
	P99 time.Duration
	// Answered is the minimum fraction of commands that must be answered. Writes left in doubt by a
	// kill count as answered.
	Answered float64
}

// Report holds the results of a run. It is immutable once Run returns.
type Report struct {
	opts    Options
	start   time.Duration
	total   int // number of scheduled commands
	normal  [kinds]*hdrhistogram.Histogram
	within  [kinds]*hdrhistogram.Histogram
	lag     *hdrhistogram.Histogram
	seconds []second
	events  []event
	errors  map[string]int
	excused int // in-doubt writes caused by a kill
	sums    counts
	totals  tally
}

// tally holds totals over all models.
type tally struct {
	live, ended, doubts int
	checked, mismatches int
	findings            []string
}

func newReport(o Options, c *collector, all []*model) *Report {
	c.mu.Lock()
	defer c.mu.Unlock()
	r := &Report{
		opts: o, start: c.start, total: c.total, normal: c.mu.normal, within: c.mu.within, lag: c.mu.lag,
		seconds: c.mu.seconds, events: c.mu.events, errors: c.mu.errors, excused: c.mu.excused, sums: c.countLocked(),
	}
	for _, b := range all {
		r.totals.live += len(b.live)
		r.totals.ended += len(b.ended)
		r.totals.doubts += len(b.doubts)
		r.totals.checked += b.checked
		r.totals.mismatches += b.mismatches
		r.totals.findings = append(r.totals.findings, b.findings...)
	}
	return r
}

// maxShownFindings is the maximum number of mismatches listed in a report.
const maxShownFindings = 10

// Violations returns the correctness failures: replies that contradict the model, and unexpected
// error replies. These cannot be blamed on a busy machine.
func (r *Report) Violations() []string {
	var list []string
	if n := r.totals.mismatches; n > 0 {
		list = append(list, fmt.Sprintf("%d replies contradict acknowledged writes", n))
		list = append(list, r.totals.findings[:min(len(r.totals.findings), maxShownFindings)]...)
	}
	for _, text := range slices.Sorted(maps.Keys(r.errors)) {
		if text != errGaveUp.Error() {
			list = append(list, fmt.Sprintf("%d commands failed with %q", r.errors[text], text))
		}
	}
	return list
}

// Failures returns the correctness violations, the abandoned commands, and the limits in l that
// were exceeded.
func (r *Report) Failures(l Limits) []string {
	list := r.Violations()
	if n := r.errors[errGaveUp.Error()]; n > 0 {
		list = append(list, fmt.Sprintf("%d commands were %v", n, errGaveUp))
	}
	if got := float64(r.answered()+r.excused) / float64(max(r.total, 1)); got < l.Answered {
		list = append(list, fmt.Sprintf("%.2f %% of commands were answered or left in doubt by a kill, want at least %.2f %%", 100*got, 100*l.Answered))
	}
	for k, name := range kindNames {
		got := time.Duration(r.normal[k].ValueAtQuantile(99)) * time.Microsecond
		if l.P99 > 0 && got >= l.P99 {
			list = append(list, fmt.Sprintf("p99 latency of %s outside kill windows is %v, want less than %v (p99 load generator lag is %s ms)",
				name, got, l.P99, quantile(r.lag, 99)))
		}
	}
	return list
}

// answered returns the number of successful commands.
func (r *Report) answered() int { return r.sums.answered[read] + r.sums.answered[write] }

var kindNames = [kinds]string{read: "reads", write: "writes"}

// Write prints the report as Markdown.
func (r *Report) Write(out io.Writer) error {
	var b strings.Builder
	fmt.Fprintf(&b, "%d sessions with TTL %v, %d connections, %d commands/s for %v; kill: %v, handover: %s, seed %d; %s/%s, %d processors, %s.\n\n",
		r.opts.Sessions, r.opts.TTL, r.opts.Connections, r.opts.Rate, r.opts.Duration, r.opts.Kill, r.opts.Handover, r.opts.Seed,
		runtime.GOOS, runtime.GOARCH, runtime.NumCPU(), runtime.Version())
	r.writeLatencies(&b)
	r.writeEvents(&b)
	fmt.Fprintf(&b, "\n%d commands: %d answered, %d retries, %d writes in doubt (%d due to a kill), %d failed, %d never sent.\n",
		r.total, r.answered(), r.sums.retries, r.sums.unknown, r.excused, r.sums.failed, r.total-r.sums.finished())
	fmt.Fprintf(&b, "Verification: %d live sessions, %d deleted or expired, %d in doubt; %d replies checked, %d mismatches.\n",
		r.totals.live, r.totals.ended, r.totals.doubts, r.totals.checked, r.totals.mismatches)
	_, err := io.WriteString(out, b.String())
	return err
}

func (r *Report) writeLatencies(b *strings.Builder) {
	b.WriteString("| latency, ms | commands | p50 | p99 | p99.9 | max |\n|---|---:|---:|---:|---:|---:|\n")
	r.Latencies(func(name string, h *hdrhistogram.Histogram) {
		fmt.Fprintf(b, "| %s | %d | %s | %s | %s | %s |\n", name, h.TotalCount(), quantile(h, 50), quantile(h, 99), quantile(h, 99.9), quantile(h, 100))
	})
}

// Latencies calls visit with each histogram that is not empty. The values are in microseconds, and
// visit must not change them.
func (r *Report) Latencies(visit func(name string, h *hdrhistogram.Histogram)) {
	row := func(name string, h *hdrhistogram.Histogram) {
		if h.TotalCount() > 0 {
			visit(name, h)
		}
	}
	for k, name := range kindNames {
		all := hdrhistogram.Import(r.normal[k].Export())
		all.Merge(r.within[k])
		row("all "+name, all)
	}
	for k, name := range kindNames {
		row(name+" within a second of a kill", r.within[k])
	}
	for k, name := range kindNames {
		row("other "+name, r.normal[k])
	}
	row("load generator lag", r.lag)
}

// The per-second table covers this many seconds before and after each event.
const (
	secondsBefore = 1
	secondsAfter  = 2
)

// writeEvents prints the events and the per-second statistics around them.
func (r *Report) writeEvents(b *strings.Builder) {
	if len(r.events) == 0 {
		return
	}
	b.WriteString("\n| time | event | longest read gap | longest write gap |\n|---:|---|---:|---:|\n")
	shown := map[int]bool{}
	for _, e := range r.events {
		gaps := "– | –"
		if e.typ != routine {
			gaps = fmt.Sprintf("%d ms | %d ms", e.gap[read].Milliseconds(), e.gap[write].Milliseconds())
		}
		fmt.Fprintf(b, "| %.2f s | %s | %s |\n", (e.at - r.start).Seconds(), e.name, gaps)
		at := int((e.at - r.start) / time.Second)
		for i := at - secondsBefore; i <= at+secondsAfter; i++ {
			shown[i] = true
		}
	}
	b.WriteString("\n| second | reads | max ms | writes | max ms | retries | in doubt | failed |\n")
	b.WriteString("|---:|---:|---:|---:|---:|---:|---:|---:|\n")
	for i, s := range r.seconds {
		if shown[i] {
			fmt.Fprintf(b, "| %d | %d | %s | %d | %s | %d | %d | %d |\n", i,
				s.answered[read], millis(s.maxLatency[read]), s.answered[write], millis(s.maxLatency[write]), s.retries, s.unknown, s.failed)
		}
	}
}

// quantile formats percentile q of h in milliseconds. The values in h are in microseconds.
func quantile(h *hdrhistogram.Histogram, q float64) string {
	return millis(time.Duration(h.ValueAtQuantile(q)) * time.Microsecond)
}

func millis(d time.Duration) string { return fmt.Sprintf("%.2f", float64(d.Microseconds())/1000) }
