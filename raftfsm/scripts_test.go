package raftfsm_test

import (
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/redis/script"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/raftfsm"
)

func newRequest(t testing.TB, table *command.Table, args ...string) command.Request {
	t.Helper()
	list := make([][]byte, len(args))
	for i, a := range args {
		list[i] = []byte(a)
	}
	spec, err := table.Lookup(list)
	if err != nil {
		t.Fatal(err)
	}
	return command.Request{Call: command.Call{Spec: spec, Args: list}}
}

// hostile holds scripts that never terminate or that exhaust memory.
var hostile = map[string]string{
	"loops":                            "while true do end",
	"loops and catches":                "while true do pcall(function() while true do end end) end",
	"loops over commands":              "while true do redis.call('incr', 'n') end",
	"doubles a string":                 "local s = 'x' for i = 1, 40 do s = s .. s end return #s",
	"repeats a string":                 "return #string.rep('x', 2^31 - 1)",
	"nests tables":                     "local t = {} while true do t = {t, t} end",
	"returns a nested table":           "local t = {} for i = 1, 60 do t = {t, t} end return t",
	"fills a table":                    "local t = {} for i = 1, 1e9 do t[i] = i end",
	"recurses forever":                 "local function f() return f() end return f()",
	"matches":                          "return string.find(string.rep('a', 400), '.-.-.-.-.-b')",
	"sorts with an invalid comparator": "local t = {} for i = 1, 1e5 do t[i] = i end while true do pcall(table.sort, t, function() return true end) end",
	"creates coroutines":               "while true do coroutine.wrap(function() coroutine.yield() end)() end",
	"stores large values":              "local s = string.rep('x', 1e6) for i = 1, 1e9 do redis.call('set', 'k' .. i, s) end",
}

// Runaway scripts are aborted at the same point on all nodes and have no effect (P6, P7).
func TestRunawayScriptsAreRolledBack(t *testing.T) {
	testkit.SkipIfRace(t)
	table := dataTable(t)
	r := newMasterWithTable(t, table)
	r.submit(newRequest(t, table, "set", "n", "1"))
	for name, text := range hostile {
		t.Run(name, func(t *testing.T) {
			b := r.submit(newRequest(t, table, "eval", "redis.call('set', 'left', 'behind') "+text, "0"))
			if got := resp.Error(b.Requests[0].Reply.Bytes()); got != resp.ErrWork && got != resp.ErrScriptMemory {
				t.Errorf("the script returned %.100s", got)
			}
			if r.value("left") != null || r.value("n") != "1" {
				t.Error("the aborted script modified a key")
			}
		})
	}
	r.replay(table)
}

// A script has the same effect on all nodes, and loaded scripts survive a snapshot restore (P6).
func TestScriptsAreDeterministic(t *testing.T) {
	table := dataTable(t)
	r := newMasterWithTable(t, table)
	const text = `local t = {} for i = 1, 20 do t[tostring(math.random(1e9))] = i end
		for k, v in pairs(t) do redis.call('rpush', KEYS[1], k, v, tostring({}), redis.call('randomkey') or '') end
		return redis.call('llen', KEYS[1])`
	b := r.submit(newRequest(t, table, "eval", text, "1", "list"), newRequest(t, table, "script", "load", "return 2"),
		newRequest(t, table, "function", "load", "#!lua name=l\nredis.register_function('f', function() return 3 end)"))
	wantOutcomes(t, b, ":80\r\n", "$40\r\n"+script.SHA1("return 2")+"\r\n", "$1\r\nl\r\n")
	r.replay(table)

	if err := r.restore(r.snapshot()); err != nil {
		t.Fatal(err)
	}
	b = r.submit(newRequest(t, table, "evalsha", script.SHA1(text), "1", "list"),
		newRequest(t, table, "evalsha", strings.ToUpper(script.SHA1("return 2")), "0"), newRequest(t, table, "fcall", "f", "0"))
	wantOutcomes(t, b, ":160\r\n", ":2\r\n", ":3\r\n")
}

// Snapshots remain readable even if a library and its functions have very long names (P1).
func TestLibrariesWithLongNamesAreInSnapshots(t *testing.T) {
	table := dataTable(t)
	r := newMasterWithTable(t, table)
	name := strings.Repeat("n", 100_000)
	code := "#!lua name=" + name + "\nredis.register_function(('f'):rep(100000), function() return 3 end)"
	wantOutcomes(t, r.submit(newRequest(t, table, "function", "load", code)), "$100000\r\n"+name+"\r\n")
	if err := r.restore(r.snapshot()); err != nil {
		t.Fatal(err)
	}
	wantOutcomes(t, r.submit(newRequest(t, table, "fcall", strings.Repeat("F", 100_000), "0")), ":3\r\n")
}

// While memory is low, scripts cannot add data on any node, unless they have already written or
// declare allow-oom.
func TestScriptsCannotAddDataWhenMemoryIsLow(t *testing.T) {
	table := dataTable(t)
	short := false
	r := newFSMWithTable(t, table)
	r.run(func(c *raftfsm.ProposerConfig) { c.Short = func() (memory, disk bool) { return short, false } })
	r.loop.Record()
	r.establish(1)
	const adds = "return redis.pcall('set', 'k', 'v')"
	short = true
	b := r.submit(newRequest(t, table, "eval", adds, "0"), newRequest(t, table, "eval", "redis.call('del', 'k') "+adds, "0"),
		newRequest(t, table, "eval", "#!lua\n"+adds, "0"), newRequest(t, table, "eval", "#!lua flags=allow-oom\n"+adds, "0"))
	wantOutcomes(t, b, "-"+string(resp.ErrOOM)+"\r\n", ok, "-"+string(resp.ErrScriptOOM)+"\r\n", ok)
	short = false
	wantOutcomes(t, r.submit(newRequest(t, table, "eval", adds, "0")), ok)
	r.replay(table)
}

// A command that adds data is rejected if memory became low after its connection admitted it. A
// transaction containing such a command is rejected as a whole (P7).
func TestCommandsCannotAddDataWhenMemoryIsLow(t *testing.T) {
	table := dataTable(t)
	r := newFSMWithTable(t, table)
	r.run(func(c *raftfsm.ProposerConfig) { c.Short = func() (memory, disk bool) { return true, false } })
	r.loop.Record()
	r.establish(1)
	asClient := func(line string) command.Request {
		request := call(t, table, line)
		request.User = "default"
		return request
	}
	r.submit(call(t, table, "set kept 1"), call(t, table, "set deleted 1"))
	b := r.submit(asClient("set k v"), asClient("del deleted"), transaction(nil, asClient("del kept"), asClient("set k v")))
	wantOutcomes(t, b, "-"+string(resp.ErrMemoryLimit)+"\r\n", ":1\r\n", "-"+string(resp.ExecAborted(resp.ErrMemoryLimit))+"\r\n")
	if r.value("k") != null || r.value("kept") != "1" {
		t.Error("a rejected command changed a key")
	}
	r.replay(table)
}

// Node-local accounting must not change the result of a script, even if the accounting code panics
// (P6).
func TestAccountingPanicDoesNotAffectScript(t *testing.T) {
	table := dataTable(t)
	r := newMasterWithTable(t, table)
	r.called = func() { panic("injected bug") }
	b := batch(newRequest(t, table, "eval", "redis.call('set', 'a', '1') return redis.call('incr', 'a')", "0"))
	b.Origin = 1
	r.prop.Submit(b)
	waitDone(t, b)
	wantOutcomes(t, b, ":2\r\n")
	if got := r.fsm.Stats().Panics; got != 2 {
		t.Errorf("counted %d panics, want 2", got)
	}
	r.replay(table)
}
