package script

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/redis/lua"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/testkit"
)

// auditValues are the Lua expressions that the audit passes to builtins. S is a huge string of
// letters, and T is a long list.
var auditValues = []string{
	`1`, `-1`, `2e5`, `1e308`, `'a'`, `'(.)'`, `'%q%5s'`, `'s'`, `'b'`, `{}`, `function(...) return S end`,
	`S`, `DIGITS`, `LINES`, `FORMAT`, `JSON`, `PACKED`, `T`, `{S, S, S, S}`, `{[S] = S}`, `coroutine.create(function(...) return ... end)`,
}

// auditThirdValues are the expressions that the audit passes as the third argument.
var auditThirdValues = []string{`1`, `S`, `function(...) return S end`}

// auditPrelude defines the variables used in auditValues.
const auditPrelude = `local S, DIGITS, LINES, FORMAT, JSON, PACKED, LIST = ...
	local T = USES_T and {unpack(LIST)}
`

// alwaysFails lists the builtins that raise an error by design when the audit calls them.
var alwaysFails = []string{"error", "coroutine.yield", "string.dump", "table.setn"}

// auditHost replies OK to every command and charges the server's base cost per command.
type auditHost struct{ loadHost }

func (h *auditHost) Call([][]byte) resp.Value { h.left -= 500; return resp.OK }

func (*auditHost) Permits([][]byte) (permitted, known bool) { return true, true }

func (*auditHost) MemoryLeft() int64 { return 64 << 20 }

// builtins returns the functions that are reachable from t, keyed by qualified name.
func builtins(t *lua.Table, prefix string) map[string]lua.Value {
	found := map[string]lua.Value{}
	for key, v := range t.All() {
		switch name := prefix + key.Str(); {
		case v.Kind() == lua.KindFunction:
			found[name] = v
		case v.Table() != nil && prefix == "" && name != "_G" && name != "server":
			maps.Copy(found, builtins(v.Table(), name+"."))
		}
	}
	return found
}

type builtinAudit struct {
	runner *runner
	huge   []lua.Value // arguments passed to auditPrelude
	chunks map[string]*lua.Chunk
}

func newBuiltinAudit() *builtinAudit {
	const size = 128 << 10
	a := &builtinAudit{runner: newRunner(New("7.2.4")), chunks: map[string]*lua.Chunk{}}
	for _, text := range []string{
		strings.Repeat("a", size), strings.Repeat("1", size), "E " + strings.Repeat("\n", size), strings.Repeat("b", size),
		"[" + strings.Repeat(`{"a":[1,"\n"]},`, size/16) + "1]", "\xdc\xff\xff" + strings.Repeat("\x91\xa1a", 0xffff),
	} {
		a.huge = append(a.huge, lua.String(text))
	}
	list := a.runner.state.NewTable(0, 0)
	for i := range 7000 {
		list.SetIndex(i+1, lua.Number(float64(i*7919%7001)+0.1))
	}
	a.huge = append(a.huge, lua.TableValue(list))
	return a
}

// call evaluates the expressions, passes the results to f, and converts f's return value to a
// reply.
func (a *builtinAudit) call(t *testing.T, f lua.Value, expressions []string) (cost testkit.Cost, work int64, failure string) {
	t.Helper()
	source := strings.Join(expressions, ", ")
	if a.chunks[source] == nil {
		prelude := strings.Replace(auditPrelude, "USES_T", fmt.Sprint(slices.Contains(expressions, "T")), 1)
		chunk, err := lua.Compile("@audit", prelude+"return "+source)
		if err != nil {
			t.Fatal(err)
		}
		a.chunks[source] = chunk
	}
	r, s := a.runner, a.runner.state
	const limit = 3_000_000 // bounds the running time of calls with quadratic cost
	_ = r.run(&auditHost{loadHost{left: limit}}, func() {
		r.registry.bodies = map[string]lua.Value{}
		args, err := s.Run(a.chunks[source], r.globals, a.huge...)
		if err != nil {
			t.Fatal(err)
		}
		args = slices.Clone(args)
		before := s.Left()
		cost = testkit.Measure(func() {
			_ = s.Protect(func() {
				results, err := s.Call(f, args...)
				if err != nil {
					failure = "error: " + err.Error()[:min(len(err.Error()), 100)]
				}
				r.result(results, err, "audit")
			})
		})
		work = before - max(s.Left(), 0)
	})
	return cost, work, failure
}

// explore calls try with every list of up to three arguments. The callback returns the builtin's
// error message. If the builtin rejects the last argument of a list, explore does not extend that
// list.
func explore(args []string, try func(args []string) string) {
	if strings.Contains(try(args), fmt.Sprintf("bad argument #%d ", len(args))) || len(args) == 3 {
		return
	}
	values := auditValues
	if len(args) == 2 {
		values = auditThirdValues
	}
	for _, v := range values {
		explore(append(slices.Clip(args), v), try)
	}
}

// P7: no Lua builtin uses much more memory or CPU time than it is charged for. Short runs check
// only allocated bytes, not CPU time.
func TestCostAudit(t *testing.T) {
	a := newBuiltinAudit()
	all := builtins(a.runner.globals, "")
	maps.Copy(all, builtins(a.runner.loadAPI.Table(), "redis."))
	auditor := testkit.NewAuditor(!testing.Short(), func() (testkit.Cost, int64) {
		cost, work, _ := a.call(t, all["table.sort"], []string{"T"})
		return cost, work
	})
	for _, name := range slices.Sorted(maps.Keys(all)) {
		t.Run(name, func(t *testing.T) {
			const failuresShown = 3
			succeeded, failures := slices.Contains(alwaysFails, name), 0
			try := func(args []string) (failure string) {
				cost, work, covered := auditor.Check(func() (cost testkit.Cost, work int64) {
					cost, work, failure = a.call(t, all[name], args)
					return cost, work
				})
				succeeded = succeeded || failure == ""
				if !covered {
					if failures++; failures <= failuresShown {
						t.Errorf("%s(%s): allocated %d bytes in %v, but was charged %d", name, strings.Join(args, ", "), cost.Bytes, cost.CPU, work)
					}
				}
				return failure
			}
			explore(nil, try)
			for _, args := range [][]string{{"3"}, {"unpack(LIST)"}, {"FORMAT:sub(-7000)", "unpack(LIST)"}} {
				try(args)
			}
			if !succeeded {
				t.Error("the audit does not cover this builtin, because no call succeeds: add suitable auditValues")
			}
		})
	}
}
