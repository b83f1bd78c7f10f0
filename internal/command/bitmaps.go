package command

import (
	"encoding/binary"
	"math"
	"math/bits"
	"slices"
	"strings"

	"github.com/holdfast/holdfast/internal/redis/decimal"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// BitmapSpecs returns the bitmap commands. Bit 0 is the most significant bit of the first byte.
func BitmapSpecs() []*Spec {
	return grouped("bitmap", slices.Concat(bitSpecs(), bitFieldSpecs())...)
}

func bitSpecs() []*Spec {
	return []*Spec{
		{
			Name: "setbit", Arity: 4, Flags: FlagDenyOOM, Keys: oneKey(KeyRW | KeyAccess | KeyUpdate), Since: "2.2.0",
			Complexity: "O(1), amortized over any padding",
			Summary:    "Sets one bit of a string to 0 or 1, padding the string with zero bytes if needed.", Syntax: "key offset value",
			Do: paddingWrites(parseSetBit, setBit, func(op bitOp) int64 { return op.offset / 8 }),
		},
		{
			Name: "getbit", Arity: 3, Flags: FlagFast, Keys: oneKey(KeyRO | KeyAccess), Since: "2.2.0", Complexity: "O(1)",
			Summary: "Returns the bit at an offset in a string.", Syntax: "key offset",
			Do: readsKey(store.TypeString, parseBit, getBit),
		},
		{
			Name: "bitcount", Arity: -2, Keys: oneKey(KeyRO | KeyAccess), Since: "2.6.0", Complexity: "O(N) in the number of bytes examined",
			Summary: "Counts the set bits in a string, optionally within a range.", Syntax: "key [start end [BYTE | BIT]]",
			Do: readsKey(store.TypeString, parseBitCount, bitCount),
		},
		{
			Name: "bitpos", Arity: -3, Keys: oneKey(KeyRO | KeyAccess), Since: "2.8.7", Complexity: "O(N) in the number of bytes examined",
			Summary: "Returns the offset of the first set (1) or clear (0) bit in a string, optionally within a range.",
			Syntax:  "key bit [start [end [BYTE | BIT]]]",
			Do:      readsKey(store.TypeString, parseBitPos, bitPos),
		},
		{
			Name: "bitop", Arity: -4, Flags: FlagDenyOOM, Since: "2.6.0", Complexity: "O(N) in the lengths of the strings",
			Keys:    []Keys{{Flags: KeyOW | KeyUpdate, First: 2, Step: 1}, {Flags: KeyRO | KeyAccess, First: 3, Last: -1, Step: 1}},
			Summary: "Performs a bitwise operation (AND, OR, XOR, NOT, DIFF, DIFF1, ANDOR or ONE) on strings and stores the result in a key.",
			Syntax:  "operation destkey key [key ...]",
			Do:      Writes(parseBitwise, combineBits),
		},
	}
}

type bitOp struct {
	key    []byte
	offset int64
	on     bool
}

// parseBitOffset parses a bit offset, which must lie within the maximum string length.
func parseBitOffset(text []byte) (int64, error) {
	n, ok := decimal.Parse(text)
	if !ok || n < 0 || n >= 8*maxString {
		return 0, resp.ErrBitOffset
	}
	return n, nil
}

func parseBit(args [][]byte) (bitOp, error) {
	offset, err := parseBitOffset(args[2])
	return bitOp{key: args[1], offset: offset}, err
}

func parseSetBit(args [][]byte) (bitOp, error) {
	op, err := parseBit(args)
	if err != nil {
		return bitOp{}, err
	}
	value, ok := decimal.Parse(args[3])
	if !ok || value&^1 != 0 {
		return bitOp{}, resp.ErrBitValue
	}
	op.on = value == 1
	return op, nil
}

// bitAt returns bit i of b, or 0 if i is past the end.
func bitAt(b []byte, i int64) byte {
	if i/8 >= int64(len(b)) {
		return 0
	}
	return b[i/8] >> (7 - i%8) & 1
}

func putBit(b []byte, i int64, bit byte) {
	shift := 7 - i%8
	b[i/8] = b[i/8]&^(1<<shift) | bit<<shift
}

func setBit(tx *store.Tx, e *store.Entry, op bitOp) resp.Value {
	s, err := editString(tx, e, op.offset/8+1)
	if err != nil {
		return resp.Err(err)
	}
	at, was, is := int(op.offset/8), bitAt(s.Bytes(), op.offset), byte(resp.Flag(op.on).Int64())
	if was != is || at >= len(s.Bytes()) {
		s.Change(at, at+1, func(b []byte) { putBit(b, op.offset%8, is) })
	}
	storeString(tx, &s, op.key, "setbit")
	return resp.Int(int64(was))
}

func getBit(r *store.Reader, e *store.Entry, op bitOp) resp.Value {
	return resp.Int(int64(bitAt(r.Borrow(e).Bytes(), op.offset)))
}

// bitsOp is a BITCOUNT or BITPOS call on a range of the string at key.
type bitsOp struct {
	rangeOp       // in bytes or bits, as specified by the unit field
	unit    int64 // bits per range unit: 8 or 1
	noEnd   bool  // the optional "end" argument was omitted
	bit     byte  // the bit that BITPOS searches for
}

// bits converts the range to the half-open range of bit offsets [from, to) in b.
func (op *bitsOp) bits(b []byte) (from, to int64) {
	from, to = op.resolve(int64(len(b)) * 8 / op.unit)
	return from * op.unit, to * op.unit
}

// parseUnit parses BYTE or BIT and returns the size of that unit in bits.
func parseUnit(arg []byte) (int64, error) {
	switch {
	case is(arg, "byte"):
		return 8, nil
	case is(arg, "bit"):
		return 1, nil
	}
	return 0, resp.ErrSyntax
}

func parseBitCount(args [][]byte) (bitsOp, error) {
	op := bitsOp{rangeOp: rangeOp{key: args[1], end: -1}, unit: 8}
	switch len(args) {
	case 2:
		return op, nil
	case 4, 5:
	default:
		return bitsOp{}, resp.ErrSyntax
	}
	var err error
	if op.rangeOp, err = parseRange(args); err == nil && len(args) == 5 {
		op.unit, err = parseUnit(args[4])
	}
	return op, err
}

// bitsPerWork is the number of bits that can be scanned for one unit of work.
const bitsPerWork = 32

func bitCount(r *store.Reader, e *store.Entry, op bitsOp) resp.Value {
	b := r.Borrow(e).Bytes()
	from, to := op.bits(b)
	if from == to || op.reversed() {
		return resp.Zero
	}
	r.SpendTime((to - from) / bitsPerWork)
	n := 0
	for ; from < to && from%8 != 0; from++ {
		n += int(bitAt(b, from))
	}
	for ; from < to && to%8 != 0; to-- {
		n += int(bitAt(b, to-1))
	}
	whole := b[from/8 : max(from, to)/8]
	for ; len(whole) >= 8; whole = whole[8:] {
		n += bits.OnesCount64(binary.LittleEndian.Uint64(whole))
	}
	for _, c := range whole {
		n += bits.OnesCount8(c)
	}
	return resp.Int(int64(n))
}

func parseBitPos(args [][]byte) (bitsOp, error) {
	op := bitsOp{rangeOp: rangeOp{key: args[1], end: -1}, unit: 8, noEnd: len(args) < 5}
	bit, err := resp.ParseInt(args[2])
	switch {
	case err != nil:
		return bitsOp{}, err
	case bit&^1 != 0:
		return bitsOp{}, resp.ErrBitArgument
	case len(args) > 6:
		return bitsOp{}, resp.ErrSyntax
	}
	op.bit = byte(bit)
	if len(args) > 3 {
		if op.start, err = resp.ParseInt(args[3]); err != nil {
			return bitsOp{}, err
		}
	}
	if len(args) > 5 {
		if op.unit, err = parseUnit(args[5]); err != nil {
			return bitsOp{}, err
		}
	}
	if len(args) > 4 {
		op.end, err = resp.ParseInt(args[4])
	}
	return op, err
}

// bitPos replies with -1 if the bit is not found. If the "end" argument is omitted, the string is
// treated as if it were padded with zeros.
func bitPos(r *store.Reader, e *store.Entry, op bitsOp) resp.Value {
	if e == nil {
		return resp.Int(-int64(op.bit))
	}
	b := r.Borrow(e).Bytes()
	from, to := op.bits(b)
	none := uint64(0) // a 64-bit word in which no bit has the wanted value
	if op.bit == 0 {
		none = math.MaxUint64
	}
	for i := from; i < to; {
		switch {
		case i%64 == 0 && i+64 <= to && binary.LittleEndian.Uint64(b[i/8:]) == none:
			i += 64
		case bitAt(b, i) == op.bit:
			r.SpendTime((i - from) / bitsPerWork)
			return resp.Int(i)
		default:
			i++
		}
	}
	r.SpendTime((to - from) / bitsPerWork)
	if op.noEnd && op.bit == 0 && from < to {
		return resp.Int(to)
	}
	return resp.Int(-1)
}

// bitwiseOp is a BITOP call, which combines the source strings and stores the result.
type bitwiseOp struct {
	to      []byte
	keys    [][]byte
	combine func(dst, b []byte) // merges b into dst, which must be at least as long as b
	last    func(dst, b []byte) // if not nil, used instead of combine for the last key
	one     bool                // ONE: keep the bits that are set in exactly one string
}

func parseBitwise(args [][]byte) (bitwiseOp, error) {
	op := bitwiseOp{to: args[2], keys: args[3:]}
	var buf [maxName]byte
	kind := string(fold(&buf, args[1]))
	switch kind {
	case "and":
		op.combine = andBits
	case "or":
		op.combine = orBits
	case "xor":
		op.combine = xorBits
	case "not":
		if len(op.keys) > 1 {
			return bitwiseOp{}, resp.ErrBitNot
		}
	case "one":
		op.one = true
	case "diff", "diff1", "andor":
		op.combine = diffBits
		if len(op.keys) < 2 {
			return op, resp.BitOpTooFewKeys(strings.ToUpper(kind))
		}
		if kind != "diff" { // DIFF1 and ANDOR process the first string last
			op.keys = append(slices.Clone(op.keys[1:]), op.keys[0])
			op.combine, op.last = orBits, diffBits
		}
		if kind == "andor" {
			op.last = andBits
		}
	default:
		return bitwiseOp{}, resp.ErrSyntax
	}
	return op, nil
}

func andBits(dst, b []byte) {
	for i, c := range b {
		dst[i] &= c
	}
	clear(dst[len(b):])
}

func orBits(dst, b []byte) {
	for i, c := range b {
		dst[i] |= c
	}
}

func xorBits(dst, b []byte) {
	for i, c := range b {
		dst[i] ^= c
	}
}

func diffBits(dst, b []byte) {
	for i, c := range b {
		dst[i] &^= c
	}
}

// oneBits returns a combine function that keeps only the bits that are set in exactly one string.
func oneBits(length int) func(dst, b []byte) {
	several := make([]byte, length)
	return func(dst, b []byte) {
		for i, c := range b {
			several[i] |= dst[i] & c
			dst[i] = (dst[i] | c) &^ several[i]
		}
	}
}

func combineBits(tx *store.Tx, op bitwiseOp) resp.Value {
	list, length := make([][]byte, len(op.keys)), 0
	for i, key := range op.keys {
		var err error
		if list[i], err = stringAt(&tx.Reader, key); err != nil {
			return resp.Err(err)
		}
		length = max(length, len(list[i]))
	}
	if length == 0 {
		remove(tx, op.to)
		return resp.Zero
	}
	tx.Spend(copyWork(length))
	result := append(make([]byte, 0, length), list[0]...)[:length]
	if op.one {
		op.combine = oneBits(length)
	}
	if op.combine == nil {
		for i := range result {
			result[i] = ^result[i]
		}
	}
	for i, b := range list[1:] {
		if tx.SpendTime(int64(length)); tx.Left() < 0 {
			break
		}
		if i == len(list)-2 && op.last != nil {
			op.combine = op.last
		}
		op.combine(result, b)
	}
	tx.Set(op.to, store.StringValue(result), 0)
	tx.Notify(store.ClassString, "set", op.to)
	return resp.Int(int64(length))
}
