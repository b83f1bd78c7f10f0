package command

import (
	"math"

	"github.com/holdfast/holdfast/internal/redis/decimal"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

func bitFieldSpecs() []*Spec {
	const perField = "O(N) in the number of operations"
	return []*Spec{
		{
			Name: "bitfield", Arity: -2, Flags: FlagDenyOOM, Since: "3.2.0", Complexity: perField,
			Keys:    []Keys{{Flags: KeyRW | KeyAccess | KeyUpdate | KeyVariableFlags, First: 1, Step: 1, Vary: bitFieldKeyFlags}},
			Summary: "Reads, sets and increments integers of arbitrary bit width within a string.",
			Syntax: "key [<GET encoding offset | [OVERFLOW <WRAP | SAT | FAIL>] " +
				"<SET encoding offset value | INCRBY encoding offset increment>> ...]",
			Do: paddingWrites(parseBitField, bitField, func(op bitFieldOp) int64 { return op.length }),
		},
		{
			Name: "bitfield_ro", Arity: -2, Flags: FlagFast, Keys: oneKey(KeyRO | KeyAccess), Since: "6.0.0", Complexity: perField,
			Summary: "Reads integers of arbitrary bit width from a string.", Syntax: "key [GET encoding offset [GET encoding offset ...]]",
			Do: readsKey(store.TypeString, parseBitFieldRO, bitFieldRO),
		},
	}
}

const bitFieldWork = 300

// bitFieldOp is a sequence of operations on integers within the string at key.
type bitFieldOp struct {
	key    []byte
	fields []bitNumber
	length int64 // required string length in bytes; 0 if nothing is written
}

// bitNumber is an operation on one integer within a string.
type bitNumber struct {
	offset int64 // in bits
	value  int64 // new value or increment
	bits   uint8 // width: up to 64 if signed, 63 if unsigned
	signed bool
	do     bitFieldAction
	flow   overflow
}

type bitFieldAction uint8

const (
	fieldGet bitFieldAction = iota
	fieldSet
	fieldAdd
)

// overflow is the mode selected by BITFIELD's OVERFLOW option.
type overflow uint8

const (
	overflowWrap overflow = iota // discard the high bits
	overflowSat                  // clamp to the minimum or maximum
	overflowFail                 // leave the integer unchanged
)

func bitFieldKeyFlags(args [][]byte) KeyFlags {
	if op, err := parseBitField(args); err == nil && op.length == 0 {
		return KeyRO | KeyAccess
	}
	return KeyRW | KeyAccess | KeyUpdate
}

func parseBitField(args [][]byte) (bitFieldOp, error) {
	op, flow := bitFieldOp{key: args[1]}, overflowWrap
	for rest := args[2:]; len(rest) > 0; {
		if is(rest[0], "overflow") && len(rest) > 1 {
			switch {
			case is(rest[1], "wrap"):
				flow = overflowWrap
			case is(rest[1], "sat"):
				flow = overflowSat
			case is(rest[1], "fail"):
				flow = overflowFail
			default:
				return bitFieldOp{}, resp.ErrBitfieldOverflow
			}
			rest = rest[2:]
			continue
		}
		f, n, err := parseField(rest)
		if err != nil {
			return bitFieldOp{}, err
		}
		f.flow = flow
		op.fields = append(op.fields, f)
		if f.do != fieldGet {
			op.length = max(op.length, (f.offset+int64(f.bits)-1)/8+1)
		}
		rest = rest[n:]
	}
	return op, nil
}

// parseField parses the first operation in args and returns the number of arguments consumed.
func parseField(args [][]byte) (f bitNumber, n int, err error) {
	switch {
	case is(args[0], "get") && len(args) > 2:
		f.do, n = fieldGet, 3
	case is(args[0], "set") && len(args) > 3:
		f.do, n = fieldSet, 4
	case is(args[0], "incrby") && len(args) > 3:
		f.do, n = fieldAdd, 4
	default:
		return bitNumber{}, 0, resp.ErrSyntax
	}
	if err = f.parseType(args[1]); err != nil {
		return bitNumber{}, 0, err
	}
	if err = f.parseOffset(args[2]); err == nil && f.do != fieldGet {
		f.value, err = resp.ParseInt(args[3])
	}
	return f, n, err
}

// parseType parses a type such as u8 or i64.
func (f *bitNumber) parseType(text []byte) error {
	if len(text) == 0 || text[0] != 'i' && text[0] != 'u' {
		return resp.ErrBitfieldType
	}
	f.signed = text[0] == 'i'
	n, ok := decimal.Parse(text[1:])
	if !ok || n < 1 || n > 64 || n == 64 && !f.signed {
		return resp.ErrBitfieldType
	}
	f.bits = uint8(n)
	return nil
}

// parseOffset parses an offset in bits or, with a # prefix, in multiples of the type's width.
func (f *bitNumber) parseOffset(text []byte) error {
	width := int64(1)
	if len(text) > 0 && text[0] == '#' {
		text, width = text[1:], int64(f.bits)
	}
	n, err := parseBitOffset(text)
	f.offset = n * width
	if f.offset >= 8*maxString {
		return resp.ErrBitOffset
	}
	return err
}

// truncate interprets the low bits of n as an integer of f's type.
func (f *bitNumber) truncate(n uint64) int64 {
	n <<= 64 - f.bits
	if f.signed {
		return int64(n) >> (64 - f.bits)
	}
	return int64(n >> (64 - f.bits))
}

func (f *bitNumber) read(b []byte) int64 {
	n := uint64(0)
	for i := range int64(f.bits) {
		n = n<<1 | uint64(bitAt(b, f.offset+i))
	}
	return f.truncate(n)
}

func (f *bitNumber) write(s *store.StringEditor, n int64) {
	s.Change(int(f.offset/8), int(f.offset+int64(f.bits)+7)/8, func(b []byte) {
		for i := int64(f.bits) - 1; i >= 0; i-- {
			putBit(b, f.offset%8+i, byte(n&1))
			n >>= 1
		}
	})
}

// next applies the operation to the old value and returns the result. ok is false on overflow.
func (f *bitNumber) next(old int64) (n int64, ok bool) {
	high := f.truncate(math.MaxUint64)
	low := int64(0)
	if f.signed {
		low = f.truncate(1 << (f.bits - 1))
		high = -1 - low
	}
	n = f.value
	above, below := n > high || !f.signed && n < 0, n < low
	if f.do == fieldAdd {
		n += old
		above, below = f.value > 0 && (n < old || n > high), f.value < 0 && (n > old || n < low)
	}
	switch {
	case !above && !below:
		return n, true
	case f.flow != overflowSat:
		return f.truncate(uint64(n)), false
	case above:
		return high, false
	}
	return low, false
}

func bitField(tx *store.Tx, e *store.Entry, op bitFieldOp) resp.Value {
	if op.length == 0 {
		return bitFieldRO(&tx.Reader, e, op)
	}
	if tx.Spend(bitFieldWork * int64(len(op.fields))); tx.Left() < 0 {
		return resp.Err(resp.ErrWork)
	}
	s, err := editString(tx, e, op.length)
	if err != nil {
		return resp.Err(err)
	}
	replies := make([]resp.Value, len(op.fields))
	for i := range op.fields {
		f := &op.fields[i]
		was := f.read(s.Bytes())
		replies[i] = resp.Int(was)
		if f.do == fieldGet {
			continue
		}
		n, ok := f.next(was)
		if !ok && f.flow == overflowFail {
			replies[i] = resp.Null
			continue
		}
		if n != was || op.length > int64(len(s.Bytes())) {
			f.write(&s, n)
		}
		if f.do == fieldAdd {
			replies[i] = resp.Int(n)
		}
	}
	storeString(tx, &s, op.key, "setbit")
	return resp.Array(replies...)
}

func parseBitFieldRO(args [][]byte) (bitFieldOp, error) {
	op, err := parseBitField(args)
	if err == nil && op.length > 0 {
		err = resp.ErrBitfieldReadOnly
	}
	return op, err
}

func bitFieldRO(r *store.Reader, e *store.Entry, op bitFieldOp) resp.Value {
	if r.Spend(bitFieldWork * int64(len(op.fields))); r.Left() < 0 {
		return resp.Err(resp.ErrWork)
	}
	b := r.Borrow(e).Bytes()
	return resp.ArrayOf(op.fields, func(f bitNumber) resp.Value { return resp.Int(f.read(b)) })
}
