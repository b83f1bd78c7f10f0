package ownerpath

// pickleReader reads Python's pickle protocols 2 to 5. A pickle is a program for a stack machine,
// and the container of a value is known only after the value. The reader therefore runs the whole
// program, representing each value by the offset of the opcode that created it, and logs what is
// added to each container. It then looks up the steps in the log.
type pickleReader struct {
	*cursor
	stack, memo list
	log         list // records of a container, a role, a count and that many values
}

// pickleMark is MARK on the stack and an unused slot in the memo.
const pickleMark = ^uint32(0)

func findPickle(c *cursor, steps []step) token {
	var stack, memo, log listSpace
	r := pickleReader{c, list{stack[:0]}, list{memo[:0]}, list{log[:0]}}
	if r.peek() != 0x80 { // protocols 0 and 1 do not start with PROTO
		return r.fail()
	}
	for !r.accept('.') && r.spend(tokenWork) {
		r.execute()
	}
	if r.remaining() > 0 {
		return r.fail()
	}
	value := r.stack.top(c)
	for i := range steps {
		m := r.member(value, &steps[i])
		if m.found == 0 && m.state != 0 {
			m.found = r.member(m.state, &steps[i]).found
		}
		if !m.resume(c) {
			return r.missing(m.container, &steps[i])
		}
		r.selected++
		value = uint32(m.found)
	}
	return r.token(value)
}

func (r *pickleReader) execute() {
	offset := uint32(r.pos)
	op := &pickleOps[r.next()]
	var arg token
	if op.arg != argNone {
		arg = r.argument(op)
	}
	switch op.effect {
	case opCreate, opModify:
		if op.pops != 0 {
			r.popOperands(op, offset)
		}
		if op.effect == opCreate {
			r.stack.push(r.cursor, offset)
		}
	case opMark:
		r.stack.push(r.cursor, pickleMark)
	case opGet:
		r.stack.push(r.cursor, r.memo.at(r.cursor, arg.n))
	case opPut:
		r.put(arg.n)
	case opMemoize:
		r.memo.push(r.cursor, r.stack.top(r.cursor))
	default:
		r.fail()
	}
}

// put stores the top of the stack in the memo. Picklers use consecutive slots from 0 or 1.
func (r *pickleReader) put(slot uint64) {
	if slot > uint64(len(r.data)) {
		r.fail()
	}
	for uint64(len(r.memo.items)) <= slot && r.spend(markWork) {
		r.memo.push(r.cursor, pickleMark)
	}
	if !r.failed {
		r.memo.items[slot] = r.stack.top(r.cursor)
	}
}

// popOperands pops the operands of the opcode at offset, and logs them if steps can select them.
func (r *pickleReader) popOperands(op *pickleOp, offset uint32) {
	stack := r.stack.items
	first := len(stack) - int(op.pops)
	rest := first
	if op.pops == toMark {
		for first = len(stack); first > 0 && stack[first-1] != pickleMark && r.spend(markWork); {
			first--
		}
		rest = first - 1
	}
	if rest < 0 || !r.spend(tokenWork) {
		r.fail()
		return
	}
	r.stack.truncate(rest)
	if op.role == roleNone {
		return
	}
	container := offset
	if op.effect == opModify {
		container = r.stack.top(r.cursor)
	}
	r.log.push(r.cursor, container)
	r.log.push(r.cursor, uint32(op.role))
	r.log.push(r.cursor, uint32(len(stack)-first))
	for i := first; i < len(stack) && !r.failed; i++ {
		r.log.push(r.cursor, stack[i])
	}
}

// A pickleSearch is the result of looking up a step in the log. No value has the offset 0.
type pickleSearch struct {
	search
	container token
	state     uint32 // holds the attributes of an instance
}

// member looks up s in the items of container. An instance counts as a map or list only if items
// were added to it, because its contents may otherwise be in the arguments of its constructor.
func (r *pickleReader) member(container uint32, s *step) (m pickleSearch) {
	m.container = r.token(container)
	pairs := 0
	for log := r.log.items; len(log) > 0 && r.spend(markWork); {
		target, role, values := log[0], pickleRole(log[1]), log[3:3+log[2]]
		log = log[3+len(values):]
		switch {
		case target != container:
		case role == roleState:
			m.state = values[0]
		case role == rolePairs:
			m.container.kind = mapping
			pairs += len(values) / 2
			for ; len(values) >= 2 && !r.failed; values = values[2:] {
				key := r.token(values[0])
				r.pos = int(min(values[1], uint32(len(r.data))))
				m.offer(r.cursor, key, r.matches(key, s))
			}
		default:
			if i := s.number.n - m.container.n; s.number.kind == natural && i < uint64(len(values)) {
				m.found = int(min(values[i], uint32(len(r.data))))
			}
			m.container = token{kind: sequence, n: m.container.n + uint64(len(values))}
		}
	}

	if m.container.kind == mapping {
		m.container.n = uint64(pairs)
	}
	return m
}

// token decodes a value. The members of containers are in the log.
func (r *pickleReader) token(value uint32) token {
	if uint64(value) >= uint64(len(r.data)) || !r.spend(tokenWork) {
		return r.fail()
	}
	r.pos = int(value)
	code := r.next()
	arg := r.argument(&pickleOps[code])
	switch code {
	case 'N', 0x89:
		return token{kind: null}
	case 'K', 'M', 'T', 'U', 'X', 'B', 'C', 0x8c, 0x8d, 0x8e, 0x96:
		return arg
	case 'J':
		return signed(arg.n, 4)
	case 0x8a, 0x8b:
		return r.long(arg)
	case '}':
		return token{kind: mapping}
	case ']', ')':
		return token{kind: sequence}
	case 'R', 0x81, 0x92:
		return token{kind: custom}
	}
	return token{kind: opaque}
}

func (r *pickleReader) argument(op *pickleOp) token {
	switch op.arg {
	case argNumber:
		return token{kind: natural, n: r.littleEndian(int(op.size))}
	case argBytes:
		return r.take(text, r.littleEndian(int(op.size)))
	case argTwoLines:
		r.until(text, '\n')
		return r.until(text, '\n')
	default:
		return token{}
	}
}

// long decodes a little-endian two's complement integer. Its sign may need a ninth byte.
func (r *pickleReader) long(t token) token {
	size := t.to - t.from
	r.pos = t.from
	switch low := r.littleEndian(min(size, 8)); {
	case size <= 8:
		return signed(low, size)
	case size == 9 && r.peek() == 0:
		return token{kind: natural, n: low}
	case size == 9 && r.peek() == 0xff && low != 0:
		return token{kind: negative, n: -low}
	}
	return token{kind: opaque}
}

// A pickleOp describes the encoding of an opcode and its effect on the machine.
type pickleOp struct {
	effect pickleEffect
	arg    pickleArg
	size   uint8 // bytes of the number or length in the argument
	pops   int8  // number of operands, or toMark
	role   pickleRole
}

const toMark = -1

type pickleEffect uint8

const (
	opCreate pickleEffect = 1 + iota // replaces the operands with a new value
	opModify                         // pops the operands into the value below, or discards them
	opMark
	opGet
	opPut
	opMemoize
)

type pickleArg uint8

const (
	argNone pickleArg = iota
	argNumber
	argBytes
	argTwoLines
)

// A pickleRole is what the operands of an opcode become in their container.
type pickleRole uint8

const (
	roleNone pickleRole = iota
	roleElements
	rolePairs
	roleState
)

var pickleOps = [256]pickleOp{
	0x80: {effect: opModify, arg: argNumber, size: 1}, // PROTO
	0x95: {effect: opModify, arg: argNumber, size: 8}, // FRAME
	'(':  {effect: opMark},                            // MARK
	'0':  {effect: opModify, pops: 1},                 // POP
	'1':  {effect: opModify, pops: toMark},            // POP_MARK
	'h':  {effect: opGet, arg: argNumber, size: 1},    // BINGET
	'j':  {effect: opGet, arg: argNumber, size: 4},    // LONG_BINGET
	'q':  {effect: opPut, arg: argNumber, size: 1},    // BINPUT
	'r':  {effect: opPut, arg: argNumber, size: 4},    // LONG_BINPUT
	0x94: {effect: opMemoize},                         // MEMOIZE

	'N':  {effect: opCreate},                          // NONE
	0x88: {effect: opCreate},                          // NEWTRUE
	0x89: {effect: opCreate},                          // NEWFALSE
	'K':  {effect: opCreate, arg: argNumber, size: 1}, // BININT1
	'M':  {effect: opCreate, arg: argNumber, size: 2}, // BININT2
	'J':  {effect: opCreate, arg: argNumber, size: 4}, // BININT
	0x8a: {effect: opCreate, arg: argBytes, size: 1},  // LONG1
	0x8b: {effect: opCreate, arg: argBytes, size: 4},  // LONG4
	'G':  {effect: opCreate, arg: argNumber, size: 8}, // BINFLOAT

	'U':  {effect: opCreate, arg: argBytes, size: 1}, // SHORT_BINSTRING
	'T':  {effect: opCreate, arg: argBytes, size: 4}, // BINSTRING
	0x8c: {effect: opCreate, arg: argBytes, size: 1}, // SHORT_BINUNICODE
	'X':  {effect: opCreate, arg: argBytes, size: 4}, // BINUNICODE
	0x8d: {effect: opCreate, arg: argBytes, size: 8}, // BINUNICODE8
	'C':  {effect: opCreate, arg: argBytes, size: 1}, // SHORT_BINBYTES
	'B':  {effect: opCreate, arg: argBytes, size: 4}, // BINBYTES
	0x8e: {effect: opCreate, arg: argBytes, size: 8}, // BINBYTES8
	0x96: {effect: opCreate, arg: argBytes, size: 8}, // BYTEARRAY8
	0x97: {effect: opCreate},                         // NEXT_BUFFER
	0x98: {effect: opModify},                         // READONLY_BUFFER

	')':  {effect: opCreate},                                   // EMPTY_TUPLE
	0x85: {effect: opCreate, pops: 1, role: roleElements},      // TUPLE1
	0x86: {effect: opCreate, pops: 2, role: roleElements},      // TUPLE2
	0x87: {effect: opCreate, pops: 3, role: roleElements},      // TUPLE3
	't':  {effect: opCreate, pops: toMark, role: roleElements}, // TUPLE
	']':  {effect: opCreate},                                   // EMPTY_LIST
	'a':  {effect: opModify, pops: 1, role: roleElements},      // APPEND
	'e':  {effect: opModify, pops: toMark, role: roleElements}, // APPENDS
	'}':  {effect: opCreate},                                   // EMPTY_DICT
	's':  {effect: opModify, pops: 2, role: rolePairs},         // SETITEM
	'u':  {effect: opModify, pops: toMark, role: rolePairs},    // SETITEMS
	0x8f: {effect: opCreate},                                   // EMPTY_SET
	0x90: {effect: opModify, pops: toMark},                     // ADDITEMS
	0x91: {effect: opCreate, pops: toMark},                     // FROZENSET

	'c':  {effect: opCreate, arg: argTwoLines},         // GLOBAL
	0x93: {effect: opCreate, pops: 2},                  // STACK_GLOBAL
	0x82: {effect: opCreate, arg: argNumber, size: 1},  // EXT1
	0x83: {effect: opCreate, arg: argNumber, size: 2},  // EXT2
	0x84: {effect: opCreate, arg: argNumber, size: 4},  // EXT4
	'Q':  {effect: opCreate, pops: 1},                  // BINPERSID
	'R':  {effect: opCreate, pops: 2},                  // REDUCE
	0x81: {effect: opCreate, pops: 2},                  // NEWOBJ
	0x92: {effect: opCreate, pops: 3},                  // NEWOBJ_EX
	'b':  {effect: opModify, pops: 1, role: roleState}, // BUILD
}
