package clock

import "time"

var origin = time.Now()

// Mono is the time since the process started, by the monotonic clock. Faults do not shift it.
// It measures how long something took. It may stand still while the machine is suspended, so
// it cannot say whether something is still valid.
func Mono() time.Duration { return time.Since(origin) }

// cheap reads the wall clock, as the time since the Unix epoch, and Mono.
func cheap() (wall, mono time.Duration) {
	now := time.Now()
	return time.Duration(now.UnixNano()), now.Sub(origin)
}

// Since is the time since t, a result of time.Now in this process. Like Mono it may stand
// still while the machine is suspended.
func Since(t time.Time) time.Duration { return time.Since(t) }

// In is the instant that is d from now, for deadlines of connections.
func In(d time.Duration) time.Time { return time.Now().Add(d) }
