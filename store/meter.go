package store

// Meter counts the work of a request, which is a command or a transaction. Work depends only on the
// state and the arguments, so it is the same on every node. Its unit is a nominal nanosecond.
// Allocating a byte costs about one unit, so a limit on work also limits memory.
//
// The commands of a request share a limit of MaxWork. The request's scripts share a separate limit,
// and each command that a script calls is again limited to MaxWork.
type Meter struct {
	work    int64 // total work charged so far
	limit   int64 // total work at which the running command must stop
	outer   int64 // total work at which the request or running script must stop
	started int64 // total work when the script's current command started
	trial   bool  // the request runs with the reduced limit of Store.TryView
	scripts struct {
		work    int64 // work done by finished scripts
		replies int64 // size of their replies in bytes
		running bool
	}
}

func newMeter(limit int64) Meter { return Meter{limit: limit, outer: limit} }

// Spend charges the given amount of work. Call it before doing the work, and stop if Left is
// negative afterward.
func (m *Meter) Spend(work int64) { m.work += work }

// SpendTime is like Spend, but for work that allocates nothing. Within a script, such work counts
// toward the script's limit but not toward the current command's limit. A script can therefore scan
// a database of any size if its time limit allows.
func (m *Meter) SpendTime(work int64) {
	m.work += work
	m.limit = min(m.limit+work, m.outer)
}

// Left returns the remaining work budget of the running command or script.
func (m *Meter) Left() int64 { return m.limit - m.work }

// Work returns the work that the request has done so far. It excludes charges beyond the limit,
// because that work was never done.
func (m *Meter) Work() int64 { return min(m.work, m.outer) }

// IsTrial reports whether the request runs with a reduced limit. A trial that exceeds the limit is
// retried with the full one. See Store.TryView.
func (m *Meter) IsTrial() bool { return m.trial }

// RunScript calls run with a work budget of limit minus the work already done by the request's
// earlier scripts. The script's work is not charged to the request's other commands. The run
// function receives the size in bytes of the earlier scripts' replies and returns the size of its
// own reply.
func (m *Meter) RunScript(limit int64, run func(earlierReplies int64) (reply int64)) {
	left, start := m.Left(), m.work
	m.outer = start + limit - m.scripts.work
	m.limit, m.scripts.running = m.outer, true
	defer func() {
		m.scripts.running = false
		m.work = m.Work()
		m.scripts.work += m.work - start
		m.outer = m.work + left
		m.limit = m.outer
	}()
	m.scripts.replies += run(m.scripts.replies)
}

// InScript reports whether the running command was called by a script.
func (m *Meter) InScript() bool { return m.scripts.running }

// BeginCommand marks the start of a command called by a script. The command is limited to MaxWork
// until EndCommand is called.
func (m *Meter) BeginCommand() {
	m.started, m.limit = m.work, min(m.outer, m.work+MaxWork)
}

// EndCommand reports whether the command exceeded MaxWork before reaching the script's limit.
func (m *Meter) EndCommand() (exceeded bool) {
	exceeded = m.work > m.limit && m.limit < m.outer
	if exceeded {
		m.work = m.limit
	}
	m.limit = m.outer
	return exceeded
}

// Work limits and costs. See Meter.
const (
	// trialWork is the limit within TryView.
	trialWork = 2 << 20
	// MaxWork is the limit for one command or transaction. It allows writing about 100 MiB or
	// 100,000 keys.
	MaxWork = 100 << 20
	// KeyWork is the cost of setting a key, and LookupWork the cost of looking one up.
	KeyWork    = 1000
	LookupWork = 100
	// ChangeWork is the cost of writing, or finding and removing, one element of a collection.
	ChangeWork = 1000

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

// InlineReader returns a Reader that sees the changes made so far and is valid as long as tx is.
// The Reader has no effect on tx: it does not remove expired keys, its random numbers are local to
// this node, and its work is metered separately against the given limit.
func (tx *Tx) InlineReader(limit int64) *Reader {
	return &Reader{Meter: newMeter(limit), store: tx.store, now: tx.now, db: tx.db}
}
