package lua

import "strings"

// concat executes opConcat, concatenating the operands from right to left.
func (s *State) concat(t *thread, i instruction) error {
	base := t.frames[len(t.frames)-1].base
	first, last := base+int(i.b()), base+int(i.c())
	for last > first {
		left, right := t.stack[last-1], t.stack[last]
		if isConcatenable(left) && isConcatenable(right) {
			last = s.join(t.stack[first : last+1])
			last += first
			continue
		}
		v, err := s.concatMeta(left, right, last-base)
		if err != nil {
			return err
		}
		last--
		t.stack[last] = v
	}
	t.assign(i, t.stack[first])
	return nil
}

func isConcatenable(v Value) bool { return v.IsNumber() || v.IsString() }

// join concatenates the trailing run of strings and numbers in values. It stores the result in the
// first slot of that run and returns the slot's index.
func (s *State) join(values []Value) int {
	size, n := 0, len(values)
	for n > 0 && isConcatenable(values[n-1]) {
		n--
		if values[n].IsNumber() {
			s.Spend(FormatWork)
			values[n] = s.adoptString(FormatNumber(values[n].number))
		}
		size += len(values[n].str().bytes)
	}
	s.Allocate(int64(size) + stringBytes)
	var b strings.Builder
	b.Grow(size)
	for _, v := range values[n:] {
		b.WriteString(v.str().bytes)
	}
	values[n] = s.prepaidString(b.String())
	return n
}

// concatMeta concatenates two values with the __concat metamethod. register is the right operand's
// register, which is used to name the variable in error messages.
func (s *State) concatMeta(left, right Value, register int) (Value, error) {
	method := s.metamethod(left, eventConcat)
	if method.IsNil() {
		method = s.metamethod(right, eventConcat)
	}
	switch {
	case !method.IsNil():
		return s.callMetamethod(method, left, right)
	case isConcatenable(left):
		return Value{}, s.typeError("concatenate", right, register)
	default:
		return Value{}, s.typeError("concatenate", left, register-1)
	}
}
