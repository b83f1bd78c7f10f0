package respserver

import (
	"fmt"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// spent is where the time of a command went, from when it was planned to its reply.
type spent struct {
	waited  time.Duration
	reason  reason // of waited
	running time.Duration
}

// reason is what a command has waited for.
type reason uint8

const (
	forLog          reason = iota // until a majority had the entry on disk and this node applied it
	forConfirmation               // until this node was confirmed as master
	forMaster                     // until the master had answered for this node
)

func (r reason) String() string { return [...]string{"log", "confirmation", "master"}[r] }

func (w *spent) total() time.Duration { return w.waited + w.running }

// String is how SLOWLOG shows it, in the place of an argument.
func (w *spent) String() string {
	if w.waited == 0 {
		return fmt.Sprintf("(running %d us)", w.running.Microseconds())
	}
	return fmt.Sprintf("(%v %d us, running %d us)", w.reason, w.waited.Microseconds(), w.running.Microseconds())
}

// slowLog remembers slow commands for SLOWLOG. It is safe for concurrent use.
type slowLog struct {
	mu struct {
		sync.Mutex
		entries []slowEntry // the oldest first
		made    int64       // since the start
	}
}

// slowEntry is one command. It never changes.
type slowEntry struct {
	id, second   int64 // second since the epoch
	took         time.Duration
	args         []string // as they are shown; the last one says where the time went
	client, name string
}

// minNoted is the time from which on a command is recorded as slow, by any of the two records.
func minNoted(w *config.Watching) time.Duration {
	const never = 1<<63 - 1
	least := time.Duration(never)
	if w.SlowerThan >= 0 && w.SlowKept > 0 {
		least = w.SlowerThan
	}
	if w.Threshold > 0 {
		least = min(least, w.Threshold)
	}
	return least
}

// noteSlow records a command if it took long. who returns the address and the name of its client.
func (s *Server) noteSlow(q *call, w *spent, who func() (from, name string)) {
	event := "command"
	if q.Spec.Has(command.FlagFast) {
		event = "fast-command"
	}
	s.cfg.Delays.Note(event, w.total())
	t := &s.tuning().Watching
	if t.SlowerThan < 0 || w.total() < t.SlowerThan || q.Spec.Has(command.FlagSkipSlowlog) {
		return
	}
	e := slowEntry{second: s.cfg.Clock.WallMilli() / 1000, took: w.total(), args: append(q.entry.slowArgs(q.Args, t), w.String())}
	e.client, e.name = who()
	s.diag.slow.add(t.SlowKept, e)
}

// Scripts run while nothing else can be written, and to show a command can take longer than to run it. So
// MONITOR and SLOWLOG show the first scriptWords words of a script's commands, about, and each command that
// takes scriptPause or longer.
const (
	scriptWords = 1000
	scriptPause = time.Millisecond
)

// CalledByScript accounts for a command that a script of a client has called. Its time follows from the work,
// of which a unit takes about a nanosecond. reader is the connection if its client keeps what the script
// reads, otherwise 0. It is safe for concurrent use.
func (s *Server) CalledByScript(reader int64, c *command.Call, reply resp.Value, work int64) {
	if reader != 0 {
		rememberCall(s.tracking, reader, c)
	}
	q := call{Call: *c, entry: s.table.entries[c.Spec]}
	k := streak{entry: q.entry, took: time.Duration(work), calls: 1}
	if reply.IsError() {
		q.entry.failed.Add(1)
	} else {
		k.looked(q.entry.lookups, reply)
	}
	s.stats.tallies[0].add(&k)
	if c.Before >= scriptWords && k.took < scriptPause {
		return
	}
	if s.diag.monitors.Active() {
		s.showMonitors(c.DB, "lua", &q)
	}
	if w := (spent{running: time.Duration(work)}); w.running >= s.tuning().slowFrom {
		s.noteSlow(&q, &w, func() (from, name string) { return "?:0", "" }) // as in Redis
	}
}

// slowArgs are the arguments as SLOWLOG shows them: not too many, and not too long.
func (e *entry) slowArgs(args [][]byte, t *config.Watching) []string {
	most := t.SlowArgs
	if len(args) > most {
		most--
	}
	texts := e.shown(args, most, t.SlowBytes, t.Arguments)
	if left := len(args) - len(texts); left > 0 {
		texts = append(texts, fmt.Sprintf("... (%d more arguments)", left))
	}
	return texts
}

// add adds an entry, and drops the oldest ones beyond most.
func (l *slowLog) add(most int, e slowEntry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	e.id = l.mu.made
	l.mu.made++
	l.mu.entries = append(l.mu.entries, e)
	l.trimLocked(most)
}

func (l *slowLog) trim(most int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.trimLocked(most)
}

// trimLocked drops the oldest entries beyond most.
func (l *slowLog) trimLocked(most int) {
	if over := len(l.mu.entries) - most; over > 0 {
		clear(l.mu.entries[:over])
		l.mu.entries = l.mu.entries[over:]
	}
}

// SlowStats are figures of SLOWLOG.
type SlowStats struct {
	Kept int           // entries
	Last int64         // id of the last one, -1 before the first
	Took time.Duration // by the last one, 0 if it was forgotten
}

func (l *slowLog) stats() SlowStats {
	l.mu.Lock()
	defer l.mu.Unlock()
	st := SlowStats{Kept: len(l.mu.entries), Last: l.mu.made - 1}
	if st.Kept > 0 {
		st.Took = l.mu.entries[st.Kept-1].took
	}
	return st
}

// latest returns the last entries, the newest first, and how many there are.
func (l *slowLog) latest(most int) (entries []slowEntry, all int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	all = len(l.mu.entries)
	for i := all - 1; i >= max(all-most, 0); i-- {
		entries = append(entries, l.mu.entries[i])
	}
	return entries, all
}
