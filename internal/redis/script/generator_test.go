package script_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strconv"
	"strings"
)

// function describes a library function. Each letter in the arguments field selects the kind of one
// argument; see generator.argument.
type function struct{ name, arguments string }

var functions = []function{
	{"string.byte", "sii"},
	{"string.byte", "s"},
	{"string.char", "ccc"},
	{"string.find", "sp"},
	{"string.find", "spi"},
	{"string.find", "spib"},
	{"string.match", "sp"},
	{"string.match", "spi"},
	{"string.gsub", "spr"},
	{"string.gsub", "spr"},
	{"string.gsub", "spri"},
	{"string.gsub", "spf"},
	{"string.gsub", "spt"},
	{"string.len", "s"},
	{"string.lower", "s"},
	{"string.upper", "s"},
	{"string.reverse", "s"},
	{"string.rep", "sm"},
	{"string.sub", "sii"},
	{"string.sub", "si"},
	{"string.format", "F"},
	{"string.format", "F"},
	{"string.format", "F"},
	{"string.format", "F"},
	{"all", "sp"},
	{"all", "sp"},
	{"tonumber", "s"},
	{"tonumber", "N"},
	{"tonumber", "Ni"},
	{"tostring", "n"},
	{"#", "s"},

	{"table.concat", "l"},
	{"table.concat", "lsii"},
	{"after", "'insert',lv"},
	{"after", "'insert',lmv"},
	{"after", "'remove',l"},
	{"after", "'remove',li"},
	{"after", "'sort',l"},
	{"after", "'sort',lo"},
	{"table.getn", "l"},
	{"table.maxn", "t"},
	{"table.foreach", "tf"},
	{"table.foreachi", "lf"},
	{"table.setn", "li"},

	{"math.abs", "n"},
	{"math.acos", "u"},
	{"math.asin", "u"},
	{"math.atan2", "nn"},
	{"math.atan", "n"},
	{"math.ceil", "n"},
	{"math.cosh", "n"},
	{"math.cos", "n"},
	{"math.deg", "n"},
	{"math.exp", "n"},
	{"math.floor", "n"},
	{"math.fmod", "nn"},
	{"math.frexp", "n"},
	{"math.ldexp", "ni"},
	{"math.log10", "n"},
	{"math.log", "n"},
	{"math.max", "nnn"},
	{"math.min", "nnn"},
	{"math.modf", "n"},
	{"math.pow", "nn"},
	{"math.pow", "ni"},
	{"math.rad", "n"},
	{"math.random", "ii"},
	{"math.random", "i"},
	{"math.random", ""},
	{"math.randomseed", "i"},
	{"math.sinh", "n"},
	{"math.sin", "n"},
	{"math.sqrt", "n"},
	{"math.tanh", "n"},
	{"math.tan", "n"},

	{"bit.tobit", "n"},
	{"bit.bnot", "n"},
	{"bit.band", "nnn"},
	{"bit.bor", "nn"},
	{"bit.bxor", "nn"},
	{"bit.lshift", "ni"},
	{"bit.rshift", "ni"},
	{"bit.arshift", "ni"},
	{"bit.rol", "ni"},
	{"bit.ror", "ni"},
	{"bit.bswap", "n"},
	{"bit.tohex", "ni"},
	{"bit.tohex", "n"},

	{"struct.pack", "Svvv"},
	{"struct.pack", "Snnn"},
	{"struct.pack", "Sss"},
	{"struct.unpack", "SB"},
	{"struct.unpack", "SBi"},
	{"struct.size", "S"},
	{"cmsgpack.pack", "v"},
	{"cmsgpack.pack", "tnv"},
	{"cmsgpack.unpack", "B"},
	{"cmsgpack.unpack_one", "Bi"},
	{"cmsgpack.unpack_limit", "Bii"},
	{"cmsgpack.unpack_limit", "Bm"},

	{"cjson.encode", "v"},
	{"cjson.encode", "t"},
	{"cjson.encode", "t"},
	{"cjson.encode", "l"},
	{"cjson.decode", "J"},
	{"cjson.decode", "J"},
	{"cjson.decode", "J"},
	{"cjson.encode_sparse_array", "bRR"},
	{"cjson.encode_max_depth", "m"},
	{"cjson.decode_max_depth", "m"},
	{"cjson.encode_number_precision", "m"},
	{"cjson.encode_keep_buffer", "b"},
	{"cjson.encode_invalid_numbers", "I"},
	{"cjson.decode_invalid_numbers", "I"},
}

// generator produces random Lua code.
type generator struct{ *rand.Rand }

func pick[T any](s generator, list ...T) T { return list[s.IntN(len(list))] }

func (s generator) call() string {
	f := functions[s.IntN(len(functions))]
	if f.name == "#" {
		return "#" + s.argument('s')
	}
	name, kinds := f.name, f.arguments
	var args []string
	if first, rest, found := strings.Cut(kinds, ","); found {
		args, kinds = append(args, first), rest
	}
	for _, kind := range []byte(kinds) {
		args = append(args, s.argument(kind))
	}
	// These functions take minutes if an argument is a large number.
	harmless := name != "string.rep" && name != "after" && name != "cjson.encode_sparse_array"
	switch s.IntN(20) {
	case 0:
		if len(args) > 1 {
			args = args[:len(args)-1]
		}
	case 1:
		if harmless && len(args) > 0 {
			args[s.IntN(len(args))] = s.argument('v')
		}
	case 2:
		if harmless {
			args = append(args, s.argument('v'))
		}
	}
	return name + "(" + strings.Join(args, ", ") + ")"
}

// argument returns a random expression of the given kind.
func (s generator) argument(kind byte) string {
	switch kind {
	case 's':
		return quote(s.text())
	case 'p':
		return quote(s.pattern())
	case 'r':
		return quote(pick(s, "x", "", "<%0>", "%1", "%2%1", "%%", "%", "a%b", "%9", "\x00", "long replacement "))
	case 'i':
		return pick(s, strconv.Itoa(s.IntN(12)-4), strconv.Itoa(s.IntN(60)-20), "2.7", "-1.5", "'3'", "1e10", "2^31", "-2^31", "2^53", "0")
	case 'm':
		return strconv.Itoa(s.IntN(14) - 2)
	case 'R': // 0 would make Redis write billions of elements
		return strconv.Itoa(1 + s.IntN(9))
	case 'c':
		return pick(s, strconv.Itoa(s.IntN(256)), strconv.Itoa(s.IntN(256)), "65.9", "'66'", "256", "-1")
	case 'b':
		return pick(s, "true", "false", "nil", "1", "'on'", "'off'")
	case 'I':
		return pick(s, "true", "false", "'null'", "'on'", "'off'", "'x'", "nil")
	case 'n':
		return s.number()
	case 'N':
		return quote(pick(s, "", " ", "-", "+", "0x", "\n") + pick(s, "12", "0x1F", "1e3", ".5", "7.", "0x.8p2", "inf", "nan", "zz", "9_9", "99999999999999999999") + pick(s, "", "", " ", "x", "\x00a", "e", "."))
	case 'u':
		return pick(s, strconv.FormatFloat(s.Float64()*2-1, 'g', 17, 64), "0", "1", "-1", "1.5", "0.5")
	case 't', 'l':
		return s.table(kind == 'l', 0)
	case 'f':
		return pick(s, "function(a, b) return a end", "function(a, b) return b end", "function() end", "function() return false end", "function(...) return select('#', ...) end", "function() return {} end", "string.upper", "function(a) error('no ' .. type(a)) end")
	case 'o':
		return pick(s, "function(a, b) return a > b end", "function(a, b) return a < b end", "function() return true end", "function() return false end", "function(a, b) return a <= b end", "function(a, b) return texts(a) < texts(b) end")
	case 'F':
		return s.format()
	case 'L':
		return pick(s, "string", "table", "math", "bit", "struct", "cmsgpack", "cjson", "cjson.new()")
	case 'S':
		return quote(s.structFormat())
	case 'B':
		return s.bytes()
	case 'J':
		return quote(s.json(0))
	}
	return s.value(0)
}

func (s generator) value(depth int) string {
	switch s.IntN(9) {
	case 0:
		return "nil"
	case 1:
		return pick(s, "true", "false")
	case 2, 3, 4:
		return s.number()
	case 5, 6:
		return quote(s.text())
	case 7:
		return pick(s, "cjson.null", "print", "function() end", "nil")
	}
	return s.table(s.IntN(2) == 0, depth)
}

func (s generator) table(list bool, depth int) string {
	var b strings.Builder
	b.WriteString("{")
	for range s.IntN(9) {
		if depth > 3 {
			break
		}
		if !list {
			b.WriteString("[" + pick(s, s.number(), quote(s.text()), strconv.Itoa(s.IntN(20)), "true") + " or 1]=")
		}
		if list && s.IntN(8) > 0 {
			b.WriteString(pick(s, s.number(), strconv.Itoa(s.IntN(100)), strconv.Itoa(s.IntN(100))))
		} else {
			b.WriteString(s.value(depth + 1))
		}
		b.WriteString(", ")
	}
	return strings.ReplaceAll(b.String(), "[0/0 or 1]", "[1]") + "}"
}

func (s generator) number() string {
	switch s.IntN(8) {
	case 0:
		return pick(s, "0", "1/0", "-1/0", "0/0", "2^53", "2^63", "-2^63", "2^64", "1e308", "5e-324", "2^31", "-2^31-1", "0.5", "-0.5", "255", "65536", "1e15", "1e100")
	case 1, 2, 3:
		return strconv.Itoa(s.IntN(200) - 100)
	case 4:
		return strconv.Itoa(int(s.Int64() >> s.IntN(63)))
	case 5:
		return strconv.FormatFloat((s.Float64()-0.5)*math.Pow(10, float64(s.IntN(40)-20)), 'g', 17, 64)
	}
	return strconv.FormatFloat((s.Float64()-0.5)*20, 'g', 17, 64)
}

func (s generator) text() string {
	switch s.IntN(4) {
	case 0:
		return pick(s, "", "hello world", "a,b,,c", "f(a(b)c)d", "12", " 0x10 ", "1e3", "a\x00b", "key = value", "THE (quick) fox", "%d", "\xff\x7f\n\r\t", strings.Repeat("ab", 60))
	case 1:
		return strconv.Itoa(s.IntN(1000))
	}
	var b strings.Builder
	for range s.IntN(14) {
		b.WriteByte("aabbcABC12 ,.()[]%-_\n"[s.IntN(21)])
	}
	return b.String()
}

func (s generator) pattern() string {
	var b strings.Builder
	if s.IntN(6) == 0 {
		b.WriteString("^")
	}
	open := 0
	for range 1 + s.IntN(6) {
		switch s.IntN(14) {
		case 0:
			b.WriteString("(")
			open++
		case 1:
			if open > 0 || s.IntN(10) == 0 {
				b.WriteString(")")
				open--
			}
		case 2:
			b.WriteString(pick(s, "()", "%b()", "%f[%w]", "%f[^a]", "%1", "%2", "%b", "%f", "[]", "[a", "%", "\x00", "$"))
			continue
		}
		b.WriteString(pick(s, "a", "b", "c", " ", ".", "%a", "%d", "%s", "%w", "%W", "%p", "%x", "%u", "%l", "%c", "%z", "%%", "%.", "[ab]", "[^ab]", "[a-c1]", "[%w_]", "[^%s,]", "[]a]", "[a-]"))
		b.WriteString(pick(s, "", "", "", "*", "+", "-", "?"))
	}
	for ; open > 0 && s.IntN(15) > 0; open-- {
		b.WriteString(")")
	}
	if s.IntN(8) == 0 {
		b.WriteString("$")
	}
	return b.String()
}

// format returns random arguments for string.format.
func (s generator) format() string {
	format, args := "", ""
	for range 1 + s.IntN(3) {
		verb := "cdiouxXeEfgGqs%zF"[s.IntN(17)]
		format += pick(s, "", "|", "x ") + "%" + pick(s, "", "", "", "-", "+", " ", "#", "0", "-0", "+0", "# ", "-+ #00") +
			pick(s, "", "", "5", "12", "99", "100") + pick(s, "", "", ".", ".0", ".3", ".20", ".100") + string(verb)
		switch {
		case s.IntN(25) == 0:
			args += ", " + s.value(0)
		case verb == 's' || verb == 'q':
			args += ", " + quote(s.text())
		default:
			args += ", " + s.number()
		}
	}
	return quote(format) + args
}

func (s generator) structFormat() string {
	var b strings.Builder
	for range 1 + s.IntN(5) {
		b.WriteString(pick(s, "b", "B", "h", "H", "l", "L", "T", "i", "I", "i1", "I2", "i3", "I8", "i16", "I9", "f", "d", "s", "c3", "c0", "Bc0", "x", " ", "<", ">", "!", "!4", "!3", "i33", "y", "?", "c99999999999"))
	}
	return b.String()
}

// bytes returns random input for the unpack functions.
func (s generator) bytes() string {
	if s.IntN(2) == 0 {
		return "cmsgpack.pack(" + s.value(0) + ", " + s.value(0) + ")"
	}
	data := make([]byte, s.IntN(30))
	for i := range data {
		data[i] = byte(pick(s, s.IntN(256), s.IntN(8), 0x80+s.IntN(64), 0xc0+s.IntN(32)))
	}
	return quote(string(data))
}

// json returns a random JSON document that is usually valid.
func (s generator) json(depth int) string {
	if s.IntN(40) == 0 {
		return pick(s, "", "}", "]", ",", ":", "tru", "nul", "[1,]", `{"a":1,}`, `{"a"}`, `{1:2}`, `"\x"`, `"\u12g4"`, `"\ud800x"`, `"`, "-", "+1", "\x00", "[1 2]", "0x1F", "NaN", "-inf", "01", "1e", "'a'", "//")
	}
	space := pick(s, "", "", " ", "\n\t")
	kind := s.IntN(8)
	if depth > 3 {
		kind = s.IntN(6)
	}
	switch kind {
	case 0:
		return space + pick(s, "true", "false", "null")
	case 1, 2:
		return space + strconv.Itoa(s.IntN(2000)-1000)
	case 3:
		return strconv.FormatFloat(s.NormFloat64(), 'g', s.IntN(17)+1, 64) + space
	case 4, 5:
		return `"` + pick(s, "", "abc", `\"\\\/`, `\b\f\n\r\t`, `\u00e9\u20ac`, `\ud83d\ude00`, "\xff", "é", strconv.Itoa(s.IntN(99))) + `"`
	case 6:
		var list []string
		for range s.IntN(5) {
			list = append(list, s.json(depth+1))
		}
		return "[" + strings.Join(list, ",") + space + "]"
	}
	var list []string
	for range s.IntN(5) {
		list = append(list, fmt.Sprintf(`"%s"%s:%s`, pick(s, "a", "b", "key", strconv.Itoa(s.IntN(9))), space, s.json(depth+1)))
	}
	return "{" + strings.Join(list, ",") + "}" + space
}

func quote(text string) string {
	var b strings.Builder
	b.WriteByte('"')
	for _, c := range []byte(text) {
		if c < ' ' || c > '~' || c == '"' || c == '\\' {
			fmt.Fprintf(&b, "\\%03d", c)
		} else {
			b.WriteByte(c)
		}
	}
	return b.String() + `"`
}
