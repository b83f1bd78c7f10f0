package ownerpath

import "bytes"

// Costs in nominal nanoseconds. A scanned byte costs at least 1; a byte skipped by length is free.
const (
	readWork  = 64 // one call of Read
	tokenWork = 16 // one token
	markWork  = 6  // one delimiter or escape within a token
)

type tokenKind uint8

const (
	invalid   tokenKind = iota
	null                // null, false or a missing member
	text                // a string or symbol in data[from:to]
	jsonText            // like text, with JSON escapes
	javaText            // like text, in modified UTF-8
	digits              // an integer as decimal text in data[from:to]
	natural             // the integer n
	negative            // the integer -n
	opaque              // any other value without members
	custom              // an object in an encoding that its class defines
	sequence            // n elements
	mapping             // n pairs of key and value
	object              // n pairs of property name and value
	reference           // stands for the earlier value number n
)

// A token is a scalar or the header of a container. It holds offsets instead of a slice so that
// the input does not escape to the heap.
type token struct {
	kind     tokenKind
	n        uint64
	from, to int
}

// signed returns the two's complement integer in the low size bytes of bits.
func signed(bits uint64, size int) token {
	unused := 64 - 8*size
	return integer(int64(bits<<unused) >> unused)
}

func integer(n int64) token {
	if n < 0 {
		return token{kind: negative, n: -uint64(n)}
	}
	return token{kind: natural, n: uint64(n)}
}

// empty reports whether t ends a path without an owner.
func (t token) empty() bool { return t.kind == null || t.kind == text && t.from == t.to }

func (t token) container() bool { return t.kind == sequence || t.kind == mapping || t.kind == object }

// children returns the number of values that follow the header t.
func (t token) children() uint64 {
	switch t.kind {
	case sequence:
		return t.n
	case mapping, object:
		return 2 * t.n
	default:
		return 0
	}
}

// A cursor reads untrusted bytes and accounts for the work. Failure is sticky and every method
// remains safe afterward, so only loops need to check for it.
type cursor struct {
	data        []byte
	pos         int // at most len(data)
	work, limit int64
	failed      bool // the data is malformed or the limit is exceeded
	strict      bool // the rules of strictLevel apply
	selected    int  // number of member steps that have found their member
}

func (c *cursor) fail() token {
	c.failed = true
	return token{}
}

// spend charges n units of work and reports whether reading can continue.
func (c *cursor) spend(n int) bool {
	c.work += int64(n)
	if c.work > c.limit {
		c.failed = true
	}
	return !c.failed
}

func (c *cursor) bytes(t token) []byte { return c.data[t.from:t.to] }

func (c *cursor) remaining() uint64 { return uint64(len(c.data) - c.pos) }

// peek returns the next byte without consuming it, or 0 at the end of the data.
func (c *cursor) peek() byte {
	if c.pos < len(c.data) {
		return c.data[c.pos]
	}
	return 0
}

func (c *cursor) next() byte {
	if c.pos < len(c.data) {
		c.pos++
		return c.data[c.pos-1]
	}
	c.failed = true
	return 0
}

// accept consumes the next byte if it is b.
func (c *cursor) accept(b byte) bool {
	if c.pos < len(c.data) && c.data[c.pos] == b {
		c.pos++
		return true
	}
	return false
}

func (c *cursor) expect(b byte) {
	if !c.accept(b) {
		c.failed = true
	}
}

// take consumes n bytes.
func (c *cursor) take(kind tokenKind, n uint64) token {
	if n > c.remaining() {
		return c.fail()
	}
	c.pos += int(n)
	return token{kind: kind, from: c.pos - int(n), to: c.pos}
}

// littleEndian consumes an unsigned integer of size bytes, at most 8.
func (c *cursor) littleEndian(size int) (n uint64) {
	for i := range size {
		n |= uint64(c.next()) << (8 * i)
	}
	return n
}

// bigEndian consumes an unsigned integer of size bytes, at most 8.
func (c *cursor) bigEndian(size int) (n uint64) {
	for range size {
		n = n<<8 | uint64(c.next())
	}
	return n
}

// decimal consumes an unsigned number and the delimiter after it.
func (c *cursor) decimal(delimiter byte) (n uint64) {
	const maxDigits = 10
	for i, b := range c.data[c.pos:] {
		if b == delimiter && i > 0 {
			c.pos += i + 1
			c.spend(markWork + i)
			return n
		}
		if b-'0' > 9 || i == maxDigits {
			break
		}
		n = 10*n + uint64(b-'0')
	}
	c.fail()
	return n
}

// window returns the unread bytes, up to the first one that exceeds the limit at the given cost
// per byte. A scan of the window can therefore be charged afterward.
func (c *cursor) window(cost int64) []byte {
	rest := c.data[c.pos:]
	if c.failed {
		return nil
	}
	if n := (c.limit - c.work) / cost; n < int64(len(rest)) {
		return rest[:n+1]
	}
	return rest
}

// until consumes the bytes up to and including the delimiter, and returns those before it.
func (c *cursor) until(kind tokenKind, delimiter byte) token {
	c.spend(markWork)
	window := c.window(1)
	n := bytes.IndexByte(window, delimiter)
	if n < 0 {
		c.spend(len(window))
		return c.fail()
	}
	c.spend(n)
	c.pos += n + 1
	return token{kind: kind, from: c.pos - n - 1, to: c.pos - 1}
}

// matches reports whether key is the string or integer that s names.
func (c *cursor) matches(key token, s *step) bool {
	if s.offered != nil {
		c.record(key, s.offered)
		return false
	}
	switch key.kind {
	case text, digits:
		return string(c.bytes(key)) == s.name
	case natural, negative:
		return key.kind == s.number.kind && key.n == s.number.n
	case jsonText, javaText:
		return c.matchesEscaped(key, s)
	default:
		return false
	}
}

func (c *cursor) matchesEscaped(key token, s *step) bool {
	const longestEscape = len(`\u0000`)
	var scratch [256]byte
	return key.to-key.from <= longestEscape*len(s.name) && c.spend(2*tokenWork) &&
		string(c.unescape(scratch[:0], key)) == s.name
}

// isInteger reports whether b consists of decimal digits after an optional minus sign.
func isInteger(b []byte) bool {
	for i, d := range b {
		if d-'0' > 9 && (d != '-' || i > 0 || len(b) == 1) {
			return false
		}
	}
	return len(b) > 0
}
