package lua_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

var programs = flag.Int("programs", 4000, "number of programs to generate")

// generator writes random programs that terminate. It uses only a few names and values, so that
// statements often affect each other.
type generator struct {
	*rand.Rand
	b     strings.Builder
	depth int
	loops int // loop nesting depth of the current statement
}

func (a *generator) pick(choices ...string) string { return choices[a.IntN(len(choices))] }

func (a *generator) variable() string { return a.pick("a", "b", "c", "t", "u", "f", "g", "h") }

func (a *generator) constant() string {
	return a.pick("nil", "true", "false", "0", "1", "2", "3", "-1", "0.5", "1e15", "2^53", "0/0", "1/0", "'x'", "'y'", "'1'", "'0x1'", "''", "' 2 '", "'a\\0b'")
}

// expression returns a random expression, which may raise an error.
func (a *generator) expression() string {
	if a.depth++; a.depth > 4 {
		a.depth--
		return a.pick(a.variable(), a.constant())
	}
	defer func() { a.depth-- }()
	switch a.IntN(16) {
	case 0, 1, 2:
		return a.variable()
	case 3, 4:
		return a.constant()
	case 5, 6:
		operator := a.pick("+", "-", "*", "/", "%", "..", "+", "..")
		return a.operand() + " " + operator + " " + a.operand()
	case 7:
		return a.operand() + a.pick(" < ", " <= ", " > ", " >= ", " == ", " ~= ") + a.operand()
	case 8, 9:
		return a.operand() + a.pick(" and ", " or ") + a.operand()
	case 10:
		return a.pick("not ", "-", "#", "- -", "not not ") + a.operand()
	case 11:
		return a.constructor()
	case 12:
		return a.access()
	case 13:
		return a.call()
	case 14:
		return "(" + a.expression() + ")"
	default:
		return a.function()
	}
}

// operand returns an expression that is a valid operand for any operator.
func (a *generator) operand() string {
	if e := a.expression(); a.IntN(3) > 0 {
		return "(" + e + ")"
	}
	return a.pick(a.variable(), a.constant(), a.access())
}

func (a *generator) access() string {
	return a.pick("t", "u", "t", a.variable()) + a.pick(".x", ".y", "[1]", "[2]", "["+a.expression()+"]", ".x.y")
}

func (a *generator) call() string {
	switch a.IntN(8) {
	case 0:
		return "select(" + a.pick("1", "2", "-1", "'#'") + ", " + a.expressions() + ")"
	case 1:
		return "tostring(" + a.pick("a", "b", "c", a.constant()) + ")"
	case 2:
		return "tonumber(" + a.expression() + ")"
	case 3:
		return "pcall(" + a.pick("f", "g", a.function()) + ", " + a.expressions() + ")"
	case 4:
		return a.pick("t", "u") + ":" + a.pick("m", "x") + "(" + a.expression() + ")"
	case 5:
		return a.pick("type", "rawget", "unpack", "next", "rawequal", "getmetatable") + "(" + a.expressions() + ")"
	default:
		return a.pick("f", "g", "h", a.variable()) + "(" + a.expressions() + ")"
	}
}

func (a *generator) expressions() string {
	list := make([]string, 1+a.IntN(3))
	for i := range list {
		list[i] = a.expression()
	}
	return strings.Join(list, ", ")
}

func (a *generator) constructor() string {
	var b strings.Builder
	b.WriteString("{")
	for range a.IntN(5) {
		b.WriteString(a.pick("", "", "x = ", "y = ", "["+a.constant()+"] = ", "z"+fmt.Sprint(a.IntN(9))+" = ") + a.expression() + a.pick(", ", "; "))
	}
	return b.String() + "}"
}

// function returns a function literal. The generated function counts its calls so that infinite
// recursion can be stopped.
func (a *generator) function() string {
	parameters := a.pick("", "a", "a, b", "...", "a, ...")
	result := a.expressions()
	if strings.HasSuffix(parameters, "...") && a.IntN(2) == 0 {
		result = a.pick("...", "(...)", "a, ...", "{...}", "select('#', ...)")
	}
	return "function(" + parameters + ") turn() " + a.pick("", "a = "+a.expression()+" ", "local c = "+a.expression()+" ") + "return " + result + " end"
}

func (a *generator) statements(n int) {
	for range n {
		a.statement()
	}
}

func (a *generator) write(parts ...string) {
	for _, p := range parts {
		a.b.WriteString(p)
	}
}

func (a *generator) statement() {
	if a.depth++; a.depth > 3 {
		a.depth--
		a.write(a.variable(), " = ", a.constant(), " ")
		return
	}
	defer func() { a.depth-- }()
	switch a.IntN(14) {
	case 0, 1:
		a.write(a.variable(), " = ", a.expression(), " ")
	case 2:
		a.write(a.variable(), ", ", a.access(), " = ", a.expressions(), " ")
	case 3, 4:
		a.write(a.access(), " = ", a.expression(), " ")
	case 5:
		a.write("local ", a.variable(), ", ", a.variable(), " = ", a.expressions(), " ")
	case 6, 7:
		a.write("if ", a.expression(), " then ")
		a.statements(2)
		a.write(a.pick("", "else ", "elseif "+a.expression()+" then "))
		a.statements(1)
		a.write("end ")
	case 8:
		a.loop("for " + a.variable() + " = " + a.pick("1, 3", "3, 1, -1", "1, 2, 0.5", "'1', 2", "0, 1") + " do ")
	case 9:
		a.loop("for " + a.pick("a", "a, b", "b, a, c") + " in " + a.pick("pairs", "ipairs", "next,") + a.pick("(t)", "(u)", "({1, 2, x = 3, 4})") + " do ")
	case 10:
		a.write("do local ", a.variable(), " = ", a.expression(), " ")
		a.statements(2)
		a.write("end ")
	case 11:
		a.write("setmetatable(", a.pick("t", "u"), ", {", a.pick("__index", "__newindex", "__call", "__add", "__concat", "__eq", "__lt", "__unm"), " = ", a.pick(a.function(), "u", "h"), "}) ")
	case 12:
		a.write(a.pick("f", "g", "h"), " = ", a.function(), " ")
	default:
		a.write("log(", a.expressions(), ") ")
	}
}

// loop writes a loop that counts its iterations so that it cannot run forever.
func (a *generator) loop(header string) {
	if a.loops > 1 {
		return
	}
	a.loops++
	a.write(header, "turn() ")
	a.statements(1 + a.IntN(3))
	if a.IntN(4) == 0 {
		a.write("if ", a.expression(), " then break end ")
	}
	a.write("end ")
	a.loops--
}

// program returns a program whose result is a log of the values it computed. Because generated
// functions may recurse forever, the Lua helper turn() aborts the program after 50 calls.
func (a *generator) program() string {
	a.b.Reset()
	a.write(`local seen, turns = {}, 0
local function show(v, depth)
  if type(v) == 'table' and depth < 3 then
    local s = '{' for k, e in next, v do
      if type(k) == 'table' or type(k) == 'function' then return '{in any order}' end
      s = s .. show(k, 9) .. '=' .. show(e, depth + 1) .. ' '
    end return s .. '}'
  end
  return (type(v) == 'string' or type(v) == 'number') and type(v) .. ':' .. v or v == nil and 'nil' or type(v) == 'boolean' and tostring(v) or type(v)
end
local function log(...) for i = 1, select('#', ...) do seen[#seen + 1] = show((select(i, ...)), 0) end end
local function turn() turns = turns + 1 if turns > 50 then error('enough', 0) end end
local a, b, c, t, u = 1, 'x', nil, {1, 2, 3, x = 4, m = function(self, v) return v end}, {x = {y = 5}}
local function f(...) turn() return ... end
local function g(a, b) turn() return b, a end
local h = function(v) turn() return v end
log(pcall(function() `)
	a.statements(6)
	a.write("return ", a.expressions(), " end)) log(a, b, c, t, u) local s = '' for i = 1, #seen do s = s .. seen[i] .. '\\n' end return s")
	return a.b.String()
}

// Random programs produce the same results and errors as in redis-server.
func TestRandomProgramsMatchRedis(t *testing.T) {
	a := &generator{Rand: testkit.Rand(t)}
	redis := testkit.MustDial(t, testkit.StartRedis(t).Addr())
	interp := newInterpreter(t, runner)
	wrong := 0
	for range *programs {
		program := a.program()
		want := string(redis.MustDo(t, "EVAL", runner, "0", program).Text)
		if strings.Contains(want, "in any order") {
			continue // the result depends on the addresses of table keys
		}
		if got, err := interp.run(program, budget); normalize(got) != normalize(want) {
			_, program, _ = strings.Cut(program, "log(pcall")
			t.Errorf("%s\n got %s %v\nwant %s", program, got, err, want)
			if wrong++; wrong == 5 {
				t.FailNow()
			}
		}
	}
}
