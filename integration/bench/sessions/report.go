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
	// Read and write latency, excluding kill windows and disk stalls; 0 disables the check.
	P99 time.Duration
	// Minimum fraction of commands that are answered, or in doubt because of a kill.
	Answered float64
}

// Report holds the results of a run. It is immutable once Run returns.
type Report struct {
	opts     Options
	begun    time.Duration
	total    int // number of scheduled commands
	outside  [kinds]*hdrhistogram.Histogram
	within   [kinds]*hdrhistogram.Histogram
	hung     [kinds]*hdrhistogram.Histogram
	lateness *hdrhistogram.Histogram
	disk     *hdrhistogram.Histogram
	seconds  []second
	events   []event
	errors   map[string]int
	excused  int // in-doubt writes caused by a kill
	sums     counts
	books    tally
}

// tally holds totals over all models.
type tally struct {
	live, ended, doubts int
	checked, found      int
	findings            []string
}

func newReport(o Options, c *collector, all []*books) *Report {
	c.mu.Lock()
	defer c.mu.Unlock()
	r := &Report{
		opts: o, begun: c.begun, total: c.total, outside: c.mu.outside, within: c.mu.within, hung: c.mu.hung, lateness: c.mu.lateness, disk: c.mu.disk,
		seconds: c.mu.seconds, events: c.mu.events, errors: c.mu.errors, excused: c.mu.excused, sums: c.countLocked(),
	}
	for _, b := range all {
		r.books.live += len(b.live)
		r.books.ended += len(b.ended)
		r.books.doubts += len(b.doubts)
		r.books.checked += b.checked
		r.books.found += b.found
		r.books.findings = append(r.books.findings, b.findings...)
	}
	return r
}

// maxShownFindings limits the mismatches listed in a report.
const shownFindings = 10

// Violations returns the correctness failures, which a busy machine cannot explain: replies that
// contradict the model, and unexpected error replies.
func (r *Report) Wrong() []string {
	var list []string
	if n := r.books.found; n > 0 {
		list = append(list, fmt.Sprintf("%d replies contradict acknowledged writes", n))
		list = append(list, r.books.findings[:min(len(r.books.findings), shownFindings)]...)
	}
	for _, text := range slices.Sorted(maps.Keys(r.errors)) {
		if text != errGivenUp.Error() {
			list = append(list, fmt.Sprintf("%d commands failed with %q", r.errors[text], text))
		}
	}
	return list
}

// Failures returns the correctness violations, the abandoned commands, and the limits in l that
// were exceeded.
func (r *Report) Failures(l Limits) []string {
	list := r.Wrong()
	if n := r.errors[errGivenUp.Error()]; n > 0 {
		list = append(list, fmt.Sprintf("%d commands were %v", n, errGivenUp))
	}
	if got := float64(r.answered()+r.excused) / float64(max(r.total, 1)); got < l.Answered {
		list = append(list, fmt.Sprintf("%.2f %% of all commands were answered, or in doubt because of a kill; want %.2f %%", 100*got, 100*l.Answered))
	}
	for k, name := range kindNames {
		got := time.Duration(r.outside[k].ValueAtQuantile(99)) * time.Microsecond
		if l.P99 > 0 && got >= l.P99 {
			list = append(list, fmt.Sprintf("p99 latency of %s outside kill windows and disk stalls is %v, want less than %v (p99 load generator lag is %s ms)",
				name, got, l.P99, quantile(r.lateness, 99)))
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
		r.total, r.answered(), r.sums.repeated, r.sums.unknown, r.excused, r.sums.failed, r.total-r.sums.finished())
	fmt.Fprintf(&b, "Verification: %d live sessions, %d deleted or expired, %d in doubt; %d replies checked, %d mismatches.\n",
		r.books.live, r.books.ended, r.books.doubts, r.books.checked, r.books.found)
	_, err := io.WriteString(out, b.String())
	return err
}

func (r *Report) writeLatencies(b *strings.Builder) {
	b.WriteString("| latency, ms | commands | p50 | p99 | p99.9 | max |\n|---|---:|---:|---:|---:|---:|\n")
	row := func(name string, h *hdrhistogram.Histogram) {
		if n := h.TotalCount(); n > 0 {
			fmt.Fprintf(b, "| %s | %d | %s | %s | %s | %s |\n", name, n, quantile(h, 50), quantile(h, 99), quantile(h, 99.9), quantile(h, 100))
		}
	}
	for k, name := range kindNames {
		row(name, r.outside[k])
	}
	for k, name := range kindNames {
		row(name+" within a second of a kill", r.within[k])
	}
	for k, name := range kindNames {
		row(fmt.Sprintf("%s during disk stalls of %d ms or more", name, diskHangs.Milliseconds()), r.hung[k])
	}
	row("load generator lag", r.lateness)
	row("disk probe writes", r.disk)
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
		if e.sort != started {
			gaps = fmt.Sprintf("%d ms | %d ms", e.gap[read].Milliseconds(), e.gap[write].Milliseconds())
		}
		fmt.Fprintf(b, "| %.2f s | %s | %s |\n", (e.at - r.begun).Seconds(), e.name, gaps)
		at := int((e.at - r.begun) / time.Second)
		for i := at - secondsBefore; i <= at+secondsAfter; i++ {
			shown[i] = true
		}
	}
	b.WriteString("\n| second | reads | max ms | writes | max ms | retries | in doubt | failed |\n")
	b.WriteString("|---:|---:|---:|---:|---:|---:|---:|---:|\n")
	for i, s := range r.seconds {
		if shown[i] {
			fmt.Fprintf(b, "| %d | %d | %s | %d | %s | %d | %d | %d |\n", i,
				s.answered[read], millis(s.worst[read]), s.answered[write], millis(s.worst[write]), s.repeated, s.unknown, s.failed)
		}
	}
}

// quantile formats percentile q of a microsecond histogram in milliseconds.
func quantile(h *hdrhistogram.Histogram, q float64) string {
	return millis(time.Duration(h.ValueAtQuantile(q)) * time.Microsecond)
}

func millis(d time.Duration) string { return fmt.Sprintf("%.2f", float64(d.Microseconds())/1000) }
