package script_test

import (
	"errors"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/redis/script"
	"github.com/holdfast/holdfast/internal/testkit"
)

const testMemoryLimit = 8 << 20

// probingHost measures the live heap whenever the script calls a command.
type probingHost struct {
	host
	peak int64
}

func (h *probingHost) MemoryLeft() int64 { return testMemoryLimit }

func (h *probingHost) Call([][]byte) resp.Value {
	h.peak = max(h.peak, liveHeap())
	return resp.OK
}

func liveHeap() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// memoryPrelude defines the Lua function big, which measures the heap and returns a new 1 MB
// string.
const memoryPrelude = `local t = {} local function big() redis.call('probe') return ('x'):rep(1e6) end `

func runWithMemoryLimit(t *testing.T, e *script.Engine, code string) (h *probingHost, grown int64, err error) {
	t.Helper()
	code = memoryPrelude + code
	s, err := e.Compile(script.SHA1(code), code)
	if err != nil {
		t.Fatal(err)
	}
	h = &probingHost{host: host{left: 1 << 40}}
	before := liveHeap()
	_, err = e.Run(h, s, nil, nil)
	return h, h.peak - before, err
}

// P7: no matter how a script holds on to memory, it is aborted near the limit. The abort happens at
// the same point in every run.
func TestScriptsCannotExceedTheMemoryLimit(t *testing.T) {
	testkit.SkipIfRace(t)
	const each = `for i = 1, 100 do `
	const small = `for i = 1, 1e7 do if i % 2e4 == 0 then redis.call('probe') end `
	engine := script.New(testkit.OracleVersion)
	for name, code := range map[string]string{
		"array":              each + `t[i] = big() end`,
		"keys":               each + `t[big() .. i] = 1 end`,
		"metatables":         each + `t = setmetatable({big()}, t) end`,
		"closures":           each + `local s = big() t[i] = function() return s end end`,
		"errors":             each + `t[i] = select(2, pcall(error, big())) end`,
		"error replies":      each + `t[i] = redis.error_reply(big()) end`,
		"gmatch":             each + `t[i] = big():gmatch('x') end`,
		"wrapped coroutines": each + `t[i] = coroutine.wrap(function(s) coroutine.yield() end) t[i](big()) end`,
		"open variables": each + `t[i] = coroutine.wrap(function()
			local s, x = big() coroutine.yield(function() return x end) end)() end`,
		"compiled code":   each + `t[i] = loadstring('return "' .. big():sub(1, 1e5) .. '"') end`,
		"names of chunks": each + `t[i] = loadstring('', big()) end`,
		"recursion":       `local function f(n) local s = big() return n < 100 and f(n + 1) .. s end f(1)`,
		"nested gsub": `local n = 0 local function f(c) if c == 'a' then return big() end
			n = n + 1 return n < 50 and (('ab'):gsub('.', f)) or '' end f('b')`,
		"nested foreach": `local function f(n) local u = {[big()] = 1} table.foreach(u, function(k)
			u[k], k = nil u.a, u.b, u.c = 1, 1, 1 if n < 50 then f(n + 1) end return 1 end) end f(1)`,
		"numbers":       small + `t[i] = i end`,
		"short strings": small + `t[i] = tostring(i) end`,
		"linked list":   small + `t = {t} end`,
		"functions":     small + `t[i] = function() return i end end`,
		"reply":         `local s = {ok = big() .. '\n'} for i = 1, 20000 do t[i] = s end return t`,
		"nested reply":  each + `t = {t, t} end return t`,
		"arguments":     `local s = big() for i = 1, 100 do t[i] = s end redis.call(unpack(t))`,
	} {
		t.Run(name, func(t *testing.T) {
			first, grown, err := runWithMemoryLimit(t, engine, code)
			if !errors.Is(err, script.ErrMemory) {
				t.Errorf("got error %v, want ErrMemory", err)
			}
			if grown > testMemoryLimit*5/4 {
				t.Errorf("the script held %d bytes", grown)
			}
			second, _, _ := runWithMemoryLimit(t, script.New(testkit.OracleVersion), code)
			if first.left != second.left {
				t.Errorf("a reused interpreter has %d work left, but a new one has %d", first.left, second.left)
			}
		})
	}
}

// Neither garbage nor repeated references to one value count toward the limit, and memory that is
// not counted is actually freed.
func TestGarbageDoesNotCountTowardTheMemoryLimit(t *testing.T) {
	testkit.SkipIfRace(t)
	const loop = `for i = 1, 5e5 do `
	overwrite := "local x" + strings.Repeat(", x", 60) + " = 1" // overwrites stale stack slots
	engine := script.New(testkit.OracleVersion)
	for name, code := range map[string]string{
		"strings":      `for i = 1, 30 do t[i % 3] = big() end`,
		"substrings":   `for i = 1, 30 do t[i] = big():sub(1, 1) end`,
		"shrunk array": `for i = 1, 20 do local u = {1} for j = 2, 4e4 do u[j] = j end for j = 2, 4e4 do u[j] = nil end u.x = 1 t[i] = u end big()`,
		"references":   `local s = big() ` + loop + `t[i % 1000] = s .. '' == s and s if i > 50 then break end end`,
		"popped frames": `local function closure() local s = big() return function() return #s end end
			local function down(d) if d > 0 then down(d - 1) else local f = closure() f() f = nil ` + overwrite + ` end end
			for d = 90, 1, -3 do down(d) end`,
		"outgrown stacks": `local function deep(d) if d > 0 then deep(d - 1) end end
			for i = 1, 30 do
				t[i] = coroutine.wrap(function() local s = big() coroutine.yield(1) deep(200) s = nil ` + overwrite + ` end)
				t[i]() t[i]()
			end`,
		"earlier results": `local function wipe() ` + overwrite + ` end
			for k = 35, 6, -1 do t[k] = big() unpack(t, 1, k) t[k] = nil wipe() end`,
		"tables":       loop + `t = {i} end`,
		"rehashing":    loop + `t[-i] = 1 t[-i] = nil end`,
		"within pcall": `assert(pcall(function() ` + loop + `t = {tostring(i)} end end))`,
		"buffers":      loop + `t = cjson.encode({i}) end`,
	} {
		t.Run(name, func(t *testing.T) {
			if _, grown, err := runWithMemoryLimit(t, engine, code); err != nil || grown > testMemoryLimit*5/4 {
				t.Errorf("the script held %d bytes and returned error %v", grown, err)
			}
		})
	}
}

// P7: the memory used by compiled scripts is bounded, even though dense code compiles to many times
// the size of its source.
func TestCompiledScriptsAreBounded(t *testing.T) {
	testkit.SkipIfRace(t)
	engine, before := script.New(testkit.OracleVersion), liveHeap()
	for i := range 24 {
		code := "return " + strings.Repeat("a+", 125_000) + strconv.Itoa(i)
		if _, err := engine.Compile(script.SHA1(code), code); err != nil {
			t.Fatal(err)
		}
	}
	if grown := liveHeap() - before; grown > 40<<20 {
		t.Errorf("the compiled scripts use %d MiB", grown>>20)
	}
	runtime.KeepAlive(engine)
}
