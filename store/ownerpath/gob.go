package ownerpath

// gobReader reads one value of Go's encoding/gob. Values have no tags, so the reader follows the
// type definitions. It ignores the byte counts of messages and interface values, because a
// definition in the middle of a value splits all those that enclose it.
type gobReader struct {
	*cursor
	ids     list // pairs of a type ID and an index into types
	types   list // see define
	defined int  // offset after the last definition, because parts of the data are read twice
	frames  list // for skip: suspended gobFrames
}

// Predefined type IDs.
const (
	gobBool = 1 + iota
	gobInt
	gobUint
	gobFloat
	gobBytes
	gobString
	gobComplex
	gobInterface
)

// A gobFrame is a position in a container.
type gobFrame struct {
	typ uint32 // index into types
	n   uint32 // fields passed in a struct; otherwise keys and elements left
}

func findGob(c *cursor, steps []step) token {
	var ids, types, frames listSpace
	r := gobReader{cursor: c, ids: list{ids[:0]}, types: list{types[:0]}, frames: list{frames[:0]}}
	if r.uint() > r.remaining() {
		return r.fail()
	}
	t, f := r.open(r.message(false))
	for i := range steps {
		var id uint32
		switch t.kind {
		case object:
			id, t = r.field(f, &steps[i])
		case mapping, sequence:
			id = r.element(t.kind, f, &steps[i])
		default:
		}
		if id == 0 {
			return r.stop(t, steps, i)
		}
		r.selected++
		t, f = r.open(id)
	}
	return t
}

// field moves to the field s of a struct and returns its type. Otherwise it returns 0 and a token
// for missing: a field that is declared but omitted has its zero value.
func (r *gobReader) field(f gobFrame, s *step) (id uint32, container token) {
	want := uint32(0)
	for n := uint32(1); n <= r.types.items[f.typ+1] && r.spend(markWork); n++ {
		name := r.types.items[f.typ+3*n-1:]
		if r.matches(token{kind: text, from: int(name[0]), to: int(name[1])}, s) {
			r.failed = r.failed || want != 0
			want = n
		}
	}
	if want == 0 {
		return 0, token{kind: object}
	}
	for id = r.advance(&f); id != 0 && f.n != want; id = r.advance(&f) {
		r.skip(r.open(id))
	}
	return id, token{kind: null}
}

// element moves to the member s of a map, slice or array and returns its type, or 0.
func (r *gobReader) element(kind tokenKind, f gobFrame, s *step) (id uint32) {
	var q search
	for i := uint64(0); f.n > 0 && !r.failed; i++ {
		key := token{kind: natural, n: i}
		if kind == mapping {
			var inner gobFrame
			key, inner = r.open(r.advance(&f))
			r.skip(key, inner)
		}
		id = r.advance(&f)
		if q.offer(r.cursor, key, r.matches(key, s)) && (kind == sequence || s.number.kind == invalid && !r.mayRecur(s)) {
			break
		}
		r.skip(r.open(id))
	}
	if !q.resume(r.cursor) {
		return 0
	}
	return id
}

// skip consumes the members of the value that has just been opened.
func (r *gobReader) skip(t token, f gobFrame) {
	for open := t.container(); open && r.spend(markWork); {
		if id := r.advance(&f); id != 0 {
			if t, inner := r.open(id); t.container() {
				r.frames.push(r.cursor, f.typ)
				r.frames.push(r.cursor, f.n)
				f = inner
			}
		} else if open = len(r.frames.items) > 0; open {
			f.n = r.frames.pop(r.cursor)
			f.typ = r.frames.pop(r.cursor)
		}
	}
}

// advance moves f to its next member and returns the member's type, or 0 at the end.
func (r *gobReader) advance(f *gobFrame) uint32 {
	def := r.types.items[f.typ:]
	if tokenKind(def[0]) != object {
		if f.n == 0 {
			return 0
		}
		f.n--
		return def[2-f.n%2]
	}
	delta := r.uint()
	if delta > uint64(def[1]-f.n) {
		r.fail()
	}
	if delta == 0 || r.failed {
		return 0
	}
	f.n += uint32(delta)
	return def[3*f.n+1]
}

// open reads a scalar or the header of a container, looking through interface values. Every value
// takes at least one byte.
func (r *gobReader) open(id uint32) (token, gobFrame) {
	for r.spend(tokenWork) && id == gobInterface {
		if name := r.take(text, r.uint()); name.empty() {
			return token{kind: null}, gobFrame{}
		}
		id = r.message(true)
	}
	if id <= gobInterface {
		return r.scalar(id), gobFrame{}
	}
	typ, kind := r.lookup(id)
	t := token{kind: kind}
	switch kind {
	case custom:
		t = r.take(custom, r.uint())
	case sequence, mapping:
		if t.n = r.uint(); t.n > r.remaining() {
			t = r.fail()
		}
	case object:
	default:
		r.fail()
	}
	if t.kind == object {
		return t, gobFrame{typ: typ}
	}
	return t, gobFrame{typ: typ, n: uint32(t.children())}
}

func (r *gobReader) scalar(id uint32) token {
	n := r.uint()
	switch id {
	case gobBool:
		if n == 0 {
			return token{kind: null}
		}
	case gobInt:
		return integer(int64(n>>1) ^ -int64(n&1))
	case gobUint:
		return token{kind: natural, n: n}
	case gobBytes, gobString:
		return r.take(text, n)
	case gobComplex:
		r.uint()
	case gobFloat:
	default:
		return r.fail()
	}
	return token{kind: opaque}
}

// message consumes what precedes the outermost value or the value in an interface, and returns the
// value's type. Each definition is followed by the byte count of the next part.
func (r *gobReader) message(inInterface bool) (id uint32) {
	n := r.uint()
	for ; n&1 == 1 && r.spend(4*tokenWork); n = r.uint() { // the negated ID of a definition
		r.define(r.typeID(n + 1))
		r.uint()
	}
	if id = r.typeID(n); inInterface {
		r.uint()
	}
	if _, kind := r.lookup(id); kind != object {
		r.expect(0) // any other value is encoded like the only field of a struct
	}
	return id
}

// typeID converts a signed integer that must be positive.
func (r *gobReader) typeID(n uint64) uint32 {
	if n == 0 || n&1 == 1 || n >= 1<<32 {
		r.fail()
	}
	return uint32(n >> 1)
}

// lookup returns the index and kind of a defined type. The kind is invalid for other types.
func (r *gobReader) lookup(id uint32) (typ uint32, kind tokenKind) {
	if ids := r.ids.items; id > gobInterface && r.spend(len(ids)/2) {
		for ; len(ids) > 0; ids = ids[2:] {
			if ids[0] == id {
				return ids[1], tokenKind(r.types.items[ids[1]])
			}
		}
	}
	return 0, invalid
}

// Fields of a type definition, as deltas. Those after gobMap are types that encode themselves.
const (
	gobArray = 1 + iota
	gobSlice
	gobStruct
	gobMap
	gobLastWireType = 7
)

// define consumes a type definition. It appends to types the kind, and then for a struct the number
// of fields and each field's from, to and type, or otherwise the types of the keys and elements.
func (r *gobReader) define(id uint32) {
	typ := len(r.types.items)
	wire := r.uint()
	if r.accept(1) {
		r.nameAndID()
	}
	switch {
	case wire == gobStruct:
		r.defineStruct()
	case wire == 0 || wire > gobLastWireType:
		r.fail()
	case wire > gobMap:
		r.types.push(r.cursor, uint32(custom))
	default:
		r.defineCollection(wire)
	}
	r.expect(0)
	r.expect(0)
	if r.pos <= r.defined {
		r.types.truncate(typ)
		return
	}
	if _, kind := r.lookup(id); kind != invalid || id <= gobInterface {
		r.fail()
	}
	r.defined = r.pos
	r.ids.push(r.cursor, id)
	r.ids.push(r.cursor, uint32(typ))
}

func (r *gobReader) defineStruct() {
	var n uint64
	if r.accept(1) {
		n = r.uint()
	}
	r.types.push(r.cursor, uint32(object))
	r.types.push(r.cursor, uint32(n))
	for ; n > 0 && r.spend(2*tokenWork); n-- {
		name, id := r.nameAndID()
		r.types.push(r.cursor, uint32(name.from))
		r.types.push(r.cursor, uint32(name.to))
		r.types.push(r.cursor, r.typeID(id))
	}
}

func (r *gobReader) defineCollection(wire uint64) {
	r.expect(1)
	kind, key := sequence, r.typeID(r.uint())
	element := key
	if wire == gobMap {
		r.expect(1)
		kind, element = mapping, r.typeID(r.uint())
	} else if wire == gobArray && r.accept(1) {
		r.uint() // the length, which every value repeats
	}
	r.types.push(r.cursor, uint32(kind))
	r.types.push(r.cursor, key)
	r.types.push(r.cursor, element)
}

// nameAndID consumes the description of a type or a field. A type may lack a name.
func (r *gobReader) nameAndID() (name token, id uint64) {
	if !r.accept(2) {
		r.expect(1)
		name = r.take(text, r.uint())
		r.expect(1)
	}
	id = r.uint()
	r.expect(0)
	return name, id
}

// uint reads a byte below 128, or a negated byte count and that many bytes.
func (r *gobReader) uint() uint64 {
	first := r.next()
	if first < 0x80 {
		return uint64(first)
	}
	size := int(-first)
	if size > 8 || !r.spend(2*size) {
		r.fail()
		return 0
	}
	return r.bigEndian(size)
}
