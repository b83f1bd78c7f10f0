//go:build linux

package world

import (
	"context"
	"fmt"
	"hash"
	"hash/fnv"
	"io"
	"log/slog"
	"strings"

	"github.com/holdfast/holdfast/integration/sim/report"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// recorder implements verify.Recorder. The first violation ends the run.
type recorder struct {
	result   report.Run
	trace    hash.Hash64
	timeline io.Writer // may be nil
	exit     func(report.Run)
}

func newRecorder(result report.Run, timeline io.Writer, exit func(report.Run)) *recorder {
	result.Counts = map[string]int{}
	return &recorder{result, fnv.New64a(), timeline, exit}
}

// Event adds a line to the trace and the timeline.
func (r *recorder) Event(source, text string) { r.record(source, text, "") }

// record keeps details out of the trace, because they may contain real paths or memory statistics.
func (r *recorder) record(source, text, details string) {
	now := clock.Mono()
	fmt.Fprint(r.trace, int64(now), source, text)
	if r.timeline != nil {
		fmt.Fprintf(r.timeline, "%11.6f  %-12s %s%s\n", now.Seconds(), source, text, details)
	}
}

func (r *recorder) Count(name string) { r.result.Counts[name]++ }

// Violation does not return.
func (r *recorder) Violation(guarantee, text string) {
	r.record("VIOLATION", guarantee, ": "+text)
	r.result.Guarantee, r.result.Violation = guarantee, text
	r.finish()
}

// must ends the run if the simulator itself has failed.
func (r *recorder) must(err error) {
	if err != nil {
		r.Violation(report.Aborted, err.Error())
	}
}

func (r *recorder) finish() {
	r.result.Trace, r.result.Simulated = r.trace.Sum64(), clock.Mono()
	r.exit(r.result)
}

// rarePaths maps the beginnings of log messages to the statistics that count them.
var rarePaths = [][2]string{
	{"raft: election won", "election won"},
	{"raft: clearing log suffix", "conflicting log entries truncated"},
	{"snapshot created", "snapshot taken"},
	{"raft: installing snapshot on", "snapshot sent to a follower"},
	{"raft: Installed remote snapshot", "snapshot installed from the master"},
	{"completing interrupted snapshot", "snapshot install completed after a crash"},
	{"member returned with an empty disk", "wiped member re-added"},
	{"stepping down: heartbeats are reaching", "master unable to replicate stepped down"},
	{"apply level raised", "apply level raised"},
	{"backup files are missing", "backup repaired"},
	{"backups have resumed", "backups resumed after a failure"},
	{"the backup has a gap", "new backup after a gap"},
	{"slots migrated", "slots migrated"},
	{"slot migration interrupted", "slot migration interrupted"},
	{"partial resynchronization accepted", "partial resync of a standby"},
	{"full resynchronization finished", "full or incremental resync of a standby"},
}

// logHandler copies a node's log to the timeline.
type logHandler struct {
	*recorder
	node    string
	attrs   string
	observe func(r *slog.Record) // may be nil
}

func (logHandler) Enabled(context.Context, slog.Level) bool { return true }
func (h logHandler) WithGroup(string) slog.Handler          { return h }

func (h logHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	for _, a := range attrs {
		h.attrs += " " + a.String()
	}
	return h
}

// Handle formats the attributes even if there is no timeline, because that may acquire locks and so
// affect the schedule.
func (h logHandler) Handle(_ context.Context, r slog.Record) error {
	if r.Level == slog.LevelDebug && !strings.HasPrefix(r.Message, "raft: ") {
		return nil // mostly failed connection attempts
	}
	var details strings.Builder
	details.WriteString(h.attrs)
	for a := range r.Attrs {
		details.WriteString(" " + a.String())
	}
	h.record(h.node, r.Level.String()+" "+r.Message, details.String())
	for _, path := range rarePaths {
		if strings.HasPrefix(r.Message, path[0]) {
			h.Count("path: " + path[1])
		}
	}
	if h.observe != nil {
		h.observe(&r)
	}
	return nil
}
