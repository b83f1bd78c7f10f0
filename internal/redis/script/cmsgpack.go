package script

import (
	"encoding/binary"
	"math"

	"github.com/holdfast/holdfast/internal/redis/lua"
)

// msgpackLibrary returns the cmsgpack library. Like lua-cmsgpack 0.4, it has no binary types and
// encodes all integral numbers as MessagePack integers.
func msgpackLibrary(s *lua.State) *lua.Table {
	library := s.Library(
		lua.Member{Name: "pack", Call: msgpackPack},
		lua.Member{Name: "unpack", Call: msgpackUnpack},
		lua.Member{Name: "unpack_one", Call: msgpackUnpackOne},
		lua.Member{Name: "unpack_limit", Call: msgpackUnpackLimit},
	)
	library.SetField("_NAME", lua.String("cmsgpack"))
	library.SetField("_VERSION", lua.String("lua-cmsgpack 0.4.0"))
	library.SetField("_COPYRIGHT", lua.String("Copyright (C) 2012, Salvatore Sanfilippo"))
	library.SetField("_DESCRIPTION", lua.String("MessagePack C implementation for Lua"))
	return library
}

// maxPackDepth limits table nesting. Deeper tables are packed as nil.
const maxPackDepth = 16

func msgpackPack(s *lua.State, args []lua.Value) ([]lua.Value, error) {
	if len(args) == 0 {
		a := s.Arguments(args)
		a.Fail(0, "MessagePack pack needs input.")
		return nil, a.Err
	}
	p := packer{s, s.Buffer()}
	for _, v := range args {
		p.value(v, 0)
	}
	return s.Return(p.Value()), nil
}

type packer struct {
	state *lua.State
	lua.Buffer
}

func (p *packer) value(v lua.Value, depth int) {
	p.state.Spend(convertWork)
	switch v.Kind() {
	case lua.KindString:
		p.string(v.Str())
	case lua.KindNumber:
		p.number(v.Number())
	case lua.KindBoolean:
		if v.Truthy() {
			p.AddBytes(0xc3)
		} else {
			p.AddBytes(0xc2)
		}
	case lua.KindTable:
		if depth < maxPackDepth {
			p.table(v.Table(), depth+1)
			return
		}
		fallthrough
	default:
		p.AddBytes(0xc0)
	}
}

const (
	convertWork = 60 // cost of converting one value
	entryWork   = 5  // cost, per table entry, of deciding whether the table is an array or a map
)

func (p *packer) string(text string) {
	switch n := len(text); {
	case n < 32:
		p.AddBytes(0xa0 | byte(n))
	case n <= math.MaxUint8:
		p.addUint(0xd9, uint64(n), 1)
	case n <= math.MaxUint16:
		p.addUint(0xda, uint64(n), 2)
	default:
		p.addUint(0xdb, uint64(n), 4)
	}
	p.Add(text)
}

// addUint appends a type code and the low bytes of n in big-endian order.
func (p *packer) addUint(code byte, n uint64, bytes int) {
	var buf [8]byte
	binary.BigEndian.PutUint64(buf[:], n)
	p.AddBytes(code)
	p.AddBytes(buf[8-bytes:]...)
}

func (p *packer) number(n float64) {
	i := lua.Integer(n)
	switch {
	case float64(i) == n:
		p.integer(i)
	case float64(float32(n)) == n:
		p.addUint(0xca, uint64(float32Bits(n)), 4)
	default:
		p.addUint(0xcb, float64Bits(n), 8)
	}
}

func (p *packer) integer(n int64) {
	switch {
	case -32 <= n && n <= 127:
		p.AddBytes(byte(n))
	case n >= 0 && n <= math.MaxUint8:
		p.addUint(0xcc, uint64(n), 1)
	case n >= 0 && n <= math.MaxUint16:
		p.addUint(0xcd, uint64(n), 2)
	case n >= 0 && n <= math.MaxUint32:
		p.addUint(0xce, uint64(n), 4)
	case n >= 0:
		p.addUint(0xcf, uint64(n), 8)
	case n >= math.MinInt8:
		p.addUint(0xd0, uint64(n), 1)
	case n >= math.MinInt16:
		p.addUint(0xd1, uint64(n), 2)
	case n >= math.MinInt32:
		p.addUint(0xd2, uint64(n), 4)
	default:
		p.addUint(0xd3, uint64(n), 8)
	}
}

// table appends t as an array if its keys are 1 to n, and as a map otherwise.
func (p *packer) table(t *lua.Table, depth int) {
	entries, last, list := 0, 0., true
	for key := range t.All() {
		p.state.Spend(entryWork)
		entries++
		n := key.Number()
		list = list && n > 0 && n <= math.MaxInt32 && n == math.Trunc(n)
		last = max(last, n)
	}
	if list && last == float64(entries) {
		p.header(0x90, 0xdc, entries)
		for i := 1; i <= entries; i++ {
			p.value(t.Index(i), depth)
		}
		return
	}
	p.header(0x80, 0xde, entries)
	for key, value := range t.All() {
		p.value(key, depth)
		p.value(value, depth)
	}
}

// header appends an array or map header. It uses the short type code for up to 15 entries, the long
// code for a 16-bit length, and the long code plus 1 for a 32-bit length.
func (p *packer) header(short, long byte, entries int) {
	switch {
	case entries <= 15:
		p.AddBytes(short | byte(entries))
	case entries <= math.MaxUint16:
		p.addUint(long, uint64(entries), 2)
	default:
		p.addUint(long+1, uint64(entries), 4)
	}
}

func msgpackUnpack(s *lua.State, args []lua.Value) ([]lua.Value, error) {
	a := s.Arguments(args)
	return unpackStream(s, &a, 0, 0)
}

func msgpackUnpackOne(s *lua.State, args []lua.Value) ([]lua.Value, error) {
	a := s.Arguments(args)
	return unpackStream(s, &a, 1, a.IntegerOr(2, 0))
}

func msgpackUnpackLimit(s *lua.State, args []lua.Value) ([]lua.Value, error) {
	a := s.Arguments(args)
	limit := a.Integer(2)
	return unpackStream(s, &a, limit, a.IntegerOr(3, 0))
}

// unpackStream decodes up to limit values from the first argument, starting at the given offset. It
// returns the next offset (-1 at the end of the input), followed by the values. If limit and offset
// are both 0, it returns all values and no offset.
func unpackStream(s *lua.State, a *lua.Arguments, limit, offset int) ([]lua.Value, error) {
	data := a.String(1)
	switch {
	case a.Err != nil:
		return nil, a.Err
	case offset < 0 || limit < 0:
		return nil, s.Errorf("Invalid request to unpack with offset of %d and limit of %d.", int32(offset), len(data))
	case offset > len(data):
		return nil, s.Errorf("Start offset %d greater than input length %d.", int32(offset), len(data))
	}
	u := msgpackReader{state: s, data: data[offset:], slots: 1}
	all := limit == 0 && offset == 0
	var values []lua.Value
	if !all {
		values = append(values, lua.Value{})
	}
	for n := 0; u.data != "" && (all || n < limit); n++ {
		v := u.value()
		if u.err != nil {
			return nil, u.err
		}
		values = append(values, v)
	}
	if !all {
		next := len(data) - len(u.data)
		if u.data == "" {
			next = -1
		}
		values[0] = lua.Number(float64(next))
	}
	return values, nil
}

// msgpackReader decodes MessagePack values. It stops at the first error.
type msgpackReader struct {
	state *lua.State
	data  string // remaining input
	slots int    // number of values not yet stored in a table, which limits the nesting depth
	err   error
}

func (u *msgpackReader) fail(text string) lua.Value {
	if u.err == nil {
		u.err = u.state.Errorf("%s", text)
	}
	return lua.Value{}
}

func (u *msgpackReader) take(n int) string {
	if u.err != nil || n > len(u.data) {
		u.fail("Missing bytes in input.")
		return ""
	}
	taken := u.data[:n]
	u.data = u.data[n:]
	return taken
}

func (u *msgpackReader) readUint(bytes int) (n uint64) {
	for _, b := range []byte(u.take(bytes)) {
		n = n<<8 | uint64(b)
	}
	return n
}

func (u *msgpackReader) value() lua.Value {
	u.state.Spend(convertWork)
	if u.err != nil || u.data == "" {
		return u.fail("Missing bytes in input.")
	}
	if u.slots++; u.slots > lua.MaxValues {
		return u.fail("stack overflow (too many return values at once; use unpack_one or unpack_limit instead.)")
	}
	code := u.take(1)[0]
	switch {
	case code < 0x80 || code >= 0xe0:
		return lua.Number(float64(int8(code)))
	case code < 0x90:
		return u.entries(int(code & 15))
	case code < 0xa0:
		return u.array(int(code & 15))
	case code < 0xc0:
		return u.string(int(code & 31))
	}
	return u.typedValue(code)
}

// typedValue reads a value whose first byte holds only a type code, with no embedded value or
// length.
func (u *msgpackReader) typedValue(code byte) lua.Value {
	switch code {
	case 0xc0:
		return lua.Value{}
	case 0xc2, 0xc3:
		return lua.Bool(code == 0xc3)
	case 0xca:
		return lua.Number(float64(math.Float32frombits(uint32(u.readUint(4)))))
	case 0xcb:
		return lua.Number(math.Float64frombits(u.readUint(8)))
	case 0xcc, 0xcd, 0xce, 0xcf:
		return lua.Number(float64(int64(u.readUint(1 << (code - 0xcc)))))
	case 0xd0, 0xd1, 0xd2, 0xd3:
		size := 1 << (code - 0xd0)
		unused := 64 - 8*size // shifting these bits out and back in extends the sign
		return lua.Number(float64(int64(u.readUint(size)<<unused) >> unused))
	case 0xd9, 0xda, 0xdb:
		return u.string(int(u.readUint(1 << (code - 0xd9))))
	case 0xdc, 0xdd:
		return u.array(int(u.readUint(2 << (code - 0xdc))))
	case 0xde, 0xdf:
		return u.entries(int(u.readUint(2 << (code - 0xde))))
	}
	return u.fail("Bad data format in input.")
}

func (u *msgpackReader) string(length int) lua.Value {
	text := u.take(length)
	if u.err != nil {
		return lua.Value{}
	}
	return u.state.NewString(text)
}

func (u *msgpackReader) array(length int) lua.Value {
	t := u.state.NewTable(0, 0)
	u.slots++
	for i := 1; i <= length && u.err == nil; i++ {
		t.SetIndex(i, u.value())
		u.slots--
	}
	u.slots--
	return lua.TableValue(t)
}

func (u *msgpackReader) entries(length int) lua.Value {
	t := u.state.NewTable(0, 0)
	for i := 0; i < length && u.err == nil; i++ {
		key := u.value()
		value := u.value()
		if u.err == nil {
			u.err = t.Set(key, value)
		}
		u.slots -= 2
	}
	return lua.TableValue(t)
}
