package lua

import (
	"errors"
	"fmt"
)

// Errors of a run that has exceeded a limit given to Begin.
var (
	ErrWork   = errors.New("script exceeded its work limit")
	ErrMemory = errors.New("script exceeded its memory limit")
)

// Error is what a script raised, or what went wrong in it.
type Error struct {
	Value Value // what pcall gives: mostly a string that begins with the place, such as "user_script:1: "
	// Source and Line say where it happened: the name that was given to Compile, and the line there.
	// The line is -1 if no Lua code was near.
	Source string
	Line   int
}

// Error returns the value as a text.
func (e *Error) Error() string {
	if s, ok := e.Value.ToText(); ok {
		return s
	}
	return "(error object is a " + e.Value.Kind().String() + " value)"
}

// Errorf returns an error for a Builtin. Its text begins with the place from which the Builtin was
// called, if that is in Lua code.
func (s *State) Errorf(format string, args ...any) error {
	return s.errorAt(1, fmt.Sprintf(format, args...))
}

// errorAt returns an error whose text begins with a place: level 1 is the caller of the present
// Builtin, level 2 the caller of that function, and so on.
func (s *State) errorAt(level int, message string) error {
	return &Error{Value: s.own(s.place(level) + message)}
}

// Arguments reads the arguments of a Builtin. The first that does not fit stays in Err, in Lua's
// words, and the results of this and all later calls are of no use. Arguments are counted from 1.
type Arguments struct {
	Err    error
	state  *State
	values []Value
}

// Arguments returns a reader of args.
func (s *State) Arguments(args []Value) Arguments { return Arguments{state: s, values: args} }

// Get returns an argument, or nil if there is none.
func (a *Arguments) Get(i int) Value {
	if i > len(a.values) {
		return Value{}
	}
	return a.values[i-1]
}

// Any returns an argument that must be there, but may be nil.
func (a *Arguments) Any(i int) Value {
	if i > len(a.values) {
		a.Fail(i, "value expected")
	}
	return a.Get(i)
}

// Number returns an argument that is a number, or a string that can be converted to one.
func (a *Arguments) Number(i int) float64 {
	n, ok := a.state.ToNumber(a.Get(i))
	if !ok {
		a.wrong(i, "number")
	}
	return n
}

// Integer returns a number without its fraction.
func (a *Arguments) Integer(i int) int { return int(Integer(a.Number(i))) }

// Text returns an argument that is a string or a number.
func (a *Arguments) Text(i int) string {
	s, ok := a.state.toText(a.Get(i))
	if !ok {
		a.wrong(i, "string")
	}
	return s
}

// Table returns an argument that is a table.
func (a *Arguments) Table(i int) *Table {
	t := a.Get(i).Table()
	if t == nil {
		a.wrong(i, "table")
	}
	return t
}

// Writable returns an argument that is a table and not frozen.
func (a *Arguments) Writable(i int) *Table {
	t := a.Table(i)
	if t != nil && t.frozen && a.Err == nil {
		a.Err = errFrozen
	}
	return t
}

// Function returns an argument that is a function.
func (a *Arguments) Function(i int) Value {
	f := a.Get(i)
	if f.Kind() != KindFunction {
		a.wrong(i, "function")
	}
	return f
}

// IntegerOr returns a number without its fraction, or other if the argument is absent or nil.
func (a *Arguments) IntegerOr(i, other int) int {
	if a.Get(i).IsNil() {
		return other
	}
	return a.Integer(i)
}

// TextOr returns a string, or other if the argument is absent or nil.
func (a *Arguments) TextOr(i int, other string) string {
	if a.Get(i).IsNil() {
		return other
	}
	return a.Text(i)
}

// Fail reports that an argument is wrong, and why. Only the first such report counts.
func (a *Arguments) Fail(i int, why string) {
	if a.Err != nil {
		return
	}
	name, method := a.state.calledAs()
	switch {
	case method && i == 1:
		a.Err = a.state.Errorf("calling '%s' on bad self (%s)", name, why)
	case method:
		a.Err = a.state.Errorf("bad argument #%d to '%s' (%s)", i-1, name, why)
	default:
		a.Err = a.state.Errorf("bad argument #%d to '%s' (%s)", i, name, why)
	}
}

func (a *Arguments) wrong(i int, expected string) {
	got := "no value"
	if i <= len(a.values) {
		got = a.values[i-1].Kind().String()
	}
	a.Fail(i, expected+" expected, got "+got)
}
