package ownerpath

import (
	"math"
	"strconv"
)

// Kind classifies the result of Read.
type Kind uint8

const (
	// Anonymous means that the value names no owner.
	Anonymous Kind = iota
	// Owned means that the path leads to an integer or a nonempty string.
	Owned
	// Unreadable means that the value is malformed, the path leads to something that cannot be an
	// owner, or the work limit was exceeded.
	Unreadable
)

// Result is the outcome of Read.
type Result struct {
	Kind  Kind
	Owner []byte // nil unless Kind is Owned
	Work  int64  // nominal nanoseconds, and at least the number of bytes allocated
	// Doubtful is the final string if Kind is Unreadable only because that string does not look
	// like a name. Like Owner, it is appended to the caller's buffer.
	Doubtful []byte

	// The path has found the members names[:selected], which include its field. See Unowned.
	names    []string
	selected int
}

// Read extracts the owner from value, which is the value of the hash field if the path has one.
// The owner is appended to buf[:0]; buf must not overlap value. As soon as the work exceeds limit,
// Read returns Unreadable with Work > limit. The result, including Work, depends only on the path,
// value, limit and level, which is the cluster's apply level.
func (p *Path) Read(buf, value []byte, limit int64, level int) Result {
	c := cursor{data: value, limit: limit, failed: len(value) >= math.MaxInt32} // offsets have 32 bits
	c.strict = level >= strictLevel
	if p.field != nil && len(value) > 0 {
		c.selected = 1
	}
	c.spend(readWork)

	r := c.follow(buf, p.layers)
	r.names = p.names
	return r
}

// follow applies layers to all of c.data.
func (c *cursor) follow(buf []byte, layers []layer) Result {
	t := token{kind: text, to: len(c.data)}
	for i, l := range layers {
		if t.empty() {
			break
		}
		if t.kind != text || c.failed {
			t = c.fail()
			break
		}
		c.data, c.pos = c.data[t.from:t.to], 0
		if l.format == formatRails && !railsHeader(c) {
			t = c.take(text, c.remaining())
			continue
		}
		if l.format.wrapper() {
			return followCompressed(*c, buf, layers[i:])
		}
		if t = c.find(l); t.kind == jsonText || t.kind == javaText {
			return followEscaped(*c, t, buf, layers[i+1:])
		}
	}
	return c.result(buf, t)
}

// followEscaped is follow for the decoded string t. As a separate function with its own cursor, it
// keeps the data on the stack, and other values do not pay for clearing the array.
//
//go:noinline
func followEscaped(c cursor, t token, buf []byte, layers []layer) Result {
	var scratch [1024]byte
	c.data = c.unescape(scratch[:0], t)
	return c.follow(buf, layers)
}

// followCompressed is like followEscaped for the compressed format in layers[0].
//
//go:noinline
func followCompressed(c cursor, buf []byte, layers []layer) Result {
	var scratch [16 << 10]byte
	c.data = decompress(&c, scratch[:0], layers[0].format)
	return c.follow(buf, layers[1:])
}

// find returns the token that the steps of l lead to. A table of functions would move the cursor
// to the heap.
func (c *cursor) find(l layer) token {
	switch l.format {
	case formatJSON:
		return findJSON(c, l.steps)
	case formatPHP, formatPHPSession:
		return findPHP(c, l.steps, l.format == formatPHPSession)
	case formatPickle:
		return findPickle(c, l.steps)
	case formatMsgpack:
		return findMsgpack(c, l.steps)
	case formatMarshal:
		return findMarshal(c, l.steps)
	case formatGob:
		return findGob(c, l.steps)
	case formatJava:
		return findJava(c, l.steps)
	case formatText:
		return c.take(text, c.remaining())
	default:
		return c.fail()
	}
}

// unescape decodes the escaped string t, which never makes it longer. It uses buf if that is large
// enough.
func (c *cursor) unescape(buf []byte, t token) []byte {
	raw := c.bytes(t)
	if !c.spend(2 * len(raw)) {
		return nil
	}
	if len(raw) > cap(buf) {
		buf = make([]byte, len(raw))
	}
	if t.kind == javaText {
		c.spend(2 * len(raw))
		return appendJavaString(buf[:0], raw)
	}
	return appendJSONString(c, buf[:0], raw)
}

func (c *cursor) result(buf []byte, t token) Result {
	var number [21]byte
	var owner []byte
	switch t.kind {
	case null:
	case text, digits:
		owner = c.bytes(t)
	case natural:
		owner = strconv.AppendUint(number[:0], t.n, 10)
	case negative:
		owner = strconv.AppendUint(append(number[:0], '-'), t.n, 10)
	default:
		c.fail()
	}

	checksName := c.strict && t.kind == text
	if checksName {
		c.spend(nameByteWork * len(owner))
	}

	switch {
	case !c.spend(2 * len(owner)):
		return Result{Kind: Unreadable, Work: c.work, selected: c.selected}
	case len(owner) == 0:
		return Result{Kind: Anonymous, Work: c.work, selected: c.selected}
	case checksName && !isName(owner):
		return Result{Kind: Unreadable, Doubtful: append(buf[:0], owner...), Work: c.work, selected: c.selected}
	}
	return Result{Kind: Owned, Owner: append(buf[:0], owner...), Work: c.work}
}
