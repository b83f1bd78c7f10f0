package lua

import (
	"fmt"
	"strconv"
	"strings"
)

// BaseLibrary returns a global table with the base functions and the coroutine library.
func (s *State) BaseLibrary() *Table {
	globals := s.Library(baseFunctions()...)
	globals.SetField("_G", TableValue(globals))
	globals.SetField("_VERSION", String("Lua 5.1"))
	globals.SetField("coroutine", TableValue(s.Library(coroutineFuncs...)))
	s.pairsNext, s.ipairsNext = globals.Field("next"), s.Func(ipairsNext)
	return globals
}

func baseFunctions() []Member {
	return []Member{
		{"assert", baseAssert},
		{"collectgarbage", baseCollectGarbage},
		{"error", baseError},
		{"gcinfo", baseGCInfo},
		{"getmetatable", baseGetMetatable},
		{"ipairs", baseIPairs},
		{"load", baseLoad},
		{"loadstring", baseLoadString},
		{"next", baseNext},
		{"pairs", basePairs},
		{"pcall", basePCall},
		{"rawequal", baseRawEqual},
		{"rawget", baseRawGet},
		{"rawset", baseRawSet},
		{"select", baseSelect},
		{"setmetatable", baseSetMetatable},
		{"tonumber", baseToNumber},
		{"tostring", baseToString},
		{"type", baseType},
		{"unpack", baseUnpack},
		{"xpcall", baseXPCall},
	}
}

func baseAssert(s *State, args []Value) ([]Value, error) {
	a := s.Arguments(args)
	if a.Any(1).Truthy() || a.Err != nil {
		return args, a.Err
	}
	message := a.StringOr(2, "assertion failed!")
	if a.Err != nil {
		return nil, a.Err
	}
	return nil, s.Errorf("%s", message)
}

func baseError(s *State, args []Value) ([]Value, error) {
	a := s.Arguments(args)
	level := cInt(a.IntegerOr(2, 1))
	if a.Err != nil {
		return nil, a.Err
	}
	v := a.Get(1)
	if text, ok := v.ToString(); ok && level > 0 {
		return nil, s.errorAt(level, text)
	}
	return nil, &Error{Value: v}
}

// basePCall implements Redis's variant of pcall. If the error is a table whose "err" field is a
// string, pcall returns only that string. For any other table it returns both the table and the
// field. If called without arguments, it attempts to call the boolean value true.
func basePCall(s *State, args []Value) ([]Value, error) {
	f := Bool(true)
	if len(args) > 0 {
		f, args = args[0], args[1:]
	}
	results, err := s.Call(f, args...)
	if err == nil {
		s.results = append(append(s.results[:0], Bool(true)), results...)
		return s.results, nil
	}
	v := errorValue(err)
	if v.Kind() != KindTable {
		return s.Return(Bool(false), v), nil
	}
	text := v.table().Field("err")
	if isConcatenable(text) {
		return s.Return(Bool(false), text), nil
	}
	return s.Return(Bool(false), v, text), nil
}

// baseXPCall implements xpcall. If the handler itself raises an error, the handler is called again
// with that error, up to the nested call limit.
func baseXPCall(s *State, args []Value) ([]Value, error) {
	a := s.Arguments(args)
	handler := a.Any(2)
	if a.Err != nil {
		return nil, a.Err
	}
	results, err := s.Call(args[0])
	for depth := s.depth; err != nil && depth < maxNested; depth++ {
		var handled []Value
		if handled, err = s.Call(handler, errorValue(err)); err == nil {
			return s.Return(Bool(false), firstValue(handled)), nil
		}
	}
	if err != nil {
		return s.Return(Bool(false), String("error in error handling")), nil //nolint:nilerr // matches Lua
	}
	s.results = append(append(s.results[:0], Bool(true)), results...)
	return s.results, nil
}

func firstValue(values []Value) Value {
	if len(values) == 0 {
		return Value{}
	}
	return values[0]
}

func baseGetMetatable(s *State, args []Value) ([]Value, error) {
	a := s.Arguments(args)
	meta := s.metatable(a.Any(1))
	if a.Err != nil || meta == nil {
		return s.Return(Value{}), a.Err
	}
	if protected := meta.getString(eventMetatable); !protected.IsNil() {
		return s.Return(protected), nil
	}
	return s.Return(TableValue(meta)), nil
}

func baseSetMetatable(s *State, args []Value) ([]Value, error) {
	a := s.Arguments(args)
	t := a.Table(1)
	if kind := a.Get(2).Kind(); kind != KindNil && kind != KindTable || len(args) < 2 {
		a.Fail(2, "nil or table expected")
	}
	switch {
	case a.Err != nil:
		return nil, a.Err
	case t.meta != nil && !t.meta.getString(eventMetatable).IsNil():
		return nil, s.Errorf("cannot change a protected metatable")
	case t.frozen:
		return nil, errFrozen
	}
	t.meta = args[1].Table()
	return args[:1], nil
}

func baseRawEqual(s *State, args []Value) ([]Value, error) {
	a := s.Arguments(args)
	x, y := a.Any(1), a.Any(2)
	s.Spend(int64(len(x.Str()) / compareSpeed))
	return s.Return(Bool(x.Equal(y))), a.Err
}

func baseRawGet(s *State, args []Value) ([]Value, error) {
	a := s.Arguments(args)
	t, key := a.Table(1), a.Any(2)
	if a.Err != nil {
		return nil, a.Err
	}
	return s.Return(t.Get(key)), nil
}

func baseRawSet(s *State, args []Value) ([]Value, error) {
	a := s.Arguments(args)
	t, key, value := a.Table(1), a.Any(2), a.Any(3)
	if a.Err != nil {
		return nil, a.Err
	}
	return args[:1], t.Set(key, value)
}

func baseNext(s *State, args []Value) ([]Value, error) {
	a := s.Arguments(args)
	t := a.Table(1)
	if a.Err != nil {
		return nil, a.Err
	}
	key, value, err := t.Next(a.Get(2))
	if err != nil || key.IsNil() {
		return s.Return(Value{}), err
	}
	return s.Return(key, value), nil
}

func basePairs(s *State, args []Value) ([]Value, error) {
	a := s.Arguments(args)
	a.Table(1)
	return s.Return(s.pairsNext, a.Get(1), Value{}), a.Err
}

func baseIPairs(s *State, args []Value) ([]Value, error) {
	a := s.Arguments(args)
	a.Table(1)
	return s.Return(s.ipairsNext, a.Get(1), Number(0)), a.Err
}

func ipairsNext(s *State, args []Value) ([]Value, error) {
	a := s.Arguments(args)
	t, i := a.Table(1), a.Integer(2)+1
	if a.Err != nil {
		return nil, a.Err
	}
	v := t.Index(i)
	if v.IsNil() {
		return nil, nil
	}
	return s.Return(Number(float64(i)), v), nil
}

func baseSelect(s *State, args []Value) ([]Value, error) {
	a := s.Arguments(args)
	if strings.HasPrefix(a.Get(1).Str(), "#") {
		return s.Return(Number(float64(len(args) - 1))), nil
	}
	i := cInt(a.Integer(1))
	switch {
	case a.Err != nil:
		return nil, a.Err
	case i < 0:
		i += len(args)
	case i > len(args):
		i = len(args)
	}
	if i < 1 {
		a.Fail(1, "index out of range")
		return nil, a.Err
	}
	return args[i:], nil
}

func baseType(s *State, args []Value) ([]Value, error) {
	a := s.Arguments(args)
	return s.Return(s.adoptString(a.Any(1).Kind().String())), a.Err
}

func baseUnpack(s *State, args []Value) ([]Value, error) {
	a := s.Arguments(args)
	t, from := a.Table(1), cInt(a.IntegerOr(2, 1))
	if a.Err != nil {
		return nil, a.Err
	}
	to := cInt(a.IntegerOr(3, t.Len()))
	switch {
	case a.Err != nil || from > to:
		return nil, a.Err
	case to-from+1+len(args) > MaxValues:
		return nil, s.Errorf("too many results to unpack")
	}
	s.Spend(int64(to-from+1) * slotBytes)
	s.results = s.results[:0]
	for i := from; i <= to; i++ {
		s.results = append(s.results, t.Index(i))
	}
	return s.results, nil
}

func baseToNumber(s *State, args []Value) ([]Value, error) {
	a := s.Arguments(args)
	base := a.IntegerOr(2, 10)
	if base == 10 {
		n, ok := s.ToNumber(a.Any(1))
		if a.Err != nil || !ok {
			return s.Return(Value{}), a.Err
		}
		return s.Return(Number(n)), nil
	}
	text := a.String(1)
	if base < 2 || base > 36 {
		a.Fail(2, "base out of range")
	}
	s.Spend(int64(len(text)) * digitWork)
	n, ok := parseUint(text, base)
	if a.Err != nil || !ok {
		return s.Return(Value{}), a.Err
	}
	return s.Return(Number(n)), nil
}

func baseToString(s *State, args []Value) ([]Value, error) {
	a := s.Arguments(args)
	v := a.Any(1)
	if a.Err != nil {
		return nil, a.Err
	}
	if method := s.metamethod(v, eventToString); !method.IsNil() {
		return s.Call(method, v)
	}
	return s.Return(s.tostring(v)), nil
}

// tostring converts v to a string value, ignoring metamethods.
func (s *State) tostring(v Value) Value {
	switch v.Kind() {
	case KindString:
		return v
	case KindNumber:
		s.Spend(FormatWork)
		return s.adoptString(FormatNumber(v.number))
	case KindNil:
		return s.adoptString("nil")
	case KindBoolean:
		return s.adoptString(strconv.FormatBool(v.Truthy()))
	case KindUserdata:
		if v.Equal(Null) {
			return s.adoptString("userdata: (nil)")
		}
		fallthrough
	default:
		s.Spend(FormatWork)
		return s.adoptString(fmt.Sprintf("%s: 0x%012x", v.Kind(), v.header.hash))
	}
}

func baseLoadString(s *State, args []Value) ([]Value, error) {
	a := s.Arguments(args)
	source := a.String(1)
	name := a.StringOr(2, source)
	if a.Err != nil {
		return nil, a.Err
	}
	return s.compile(name, source)
}

// baseLoad compiles the concatenation of the strings that a reader function returns.
func baseLoad(s *State, args []Value) ([]Value, error) {
	a := s.Arguments(args)
	f, name := a.Function(1), a.StringOr(2, "=(load)")
	if a.Err != nil {
		return nil, a.Err
	}
	source := s.Buffer()
	for {
		results, err := s.Call(f)
		if err != nil {
			return s.Return(Value{}, errorValue(err)), nil
		}
		chunk := firstValue(results)
		if chunk.IsNil() || chunk.IsString() && chunk.Str() == "" {
			return s.compile(name, source.Value().Str())
		}
		text, ok := chunk.ToString()
		if !ok {
			return s.Return(Value{}, errorValue(s.Errorf("reader function must return a string"))), nil
		}
		source.Add(text)
	}
}

func (s *State) compile(name, source string) ([]Value, error) {
	s.Spend(int64(len(source)+minSourceBytes) * sourceWork)
	chunk, err := Compile(name, source)
	if err != nil {
		return s.Return(Value{}, s.adoptString(err.Error())), nil
	}
	s.AddExternal(int64(chunk.Size() + len(name)))
	s.Allocate(functionBytes)
	f := &function{header: s.newHeader(KindFunction), proto: chunk.main, globals: s.thread.globals}
	return s.Return(Value{header: &f.header}), nil
}

// baseCollectGarbage is a no-op, because scripts must not observe actual memory usage.
func baseCollectGarbage(s *State, args []Value) ([]Value, error) {
	a := s.Arguments(args)
	option := a.StringOr(1, "collect")
	if a.Err == nil && !strings.Contains(" stop restart collect count step setpause setstepmul ", " "+option+" ") {
		a.Fail(1, "invalid option '"+option+"'")
	}
	if option == "step" {
		return s.Return(Bool(false)), a.Err
	}
	return s.Return(Number(0)), a.Err
}

func baseGCInfo(s *State, _ []Value) ([]Value, error) { return s.Return(Number(0)), nil }
