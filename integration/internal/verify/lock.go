package verify

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/testkit"
)

// Both scripts return 0 unless ARGV[1] owns the lock KEYS[1].
const (
	fenceScript   = `return redis.call('GET', KEYS[1]) == ARGV[1] and redis.call('INCR', KEYS[2]) or 0`
	releaseScript = `return redis.call('GET', KEYS[1]) == ARGV[1] and redis.call('DEL', KEYS[1]) or 0`
)

// lockTolerance is how far from its expire time P4 allows a key to expire on the master.
const lockTolerance = 250 * time.Millisecond

// lockWorkload checks that a lock taken with SET NX PX has one holder at a time, lasts for its TTL
// and no longer (P4), and that its holders obtain increasing fencing tokens.
type lockWorkload struct {
	keyRounds[lockAttempt]
	serial atomic.Int64
}

func (w *lockWorkload) Run(ctx context.Context, e *Env) {
	w.maxOps = 64
	w.reads = func(r *keyRound[lockAttempt]) [][]string {
		return [][]string{{"GET", r.key + ":token"}, {"GET", r.key}}
	}
	w.check = func(r *keyRound[lockAttempt], final Result) *anomaly {
		h := lockHistory{r.ops, !e.WrongClocks, lockTolerance + e.Slack}
		return h.check(final.Elems[0].Int())
	}
	w.run(ctx, e, 3, func(_ int, c *Client) {
		r := w.begin(e, 1, 0)
		a := w.attempt(ctx, c, r.key)
		w.end(r, 1, 0, a)
		if !a.acquired() {
			clock.Sleep(ctx, lockTolerance/4) // so that a round outlasts an abandoned lock
		}
	})
}

// attempt tries to acquire the lock, obtain a token and release the lock. Some holders stall until
// about the time that the lock expires, and some abandon it.
func (w *lockWorkload) attempt(ctx context.Context, c *Client, key string) lockAttempt {
	e, unsent := c.env, Result{Outcome: testkit.Rejected}
	a := lockAttempt{
		owner: strconv.FormatInt(w.serial.Add(1), 10), ttl: time.Duration(500+e.IntN(2000)) * time.Millisecond,
		fence: unsent, release: unsent,
	}
	a.acquire = c.Do("SET", key, a.owner, "NX", "PX", strconv.FormatInt(a.ttl.Milliseconds(), 10))
	if a.acquire.Outcome == testkit.Rejected || a.acquire.Null {
		return a
	}
	if e.IntN(10) == 0 {
		clock.Sleep(ctx, a.ttl-2*lockTolerance+time.Duration(e.IntN(int(4*lockTolerance))))
	}
	a.fence = c.Do("EVAL", fenceScript, "2", key, key+":token", a.owner)
	if e.Pause(ctx) && e.IntN(10) > 0 {
		a.release = c.Do("EVAL", releaseScript, "1", key, a.owner)
	}
	return a
}

// lockAttempt is an attempt to acquire a lock. Calls that were not made count as rejected.
type lockAttempt struct {
	owner                   string
	ttl                     time.Duration
	acquire, fence, release Result
}

func (a lockAttempt) String() string {
	text := describeCall(fmt.Sprintf("owner %s acquires for %v", a.owner, a.ttl), a.acquire)
	if a.fence.sent() {
		text += "\n\t\t" + describeCall("fence", a.fence)
	}
	if a.release.sent() {
		text += "\n\t\t" + describeCall("release", a.release)
	}
	return text
}

func (a lockAttempt) sent() bool { return a.acquire.sent() }

func (a lockAttempt) acquired() bool { return a.acquire.Outcome == testkit.Done && !a.acquire.Null }

// token returns the fencing token, or 0 if the attempt did not receive one.
func (a lockAttempt) token() int64 { return a.fence.Int() }

// firstProof returns the first reply that shows that the attempt held the lock, if there is one.
func (a lockAttempt) firstProof() (r Result, ok bool) {
	switch {
	case a.acquired():
		return a.acquire, true
	case a.token() > 0:
		return a.fence, true
	}
	return a.release, a.release.Int() > 0
}

// lockHistory holds the attempts to acquire one lock.
type lockHistory struct {
	attempts  []lockAttempt
	timed     bool // locks expire on time
	tolerance time.Duration
}

// heldUntil returns a time before which a cannot have lost the lock, once it had acquired it.
func (h lockHistory) heldUntil(a lockAttempt) time.Duration {
	until := a.acquire.Start
	if h.timed {
		until += max(a.ttl-h.tolerance, 0)
	}
	if a.token() > 0 {
		until = max(until, a.fence.Start)
	}
	switch {
	case a.release.Int() > 0:
		return a.release.Start
	case a.release.Outcome == testkit.Unknown:
		return min(until, a.release.Start)
	}
	return until
}

// mayHold reports whether a may have held the lock at some point during the call r.
func (h lockHistory) mayHold(a lockAttempt, r Result) bool {
	proof, held := a.firstProof()
	if !held {
		return a.acquire.Outcome == testkit.Unknown && a.acquire.Start <= r.End
	}
	expired := h.timed && proof.End+a.ttl+h.tolerance < r.Start
	gone := a.release.precedes(r) || a.acquired() && a.token() == 0 && a.fence.precedes(r)
	return a.acquire.Start <= r.End && !expired && !gone
}

// check checks the history, given the final value of the token counter.
func (h lockHistory) check(lastToken int64) *anomaly {
	for _, a := range h.attempts {
		if found := cmp.Or(h.checkHolder(a), h.checkRefusal(a)); found != nil {
			return found
		}
		for _, b := range h.attempts {
			if found := h.checkPair(a, b); found != nil {
				return found
			}
		}
	}
	return h.checkTokens(lastToken)
}

// checkHolder checks that a lock lasted as long as it should, and did not return afterward.
func (h lockHistory) checkHolder(a lockAttempt) *anomaly {
	if !a.acquired() {
		return nil
	}
	for _, r := range []Result{a.fence, a.release} {
		switch held := r.Int() > 0; {
		case r.Outcome != testkit.Done:
		case !held && r.End < h.heldUntil(a):
			return newAnomaly("P4", "a lock was lost before it expired, or reappeared", a)
		case held && !h.mayHold(a, r):
			return newAnomaly("P4", "a lock was held after it expired", a)
		}
	}
	return nil
}

// checkRefusal checks that an attempt was refused only if the lock may have had a holder.
func (h lockHistory) checkRefusal(a lockAttempt) *anomaly {
	if !a.acquire.Null {
		return nil
	}
	for _, holder := range h.attempts {
		if h.mayHold(holder, a.acquire) {
			return nil
		}
	}
	return newAnomaly("P4", "owner "+a.owner+" was refused a lock that should have been free", h.attempts...)
}

// checkPair checks that two holders took turns, and that their tokens reflect the order.
func (h lockHistory) checkPair(a, b lockAttempt) *anomaly {
	proofA, heldA := a.firstProof()
	proofB, heldB := b.firstProof()
	switch {
	case !heldA || !heldB || a.owner == b.owner:
	case proofB.End < h.heldUntil(a) && proofA.End < h.heldUntil(b):
		return newAnomaly("P4", "a lock had two holders", a, b)
	case b.token() > 0 && (a.token() == b.token() || a.token() > b.token() && a.fence.precedes(b.fence)):
		return newAnomaly("P1", "fencing tokens did not increase", a, b)
	}
	return nil
}

// checkTokens checks that the counter accounts for every token, and for no rejected call.
func (h lockHistory) checkTokens(lastToken int64) *anomaly {
	var possible int64
	for _, a := range h.attempts {
		if a.token() > lastToken {
			return newAnomaly("P1", fmt.Sprintf("the token counter fell back to %d", lastToken), a)
		}
		if a.token() > 0 || a.fence.Outcome == testkit.Unknown {
			possible++
		}
	}
	if lastToken > possible {
		return newAnomaly("P5", fmt.Sprintf("%d tokens were issued to at most %d holders", lastToken, possible), h.attempts...)
	}
	return nil
}
