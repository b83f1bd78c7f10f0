package lua_test

import (
	"errors"
	"runtime"
	"testing"

	"github.com/holdfast/holdfast/internal/redis/lua"
	"github.com/holdfast/holdfast/internal/testkit"
)

// endless holds scripts that would run or allocate forever.
var endless = map[string]string{
	"loop":           `while true do end`,
	"repeat":         `repeat until false`,
	"for":            `for i = 1, 1e300 do end`,
	"caught":         `while true do pcall(function() while true do end end) end`,
	"string":         `local s = 'x' while true do s = s .. s end`,
	"strings":        `local t, s = {}, ('x'):rep(1000) for i = 1, 1e9 do t[i] = s .. i end`,
	"list":           `local t = {} for i = 1, 1e9 do t[i] = i end`,
	"records":        `local t = {} for i = 1, 1e9 do t['k' .. i] = i end`,
	"tables":         `local t = {} while true do t = {t} end`,
	"constructors":   `local t = {} for i = 1, 1e9 do t[i] = {i, i, i, x = i} end`,
	"closures":       `local t = {} for i = 1, 1e9 do t[i] = function() return i end end`,
	"coroutines":     `local t = {} for i = 1, 1e9 do t[i] = coroutine.wrap(function() coroutine.yield() end) t[i]() end`,
	"recursion":      `local function f() return pcall(f) and f() end while true do f() end`,
	"deep":           `local function f(n) local a, b, c, d, e = n return 1 + f(n + 1) end while true do pcall(f, 1) end`,
	"tail calls":     `local function f() return f() end f()`,
	"collisions":     `local t = {} for i = 1, 1e9 do t[i * 2^40] = i end`,
	"lookups":        `local t = {} for i = 1, 2000 do t[i * 2^40] = i end while true do local x = t[2^40] end`,
	"rehash":         `local t = {} for i = 1, 1000 do t['k' .. i] = i end local i = 0 while true do i = i + 1 t['k' .. i] = nil t['k' .. i + 1000] = 1 end`,
	"errors":         `while true do pcall(error, 'x') end`,
	"error messages": `local s = ('x'):rep(1e6) while true do pcall(error, s) end`,
	"error names":    `local x while true do pcall(function() x.y = 1 end) end`,
	"metamethods":    `local t = setmetatable({}, {__index = function(t, k) return t[k] end}) while true do pcall(function() return t.x end) end`,
	"compilation":    `local s = ('x = 1 '):rep(10000) while true do loadstring(s) end`,
	"comparison":     `local a, b = ('x'):rep(1e6) .. 'a', ('x'):rep(1e6) .. 'a' while a == b do end`,
	"order":          `local a, b = ('x'):rep(1e6) .. 'a', ('x'):rep(1e6) .. 'b' while a < b do end`,
	"long keys":      `local s, t = ('x'):rep(1e6), {} t[s .. 'a'] = 1 while true do local x = t['xa' .. s] end`,
	"unpack":         `local t = {} for i = 1, 7000 do t[i] = i end while true do local n = select('#', unpack(t)) end`,
	"arguments":      `local t = {} for i = 1, 7000 do t[i] = i end local function f(...) return f(...) end f(unpack(t))`,
	"length":         `local t = {} for i = 0, 40 do t[2^i] = 1 end while true do local n = #t end`,
}

// Every script is aborted deterministically when its budget is exhausted. The number of bytes it
// allocates before then is at most a small multiple of the budget.
func TestEndlessProgramsExhaustBudget(t *testing.T) {
	testkit.SkipIfRace(t)
	const work = 5_000_000
	for name, program := range endless {
		t.Run(name, func(t *testing.T) {
			interp := newInterpreter(t, program)
			var spent [2]int64
			for i := range spent {
				var before, after runtime.MemStats
				runtime.ReadMemStats(&before)
				_, err := interp.run("", work)
				runtime.ReadMemStats(&after)
				if !errors.Is(err, lua.ErrWork) {
					t.Fatalf("got error %v, want ErrWork", err)
				}
				if allocated := after.TotalAlloc - before.TotalAlloc; allocated > 4*work {
					t.Errorf("allocated %d bytes with a budget of %d", allocated, work)
				}
				spent[i] = interp.state.Left()
			}
			if spent[0] != spent[1] {
				t.Errorf("remaining work differs between runs: %d and %d", spent[0], spent[1])
			}
		})
	}
}

// No input makes the interpreter panic or exceed its budget.
func FuzzProgram(f *testing.F) {
	for _, program := range endless {
		f.Add(program)
	}
	for _, program := range testdataPrograms(f) {
		f.Add(program)
	}
	f.Add(`('x'):rep(1e8)`) // exceeds the memory limit
	f.Fuzz(func(t *testing.T, program string) {
		interp := newInterpreter(t, runner)
		_, err := interp.run(program, 100_000)
		if err != nil && !errors.Is(err, lua.ErrWork) && !errors.Is(err, lua.ErrMemory) {
			t.Errorf("the runner failed: %v", err)
		}
	})
}
