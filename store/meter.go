package store

import (
	"cmp"
	"math"

	"github.com/holdfast/holdfast/internal/redis/resp"
)

// Meter counts the work of a request, which is a command, a script or a transaction, against
// work-limit. Work depends only on the state and the arguments, so it is the same on every node.
// Its unit is a nominal nanosecond. Allocating a byte costs about one unit, so a Meter also limits
// the memory of each command; see RequestMemory.
type Meter struct {
	work    int64 // total work charged so far
	limit   int64 // total work at which the request must stop
	aborted error // see Abort
	trial   bool  // the request runs with the reduced limit of Store.TryView
	script  struct {
		running bool
		code    string // see SpendOnCode
	}
	alloc struct {
		exempt int64 // the part of work that was charged by SpendTime
		max    int64 // limit on the rest of work for the running command
	}
}

const noLimit = math.MaxInt64 / 2

func newMeter(limit int64) (m Meter) {
	m.limit, m.alloc.max = limit, noLimit
	return m
}

// Spend charges the given amount of work. Call it before doing the work, and stop if Left is
// negative afterward.
func (m *Meter) Spend(work int64) { m.work += work }

// SpendTime is like Spend, but for work that allocates nothing.
func (m *Meter) SpendTime(work int64) {
	m.work += work
	m.alloc.exempt += work
}

// Left returns the work that may still be passed to Spend. It is negative if the request must stop.
func (m *Meter) Left() int64 { return min(m.limit-m.work, m.alloc.max+m.alloc.exempt-m.work) }

// Work returns the work that the request has done so far. It excludes charges beyond the limit,
// because that work was never done.
func (m *Meter) Work() int64 { return min(m.work, m.limit) }

// Extend raises the request's limit by the given amount of work.
func (m *Meter) Extend(work int64) { m.limit += work }

// Abort stops the request because of a failure that cannot occur in Redis, such as a limit other
// than work-limit. Left is negative from then on. Only the first reason is kept.
func (m *Meter) Abort(reason error) {
	m.aborted, m.limit = cmp.Or(m.aborted, reason), m.Work()
	m.work = m.limit + 1
}

// Err returns nil if the request may continue. Otherwise the whole request must be rolled back, and
// Err returns the reason given to Abort, resp.ErrWork or resp.ErrRequestMemory.
func (m *Meter) Err() error {
	switch {
	case m.work > m.limit:
		return cmp.Or[error](m.aborted, resp.ErrWork)
	case m.work-m.alloc.exempt > m.alloc.max:
		return resp.ErrRequestMemory
	}
	return nil
}

// SpendOnCode charges for loading the named script or library, unless it is the last one that the
// request has loaded. Libraries call one script thousands of times in a transaction.
func (m *Meter) SpendOnCode(name string, work int64) {
	if name != m.script.code {
		m.script.code = name
		m.Spend(work)
	}
}

// IsTrial reports whether the request runs with a reduced limit. A trial that exceeds the limit is
// retried with the full one. See Store.TryView.
func (m *Meter) IsTrial() bool { return m.trial }

// RunScript calls run, which runs a script. The interpreter limits its own memory.
func (m *Meter) RunScript(run func()) {
	m.script.running, m.alloc.max = true, noLimit
	defer func() { m.script.running = false }()
	run()
}

// InScript reports whether the running command was called by a script.
func (m *Meter) InScript() bool { return m.script.running }

// Work limits and costs. See Meter.
const (
	// trialWork is the limit within TryView.
	trialWork = 2 << 20
	// WorkPerMilli is the work in one nominal millisecond, the unit of work-limit.
	WorkPerMilli = 1_000_000
	// KeyWork is the cost of setting a key, and LookupWork the cost of looking one up.
	KeyWork    = 1000
	LookupWork = 100
	// ChangeWork is the cost of writing, or finding and removing, one element of a collection.
	ChangeWork = 1000
	// HashedPerWork is the number of bytes that can be hashed for one unit of work.
	HashedPerWork = 8

	// treeWork is the cost of copying the path to a block of a large collection, which is necessary
	// when the collection is shared.
	treeWork = 4 << 10

	fieldWork        = 20        // per field, to rebuild a hash in which most fields have expired
	expiredFieldWork = 1000      // per expired field, to remove a few fields individually
	scanWork         = 200       // per key visited by Scan
	waiterWork       = 20        // per waiter examined
	removeWork       = 300       // per key removed
	tableWork        = 256 << 10 // for the new tables of a flushed database
	databaseWork     = 64        // per database saved for Undo
)

// expiryWork returns the cost of removing the expired fields from a hash.
func expiryWork(before, after Value) int64 {
	return min(fieldWork*int64(before.elements), expiredFieldWork*int64(before.elements-after.elements))
}
