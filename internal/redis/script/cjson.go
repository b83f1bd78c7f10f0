package script

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast/holdfast/internal/redis/lua"
)

// jsonSettings holds the cjson options that scripts can change. Each run starts with the defaults.
type jsonSettings struct {
	sparseConvert int // 1 to encode excessively sparse arrays as objects, 0 to reject them
	sparseRatio   int // maximum ratio of array length to element count; 0 for no limit
	sparseSafe    int // arrays up to this length are never excessively sparse
	encodeDepth   int
	decodeDepth   int
	encodeInvalid int // how to encode NaN and infinities; one of the invalid* constants
	decodeInvalid int // 1 to accept non-JSON numbers such as 0x10 and nan
	digits        int // significant digits of an encoded number
	keepBuffer    int // stored for compatibility, but has no effect
}

// Values of jsonSettings.encodeInvalid.
const (
	invalidFails = iota
	invalidAsLiteral
	invalidAsNull
)

func (c *jsonSettings) reset() {
	*c = jsonSettings{
		sparseRatio: 2, sparseSafe: 10, encodeDepth: 1000, decodeDepth: 1000,
		decodeInvalid: 1, digits: lua.NumberDigits, keepBuffer: 1,
	}
}

// jsonLibrary returns the cjson library, which matches lua-cjson 2.1. The caller must reset c
// before each run.
func jsonLibrary(s *lua.State, c *jsonSettings) *lua.Table {
	library := s.Library(
		lua.Member{Name: "encode", Call: c.encode},
		lua.Member{Name: "decode", Call: c.decode},
		lua.Member{Name: "encode_sparse_array", Call: c.setSparseArray},
		lua.Member{Name: "encode_max_depth", Call: intSetter(&c.encodeDepth, 1, math.MaxInt32)},
		lua.Member{Name: "decode_max_depth", Call: intSetter(&c.decodeDepth, 1, math.MaxInt32)},
		lua.Member{Name: "encode_number_precision", Call: intSetter(&c.digits, 1, 14)},
		lua.Member{Name: "encode_keep_buffer", Call: enumSetter(&c.keepBuffer)},
		lua.Member{Name: "encode_invalid_numbers", Call: enumSetter(&c.encodeInvalid, "null")},
		lua.Member{Name: "decode_invalid_numbers", Call: enumSetter(&c.decodeInvalid)},
		lua.Member{Name: "new", Call: func(s *lua.State, _ []lua.Value) ([]lua.Value, error) {
			own := &jsonSettings{}
			own.reset()
			return s.Return(lua.TableValue(jsonLibrary(s, own))), nil
		}},
	)
	library.SetField("null", lua.Null)
	library.SetField("_NAME", lua.String("cjson"))
	library.SetField("_VERSION", lua.String("2.1.0"))
	return library
}

// intSetter returns a builtin that updates an integer setting if it is given an argument, and
// returns the setting's value.
func intSetter(setting *int, low, high int) lua.Builtin {
	return func(s *lua.State, args []lua.Value) ([]lua.Value, error) {
		a := jsonArguments(s, args, 1)
		setIntOption(&a, 1, setting, low, high)
		return s.Return(lua.Number(float64(*setting))), a.Err
	}
}

// enumSetter is like intSetter for a setting that accepts "off", "on" and the given additional
// values.
func enumSetter(setting *int, more ...string) lua.Builtin {
	return func(s *lua.State, args []lua.Value) ([]lua.Value, error) {
		a := jsonArguments(s, args, 1)
		setEnumOption(&a, 1, setting, more...)
		if *setting > 1 {
			return s.Return(lua.String(more[*setting-2])), a.Err
		}
		return s.Return(lua.Bool(*setting == 1)), a.Err
	}
}

func (c *jsonSettings) setSparseArray(s *lua.State, args []lua.Value) ([]lua.Value, error) {
	a := jsonArguments(s, args, 3)
	setEnumOption(&a, 1, &c.sparseConvert)
	setIntOption(&a, 2, &c.sparseRatio, 0, math.MaxInt32)
	setIntOption(&a, 3, &c.sparseSafe, 0, math.MaxInt32)
	return s.Return(
		lua.Bool(c.sparseConvert == 1), lua.Number(float64(c.sparseRatio)), lua.Number(float64(c.sparseSafe)),
	), a.Err
}

// jsonArguments returns a checker for args. It records an error if there are more than limit
// arguments.
func jsonArguments(s *lua.State, args []lua.Value, limit int) lua.Arguments {
	a := s.Arguments(args)
	if len(args) > limit {
		a.Fail(limit+1, "found too many arguments")
	}
	return a
}

// setIntOption stores argument i in *setting unless the argument is nil.
func setIntOption(a *lua.Arguments, i int, setting *int, low, high int) {
	if a.Get(i).IsNil() {
		return
	}
	n := int(int32(a.Integer(i)))
	if n < low || n > high {
		// lua-cjson always reports argument #1 here.
		a.Fail(1, fmt.Sprintf("expected integer between %d and %d", low, high))
	}
	if a.Err == nil {
		*setting = n
	}
}

// setEnumOption stores argument i in *setting unless the argument is nil. It accepts a boolean,
// "off", "on" or one of the given additional values.
func setEnumOption(a *lua.Arguments, i int, setting *int, more ...string) {
	v := a.Get(i)
	if v.IsNil() || a.Err != nil {
		return
	}
	chosen := 0
	if v.Kind() != lua.KindBoolean {
		text, _, _ := strings.Cut(a.String(i), "\x00")
		if chosen = slices.Index(append([]string{"off", "on"}, more...), text); chosen < 0 {
			a.Fail(i, "invalid option '"+text+"'")
		}
	} else if v.Truthy() {
		chosen = 1
	}
	if a.Err == nil {
		*setting = chosen
	}
}

func (c *jsonSettings) encode(s *lua.State, args []lua.Value) ([]lua.Value, error) {
	if len(args) != 1 {
		a := s.Arguments(args)
		a.Fail(1, "expected 1 argument")
		return nil, a.Err
	}
	e := jsonEncoder{jsonSettings: c, state: s, Buffer: s.Buffer(), slots: 1}
	e.value(args[0], 0)
	if e.err != nil {
		return nil, e.err
	}
	return s.Return(e.Value()), nil
}

// jsonEncoder encodes Lua values as JSON. Its output is meaningless once err is set.
type jsonEncoder struct {
	*jsonSettings
	lua.Buffer
	state *lua.State
	slots int // Lua stack slots that cjson would use, which limits the nesting depth
	err   error
}

func (e *jsonEncoder) fail(v lua.Value, reason string) {
	if e.err == nil {
		e.err = e.state.Errorf("Cannot serialise %s: %s", v.Kind(), reason)
	}
}

func (e *jsonEncoder) value(v lua.Value, depth int) {
	e.state.Spend(convertWork)
	switch v.Kind() {
	case lua.KindString:
		e.string(v.Str())
	case lua.KindNumber:
		e.number(v)
	case lua.KindBoolean:
		e.Add(strconv.FormatBool(v.Truthy()))
	case lua.KindTable:
		e.table(v, depth+1)
	default:
		if !v.IsNil() && !v.Equal(lua.Null) {
			e.fail(v, "type not supported")
		}
		e.Add("null")
	}
}

func (e *jsonEncoder) string(text string) {
	e.state.Spend(int64(len(text))) // cost of scanning for characters to escape
	e.Add(`"`)
	for text != "" {
		i := 0
		for i < len(text) && jsonEscape(text[i]) == "" {
			i++
		}
		e.Add(text[:i])
		if text = text[i:]; text != "" {
			e.state.Spend(convertWork)
			e.Add(jsonEscape(text[0]))
			text = text[1:]
		}
	}
	e.Add(`"`)
}

func jsonEscape(c byte) string {
	const hex = "0123456789abcdef"
	switch c {
	case '"':
		return `\"`
	case '\\':
		return `\\`
	case '/':
		return `\/`
	case '\b':
		return `\b`
	case '\t':
		return `\t`
	case '\n':
		return `\n`
	case '\f':
		return `\f`
	case '\r':
		return `\r`
	}
	if c < ' ' || c == 0x7f {
		return `\u00` + hex[c>>4:c>>4+1] + hex[c&15:c&15+1]
	}
	return ""
}

func (e *jsonEncoder) number(v lua.Value) {
	n := v.Number()
	if math.IsNaN(n) || math.IsInf(n, 0) {
		switch {
		case e.encodeInvalid == invalidFails:
			e.fail(v, "must not be NaN or Inf")
		case e.encodeInvalid == invalidAsNull:
			e.Add("null")
			return
		case math.IsNaN(n):
			e.Add("nan")
			return
		}
	}
	e.state.Spend(lua.FormatWork)
	var buf [32]byte
	e.AddBytes(lua.AppendNumber(buf[:0], n, e.digits)...)
}

func (e *jsonEncoder) table(v lua.Value, depth int) {
	if depth > e.encodeDepth || e.slots+3 > lua.MaxValues {
		if e.err == nil {
			e.err = e.state.Errorf("Cannot serialise, excessive nesting (%d)", depth)
		}
		return
	}
	if length := e.arrayLength(v); length > 0 {
		e.array(v.Table(), length, depth)
	} else {
		e.object(v.Table(), depth)
	}
}

// arrayLength returns the largest key of an array, or 0 if the table must be encoded as an object.
func (e *jsonEncoder) arrayLength(v lua.Value) int {
	last, elements := 0., 0.
	for key := range v.Table().All() {
		e.state.Spend(entryWork)
		n := key.Number()
		if n < 1 || n != math.Floor(n) {
			return 0
		}
		elements++
		last = max(last, n)
		if last > math.MaxInt32 {
			last = math.MinInt32 // matches C's conversion to int
		}
	}
	limit := int32(int(elements) * e.sparseRatio) // C uses 32-bit arithmetic
	if e.sparseRatio > 0 && last > float64(limit) && last > float64(e.sparseSafe) {
		if e.sparseConvert == 0 {
			e.fail(v, "excessively sparse array")
		}
		return 0
	}
	return int(last)
}

func (e *jsonEncoder) array(t *lua.Table, length, depth int) {
	e.slots++
	e.Add("[")
	for i := 1; i <= length && e.err == nil; i++ {
		if i > 1 {
			e.Add(",")
		}
		e.value(t.Index(i), depth)
	}
	e.Add("]")
	e.slots--
}

func (e *jsonEncoder) object(t *lua.Table, depth int) {
	e.slots += 2
	e.Add("{")
	separator := ""
	for key, value := range t.All() {
		e.Add(separator)
		separator = ","
		switch key.Kind() {
		case lua.KindString:
			e.string(key.Str())
		case lua.KindNumber:
			e.Add(`"`)
			e.number(key)
			e.Add(`"`)
		default:
			e.fail(key, "table key must be a number or string")
		}
		if e.err != nil {
			return
		}
		e.Add(":")
		if e.value(value, depth); e.err != nil {
			return
		}
	}
	e.Add("}")
	e.slots -= 2
}

func (c *jsonSettings) decode(s *lua.State, args []lua.Value) ([]lua.Value, error) {
	a := s.Arguments(args)
	if len(args) != 1 {
		a.Fail(1, "expected 1 argument")
	}
	data := a.String(1)
	if a.Err != nil {
		return nil, a.Err
	}
	if len(data) >= 2 && (data[0] == 0 || data[1] == 0) {
		return nil, s.Errorf("JSON parser does not support UTF-16 or UTF-32")
	}
	d := jsonDecoder{settings: c, state: s, data: s.CString(data), slots: 1}
	d.next()
	value := d.value()
	if d.next(); d.err == nil && d.token.kind != jsonEnd {
		d.expected("the end")
	}
	return s.Return(value), d.err
}
