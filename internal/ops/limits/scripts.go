package limits

import (
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

const (
	// throttleFactor ensures that a repeatedly aborted script runs for at most a tenth of the time.
	throttleFactor = 10
	// abortLogInterval is the minimum time between two log lines about aborted scripts.
	abortLogInterval = 10 * time.Second
	// longScript is the running time after which health checks stop waiting for a script.
	longScript = 100 * time.Millisecond
	// hungScript is ten times the highest allowed script-time-limit. If a script runs this long,
	// the limit has failed to stop it, and the node fails its liveness check.
	hungScript = 10 * time.Minute
)

// ScriptMonitor keeps long scripts from being mistaken for failures. It also reports and throttles
// aborted scripts. It is safe for concurrent use. See docs/adr/0059-long-scripts.md.
type ScriptMonitor struct {
	log    *slog.Logger
	master func() bool // reports whether this node is the master

	// Timeouts is the clock for timeouts that wait on a state machine. It is paused while a script
	// is running on any node.
	Timeouts clock.Pausable
	// remote is set while a script on another node has paused Timeouts. It is owned by the caller
	// of SetRemote.
	remote bool

	active    atomic.Int32 // number of scripts running on this node
	lastStart atomic.Int64 // clock.Mono time at which the last script started

	timeAborts, memoryAborts atomic.Uint64

	throttleEnd atomic.Int64 // clock.Mono time after which no script is throttled
	mu          struct {
		sync.Mutex
		// The until map holds the clock.Mono time at which each script may run again, keyed by
		// script name. It stays small because each entry expires after a fixed multiple of the
		// script's running time.
		until      map[string]time.Duration
		nextLog    time.Duration // earliest clock.Mono time of the next log line
		suppressed int           // aborts since the last log line
	}
}

var _ command.ScriptMonitor = (*ScriptMonitor)(nil)

// NewScriptMonitor returns a monitor. isMaster reports whether this node is the master.
func NewScriptMonitor(log *slog.Logger, isMaster func() bool) *ScriptMonitor {
	return &ScriptMonitor{log: log, master: isMaster}
}

// TimeAborts returns the number of scripts aborted for exceeding a time or work limit.
func (m *ScriptMonitor) TimeAborts() uint64 { return m.timeAborts.Load() }

// MemoryAborts returns the number of scripts aborted for exceeding script-memory-limit.
func (m *ScriptMonitor) MemoryAborts() uint64 { return m.memoryAborts.Load() }

// ScriptStarted implements command.ScriptMonitor.
func (m *ScriptMonitor) ScriptStarted() time.Duration {
	now := clock.Mono()
	m.lastStart.Store(int64(now))
	m.active.Add(1)
	m.Timeouts.Pause()
	return now
}

// ScriptEnded implements command.ScriptMonitor. Only the master reports an aborted replicated
// script, so each abort is counted once, even when the log is replayed.
func (m *ScriptMonitor) ScriptEnded(run command.ScriptRun) {
	m.Timeouts.Resume()
	m.active.Add(-1)
	if run.Abort != "" && (!run.Replicated || m.master()) {
		m.recordAbort(run)
	}
}

func (m *ScriptMonitor) recordAbort(run command.ScriptRun) {
	limit, count := "script-time-limit", &m.timeAborts
	switch run.Abort {
	case resp.ErrScriptMemory:
		limit, count = "script-memory-limit", &m.memoryAborts
	case resp.ErrScriptCommandWork:
		limit = "per-command cost limit"
	default:
	}
	count.Add(1)
	name, now := run.Call.ScriptName(), clock.Mono()
	took := now - run.Started

	m.mu.Lock()
	defer m.mu.Unlock()
	if m.mu.until == nil {
		m.mu.until = map[string]time.Duration{}
	}
	// If several runs started before the first one was aborted, their penalties add up.
	until := max(m.mu.until[name], run.Started) + throttleFactor*took
	maps.DeleteFunc(m.mu.until, func(_ string, end time.Duration) bool { return end <= now })
	m.mu.until[name] = until
	m.throttleEnd.Store(max(m.throttleEnd.Load(), int64(until)))

	if now < m.mu.nextLog {
		m.mu.suppressed++
		return
	}
	const maxName = 128 // function names have no length limit
	m.log.Warn("script aborted and rolled back", "script", name[:min(len(name), maxName)],
		"user", run.Call.User, "limit", limit, "took", took, "throttled_for", until-now,
		"suppressed", m.mu.suppressed)
	m.mu.nextLog, m.mu.suppressed = now+abortLogInterval, 0
}

// Throttled implements command.ScriptMonitor. A script must wait if it was aborted recently.
func (m *ScriptMonitor) Throttled(c *command.Call) bool {
	if clock.Mono() >= time.Duration(m.throttleEnd.Load()) {
		return false
	}
	name := c.ScriptName()
	m.mu.Lock()
	defer m.mu.Unlock()
	return clock.Mono() < m.mu.until[name]
}

// Unthrottle immediately lets all scripts run again.
func (m *ScriptMonitor) Unthrottle() {
	m.mu.Lock()
	defer m.mu.Unlock()
	clear(m.mu.until)
	m.throttleEnd.Store(0)
}

// Running reports whether a script is running on this node.
func (m *ScriptMonitor) Running() bool { return m.active.Load() > 0 }

// SetRemote records whether a script is running on another node.
func (m *ScriptMonitor) SetRemote(running bool) {
	switch {
	case running && !m.remote:
		m.Timeouts.Pause()
	case !running && m.remote:
		m.Timeouts.Resume()
	}
	m.remote = running
}

// holdsStore reports whether a long script may be holding the store's lock. A stream of short
// scripts does not count, because readers can take the lock between them.
func (m *ScriptMonitor) holdsStore() bool {
	if !m.Running() {
		return false
	}
	age := clock.Mono() - time.Duration(m.lastStart.Load())
	return age >= longScript && age < hungScript
}

// Bypassable caches a value that is read under the store's lock, for callers that must not wait for
// a long script. The zero value is ready to use. A Bypassable is safe for concurrent use.
type Bypassable[T any] struct{ last atomic.Pointer[T] }

// Get calls read and returns its result. While a long script holds the store's lock, it returns the
// previous result instead, or the zero value if there is none. The result is shared between callers
// and must not be modified.
func (b *Bypassable[T]) Get(m *ScriptMonitor, read func() T) (value T) {
	fresh := make(chan T, 1)
	if !m.holdsStore() {
		go func() { // this goroutine exits once it has acquired the lock
			v := read()
			b.last.Store(&v)
			fresh <- v
		}()
		poll := time.NewTicker(longScript)
		defer poll.Stop()
		for waiting := true; waiting; waiting = !m.holdsStore() {
			select {
			case v := <-fresh:
				return v
			case <-poll.C:
			}
		}
	}
	if last := b.last.Load(); last != nil {
		value = *last
	}
	return value
}
