package lua_test

import (
	"errors"
	"math"
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/holdfast/holdfast/internal/redis/lua"
)

// After random updates, a table has the same contents as a Go map, and All yields each entry once.
func TestTableMatchesMapModel(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	keys := []lua.Value{lua.Bool(true), lua.Bool(false), lua.Null, lua.Number(math.Inf(1)), lua.Number(0.5), lua.Number(1 << 40)}
	for i := range 100 {
		keys = append(keys, lua.Number(float64(i-5)), lua.String(string(rune('a'+i))))
	}
	for range 200 {
		table, model := lua.NewState().NewTable(rng.IntN(9), rng.IntN(9)), map[lua.Value]lua.Value{}
		for i := range 300 {
			key, value := keys[rng.IntN(len(keys))], lua.Number(float64(i))
			if rng.IntN(3) == 0 {
				value = lua.Value{}
				delete(model, key)
			} else {
				model[key] = value
			}
			if err := table.Set(key, value); err != nil {
				t.Fatal(err)
			}
		}
		for _, key := range keys {
			if got := table.Get(key); got != model[key] {
				t.Fatalf("Get(%v) = %v, want %v", key, got, model[key])
			}
		}
		for key, value := range table.All() {
			if model[key] != value {
				t.Fatalf("All yielded %v = %v, want %v", key, value, model[key])
			}
			delete(model, key)
		}
		if len(model) > 0 {
			t.Fatalf("All missed %v", model)
		}
	}
}

// Only Replace can modify a frozen table, and concurrent reads are safe.
func TestFrozenTableIsImmutable(t *testing.T) {
	table := lua.NewState().NewTable(0, 0)
	table.SetField("name", lua.String("value"))
	table.SetIndex(1, lua.Number(1))
	table.Freeze()
	table.SetField("name", lua.Value{})
	table.SetIndex(1, lua.Value{})
	table.SetIndex(2, lua.Number(2))
	table.SetMeta(table)
	if err := table.Set(lua.String("name"), lua.Value{}); err == nil {
		t.Error("Set succeeded on a frozen table")
	}
	var readers sync.WaitGroup
	for range 4 {
		readers.Go(func() {
			if table.Field("name").Str() != "value" || table.Index(1).Number() != 1 || !table.Index(2).IsNil() || table.Meta() != nil {
				t.Error("frozen table was modified")
			}
		})
	}
	readers.Wait()
	if table.Replace("name", lua.Bool(true)); !table.Field("name").Truthy() || table.Field("name").IsString() {
		t.Error("Replace had no effect")
	}
}

// An error carries the position of the innermost Lua call frame.
func TestErrorsReportSourceAndLine(t *testing.T) {
	for program, line := range map[string]int{
		"\n\nerror('x')":                            3,
		"\nlocal t = nil\nt.x = 1":                  3,
		"\nlocal f = function()\nerror({}) end f()": 3,
		"\nerror('x', 0)":                           2,
		"\nreturn type()":                           2,
	} {
		_, err := newInterpreter(t, program).run("", budget)
		failure, ok := errors.AsType[*lua.Error](err)
		if !ok || failure.Source != "@user_script" || failure.Line != line {
			t.Errorf("%q failed with %#v, want line %d", program, err, line)
		}
	}
}

// Repeated runs in one State return the same result and use the same amount of work.
func TestRunsAreIndependent(t *testing.T) {
	interp := newInterpreter(t, `
local t = {} for i = 1, 2000 do t[i] = function(...) return ... end end
local function deep(n) if n > 0 then return 1 + deep(n - 1) end return 0 end
return tostring(t) .. deep(500) .. select('#', unpack(t)) .. math.random()`)
	first, err := interp.run("", budget)
	left := interp.state.Left()
	if err != nil {
		t.Fatal(err)
	}
	for range 3 {
		if got, err := interp.run("", budget); got != first || interp.state.Left() != left {
			t.Errorf("got %q and %d left (%v), want %q and %d", got, interp.state.Left(), err, first, left)
		}
	}
}
