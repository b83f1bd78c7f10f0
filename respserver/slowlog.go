package respserver

import (
	"fmt"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// timeBreakdown splits a command's time from dispatch to reply into waiting and running.
type timeBreakdown struct {
	waited  time.Duration
	reason  waitReason
	running time.Duration
}

type waitReason uint8

const (
	waitLog          waitReason = iota // waiting for the entry to be committed and applied locally
	waitConfirmation                   // waiting for leadership confirmation
	waitMaster                         // waiting for the master's response to a forwarded request
)

func (r waitReason) String() string { return [...]string{"log", "confirmation", "master"}[r] }

func (w *timeBreakdown) total() time.Duration { return w.waited + w.running }

// String returns the pseudo-argument that SLOWLOG appends to the command.
func (w *timeBreakdown) String() string {
	if w.waited == 0 {
		return fmt.Sprintf("(running %d us)", w.running.Microseconds())
	}
	return fmt.Sprintf("(%v %d us, running %d us)", w.reason, w.waited.Microseconds(), w.running.Microseconds())
}

// slowLog stores slow commands for SLOWLOG. It is safe for concurrent use.
type slowLog struct {
	mu struct {
		sync.Mutex
		entries []slowEntry // oldest first
		created int64       // entries created since startup
	}
}

type slowEntry struct {
	id, second   int64 // second is a Unix timestamp
	elapsed      time.Duration
	args         []string // formatted for display; the last one is the time breakdown
	client, name string
}

// minSlowThreshold returns the lower of the SLOWLOG and LATENCY thresholds, ignoring disabled ones.
func minSlowThreshold(w *config.Monitoring) time.Duration {
	const never = 1<<63 - 1
	threshold := time.Duration(never)
	if w.SlowerThan >= 0 && w.SlowMaxLen > 0 {
		threshold = w.SlowerThan
	}
	if w.Threshold > 0 {
		threshold = min(threshold, w.Threshold)
	}
	return threshold
}

// recordSlow records q if it was slow. describe returns the client's address and name.
func (s *Server) recordSlow(q *call, w *timeBreakdown, describe func() (from, name string)) {
	event := "command"
	if q.Spec.Has(command.FlagFast) {
		event = "fast-command"
	}
	s.cfg.Latency.Record(event, w.total())
	t := &s.runtimeConfig().Diagnostics
	if t.SlowerThan < 0 || w.total() < t.SlowerThan || q.Spec.Has(command.FlagSkipSlowlog) {
		return
	}
	e := slowEntry{second: s.cfg.Clock.WallMilli() / 1000, elapsed: w.total(), args: append(q.entry.slowArgs(q.Args, t), w.String())}
	e.client, e.name = describe()
	s.diag.slow.add(t.SlowMaxLen, e)
}

// Scripts block all writes, and formatting a command can take longer than running it. A script's
// commands are therefore reported to MONITOR and SLOWLOG only until their combined argument count
// reaches about maxScriptArgs. After that, only commands that take at least slowScriptCall are
// reported.
const (
	maxScriptArgs  = 1000
	slowScriptCall = time.Millisecond
)

// RecordScriptCall records a command called by a client's script. The command's duration is
// estimated at about one nanosecond per work unit. reader is the client ID if the script's reads
// are tracked, and 0 otherwise. It is safe for concurrent use.
func (s *Server) RecordScriptCall(reader int64, c *command.Call, reply resp.Value, work int64) {
	q := call{Call: *c, entry: s.table.entries[c.Spec]}
	if reply.IsError() {
		s.stats.errors.count(resp.Error(reply.Bytes()))
	}
	if c.Rejected {
		if q.entry != nil {
			q.entry.rejected.Add(1)
		}
		return
	}
	if reader != 0 {
		rememberCall(s.tracking, reader, c)
	}
	k := callRun{entry: q.entry, elapsed: time.Duration(work), calls: 1}
	if reply.IsError() {
		q.entry.failed.Add(1)
	} else {
		k.countLookups(q.entry.lookups, reply)
	}
	s.stats.shards[0].add(&k)
	if c.PriorArgs >= maxScriptArgs && k.elapsed < slowScriptCall {
		return
	}
	if s.diag.monitors.Active() {
		s.feedMonitors(c.DB, "lua", &q)
	}
	if w := (timeBreakdown{running: time.Duration(work)}); w.running >= s.runtimeConfig().slowThreshold {
		// Use the same placeholder address as Redis.
		s.recordSlow(&q, &w, func() (from, name string) { return "?:0", "" })
	}
}

func (e *entry) slowArgs(args [][]byte, t *config.Monitoring) []string {
	limit := t.SlowArgs
	if len(args) > limit {
		limit--
	}
	strs := e.formatArgs(args, limit, t.SlowBytes, t.Arguments)
	if left := len(args) - len(strs); left > 0 {
		strs = append(strs, fmt.Sprintf("... (%d more arguments)", left))
	}
	return strs
}

func (l *slowLog) add(limit int, e slowEntry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	e.id = l.mu.created
	l.mu.created++
	l.mu.entries = append(l.mu.entries, e)
	l.trimLocked(limit)
}

func (l *slowLog) trim(limit int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.trimLocked(limit)
}

func (l *slowLog) trimLocked(limit int) {
	if over := len(l.mu.entries) - limit; over > 0 {
		clear(l.mu.entries[:over])
		l.mu.entries = l.mu.entries[over:]
	}
}

// SlowStats describes the slow log.
type SlowStats struct {
	Len          int
	LastID       int64         // ID of the latest entry; -1 if there has been none
	LastDuration time.Duration // duration of the latest entry; 0 if the log is empty
}

func (l *slowLog) stats() SlowStats {
	l.mu.Lock()
	defer l.mu.Unlock()
	st := SlowStats{Len: len(l.mu.entries), LastID: l.mu.created - 1}
	if st.Len > 0 {
		st.LastDuration = l.mu.entries[st.Len-1].elapsed
	}
	return st
}

// latest returns up to limit entries, newest first, and the total number of entries.
func (l *slowLog) latest(limit int) (entries []slowEntry, all int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	all = len(l.mu.entries)
	for i := all - 1; i >= max(all-limit, 0); i-- {
		entries = append(entries, l.mu.entries[i])
	}
	return entries, all
}
