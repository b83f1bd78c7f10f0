package clock

import "time"

const (
	// throttleSlice is how long a throttled task runs between pauses.
	throttleSlice = 500 * time.Microsecond
	// maxThrottlePause caps the pause after an unusually slow step.
	maxThrottlePause = 20 * time.Millisecond
)

// Throttle limits a background task to a duty cycle of about 50%, in short slices. Requests that
// compete with the task for a CPU or a disk then wait for one slice at most, rather than for a time
// slice of the Go or the kernel scheduler. A Throttle is not safe for concurrent use.
type Throttle struct{ resumed time.Duration }

// NewThrottle returns a Throttle for a task that starts now.
func NewThrottle() *Throttle { return &Throttle{Mono()} }

// Pause must be called after each step of the task. Once the task has used up its slice, Pause
// sleeps for as long as the task has run.
func (t *Throttle) Pause() {
	if ran := Mono() - t.resumed; ran >= throttleSlice {
		time.Sleep(min(ran, maxThrottlePause))
		t.resumed = Mono()
	}
}
