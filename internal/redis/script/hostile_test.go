package script_test

import (
	"errors"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/holdfast/holdfast/internal/redis/script"
	"github.com/holdfast/holdfast/internal/testkit"
)

// hostile holds scripts that call library functions endlessly or with very expensive arguments.
var hostile = map[string]string{
	"pattern":                 `return ('a'):rep(400):find('.-.-.-.-.-b')`,
	"greedy pattern":          `return ('a'):rep(4000):find('.*.*.*.*b')`,
	"optional items":          `return ('a'):rep(100):find(('a?'):rep(100) .. ('a'):rep(100))`,
	"long pattern":            `local s, p = ('a'):rep(1e4), ('a?'):rep(1e4) while true do pcall(string.find, s, p) end`,
	"long set":                `local s, p = ('a'):rep(1e5), '[' .. ('x'):rep(1e5) .. ']' while true do s:find(p) end`,
	"negated set":             `local s, p = ('a'):rep(1e5), '^[^' .. ('x'):rep(1e5) .. ']*$' while true do s:find(p) end`,
	"balanced":                `local s = ('('):rep(1e6) while true do s:find('%b()') end`,
	"frontier":                `local s, p = ('a'):rep(1e5), '%f[' .. ('x'):rep(1e4) .. ']' while true do s:find(p) end`,
	"repeated capture":        `local s = ('a'):rep(1e5) while true do s:find('(.*)%1b') end`,
	"plain search":            `local s = ('a'):rep(1e6) while true do s:find(('a'):rep(1000) .. 'b', 1, true) end`,
	"captures":                `local s = ('a'):rep(1e5) while true do s:match('((((.*))))') end`,
	"gmatch":                  `while true do for w in ('a b c d e'):gmatch('%a') do end end`,
	"gsub":                    `local s = ('a'):rep(1000) while true do s:gsub('a', 'b') end`,
	"gsub empty matches":      `local s = ('a'):rep(1000) while true do s:gsub('', '') end`,
	"gsub with a function":    `local s = ('a'):rep(1000) while true do s:gsub('a', function() end) end`,
	"gsub with a table":       `local s = ('a'):rep(1000) while true do s:gsub('a', {a = 'b'}) end`,
	"gsub that grows":         `local s = 'a' while true do s = s:gsub('a', 'aa') end`,
	"rep":                     `local s = 'a' while true do s = s:rep(2) end`,
	"rep of empty string":     `while true do (''):rep(2^31 - 1) end`,
	"reverse":                 `local s = ('a'):rep(1e5) while true do s:reverse() end`,
	"upper":                   `local s = ('a'):rep(1e5) while true do s:upper() end`,
	"sub":                     `local s, t = ('a'):rep(1e6), {} for i = 1, 1e6 do t[s:sub(i)] = 1 end`,
	"short sub":               `local s = ('a'):rep(1e6) while true do s:sub(5, 5) end`,
	"byte":                    `local s = ('a'):rep(7000) while true do s:byte(1, -1) end`,
	"char":                    `local t = {('a'):rep(7000):byte(1, -1)} while true do string.char(unpack(t)) end`,
	"len":                     `local s = '' while true do s:len() end`,
	"format of digits":        `while true do ('%99.99f'):format(1e308) end`,
	"format of fractions":     `while true do ('%99.99f'):format(1e-308 / 3) end`,
	"format of exponents":     `while true do ('%.99e'):format(1e-308 / 3) end`,
	"format of short floats":  `while true do ('%g'):format(0.1) end`,
	"format of integers":      `while true do ('%99.99d'):format(7) end`,
	"format of strings":       `while true do ('%99s%-99s'):format('a', 'b') end`,
	"format of quotes":        `local s = ('"'):rep(1e5) while true do ('%q'):format(s) end`,
	"concat":                  `local t = {} for i = 1, 1000 do t[i] = i end while true do table.concat(t) end`,
	"insert in front":         `local t = {} for i = 1, 1e6 do table.insert(t, 1, i) end`,
	"insert far away":         `table.insert({}, -2^31, 1)`,
	"insert beyond":           `table.insert({}, 2^31 - 1, 1) while true do end`,
	"remove in front":         `local t = {} for i = 1, 1e4 do t[i] = i end while true do table.insert(t, (table.remove(t, 1))) end`,
	"sort":                    `local t = {} for i = 1, 1e4 do t[i] = i * 7919 % 10007 end while true do table.sort(t) t[1], t[5000] = t[5000], t[1] end`,
	"sort with invalid order": `local t = {} for i = 1, 1e5 do t[i] = i end while true do pcall(table.sort, t, function() return true end) end`,
	"sort of equal elements":  `local t = {} for i = 1, 1e4 do t[i] = 1 end while true do table.sort(t, function() return false end) end`,
	"sort of strings":         `local t, s = {}, ('a'):rep(1e4) for i = 1, 100 do t[i] = s .. i end while true do table.sort(t) end`,
	"maxn":                    `local t = {} for i = 1, 1e4 do t[i] = i end while true do table.maxn(t) end`,
	"maxn of a hole":          `local t = {} for i = 1, 1e5 do t[i] = i end for i = 1, 1e5 do t[i] = nil end while true do table.maxn(t) end`,
	"getn":                    `local t = {} for i = 1, 1e4 do t[i] = i end while true do table.getn(t) end`,
	"foreach":                 `local t = {} for i = 1, 1e4 do t[i] = i end while true do table.foreach(t, function() end) end`,
	"foreachi":                `local t = {} for i = 1, 1e4 do t[i] = i end while true do table.foreachi(t, function() end) end`,
	"exp":                     `while true do math.exp(1.5) end`,
	"pow":                     `local x = 1.7 while true do local y = x ^ 2.5 end`,
	"sin":                     `while true do math.sin(1e300) end`,
	"atan2":                   `while true do math.atan2(1, 3) end`,
	"fmod":                    `while true do math.fmod(1e308, 1e-308) end`,
	"floor":                   `while true do math.floor(1.5) end`,
	"random":                  `while true do math.random(10) end`,
	"long numerals":           `local s = ('1'):rep(1e5) while true do tonumber(s) end`,
	"failed coercion":         `local s = ('1'):rep(1e5) .. 'x' while true do local x = pcall(function() return s + 1 end) end`,
	"binary numerals":         `local s = ('1'):rep(1e5) while true do tonumber(s, 2) end`,
	"numbers too large":       `while true do tonumber('1e309') end`,
	"numbers too small":       `while true do tonumber('1e-325') end`,
	"small fractions":         `while true do tonumber('4.9406564584124654417656879286822e-324') end`,
	"tostring of numbers":     `local x = 0.1 while true do tostring(x) end`,
	"concat of numbers":       `local x = 1 / 3 while true do local s = x .. x end`,

	"inheritance":          `local t = {} for i = 1, 90 do t = setmetatable({}, {__index = t}) end while true do local x = t.x end`,
	"newindex chain":       `local t = {} for i = 1, 90 do t = setmetatable({}, {__newindex = t}) end while true do t.x = nil end`,
	"rehash of full table": `local t = {} for i = 1, 2e4 do t[i] = i end t[0.5] = 1 while true do t[1.5] = 1 t[1.5] = nil t[2.5] = 1 t[2.5] = nil end`,
	"unused set":           `local s, p = ('a'):rep(1e5), '[' .. ('x'):rep(1e5) .. ']-' while true do s:gsub(p, '') end`,
	"nearly plain search":  `local p = ('a'):rep(1e6) .. '.' while true do (''):find(p) end`,
	"unused pattern":       `local p = 'b' .. ('a'):rep(3e6) while true do ('a'):match(p) end`,
	"format of flags":      `local f = '%' .. ('-'):rep(1e6) while true do pcall(string.format, f, 1) end`,
	"long chunk names":     `local s = ('x'):rep(1e6) while true do loadstring('', s) end`,
	"names in errors":      `local f = loadstring('local t = {} t.' .. ('x'):rep(5e4) .. '()') while true do pcall(f) end`,
	"coroutine errors":     `local s = ('x'):rep(1e6) while true do pcall(coroutine.wrap(function() error(s, 0) end)) end`,
	"setresp":              `local s = (' '):rep(1e6) while true do pcall(redis.setresp, s) end`,

	"bit":              `while true do bit.band(1, 2, 3) end`,
	"struct":           `while true do struct.pack('>I8dfbs', 1, 2, 3, 4, 'x') end`,
	"struct of zeros":  `local f = ('x'):rep(1e5) while true do struct.pack(f) end`,
	"unpack":           `local s = ('a'):rep(7000) local f = ('b'):rep(7000) while true do struct.unpack(f, s) end`,
	"unpack string":    `local s = ('a'):rep(1e5) .. '\0' while true do struct.unpack('s', s) end`,
	"size":             `local f = ('x'):rep(1e5) while true do struct.size(f) end`,
	"msgpack":          `local t = {} for i = 1, 1000 do t[i] = {i, x = 'y'} end while true do cmsgpack.pack(t) end`,
	"msgpack decode":   `local t = {} for i = 1, 1000 do t[i] = {i, x = 'y'} end t = cmsgpack.pack(t) while true do cmsgpack.unpack(t) end`,
	"msgpack of lists": `local s = ('\144'):rep(7000) while true do cmsgpack.unpack(s) end`,
	"nested msgpack":   `local s = ('\145'):rep(1e6) while true do pcall(cmsgpack.unpack, s) end`,
	"large msgpack":    `while true do pcall(cmsgpack.unpack, '\221\255\255\255\255') end`,
	"json":             `local t = {} for i = 1, 1000 do t[i] = {i + 0.1, x = 'y/'} end while true do cjson.encode(t) end`,
	"json decode":      `local t = {} for i = 1, 1000 do t[i] = {i + 0.1, x = 'y/'} end t = cjson.encode(t) while true do cjson.decode(t) end`,
	"nested json":      `local s = ('['):rep(1e6) while true do pcall(cjson.decode, s) end`,
	"deep json":        `cjson.decode_max_depth(1e9) local s = ('['):rep(1e6) while true do pcall(cjson.decode, s) end`,
	"cyclic json":      `local t = {} t[1] = t cjson.encode_max_depth(1e9) while true do pcall(cjson.encode, t) end`,
	"json with holes":  `cjson.encode_sparse_array(false, 0) cjson.encode({[2^31 - 1] = 1})`,
	"json of spaces":   `local s = (' '):rep(1e6) while true do pcall(cjson.decode, s) end`,
	"json of escapes":  `local s = '"' .. ('\\n'):rep(1e5) .. '"' while true do cjson.decode(s) end`,
	"json of quotes":   `local s = ('"'):rep(1e5) while true do cjson.encode(s) end`,
	"json of numbers":  `local s = '[' .. ('1e-300,'):rep(1e4) .. '1]' while true do cjson.decode(s) end`,
}

// Library calls are aborted when the script's budget is exhausted. Their CPU time and memory use
// stay within a small multiple of the budget.
func TestLibrariesStayWithinBudget(t *testing.T) {
	const work = 5_000_000     // about 5 ms
	const maxNanosPerUnit = 40 // allows for a busy machine; 0.5 to 3 is typical
	engine := script.New(testkit.OracleVersion)
	for name, code := range hostile {
		t.Run(name, func(t *testing.T) {
			s, err := engine.Compile(script.SHA1(code), code)
			if err != nil {
				t.Fatal(err)
			}
			var spent [2]int64
			for i := range spent {
				h := &host{left: work}
				var before, after runtime.MemStats
				runtime.ReadMemStats(&before)
				start := cpuTime()
				reply, err := engine.Run(h, s, nil, nil)
				took := cpuTime() - start
				runtime.ReadMemStats(&after)
				if !errors.Is(err, script.ErrWork) && !errors.Is(err, script.ErrMemory) {
					t.Fatalf("got %s, %v; want ErrWork or ErrMemory", reply.Bytes(), err)
				}
				spent[i] = h.left
				if took > maxNanosPerUnit*work && !testkit.RaceEnabled {
					t.Errorf("took %d ms for %d units", took/1_000_000, work)
				}
				if allocated := after.TotalAlloc - before.TotalAlloc; allocated > 4*work {
					t.Errorf("allocated %d bytes for %d units", allocated, work)
				}
			}
			if spent[0] != spent[1] {
				t.Errorf("remaining work differs between runs: %d and %d", spent[0], spent[1])
			}
		})
	}
}

// cpuTime returns the CPU time used by this process, in nanoseconds.
func cpuTime() int64 {
	var usage unix.Rusage
	_ = unix.Getrusage(unix.RUSAGE_SELF, &usage)
	return usage.Utime.Nano() + usage.Stime.Nano()
}
