package store

// Meter counts the work of a request: a command or a transaction. Work depends only on the state
// and the arguments, so it is the same on every node. Its unit is a nominal nanosecond, and
// allocating a byte costs about one unit, so a limit on work also limits memory.
//
// The commands of a request share MaxWork. Its scripts share a separate limit, within which each
// command of a script may again use MaxWork.
type Meter struct {
	work    int64 // so far
	limit   int64 // the value of work at which the running command has to stop
	outer   int64 // the same for the request, or for the running script
	started int64 // the value of work when the running command of a script started
	// scriptWork is the work of finished scripts, and scriptReplies the memory of their replies.
	scriptWork, scriptReplies int64
	trial                     bool // see Store.TryView
}

// newMeter returns the meter of a request with a limit on work.
func newMeter(limit int64) Meter { return Meter{limit: limit, outer: limit} }

// Spend charges work. Call it before doing the work, and stop if Left is negative.
func (m *Meter) Spend(work int64) { m.work += work }

// SpendTime is Spend for work that allocates nothing. Within a script it counts only toward the
// script's limit, so that a script with enough time can scan a database of any size.
func (m *Meter) SpendTime(work int64) {
	m.work += work
	m.limit = min(m.limit+work, m.outer)
}

// Left returns the work that the running command or script may still do.
func (m *Meter) Left() int64 { return m.limit - m.work }

// Work returns the work of the request so far. It excludes charges beyond the limit, because that
// work was refused.
func (m *Meter) Work() int64 { return min(m.work, m.outer) }

// Trial reports whether the request runs with a reduced limit and is repeated if it exceeds it.
// See Store.TryView.
func (m *Meter) Trial() bool { return m.trial }

// RunScript calls run with Left set to the work limit for scripts, minus the work of earlier scripts of
// the request. Its work does not count toward the request's other commands. run is passed the memory
// of the earlier scripts' replies, and returns that of its own, in bytes.
func (m *Meter) RunScript(limit int64, run func(earlierReplies int64) (reply int64)) {
	left, start := m.Left(), m.work
	m.outer = start + limit - m.scriptWork
	m.limit = m.outer
	defer func() {
		m.work = m.Work()
		m.scriptWork += m.work - start
		m.outer = m.work + left
		m.limit = m.outer
	}()
	m.scriptReplies += run(m.scriptReplies)
}

// BeginCommand limits a command of a script to MaxWork until EndCommand.
func (m *Meter) BeginCommand() {
	m.started, m.limit = m.work, min(m.outer, m.work+MaxWork)
}

// EndCommand reports whether the command has exceeded MaxWork before the script's own limit.
func (m *Meter) EndCommand() (exceeded bool) {
	exceeded = m.work > m.limit && m.limit < m.outer
	if exceeded {
		m.work = m.limit
	}
	m.limit = m.outer
	return exceeded
}
