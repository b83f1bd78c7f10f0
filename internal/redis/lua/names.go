package lua

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// place returns where a function is under way, as error texts begin, or "" if that is not in Lua
// code. Level 1 is the caller of the present Builtin, level 2 that function's caller, and so on.
func (s *State) place(level int) string {
	f := s.caller(level)
	if f == nil {
		return ""
	}
	return shortName(f.function.proto.source, 60) + ":" + strconv.Itoa(f.line()) + ": "
}

// caller returns the Lua function of a level, or nil.
func (s *State) caller(level int) *frame {
	frames, foreign := s.thread.frames, s.foreign
	for i := len(frames) - 1; i >= 0; i-- {
		s.left -= stepWork
		f := &frames[i]
		if foreign {
			level--
		}
		if level <= 1 {
			if level == 1 {
				return f
			}
			return nil
		}
		level -= 1 + f.tails // functions that called another one by a tail call have no place any more
		foreign = f.foreign
	}
	return nil
}

// line returns the line of the instruction under way.
func (f *frame) line() int { return int(f.function.proto.lines[f.pc-1]) }

// raise completes an error of an instruction: the text begins with its place.
func (s *State) raise(err error) error {
	if _, ok := errors.AsType[*Error](err); ok || errors.Is(err, errYield) {
		return err
	}
	return s.raised(&Error{Value: s.own(s.place(1) + err.Error())})
}

// raised completes an error of a Builtin.
func (s *State) raised(err error) error {
	if errors.Is(err, errYield) {
		return err
	}
	e, ok := errors.AsType[*Error](err)
	if !ok {
		e = &Error{Value: s.own(err.Error())}
	}
	if e.Source == "" {
		s.Spend(errorWork)
		e.Source, e.Line = "=[C]", -1
		if f := s.caller(1); f != nil {
			e.Source, e.Line = f.function.proto.source, f.line()
		}
	}
	return e
}

// errorValue returns what pcall gives for an error.
func errorValue(err error) Value {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Value
	}
	return String(err.Error())
}

// typeError reports that an operation does not exist for a value. If that is in a register, the text
// says which variable it is.
func (s *State) typeError(operation string, v Value, register int) error {
	frames := s.thread.frames
	if register >= 0 && register < firstConstant {
		f := &frames[len(frames)-1]
		if kind, name := s.describe(f.function.proto, f.pc-1, register); kind != "" {
			return fmt.Errorf("attempt to %s %s '%s' (a %s value)", operation, kind, name, v.Kind())
		}
	}
	return fmt.Errorf("attempt to %s a %s value", operation, v.Kind())
}

// calledAs returns the name by which the present Builtin has been called, or "?", and whether it was
// called as a method.
func (s *State) calledAs() (name string, method bool) {
	f := s.caller(1)
	if f == nil {
		return "?", false
	}
	p := f.function.proto
	switch i := p.code[f.pc-1]; i.op() {
	case opCall, opTailCall, opForIn:
		if kind, name := s.describe(p, f.pc-1, int(i.a())); kind != "" {
			return name, kind == "method"
		}
	default: // a metamethod
	}
	return "?", false
}

// describe finds out what a register contains before an instruction: the kind and the name of a
// variable, or "". It looks for the instruction that has set the register.
func (s *State) describe(p *prototype, pc, register int) (kind, name string) {
	s.Spend(int64(pc+len(p.locals)) * instructionWork)
	if name := p.localName(pc, register); name != "" {
		return "local", name
	}
	switch i := p.setter(pc, register); i.op() {
	case opMove:
		if int(i.b()) < int(i.a()) {
			return s.describe(p, pc, int(i.b()))
		}
	case opGetGlobal:
		return "global", p.constants[i.wide()].Text()
	case opGetCapture:
		return "upvalue", p.captures[i.b()].name.bytes
	case opGetTable:
		return "field", p.keyName(i.c())
	case opSelf:
		return "method", p.keyName(i.c())
	default:
	}
	return "", ""
}

// localName returns the name of the local variable in a register, or "".
func (p *prototype) localName(pc, register int) string {
	for _, v := range p.locals {
		if v.from > pc {
			break
		}
		if pc < v.to {
			if register == 0 {
				return v.name.bytes
			}
			register--
		}
	}
	return ""
}

// keyName returns the name of a field, if its key is a constant string.
func (p *prototype) keyName(operand uint16) string {
	if operand >= firstConstant && p.constants[operand-firstConstant].IsString() {
		name, _, _ := strings.Cut(p.constants[operand-firstConstant].Text(), "\x00") // as C shows it
		return name
	}
	return "?"
}

// setter returns the last instruction before pc that has set a register. It follows the jumps that
// lead forward, but not beyond pc.
func (p *prototype) setter(pc, register int) instruction {
	last := encode(opReturn, 0, 1, 0)
	for at := 0; at < pc; at++ {
		i := p.code[at]
		if i.sets(register) {
			last = i
		}
		if op := i.op(); op == opJump || op == opForLoop || op == opForPrepare {
			if target := at + 1 + i.wide(); at < target && target <= pc {
				at = target - 1
			}
		}
	}
	return last
}

// sets reports whether the instruction may change a register.
func (i instruction) sets(register int) bool {
	a := int(i.a())
	switch i.op() {
	case opSetGlobal, opSetCapture, opSetTable, opJump, opEqual, opLess, opLessEqual, opReturn, opSetList, opClose:
		return false
	case opNil:
		return a <= register && register <= int(i.b())
	case opForIn:
		return register >= a+2
	case opCall, opTailCall, opVariadic:
		return register >= a
	case opSelf:
		return register == a || register == a+1
	default:
		return register == a
	}
}
