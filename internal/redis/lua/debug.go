package lua

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// where returns the "chunk:line: " prefix for the function at a stack level, or "" if that is not a
// Lua function. Level 1 is the caller of the current Builtin, level 2 its caller, and so on.
func (s *State) where(level int) string {
	f := s.caller(level)
	if f == nil {
		return ""
	}
	return chunkID(f.function.proto.source, 60) + ":" + strconv.Itoa(f.line()) + ": "
}

// caller returns the Lua call frame at a stack level, or nil.
func (s *State) caller(level int) *frame {
	frames, fromBuiltin := s.thread.frames, s.fromBuiltin
	for i := len(frames) - 1; i >= 0; i-- {
		s.left -= stepWork
		f := &frames[i]
		if fromBuiltin {
			level--
		}
		if level <= 1 {
			if level == 1 {
				return f
			}
			return nil
		}
		level -= 1 + f.tailCalls // frames replaced by tail calls still count as levels
		fromBuiltin = f.fromBuiltin
	}
	return nil
}

func (f *frame) line() int { return int(f.function.proto.lines[f.pc-1]) }

// runtimeError converts an instruction's error to an *Error prefixed with the source position.
func (s *State) runtimeError(err error) error {
	if _, ok := errors.AsType[*Error](err); ok || errors.Is(err, errYield) {
		return err
	}
	return s.wrapError(&Error{Value: s.adoptString(s.where(1) + err.Error())})
}

// wrapError converts a Builtin's error to an *Error and fills in its source and line.
func (s *State) wrapError(err error) error {
	if errors.Is(err, errYield) {
		return err
	}
	e, ok := errors.AsType[*Error](err)
	if !ok {
		e = &Error{Value: s.adoptString(err.Error())}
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

// errorValue returns the value that pcall reports for err.
func errorValue(err error) Value {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Value
	}
	return String(err.Error())
}

// typeError returns the error for an operation that v's type does not support. If v is in a
// register, the message names the variable.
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

// calledAs returns the name under which the current Builtin was called, or "?", and whether it was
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
	default: // called as a metamethod, so there is no name
	}
	return "?", false
}

// describe returns the kind and name of the variable that the given register holds at pc, or empty
// strings if they are unknown. It derives them from the instruction that last set the register.
func (s *State) describe(p *prototype, pc, register int) (kind, name string) {
	s.Spend(int64(pc+len(p.locals)) * instructionWork)
	if name := p.localName(pc, register); name != "" {
		return "local", name
	}
	switch i := p.lastSetter(pc, register); i.op() {
	case opMove:
		if int(i.b()) < int(i.a()) {
			return s.describe(p, pc, int(i.b()))
		}
	case opGetGlobal:
		return "global", p.constants[i.wide()].Str()
	case opGetUpvalue:
		return "upvalue", p.upvalues[i.b()].name.bytes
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

// keyName returns the field name if operand is a string constant, and "?" otherwise.
func (p *prototype) keyName(operand uint16) string {
	if operand >= firstConstant && p.constants[operand-firstConstant].IsString() {
		// Truncate at the first NUL byte, as C does.
		name, _, _ := strings.Cut(p.constants[operand-firstConstant].Str(), "\x00")
		return name
	}
	return "?"
}

// lastSetter returns the last instruction before pc that wrote to the given register. It follows
// forward jumps whose target is not beyond pc.
func (p *prototype) lastSetter(pc, register int) instruction {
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

// sets reports whether i may modify the given register.
func (i instruction) sets(register int) bool {
	a := int(i.a())
	switch i.op() {
	case opSetGlobal, opSetUpvalue, opSetTable, opJump, opEqual, opLess, opLessEqual, opReturn, opSetList, opClose:
		return false
	case opNil:
		return a <= register && register <= int(i.b())
	case opForIn:
		return register >= a+2
	case opCall, opTailCall, opVararg:
		return register >= a
	case opSelf:
		return register == a || register == a+1
	default:
		return register == a
	}
}
