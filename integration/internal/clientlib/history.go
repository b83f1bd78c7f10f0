package clientlib

import (
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

// History records the outcomes of a client's increments of one counter. Times are values of
// testkit.Now. Its methods are safe for concurrent use.
type History struct {
	Counter int64 // final value of the counter; math.MaxInt64 until it is known

	name string // of the client, for messages

	mu       sync.Mutex
	acks     []ack     // in chronological order; guarded by mu
	failures []failure // in chronological order; guarded by mu
	exited   bool      // the client has closed its output; guarded by mu
}

// ack is an acknowledged increment.
type ack struct {
	at    time.Duration
	value int64
}

// failure is a failed increment.
type failure struct {
	at   time.Duration
	text string
}

// NewHistory returns an empty history for the named client.
func NewHistory(name string) *History { return &History{name: name, Counter: math.MaxInt64} }

// Record adds an increment that has just returned value, or failed with err.
func (h *History) Record(value int64, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()

	if err != nil {
		h.failures = append(h.failures, failure{testkit.Now(), err.Error()})
	} else {
		h.acks = append(h.acks, ack{testkit.Now(), value})
	}
}

// lastFailure returns the most recent failure message. The caller must hold h.mu.
func (h *History) lastFailure() string {
	if len(h.failures) == 0 {
		return "no failure"
	}
	return h.failures[len(h.failures)-1].text
}

// acknowledged returns the number of acknowledged increments.
func (h *History) acknowledged() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.acks)
}

// Acknowledged returns the results of all acknowledged increments, in chronological order.
func (h *History) Acknowledged() []int64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	values := make([]int64, len(h.acks))
	for i, a := range h.acks {
		values[i] = a.value
	}
	return values
}

// AcknowledgedUpTo returns the number of acknowledged increments whose result was at most limit.
func (h *History) AcknowledgedUpTo(limit int64) (n int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, a := range h.acks {
		if a.value <= limit {
			n++
		}
	}
	return n
}

// Tally returns the number of acknowledged increments and how many of them were lost.
func (h *History) Tally() (acknowledged, lost int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return countLost(h.acks, h.Counter)
}

// last returns the most recently acknowledged value, or 0 if there is none.
func (h *History) last() int64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.acks) == 0 {
		return 0
	}
	return h.acks[len(h.acks)-1].value
}

// CheckResumed returns an error unless at least n increments were acknowledged after the given
// time.
func (h *History) CheckResumed(after time.Duration, n int) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	count := countAfter(h.acks, after)
	if count < n && h.exited {
		return fmt.Errorf("%s: the program has exited", h.name)
	}
	return testkit.Check(count >= n, "%s: %d acknowledged, last failure: %s", h.name, count, h.lastFailure())
}

func countAfter(acks []ack, after time.Duration) int {
	at, _ := slices.BinarySearchFunc(acks, after, func(a ack, after time.Duration) int { return int(a.at - after) })
	return len(acks) - at
}

// Outage returns the longest time without an acknowledgment in the interval [from, to].
func (h *History) Outage(from, to time.Duration) time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	longest, last := time.Duration(0), from
	for _, a := range h.acks {
		if a.at > from && a.at <= to {
			longest = max(longest, a.at-last)
			last = a.at
		}
	}
	if countAfter(h.acks, to) == 0 { // the client never recovered
		longest = max(longest, to-last)
	}
	return longest
}

// Failed returns how often each failure message was reported in the interval [from, to].
func (h *History) Failed(from, to time.Duration) map[string]int {
	h.mu.Lock()
	defer h.mu.Unlock()
	sum := map[string]int{}
	for _, f := range h.failures {
		if f.at > from && f.at <= to {
			sum[f.text]++
		}
	}
	return sum
}

// countLost returns the number of acknowledged increments and how many of them were lost, given
// that the counter's final value is end. An increment was lost if a later increment returned the
// same value, or if its value exceeds the final value.
func countLost(acks []ack, end int64) (acknowledged, lost int) {
	var kept []int64
	drop := func(from int64) {
		for len(kept) > 0 && kept[len(kept)-1] >= from {
			kept = kept[:len(kept)-1]
			lost++
		}
	}
	for _, a := range acks {
		drop(a.value)
		kept = append(kept, a.value)
	}
	if end < math.MaxInt64 { // the final value is known
		drop(end + 1)
	}
	return len(acks), lost
}

// Repeated reports whether an increment was executed twice in the interval [from, to]. That is the
// case if the counter grew by more than the number of acknowledged and failed increments.
func (h *History) Repeated(from, to time.Duration) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	within := slices.DeleteFunc(slices.Clone(h.acks), func(a ack) bool { return a.at < from || a.at > to })
	if len(within) == 0 {
		return false
	}
	failures := 0
	for _, f := range h.failures {
		if f.at > from && f.at <= to {
			failures++
		}
	}
	return within[len(within)-1].value-within[0].value > int64(len(within)-1+failures)
}
