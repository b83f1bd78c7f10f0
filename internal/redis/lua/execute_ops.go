package lua

import "errors"

// prepareLoop converts the initial value, limit and step of a numeric for loop to numbers. It
// subtracts the step from the initial value, because opForLoop adds the step before the first
// iteration.
func (s *State) prepareLoop(loop []Value) error {
	for i, what := range [...]string{"initial value", "limit", "step"} {
		n, ok := s.ToNumber(loop[i])
		if !ok {
			return errors.New("'for' " + what + " must be a number")
		}
		loop[i] = Number(n)
	}
	loop[0].number -= loop[2].number
	return nil
}

// iterate executes opForIn for n loop variables. The iterator, state and control value start at
// the given stack slot. When the iterator is exhausted, iterate skips the backward jump.
func (s *State) iterate(t *thread, slot, n int) error {
	if table := t.stack[slot+1].Table(); table != nil {
		switch control := t.stack[slot+2]; {
		case t.stack[slot].header == s.pairsNext.header:
			return s.nextEntry(t, slot, n)
		case t.stack[slot].header == s.ipairsNext.header && control.IsNumber():
			i := int(Integer(control.number)) + 1
			s.setLoopVars(t, slot, n, Number(float64(i)), table.Index(i))
			return nil
		}
	}
	copy(t.stack[slot+3:], t.stack[slot:slot+3])
	if err := s.invoke(t, slot+3, 2, n, false); err != nil {
		return err
	}
	first := t.stack[slot+3]
	if !first.IsNil() {
		t.stack[slot+2] = first
	}
	t.skipJumpIf(first.IsNil())
	return nil
}

// nextEntry is the fast path of State.iterate for loops that use pairs(). The control value is
// usually the key returned by the previous step, in which case no lookup is needed.
func (s *State) nextEntry(t *thread, at, n int) error {
	table, key := t.stack[at+1].table(), t.stack[at+2]
	pos, ok := s.iterPos, table.isPositionAfter(key, s.iterPos)
	if !ok {
		if pos, ok = table.position(key); !ok {
			return s.wrapError(errNextKey) // no position prefix, as if next() had raised the error
		}
	}
	var value Value
	key, value, s.iterPos = table.entryFrom(pos)
	s.setLoopVars(t, at, n, key, value)
	return nil
}

// setLoopVars assigns key and value to the loop variables, or exits the loop if value is nil.
func (s *State) setLoopVars(t *thread, at, n int, key, value Value) {
	s.left -= iterationWork + int64(n)
	if value.IsNil() {
		t.skipJumpIf(true)
		return
	}
	t.stack[at+2], t.stack[at+3] = key, key
	if n > 1 {
		t.stack[at+4] = value
		clear(t.stack[at+5 : at+3+n])
	}
}

// setList executes opSetList for the table in the given stack slot and the items above it.
func (s *State) setList(t *thread, slot int, i instruction) {
	n := int(i.b())
	if n == 0 {
		n = t.top - slot - 1
	}
	table, first := t.stack[slot].table(), int(i.c())*listBatch
	if first+n > len(table.array) {
		table.resize(first+n, len(table.nodes))
	}
	copy(table.array[first:], t.stack[slot+1:slot+1+n])
}

func (s *State) closure(t *thread, outer *frame, p *prototype) Value {
	s.Allocate(functionBytes + int64(len(p.upvalues))*upvalueBytes)
	f := &function{header: s.newHeader(KindFunction), proto: p, globals: outer.function.globals}
	if len(p.upvalues) > 0 {
		f.upvalues = make([]*upvalue, len(p.upvalues))
	}
	for i, c := range p.upvalues {
		if c.local {
			f.upvalues[i] = t.findUpvalue(s, outer.base+c.index)
		} else {
			f.upvalues[i] = outer.function.upvalues[c.index]
		}
	}
	return Value{header: &f.header}
}
