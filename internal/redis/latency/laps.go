package latency

import (
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
)

// lapWork is after how much work the clock is read, in the unit of package store: about 60 µs.
const lapWork = 64 << 10

// Laps measures how long commands run that follow each other. Most of them are over before a clock is read,
// so it reads the clock only when enough work was done. It belongs to one goroutine.
type Laps struct {
	since time.Duration
	work  int64 // since then
}

// Begin begins the first lap and returns its instant by clock.Mono.
func (l *Laps) Begin() time.Duration {
	l.since, l.work = clock.Mono(), 0
	return l.since
}

// End is called after a command that has done so much work. It returns how long the command has run, or 0
// if that was too short. What was too short before it is included.
func (l *Laps) End(work int64) time.Duration {
	l.work += work
	if l.work < lapWork {
		return 0
	}
	last := l.since
	return l.Begin() - last
}
