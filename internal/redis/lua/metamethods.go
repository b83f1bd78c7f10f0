package lua

import (
	"errors"
	"strings"
)

// maxChain limits the length of an __index or __newindex chain.
const maxChain = 100

// Metamethod names.
var (
	eventIndex     = eventName("__index")
	eventNewIndex  = eventName("__newindex")
	eventCall      = eventName("__call")
	eventEqual     = eventName("__eq")
	eventLess      = eventName("__lt")
	eventLessEqual = eventName("__le")
	eventConcat    = eventName("__concat")
	eventLength    = eventName("__len")
	eventMetatable = eventName("__metatable")
	eventToString  = eventName("__tostring")
	// eventArithmetic is indexed by opcode minus opAdd.
	eventArithmetic = [...]*luaString{
		eventName("__add"), eventName("__sub"), eventName("__mul"), eventName("__div"), eventName("__mod"), eventName("__pow"), eventName("__unm"),
	}
)

func eventName(s string) *luaString { return &luaString{header{kind: KindString}, s} }

// SetStringMeta sets the metatable shared by all strings. It freezes meta, because the table is
// reachable from scripts and outlives each run.
func (s *State) SetStringMeta(meta *Table) {
	meta.Freeze()
	s.stringMeta = meta
}

func (s *State) metatable(v Value) *Table {
	switch v.Kind() {
	case KindTable:
		return v.table().meta
	case KindString:
		return s.stringMeta
	case KindUserdata:
		return v.userdata().meta
	default:
		return nil
	}
}

func (s *State) metamethod(v Value, event *luaString) Value {
	if meta := s.metatable(v); meta != nil {
		return meta.getString(event)
	}
	return Value{}
}

func (s *State) callMetamethod(method Value, args ...Value) (Value, error) {
	t := s.thread
	top := t.top
	at := top
	if n := len(t.frames); n > 0 {
		at = max(at, t.frames[n-1].base+t.frames[n-1].function.proto.registers)
	}
	at = t.push(s, at, method, args)
	err := s.invoke(t, at, len(args), 1, false)
	t.top = top
	if err != nil {
		return Value{}, err
	}
	return t.stack[at], nil
}

// assign stores v in the instruction's destination register, R(a).
func (t *thread) assign(i instruction, v Value) {
	t.stack[t.frames[len(t.frames)-1].base+int(i.a())] = v
}

func (t *thread) skipJumpIf(skip bool) {
	if skip {
		t.frames[len(t.frames)-1].pc++
	}
}

// getField evaluates object[key], with metamethods, for opGetTable, opGetGlobal and opSelf.
func (s *State) getField(t *thread, i instruction, object, key Value) error {
	source, register := object, int(i.b())
	if i.op() == opGetGlobal {
		register = -1
	}
	for range maxChain {
		var method Value
		if source.Kind() == KindTable {
			table := source.table()
			v := table.Get(key)
			if v.IsNil() && table.meta != nil {
				method = table.meta.getString(eventIndex)
			}
			if method.IsNil() {
				t.assign(i, v)
				return nil
			}
		} else if method = s.metamethod(source, eventIndex); method.IsNil() {
			return s.typeError("index", source, register)
		}
		if method.Kind() == KindFunction {
			v, err := s.callMetamethod(method, source, key)
			if err == nil {
				t.assign(i, v)
			}
			return err
		}
		source, register = method, -1
		s.left -= hopWork
	}
	return errors.New("loop in gettable")
}

// setField executes object[key] = value, with metamethods. The last argument is the register that
// holds the object, or -1 if there is none.
func (s *State) setField(object, key, value Value, register int) error {
	for range maxChain {
		var method Value
		if object.Kind() == KindTable {
			table := object.table()
			slot, err := table.slot(key)
			if err != nil {
				return err
			}
			if slot.IsNil() && table.meta != nil {
				method = table.meta.getString(eventNewIndex)
			}
			if method.IsNil() {
				*slot = value
				return nil
			}
		} else if method = s.metamethod(object, eventNewIndex); method.IsNil() {
			return s.typeError("index", object, register)
		}
		if method.Kind() == KindFunction {
			_, err := s.callMetamethod(method, object, key, value)
			return err
		}
		object, register = method, -1
		s.left -= hopWork
	}
	return errors.New("loop in settable")
}

// arithmetic executes an arithmetic instruction whose operands are not both numbers.
func (s *State) arithmetic(t *thread, i instruction, x, y Value) error {
	a, first := s.ToNumber(x)
	b, second := s.ToNumber(y)
	if first && second {
		if i.op() == opNegate {
			t.assign(i, Number(-a))
		} else {
			t.assign(i, Number(calculate(i.op(), a, b)))
		}
		return nil
	}
	event := eventArithmetic[i.op()-opAdd]
	method := s.metamethod(x, event)
	if method.IsNil() {
		method = s.metamethod(y, event)
	}
	switch {
	case !method.IsNil():
		v, err := s.callMetamethod(method, x, y)
		if err == nil {
			t.assign(i, v)
		}
		return err
	case first:
		return s.typeError("perform arithmetic on", y, int(i.c()))
	default:
		return s.typeError("perform arithmetic on", x, int(i.b()))
	}
}

// length implements the # operator. Lua 5.1 ignores __len for tables.
func (s *State) length(t *thread, i instruction, v Value) error {
	switch v.Kind() {
	case KindTable:
		t.assign(i, Number(float64(v.table().Len())))
		return nil
	case KindString:
		t.assign(i, Number(float64(len(v.str().bytes))))
		return nil
	default:
		method := s.metamethod(v, eventLength)
		if method.IsNil() {
			return s.typeError("get length of", v, int(i.b()))
		}
		v, err := s.callMetamethod(method, v)
		if err == nil {
			t.assign(i, v)
		}
		return err
	}
}

// equal compares two distinct objects of the same kind.
func (s *State) equal(x, y Value) (bool, error) {
	switch x.Kind() {
	case KindString:
		a, b := x.str().bytes, y.str().bytes
		if len(a) != len(b) {
			return false, nil
		}
		s.Spend(int64(len(a) / compareSpeed))
		return a == b, nil
	case KindTable, KindUserdata:
		method := s.sharedMetamethod(x, y, eventEqual)
		if method.IsNil() {
			return false, nil
		}
		v, err := s.callMetamethod(method, x, y)
		return v.Truthy(), err
	default:
		return false, nil
	}
}

// sharedMetamethod returns the metamethod for event if x and y have the same one, or else nil.
func (s *State) sharedMetamethod(x, y Value, event *luaString) Value {
	method := s.metamethod(x, event)
	if method.IsNil() || !method.Equal(s.metamethod(y, event)) {
		return Value{}
	}
	return method
}

func (s *State) less(x, y Value) (bool, error) {
	if x.Kind() == y.Kind() {
		switch x.Kind() {
		case KindNumber:
			return x.number < y.number, nil
		case KindString:
			return s.compareStrings(x, y) < 0, nil
		default:
			if method := s.sharedMetamethod(x, y, eventLess); !method.IsNil() {
				v, err := s.callMetamethod(method, x, y)
				return v.Truthy(), err
			}
		}
	}
	return false, orderError(x, y)
}

// lessEqual implements the <= operator. Without __le it falls back to "not (y < x)".
func (s *State) lessEqual(x, y Value) (bool, error) {
	if x.Kind() == y.Kind() {
		switch x.Kind() {
		case KindNumber:
			return x.number <= y.number, nil
		case KindString:
			return s.compareStrings(x, y) <= 0, nil
		default:
			if method := s.sharedMetamethod(x, y, eventLessEqual); !method.IsNil() {
				v, err := s.callMetamethod(method, x, y)
				return v.Truthy(), err
			}
			if method := s.sharedMetamethod(y, x, eventLess); !method.IsNil() {
				v, err := s.callMetamethod(method, y, x)
				return !v.Truthy(), err
			}
		}
	}
	return false, orderError(x, y)
}

func (s *State) compareStrings(x, y Value) int {
	a, b := x.str().bytes, y.str().bytes
	s.Spend(int64(min(len(a), len(b)) / compareSpeed))
	return strings.Compare(a, b)
}

func orderError(x, y Value) error {
	a, b := x.Kind().String(), y.Kind().String()
	if a == b {
		return errors.New("attempt to compare two " + a + " values")
	}
	return errors.New("attempt to compare " + a + " with " + b)
}

// callFirst calls f from a Builtin and returns its first result.
func (s *State) callFirst(f Value, args ...Value) (Value, error) {
	results, err := s.Call(f, args...)
	return firstValue(results), err
}
