package ownerpath

import "bytes"

// A search is the state of one step in one container. It continues after a match, because decoders
// disagree on which of several matching members counts.
type search struct {
	found  int  // offset of the matching member's value, or 0
	unsure bool // some key could not be decoded
}

// offer records a member whose value is at the cursor, and returns matched.
func (q *search) offer(c *cursor, key token, matched bool) bool {
	q.unsure = q.unsure || key.kind == custom
	if matched {
		c.failed = c.failed || q.found != 0
		q.found = c.pos
	}
	return matched
}

// resume moves the cursor to the value that was found, if any.
func (q *search) resume(c *cursor) bool {
	if q.found != 0 {
		c.pos = q.found
	} else if q.unsure {
		c.fail()
	}
	return q.found != 0
}

// mayRecur reports whether the unread bytes may contain the name of s. In formats that spell out
// every key, this usually ends a search at the first match.
func (c *cursor) mayRecur(s *step) bool { return c.mayContain(c.data[c.pos:], s) }

func (c *cursor) mayContain(b []byte, s *step) bool {
	const maxScan = 16 << 10                        // longer values tend to consist of strings that are free to skip
	prefix := []byte(s.name[:min(len(s.name), 32)]) // a longer copy would be allocated
	return len(b) > maxScan || !c.spend(len(b)) || bytes.Contains(b, prefix)
}

// missing returns the result of a step that selects nothing in t. Only a map or a list can lack a
// member. Anything else, including an object without the field, is not what the path was written
// for, and may keep its owner elsewhere. So may a record that describes a user, unless it is empty.
func (c *cursor) missing(t token, s *step) token {
	if s.offered != nil {
		c.recordIndexes(t, s.offered)
	}
	if c.strict && s.inPrincipal && t.children() > 0 {
		return c.fail()
	}
	if t.empty() || t.kind == mapping || t.kind == sequence && (t.n == 0 || s.number.kind == natural) {
		return token{kind: null}
	}
	return c.fail()
}

// stop is missing for steps[i] in a format without a signature. If not even the first step matches,
// the outermost value must span all of the data, which may otherwise only start like the format.
func (c *cursor) stop(t token, steps []step, i int) token {
	if i == 0 && c.remaining() > 0 {
		return c.fail()
	}
	return c.missing(t, &steps[i])
}
