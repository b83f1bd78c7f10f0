package activity

import (
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// Breakdown splits a command's time from dispatch to reply into waiting and running.
type Breakdown struct {
	Waited  time.Duration
	Reason  WaitReason
	Running time.Duration
}

// WaitReason is what a command waited for.
type WaitReason uint8

// Wait reasons.
const (
	WaitLog          WaitReason = iota // waiting for the entry to be committed and applied locally
	WaitConfirmation                   // waiting for leadership confirmation
	WaitMaster                         // waiting for the master's response to a forwarded request
)

func (r WaitReason) String() string { return [...]string{"log", "confirmation", "master"}[r] }

// String returns the pseudo-argument that SLOWLOG appends to the command.
func (w *Breakdown) String() string {
	if w.Waited == 0 {
		return fmt.Sprintf("(running %d us)", w.Running.Microseconds())
	}
	return fmt.Sprintf("(%v %d us, running %d us)", w.Reason, w.Waited.Microseconds(), w.Running.Microseconds())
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

// recordSlow records a call if it was slow. describe returns the client's address and name.
func (g *Registry) recordSlow(c *Command, args [][]byte, w *Breakdown, describe func() (from, name string)) {
	event, total := "command", w.Waited+w.Running
	if c.spec.Has(command.FlagFast) {
		event = "fast-command"
	}
	g.Latency.Record(event, total)
	t := g.Settings()
	if t.SlowerThan < 0 || total < t.SlowerThan || c.spec.Has(command.FlagSkipSlowlog) {
		return
	}
	e := slowEntry{second: g.clock.WallMilli() / 1000, elapsed: total, args: append(c.slowArgs(args, t), w.String())}
	e.client, e.name = describe()
	g.slow.add(t.SlowMaxLen, e)
}

func (e *Command) slowArgs(args [][]byte, t *config.Monitoring) []string {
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

// latest returns up to limit entries, newest first.
func (l *slowLog) latest(limit int) (entries []slowEntry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := len(l.mu.entries)
	for i := all - 1; i >= max(all-limit, 0); i-- {
		entries = append(entries, l.mu.entries[i])
	}
	return entries
}

const defaultSlowLogCount = 10

func slowLogGet(c Conn, args [][]byte) resp.Value {
	limit := int64(defaultSlowLogCount)
	if len(args) > 3 {
		return resp.Err(resp.SubcommandArity("slowlog", args[1]))
	}
	if len(args) == 3 {
		var err error
		if limit, err = resp.ParseInt(args[2]); err != nil || limit < -1 {
			return resp.Err(resp.ErrSlowLogCount)
		}
		if limit == -1 {
			limit = math.MaxInt
		}
	}
	entries := c.Activity().slow.latest(int(limit))
	return resp.ArrayOf(entries, func(e slowEntry) resp.Value {
		return resp.Array(resp.Int(e.id), resp.Int(e.second), resp.Int(e.elapsed.Microseconds()), resp.Array(resp.BulkStrings(e.args)...),
			resp.BulkString(e.client), resp.BulkString(e.name))
	})
}

func slowLogLen(c Conn, _ [][]byte) resp.Value {
	return resp.Int(int64(c.Activity().slow.stats().Len))
}

func slowLogReset(c Conn, _ [][]byte) resp.Value {
	c.Activity().slow.trim(0)
	return resp.OK
}

func slowLogSpec() *command.Spec {
	const everywhere = "request_policy:all_nodes"
	sub := func(name string, arity int, do handler, tips ...string) *command.Spec {
		s := command.LocalSpec(name, arity, command.FlagAdmin|command.FlagsAnytime, "2.2.12", do)
		s.Tips, s.PerNode = append([]string{everywhere}, tips...), true
		return s
	}
	get := sub("get", -2, slowLogGet, "nondeterministic_output").WithDocs("[count]", "Returns recent slow log entries, each with a time breakdown.")
	get.Complexity = "O(N) where N is the number of entries returned"
	reset := sub("reset", 2, slowLogReset, "response_policy:all_succeeded").WithDocs("", "Clears the slow log.")
	reset.Complexity = "O(N) where N is the number of entries in the slowlog"
	length := sub("len", 2, slowLogLen, "response_policy:agg_sum", "nondeterministic_output").WithDocs("", "Returns the number of entries in the slow log.")
	return command.ContainerSpec("slowlog", "2.2.12", "6.2.0", "A container for slow log commands.", get.Unaudited(), length.Unaudited(), reset)
}
