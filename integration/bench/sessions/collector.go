package sessions

import (
	"fmt"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

const (
	// maxLatency is the upper limit of the histograms.
	maxLatency = 2 * time.Minute
	// digits is the histogram precision in significant digits.
	digits = 3
	// killWindow is the period after a kill whose latencies are reported separately.
	killWindow = time.Second
)

// eventType classifies an event by its effect on the measurements.
type eventType int

const (
	routine  eventType = iota // a restart or a snapshot; does not affect the measurements
	handover                  // starts measuring the longest gap between replies
	killed                    // like handover, and also starts a kill window
)

// event is an injected fault or a node restart.
type event struct {
	name string
	typ  eventType
	at   time.Duration // on the testkit.Now clock
	// gap is the longest time without a reply between this event and the next handover or kill.
	gap [kinds]time.Duration
}

// second holds the statistics of the commands scheduled in one second of the run.
type second struct {
	answered   [kinds]int
	maxLatency [kinds]time.Duration
	retries    int // retries after a rejection or an unanswered read
	unknown    int // writes in doubt
	failed     int
}

// collector aggregates the workers' measurements. Latency is measured from the time at which a
// command was scheduled to be sent. A collector is safe for concurrent use.
type collector struct {
	start time.Duration // start of the run on the testkit.Now clock; immutable
	rate  int
	total int // number of scheduled commands

	mu struct {
		sync.Mutex

		// normal holds the latencies in µs outside kill windows.
		normal  [kinds]*hdrhistogram.Histogram
		within  [kinds]*hdrhistogram.Histogram // latency in kill windows
		recent  [kinds]*hdrhistogram.Histogram // latency since the last progress line
		lag     *hdrhistogram.Histogram        // how late idle workers woke up to send a command
		last    [kinds]time.Duration           // time of the most recent reply
		seconds []second
		events  []event
		excused int            // in-doubt writes that overlap a kill window
		errors  map[string]int // counts of unexpected errors, by message
	}
}

func newCollector(start time.Duration, o Options) *collector {
	c := &collector{start: start, rate: o.Rate, total: totalCommands(o)}
	histogram := func() *hdrhistogram.Histogram { return hdrhistogram.New(1, maxLatency.Microseconds(), digits) }
	for k := range kinds {
		c.mu.normal[k], c.mu.within[k], c.mu.recent[k] = histogram(), histogram(), histogram()
		c.mu.last[k] = start
	}
	c.mu.lag = histogram()
	c.mu.seconds = make([]second, int(o.Duration.Seconds())+1)
	c.mu.errors = map[string]int{}
	return c
}

// record adds d to h, clamped to the histogram's range.
func record(h *hdrhistogram.Histogram, d time.Duration) {
	// RecordValue fails only for out-of-range values.
	_ = h.RecordValue(min(max(d, 0), maxLatency).Microseconds())
}

// begin records an event. Call it just before the event is triggered.
func (c *collector) begin(name string, what eventType, now time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if what != routine {
		c.closeGapLocked(now)
	}
	c.mu.events = append(c.mu.events, event{name: name, typ: what, at: now})
}

// closeGapLocked ends the current reply gap for both reads and writes.
func (c *collector) closeGapLocked(now time.Duration) {
	for k := range kinds {
		c.gapLocked(k, now)
	}
}

// gapLocked attributes the time since the last reply of kind k to the most recent handover or kill.
func (c *collector) gapLocked(k kind, now time.Duration) {
	for i := len(c.mu.events) - 1; i >= 0; i-- {
		if e := &c.mu.events[i]; e.typ != routine {
			e.gap[k] = max(e.gap[k], now-max(c.mu.last[k], e.at))
			return
		}
	}
}

// end records the end of the run.
func (c *collector) end(now time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	// No more commands are scheduled, so the time since the last reply is a gap only if some are
	// still outstanding.
	if c.countLocked().finished() < c.total {
		c.closeGapLocked(now)
	}
}

// secondLocked returns the statistics for the second of the run that contains the given time.
func (c *collector) secondLocked(due time.Duration) *second {
	i := int((due - c.start) / time.Second)
	return &c.mu.seconds[min(max(i, 0), len(c.mu.seconds)-1)]
}

// answered records a successful command that was scheduled for due and completed at done.
func (c *collector) answered(k kind, due, done time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	latency := done - due
	s := c.secondLocked(due)
	s.answered[k]++
	s.maxLatency[k] = max(s.maxLatency[k], latency)
	record(c.mu.recent[k], latency)
	if c.atKillLocked(due, done) {
		record(c.mu.within[k], latency)
	} else {
		record(c.mu.normal[k], latency)
	}
	c.gapLocked(k, done)
	c.mu.last[k] = max(c.mu.last[k], done)
}

// atKillLocked reports whether a command was in flight during a kill or was scheduled within
// killWindow after one.
func (c *collector) atKillLocked(due, done time.Duration) bool {
	for _, e := range c.mu.events {
		if e.typ == killed && due < e.at+killWindow && done >= e.at {
			return true
		}
	}
	return false
}

// recordWakeup records how late an idle worker woke up.
func (c *collector) recordWakeup(late time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	record(c.mu.lag, late)
}

// recordRetry records a failed attempt that will be retried.
func (c *collector) recordRetry(due time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.secondLocked(due).retries++
}

// unknown records a write whose outcome is unknown. The write was scheduled for due and failed at
// done.
func (c *collector) unknown(due, done time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.secondLocked(due).unknown++
	if c.atKillLocked(due, done) {
		c.mu.excused++
	}
}

// errGaveUp is recorded for a command that exceeded its retry timeout.
var errGaveUp = fmt.Errorf("abandoned after %v", giveUpAfter)

func (c *collector) giveUp(due time.Duration) { c.failed(due, errGaveUp) }

func (c *collector) failed(due time.Duration, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.secondLocked(due).failed++
	c.mu.errors[err.Error()]++
}

// counts holds totals over the whole run.
type counts struct {
	answered                 [kinds]int
	retries, unknown, failed int
}

// finished returns the number of commands that succeeded, failed or are in doubt.
func (n counts) finished() int {
	sum := n.unknown + n.failed
	for _, a := range n.answered {
		sum += a
	}
	return sum
}

func (c *collector) countLocked() counts {
	var n counts
	for _, s := range c.mu.seconds {
		for k := range kinds {
			n.answered[k] += s.answered[k]
		}
		n.retries += s.retries
		n.unknown += s.unknown
		n.failed += s.failed
	}
	return n
}
