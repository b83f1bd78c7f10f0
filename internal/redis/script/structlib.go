package script

import (
	"encoding/binary"
	"math"
	"slices"
	"strings"

	"github.com/holdfast/holdfast/internal/redis/lua"
)

// structLibrary returns the struct library, which packs and unpacks binary data. Its format options
// match struct.c 0.2.
func structLibrary(s *lua.State) *lua.Table {
	return s.Library(
		lua.Member{Name: "pack", Call: structPack},
		lua.Member{Name: "unpack", Call: structUnpack},
		lua.Member{Name: "size", Call: structSize},
	)
}

const (
	structIntegers = "bBhHlLTiI"
	maxIntSize     = 32 // in bytes
)

// structFormat parses a format string. The first error is stored in a.Err.
type structFormat struct {
	state     *lua.State
	a         *lua.Arguments
	format    string
	bigEndian bool
	align     int // maximum alignment
}

func newStructFormat(s *lua.State, a *lua.Arguments) structFormat {
	return structFormat{state: s, a: a, format: s.CString(a.String(1)), align: 1}
}

// next returns the next option and its size, which is 0 if the option has no fixed size. ok is
// false at the end of the format or after an error.
func (l *structFormat) next() (option byte, size int, ok bool) {
	if l.format == "" || l.a.Err != nil {
		return 0, 0, false
	}
	l.state.Spend(optionWork)
	option, l.format = l.format[0], l.format[1:]
	switch option {
	case 'b', 'B', 'x':
		size = 1
	case 'h', 'H':
		size = 2
	case 'f':
		size = 4
	case 'l', 'L', 'T', 'd':
		size = 8
	case 'c':
		size = l.number(1)
	case 'i', 'I':
		if size = l.number(4); size > maxIntSize {
			l.fail("integral size %d is larger than limit of %d", size, maxIntSize)
		}
	}
	return option, size, l.a.Err == nil
}

const optionWork = 100 // cost of parsing one format option

// number parses an optional number and returns def if there is none.
func (l *structFormat) number(def int) int {
	rest := strings.TrimLeft(l.format, "0123456789")
	if len(rest) == len(l.format) {
		return def
	}
	n := 0
	for _, digit := range []byte(l.format[:len(l.format)-len(rest)]) {
		if n = n*10 + int(digit-'0'); n > math.MaxInt32 {
			l.fail("integral size overflow")
			return 0
		}
	}
	l.format = rest
	return n
}

func (l *structFormat) fail(format string, args ...any) {
	if l.a.Err == nil {
		l.a.Err = l.state.Errorf(format, args...)
	}
}

// padding returns the number of alignment bytes needed before a value at the given offset.
func (l *structFormat) padding(at int, option byte, size int) int {
	if size == 0 || option == 'c' {
		return 0
	}
	size = min(size, l.align)
	return (size - at&(size-1)) & (size - 1)
}

// control applies an option that does not pack or unpack a value, such as byte order or alignment.
func (l *structFormat) control(option byte) {
	switch option {
	case ' ':
	case '>':
		l.bigEndian = true
	case '<':
		l.bigEndian = false
	case '!':
		if l.align = l.number(8); l.align <= 0 || l.align&(l.align-1) != 0 {
			l.fail("alignment %d is not a power of 2", l.align)
		}
	default:
		l.a.Fail(1, "invalid format option '"+string([]byte{option})+"'")
	}
}

// applyByteOrder converts bytes in place between little-endian and the format's byte order.
func (l *structFormat) applyByteOrder(bytes []byte) []byte {
	if l.bigEndian {
		slices.Reverse(bytes)
	}
	return bytes
}

func structPack(s *lua.State, args []lua.Value) ([]lua.Value, error) {
	a := s.Arguments(append(slices.Clip(args), lua.Value{})) // report a missing argument as nil
	l, b := newStructFormat(s, &a), s.Buffer()
	at, argument := 0, 2
	for option, size, ok := l.next(); ok; option, size, ok = l.next() {
		padding := l.padding(at, option, size)
		b.AddBytes(make([]byte, padding)...)
		at += padding
		switch {
		case strings.IndexByte(structIntegers, option) >= 0:
			n, bytes := toUint64(a.Number(argument)), make([]byte, size)
			for i := range bytes {
				bytes[i] = byte(n >> (8 * i))
			}
			b.AddBytes(l.applyByteOrder(bytes)...)
			argument++
		case option == 'x':
			b.AddBytes(0)
		case option == 'f':
			b.AddBytes(l.applyByteOrder(binary.LittleEndian.AppendUint32(nil, float32Bits(a.Number(argument))))...)
			argument++
		case option == 'd':
			b.AddBytes(l.applyByteOrder(binary.LittleEndian.AppendUint64(nil, float64Bits(a.Number(argument))))...)
			argument++
		case option == 'c' || option == 's':
			text := a.String(argument)
			argument++
			if size == 0 {
				size = len(text)
			}
			if len(text) < size {
				// Like struct.c, report the index of the next argument.
				a.Fail(argument, "string too short")
				return nil, a.Err
			}
			b.Add(text[:size])
			if option == 's' {
				b.AddBytes(0)
				size++
			}
		default:
			l.control(option)
		}
		at += size
	}
	if a.Err != nil {
		return nil, a.Err
	}
	return s.Return(b.Value()), nil
}

// toUint64 truncates n to an unsigned integer. Negative values wrap around.
func toUint64(n float64) uint64 {
	if n < 0 {
		return uint64(lua.Integer(n))
	}
	return lua.Unsigned(n)
}

func structSize(s *lua.State, args []lua.Value) ([]lua.Value, error) {
	a := s.Arguments(args)
	l, at := newStructFormat(s, &a), 0
	for option, size, ok := l.next(); ok; option, size, ok = l.next() {
		at += l.padding(at, option, size)
		switch {
		case option == 's':
			a.Fail(1, "option 's' has no fixed size")
		case option == 'c' && size == 0:
			a.Fail(1, "option 'c0' has no fixed size")
		case !isAlphanumeric(option):
			l.control(option)
		}
		at += size
	}
	return s.Return(lua.Number(float64(at))), a.Err
}

func isAlphanumeric(c byte) bool {
	return '0' <= c && c <= '9' || 'a' <= c|0x20 && c|0x20 <= 'z'
}

func structUnpack(s *lua.State, args []lua.Value) ([]lua.Value, error) {
	a := s.Arguments(args)
	l := newStructFormat(s, &a)
	u := unpacker{structFormat: &l, data: a.String(2), at: a.IntegerOr(3, 1)}
	if u.at == 0 {
		a.Fail(3, "offset must be 1 or greater")
	}
	u.at--
	for option, size, ok := l.next(); ok; option, size, ok = l.next() {
		u.at += l.padding(u.at, option, size)
		if !u.has(size) {
			break
		}
		if len(args)+len(u.values)+2 > lua.MaxValues {
			return nil, s.Errorf("stack overflow (too many results)")
		}
		u.at += u.value(option, size)
	}
	if a.Err != nil {
		return nil, a.Err
	}
	return append(u.values, lua.Number(float64(u.at+1))), nil
}

type unpacker struct {
	*structFormat
	data   string
	at     int
	values []lua.Value
}

// has reports whether at least size bytes remain, and records an error if not.
func (u *unpacker) has(size int) bool {
	enough := size <= len(u.data) && uint(u.at) <= uint(len(u.data)-size)
	if !enough {
		u.a.Fail(2, "data string too short")
	}
	return enough
}

func (u *unpacker) add(v lua.Value) { u.values = append(u.values, v) }

// value decodes the value for option and returns its size in bytes.
func (u *unpacker) value(option byte, size int) int {
	switch {
	case strings.IndexByte(structIntegers, option) >= 0:
		u.add(lua.Number(decodeInteger(u.applyByteOrder([]byte(u.data[u.at:u.at+size])), option >= 'a')))
	case option == 'x':
	case option == 'f':
		bytes := u.applyByteOrder([]byte(u.data[u.at : u.at+size]))
		u.add(lua.Number(float64(math.Float32frombits(binary.LittleEndian.Uint32(bytes)))))
	case option == 'd':
		bytes := u.applyByteOrder([]byte(u.data[u.at : u.at+size]))
		u.add(lua.Number(math.Float64frombits(binary.LittleEndian.Uint64(bytes))))
	case option == 'c' && size == 0:
		return u.countedString()
	case option == 'c':
		u.add(u.state.NewString(u.data[u.at : u.at+size]))
	case option == 's':
		text, _, found := strings.Cut(u.data[u.at:], "\x00")
		if !found {
			u.state.Spend(int64(len(text)))
			u.fail("unfinished string in data")
			return 0
		}
		u.add(u.state.NewString(text))
		return len(text) + 1
	default:
		u.control(option)
	}
	return size
}

// countedString implements the "c0" option. It uses the previously decoded value as a length and
// replaces it with a string of that length.
func (u *unpacker) countedString() int {
	last := len(u.values) - 1
	if last >= 0 {
		if n, ok := u.values[last].ToNumber(); ok {
			size := int(min(lua.Unsigned(n), math.MaxInt64))
			if u.has(size) {
				u.values[last] = u.state.NewString(u.data[u.at : u.at+size])
			}
			return size
		}
	}
	u.fail("format 'c0' needs a previous size")
	return 0
}

// decodeInteger decodes a little-endian integer, keeping only the low 64 bits.
func decodeInteger(bytes []byte, signed bool) float64 {
	n := uint64(0)
	for _, b := range slices.Backward(bytes) {
		n = n<<8 | uint64(b)
	}
	if !signed {
		return float64(n)
	}
	// The shift count is taken modulo 64 to match C's behavior for integers wider than 8 bytes.
	sign := uint64(math.MaxUint64) << (uint(len(bytes)*8-1) % 64)
	if n&sign != 0 {
		n |= sign
	}
	return float64(int64(n))
}

// float64Bits returns the IEEE 754 bits of n. NaNs are canonicalized, because their bits depend on
// the CPU.
func float64Bits(n float64) uint64 {
	const nan = 0xfff8 << 48
	if math.IsNaN(n) {
		return nan
	}
	return math.Float64bits(n)
}

// float32Bits is like float64Bits for single precision.
func float32Bits(n float64) uint32 {
	const nan = 0xffc0 << 16
	if math.IsNaN(n) {
		return nan
	}
	return math.Float32bits(float32(n))
}
