package ownerpath

// marshalReader reads Ruby's Marshal format 4.8. Links refer to symbols and objects by number, so
// the reader records their offsets when it first passes them.
type marshalReader struct {
	*cursor
	symbols, objects list
	numbered         int  // offset of the last tag that was numbered
	trailers         list // for skip: pairs of a suspended count of values and a trailer
}

// A trailer is the part of a value that follows a nested value.
const (
	trailerPairs  = iota // a count, and that many names and values
	trailerBytes         // the result of _dump
	trailerNumber        // nothing, but the object gets its number here
)

// userDumpOffset stands in the object table for an object that was numbered by trailerNumber.
const userDumpOffset = 0

func findMarshal(c *cursor, steps []step) token {
	var symbols, objects, trailers listSpace
	r := marshalReader{cursor: c, symbols: list{symbols[:0]}, objects: list{objects[:0]}, trailers: list{trailers[:0]}}
	r.expect(4)
	r.expect(8)
	t := r.open()
	for i := range steps {
		if !r.seek(t, &steps[i]) {
			return r.missing(t, &steps[i])
		}
		r.selected++
		t = r.open()
	}
	return t
}

// seek moves to the member s of the container whose header has just been read.
func (r *marshalReader) seek(container token, s *step) bool {
	if container.children() == 0 {
		return false
	}
	var q search
	for i := uint64(0); i < container.n && !r.failed; i++ {
		key := token{kind: natural, n: i}
		if container.kind != sequence {
			key = r.key()
		}
		matched := r.matches(key, s) || container.kind == object && r.matchesVariable(key, s)
		if q.offer(r.cursor, key, matched) && (container.kind == sequence || r.unique(key, s)) {
			break
		}
		r.skip()
	}
	return q.resume(r.cursor)
}

// unique reports whether key is the only place that spells the name of s. Another key could then
// match only by linking to the same object, which Ruby would not have kept twice.
func (r *marshalReader) unique(key token, s *step) bool {
	return s.number.kind == invalid && !r.mayContain(r.data[:key.from], s) && !r.mayContain(r.data[key.to:], s)
}

// key consumes a value and returns its scalar or header.
func (r *marshalReader) key() token {
	if t, ok := r.plainString(); ok {
		return t
	}
	start := r.pos
	t := r.open()
	r.pos = start
	r.skip()
	return t
}

// plainString consumes the next value if it is a short string whose only variable is its encoding.
// This is a shortcut for most of the values in a session.
func (r *marshalReader) plainString() (t token, ok bool) {
	const header, trailer = len(`I"n`), len("\x06;nT")
	b := r.data[r.pos:]
	if len(b) < header || b[0] != 'I' || b[1] != '"' || int8(b[2]) < 5 {
		return t, false
	}
	end := header + int(b[2]-5)
	if len(b) < end+trailer || b[end] != 6 || b[end+1] != ';' || b[end+2]-1 < 4 || int8(b[end+2]) < 0 || b[end+3] != 'T' {
		return t, false
	}
	t = token{kind: text, from: r.pos + header, to: r.pos + end}
	r.pos += len(`I"`)
	r.number(&r.objects)
	r.pos = t.to + trailer
	return t, r.spend(tokenWork)
}

// matchesVariable matches an instance variable by its name without the "@".
func (r *marshalReader) matchesVariable(key token, s *step) bool {
	name := r.bytes(key)
	return len(name) > 0 && name[0] == '@' && string(name[1:]) == s.name
}

// open reads the scalar or the header of the next value, looking through wrappers and links.
func (r *marshalReader) open() token {
	for r.spend(tokenWork) {
		switch tag := r.next(); tag {
		case 'I': // a value followed by its encoding and instance variables
		case 'e', 'C': // a module or a subclass, and a value
			r.skip()
		case ';':
			r.pos = int(r.symbols.at(r.cursor, r.count()))
		case '@':
			if r.pos = int(r.objects.at(r.cursor, r.count())); r.pos == userDumpOffset {
				return token{kind: custom}
			}
		case 'o', 'S':
			r.number(&r.objects)
			r.skip()
			return token{kind: object, n: r.count()}
		case 'u', 'U', 'd':
			return token{kind: custom}
		default:
			return r.token(tag)
		}
	}
	return token{}
}

// skip consumes one value.
func (r *marshalReader) skip() {
	for pending := uint64(1); (pending > 0 || len(r.trailers.items) > 0) && r.spend(tokenWork); {
		switch {
		case pending > r.remaining():
			r.fail()
		case pending > 0:
			pending = r.skipHeader(pending - 1)
		default:
			pending = r.skipTrailer()
		}
	}
}

// skipHeader consumes a value up to its first nested value. The argument and the result are the
// numbers of values that precede the next trailer.
func (r *marshalReader) skipHeader(pending uint64) uint64 {
	if _, ok := r.plainString(); ok {
		return pending
	}
	switch tag := r.next(); tag {
	case 'I':
		return r.skipWrapped(pending)
	case ';', '@':
		r.count()
		return pending
	case 'e', 'C':
		return pending + 2
	case 'U', 'd': // a class and the result of marshal_dump or _dump_data
		r.number(&r.objects)
		return pending + 2
	case 'o', 'S':
		r.number(&r.objects)
		r.suspend(pending, trailerPairs)
		return 1
	case 'u':
		r.number(&r.objects)
		r.suspend(pending, trailerBytes)
		return 1
	case '}': // a hash and its default value
		return pending + r.token(tag).children() + 1
	default:
		return pending + r.token(tag).children()
	}
}

// skipWrapped is skipHeader for a value that has instance variables.
func (r *marshalReader) skipWrapped(pending uint64) uint64 {
	switch {
	case r.accept('"'): // the most common case needs no stack
		r.token('"')
		return pending + 2*r.count()
	case r.accept('u'): // unlike other objects, this one is numbered after its variables
		if r.firstVisit() {
			r.suspend(pending, trailerNumber)
			pending = 0
		}
		r.suspend(pending, trailerPairs)
		r.suspend(0, trailerBytes)
	default:
		r.suspend(pending, trailerPairs)
	}
	return 1
}

func (r *marshalReader) suspend(pending uint64, trailer uint32) {
	r.trailers.push(r.cursor, uint32(pending))
	r.trailers.push(r.cursor, trailer)
}

func (r *marshalReader) skipTrailer() (pending uint64) {
	switch r.trailers.pop(r.cursor) {
	case trailerPairs:
		pending = 2 * r.count()
	case trailerBytes:
		r.take(opaque, r.count())
	case trailerNumber:
		r.objects.push(r.cursor, userDumpOffset)
	}
	return pending + uint64(r.trailers.pop(r.cursor))
}

// number adds the tag that has just been read to table.
func (r *marshalReader) number(table *list) {
	if r.firstVisit() {
		table.push(r.cursor, uint32(r.numbered))
	}
}

// firstVisit marks the tag that has just been read as numbered, and reports whether it was new.
// Keys and the targets of links are read more than once.
func (r *marshalReader) firstVisit() bool {
	if r.pos-1 <= r.numbered {
		return false
	}
	r.numbered = r.pos - 1
	return true
}

// token reads a scalar or the header of an array or hash, after its tag.
func (r *marshalReader) token(tag byte) token {
	switch tag {
	case '0', 'F':
		return token{kind: null}
	case 'T':
		return token{kind: opaque}
	case 'i':
		return integer(r.long())
	case ':':
		r.number(&r.symbols)
		return r.take(text, r.count())
	}
	r.number(&r.objects)
	switch tag {
	case '"':
		return r.take(text, r.count())
	case '[':
		return token{kind: sequence, n: r.count()}
	case '{', '}':
		return token{kind: mapping, n: r.count()}
	case 'f', 'c', 'm', 'M': // a float, or the name of a class or module
		return r.take(opaque, r.count())
	case '/': // a regular expression and its options
		return r.take(opaque, r.count()+1)
	case 'l':
		return r.bignum()
	}
	return r.fail()
}

func (r *marshalReader) bignum() token {
	kind := natural
	if r.next() == '-' {
		kind = negative
	}
	size := 2 * r.count()
	if size > 8 {
		return r.take(opaque, size)
	}
	return token{kind: kind, n: r.littleEndian(int(size))}
}

// long reads an integer whose first byte is either a small value, offset by 5, or the sign and the
// number of the bytes that follow.
func (r *marshalReader) long() int64 {
	switch first := int(int8(r.next())); {
	case first > 4:
		return int64(first - 5)
	case first >= 0:
		return int64(r.littleEndian(first))
	case first >= -4:
		return int64(r.littleEndian(-first)) - 1<<(8*-first)
	default:
		return int64(first + 5)
	}
}

// count reads a length or an index. A negative number becomes one that no input can satisfy.
func (r *marshalReader) count() uint64 { return min(uint64(r.long()), 1<<32) }
