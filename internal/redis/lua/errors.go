package lua

import (
	"errors"
	"fmt"
)

// Errors returned when a run exceeds a limit passed to Begin.
var (
	ErrWork   = errors.New("script exceeded its work limit")
	ErrMemory = errors.New("script exceeded its memory limit")
)

// Error is a compile error, a runtime error, or a value raised by a script.
type Error struct {
	// Value is what pcall returns, usually a string with a prefix such as "user_script:1: ".
	Value Value
	// Source is the chunk name passed to Compile, and Line is the line where the error occurred.
	// Line is -1 if the error cannot be attributed to Lua code.
	Source string
	Line   int
}

// Error returns the error value as a string.
func (e *Error) Error() string {
	if s, ok := e.Value.ToString(); ok {
		return s
	}
	return "(error object is a " + e.Value.Kind().String() + " value)"
}

// Errorf returns an error for a Builtin to raise. If the Builtin was called from Lua code, the
// message is prefixed with the position of the call.
func (s *State) Errorf(format string, args ...any) error {
	return s.errorAt(1, fmt.Sprintf(format, args...))
}

// errorAt returns an error prefixed with the source position at the given stack level. Level 1 is
// the current Builtin's caller, level 2 is that function's caller, and so on.
func (s *State) errorAt(level int, message string) error {
	return &Error{Value: s.adoptString(s.where(level) + message)}
}

// Arguments checks and converts a Builtin's arguments, which are numbered from 1. The first failure
// is stored in Err, with the same message as in Lua. Once Err is set, the values returned by the
// methods are meaningless.
type Arguments struct {
	Err    error
	state  *State
	values []Value
}

// Arguments returns a checker for args.
func (s *State) Arguments(args []Value) Arguments { return Arguments{state: s, values: args} }

// Get returns argument i, or nil if it is absent.
func (a *Arguments) Get(i int) Value {
	if i > len(a.values) {
		return Value{}
	}
	return a.values[i-1]
}

// Any returns argument i, which must be present but may be nil.
func (a *Arguments) Any(i int) Value {
	if i > len(a.values) {
		a.Fail(i, "value expected")
	}
	return a.Get(i)
}

// Number returns argument i, which must be a number or a numeric string.
func (a *Arguments) Number(i int) float64 {
	n, ok := a.state.ToNumber(a.Get(i))
	if !ok {
		a.failType(i, "number")
	}
	return n
}

// Integer returns argument i truncated to an integer.
func (a *Arguments) Integer(i int) int { return int(Integer(a.Number(i))) }

// String returns argument i, which must be a string or a number.
func (a *Arguments) String(i int) string {
	s, ok := a.state.toString(a.Get(i))
	if !ok {
		a.failType(i, "string")
	}
	return s
}

// Table returns argument i, which must be a table.
func (a *Arguments) Table(i int) *Table {
	t := a.Get(i).Table()
	if t == nil {
		a.failType(i, "table")
	}
	return t
}

// Writable returns argument i, which must be a table that is not frozen.
func (a *Arguments) Writable(i int) *Table {
	t := a.Table(i)
	if t != nil && t.frozen && a.Err == nil {
		a.Err = errFrozen
	}
	return t
}

// Function returns argument i, which must be a function.
func (a *Arguments) Function(i int) Value {
	f := a.Get(i)
	if f.Kind() != KindFunction {
		a.failType(i, "function")
	}
	return f
}

// IntegerOr is like Integer, but returns def if the argument is absent or nil.
func (a *Arguments) IntegerOr(i, def int) int {
	if a.Get(i).IsNil() {
		return def
	}
	return a.Integer(i)
}

// StringOr is like String, but returns def if the argument is absent or nil.
func (a *Arguments) StringOr(i int, def string) string {
	if a.Get(i).IsNil() {
		return def
	}
	return a.String(i)
}

// Fail records that argument i is invalid, unless an error has already been recorded.
func (a *Arguments) Fail(i int, reason string) {
	if a.Err != nil {
		return
	}
	name, method := a.state.calledAs()
	switch {
	case method && i == 1:
		a.Err = a.state.Errorf("calling '%s' on bad self (%s)", name, reason)
	case method:
		a.Err = a.state.Errorf("bad argument #%d to '%s' (%s)", i-1, name, reason)
	default:
		a.Err = a.state.Errorf("bad argument #%d to '%s' (%s)", i, name, reason)
	}
}

func (a *Arguments) failType(i int, expected string) {
	got := "no value"
	if i <= len(a.values) {
		got = a.values[i-1].Kind().String()
	}
	a.Fail(i, expected+" expected, got "+got)
}
