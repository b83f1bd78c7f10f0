package latency

import (
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
)

// lapWork is the amount of work between clock reads, in store work units (about 60 µs).
const lapWork = 64 << 10

// Laps measures the duration of consecutive commands. Reading the clock takes longer than most
// commands, so Laps reads it only after enough work has accumulated. It is not safe for concurrent
// use.
type Laps struct {
	since time.Duration
	work  int64 // work done in the current lap
}

// Begin starts a lap and returns its start time, as reported by clock.Mono.
func (l *Laps) Begin() time.Duration {
	l.since, l.work = clock.Mono(), 0
	return l.since
}

// End records the work of a finished command. If too little work has accumulated, it returns 0.
// Otherwise it returns the time since the lap started, which includes any earlier, shorter commands
// in the lap.
func (l *Laps) End(work int64) time.Duration {
	l.work += work
	if l.work < lapWork {
		return 0
	}
	last := l.since
	return l.Begin() - last
}
