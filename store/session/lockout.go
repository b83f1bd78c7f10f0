package session

import "math/bits"

// Activity detects an application that keeps the session ID at login, so that tombstones discard
// new logins and lock users out. A single write does not show whether it is a login or a late save.
// But a late save is the exception, which takes a request in flight when the session ends, whereas
// a lockout hits every user who logs in again.
//
// Activity is not replicated and must not affect apply. The zero value has observed nothing.
type Activity struct {
	period            int64 // the time of the last event, divided by activityPeriod
	current, previous activityCounts
}

type activityCounts struct {
	ended     int64  // sessions that were ended on purpose
	discarded int64  // writes that a tombstone discarded
	keys      uint64 // the discarded keys, as one bit per hash
}

const (
	activityPeriod = 30 * 60 * 1000 // in ms; events count for one to two periods
	// minLockedOut keeps a few clients that save their sessions in a loop from causing a warning.
	minLockedOut = 5
)

// Ended records that a session has ended at the given time (ms).
func (a *Activity) Ended(cause Cause, now int64) {
	if cause == Expired || cause == Evicted { // the session was idle, so no request was in flight
		return
	}
	a.advance(now)
	a.current.ended++
}

// Discarded records that a tombstone has discarded a write to a key at the given time (ms).
func (a *Activity) Discarded(key Key, now int64) {
	a.advance(now)
	a.current.discarded++
	a.current.keys |= 1 << (key.ID % 64)
}

func (a *Activity) advance(now int64) {
	switch period := now / activityPeriod; {
	case period == a.period+1:
		*a = Activity{period: period, previous: a.current}
	case period > a.period:
		*a = Activity{period: period}
	}
}

// suggestsLockout reports whether tombstones have recently discarded writes to several keys, and
// more than one write for every two sessions that ended.
func (a *Activity) suggestsLockout(now int64) bool {
	recent := *a // readers share the table
	recent.advance(now)

	keys := bits.OnesCount64(recent.current.keys | recent.previous.keys)
	discarded := recent.current.discarded + recent.previous.discarded
	ended := recent.current.ended + recent.previous.ended
	return keys >= minLockedOut && 2*discarded > ended
}
