package ownerpath

import (
	"bytes"
	"encoding/binary"
	"math/bits"
	"unicode/utf16"
	"unicode/utf8"
)

// jsonReader reads JSON (RFC 8259), and the NaN and Infinity that Python adds to it.
type jsonReader struct{ *cursor }

func findJSON(c *cursor, steps []step) token {
	r := jsonReader{c}
	t := r.token()
	var wrapper token // the first element of the array whose second element is t
	for i := range steps {
		class, found := r.seek(&t, &steps[i])
		if !found {
			r.space()
			return r.stop(r.typed(t, class, wrapper), steps, i)
		}

		wrapper = token{}
		if t.kind == sequence && t.n == 1 {
			wrapper = class
		}

		r.selected++
		t = r.token()
		if r.remaining() == 0 {
			return r.fail() // a truncated number would name another owner
		}
	}
	return t
}

// typed returns the container t as its deserializer sees it. JSON that names a class, either in a
// type marker or as Jackson's ["class", {...}] does, is an instance of that class and not a map.
func (r jsonReader) typed(t, marker, wrapper token) token {
	if t.kind != mapping {
		return t
	}

	class := marker
	switch {
	case marker.kind != invalid:
		t.n-- // the marker is not one of the members
	case isJavaClass(r.bytes(wrapper)):
		class = wrapper
	default:
		return t
	}

	if !isCollectionClass(r.bytes(class)) {
		t.kind = object
	}
	return t
}

// seek moves to the member s of the container whose opening bracket has just been read. It counts
// the members that it passes in container.n. Under the strict rules, it also returns the value that
// may name a class, if it has passed one: an object's type marker, or an array's first element.
func (r jsonReader) seek(container *token, s *step) (class token, found bool) {
	closing := byte('}')
	if container.kind == sequence {
		closing = ']'
	} else if container.kind != mapping {
		return class, false
	}
	var q search
	for ; !r.failed; container.n++ {
		if r.space(); r.accept(closing) {
			break
		}
		if container.n > 0 {
			r.expect(',')
		}
		key := token{kind: natural, n: container.n}
		if container.kind == mapping {
			key = r.token()
			r.space()
			r.expect(':')
		}
		if q.offer(r.cursor, key, r.matches(key, s)) && (container.kind == sequence || !r.mayRecurEscaped(s)) {
			break
		}
		passed := r.skip()
		if r.mayNameClass(key) {
			class = passed
		}
	}
	return class, q.resume(r.cursor)
}

// mayNameClass reports whether the member with the given name or index may hold a class's name.
func (r jsonReader) mayNameClass(key token) bool {
	return r.strict && (key.kind == natural && key.n == 0 || isTypeMarker(r.bytes(key)))
}

func (r jsonReader) mayRecurEscaped(s *step) bool {
	return r.mayRecur(s) || bytes.IndexByte(r.data[r.pos:], '\\') >= 0
}

func (r jsonReader) space() {
	for b := r.peek(); b <= ' ' && jsonClass[b] == jsonSpace && r.spend(3); b = r.peek() {
		r.pos++
	}
}

// Classes of the bytes that end a literal.
const (
	jsonSpace = 1 + iota
	jsonPunctuation
)

var jsonClass = [256]uint8{
	' ': jsonSpace, '\t': jsonSpace, '\r': jsonSpace, '\n': jsonSpace,
	',': jsonPunctuation, ']': jsonPunctuation, '}': jsonPunctuation, 0: jsonPunctuation,
}

func (r jsonReader) token() token {
	r.spend(tokenWork)
	r.space()
	switch {
	case r.accept('"'):
		return r.quoted()
	case r.accept('{'):
		return token{kind: mapping}
	case r.accept('['):
		return token{kind: sequence}
	}
	return r.literal()
}

func (r jsonReader) literal() token {
	from := r.pos
	for jsonClass[r.peek()] == 0 && r.spend(markWork) {
		r.pos++
	}
	word := r.data[from:r.pos]
	switch string(word) {
	case "":
		return r.fail()
	case "null", "false":
		return token{kind: null}
	case "true", "NaN", "Infinity", "-Infinity":
		return token{kind: opaque}
	}
	if isInteger(word) {
		return token{kind: digits, from: from, to: r.pos}
	}
	if len(bytes.TrimLeft(word, "0123456789+-.eE")) > 0 {
		return r.fail()
	}
	return token{kind: opaque}
}

// jsonByteWork is the cost of a byte in a string or in a skipped container.
const jsonByteWork = 2

// quoted reads the rest of a string.
func (r jsonReader) quoted() token {
	end, kind := jsonStringEnd(r.window(jsonByteWork), 0)
	r.spend(jsonByteWork * end)
	t := r.take(kind, uint64(end))
	r.expect('"')
	return t
}

// jsonStringEnd returns the index of the quote that ends the string at b[i:], or len(b).
func jsonStringEnd(b []byte, i int) (end int, kind tokenKind) {
	for kind = text; i < len(b); i++ {
		// Advance to the next quote or backslash. XOR turns it into a zero byte, and the lowest
		// zero byte is the first whose high bit is turned on by subtracting one.
		for ; i+8 < len(b) && b[i] != '"' && b[i] != '\\'; i += 8 {
			const ones = 0x0101010101010101
			word := binary.LittleEndian.Uint64(b[i : i+8])
			quotes, backslashes := word^(ones*'"'), word^(ones*'\\')
			if found := ((quotes-ones)&^quotes | (backslashes-ones)&^backslashes) & (ones << 7); found != 0 {
				i += bits.TrailingZeros64(found) / 8
				break
			}
		}
		switch b[i] {
		case '"':
			return i, kind
		case '\\':
			kind = jsonText
			i++
		}
	}
	return len(b), invalid
}

// skip consumes one value and returns its first token. Inside a container, only strings and
// brackets matter.
func (r jsonReader) skip() token {
	t := r.token()
	if t.kind != mapping && t.kind != sequence {
		return t
	}
	window, i, depth := r.window(jsonByteWork), 0, 1
	for ; i < len(window) && depth > 0; i++ {
		switch window[i] {
		case '"':
			i, _ = jsonStringEnd(window, i+1)
		case '{', '[':
			depth++
		case '}', ']':
			depth--
		}
	}
	if !r.spend(jsonByteWork*i) || depth > 0 {
		return r.fail()
	}
	r.pos += i
	return t
}

var jsonEscapes = [256]byte{
	'"': '"', '\\': '\\', '/': '/', 'b': '\b', 'f': '\f', 'n': '\n', 'r': '\r', 't': '\t',
}

// appendJSONString decodes raw, the contents of a string.
func appendJSONString(c *cursor, buf, raw []byte) []byte {
	for i := 0; i < len(raw); {
		switch {
		case raw[i] != '\\':
			buf = append(buf, raw[i])
			i++
		case !c.spend(tokenWork):
			return nil
		case i+1 < len(raw) && jsonEscapes[raw[i+1]] != 0:
			buf = append(buf, jsonEscapes[raw[i+1]])
			i += 2
		default:
			code := hexEscape(raw[i:], 'u', 4)
			if code < 0 {
				c.fail()
				return nil
			}
			i += 6
			if pair := utf16.DecodeRune(code, hexEscape(raw[i:], 'u', 4)); pair != utf8.RuneError {
				code = pair
				i += 6
			}
			buf = appendCodePoint(buf, code)
		}
	}
	return buf
}

// hexEscape decodes a backslash, the letter and n hexadecimal digits at the start of b. The result
// is negative if b starts with anything else.
func hexEscape(b []byte, letter byte, n int) (code rune) {
	if len(b) < 2+n || b[0] != '\\' || b[1] != letter {
		return -1
	}
	for _, d := range b[2 : 2+n] {
		switch lower := d | 0x20; {
		case d-'0' < 10:
			code = code<<4 | rune(d-'0')
		case lower-'a' < 6:
			code = code<<4 | rune(lower-'a'+10)
		default:
			return -1
		}
	}
	return code
}

// appendCodePoint appends code in UTF-8. An unpaired surrogate is encoded like any other code
// point, because replacing it with U+FFFD would merge different owners.
func appendCodePoint(buf []byte, code rune) []byte {
	if utf16.IsSurrogate(code) {
		return append(buf, 0xed, 0x80|byte(code>>6)&0x3f, 0x80|byte(code)&0x3f)
	}
	return utf8.AppendRune(buf, code)
}
