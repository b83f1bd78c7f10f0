package ownerpath

// A list is a stack or table of offsets and counts. It starts in an array on the goroutine's stack
// and doubles explicitly, because the work must not depend on the growth policy of append.
type list struct{ items []uint32 }

// listSpace is the initial storage of a list, which is enough for a session of a few kilobytes.
type listSpace [256]uint32

func (l *list) push(c *cursor, v uint32) {
	n := len(l.items)
	if n == cap(l.items) {
		if c.failed || !c.spend(2*n*4) {
			return
		}
		grown := make([]uint32, n, 2*n)
		copy(grown, l.items)
		l.items = grown
	}
	l.items = l.items[:n+1]
	l.items[n] = v
}

func (l *list) at(c *cursor, i uint64) uint32 {
	if i >= uint64(len(l.items)) {
		c.failed = true
		return 0
	}
	return l.items[i]
}

func (l *list) top(c *cursor) uint32 { return l.at(c, uint64(len(l.items)-1)) }

func (l *list) pop(c *cursor) uint32 {
	v := l.top(c)
	l.truncate(len(l.items) - 1)
	return v
}

func (l *list) truncate(n int) {
	n = max(n, 0)
	l.items = l.items[:n]
}
