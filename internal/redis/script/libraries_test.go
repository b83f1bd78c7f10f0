package script_test

import (
	"flag"
	"math"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/redis/script"
	"github.com/holdfast/holdfast/internal/testkit"
)

var scripts = flag.Int("scripts", 200, "number of scripts to generate, with 100 calls each")

// prelude is prepended to every script. It defines helpers and resets the settings that Redis
// preserves between scripts.
const prelude = `
local function text(v, depth)
  local kind = type(v)
  if kind == 'number' then return string.format('%.17g', v) end
  if kind == 'string' then return '"' .. v .. '"' end
  if kind ~= 'table' then return kind == 'boolean' and tostring(v) or kind end
  if depth > 4 then return '{..}' end
  local fields, byAddress = {}, false
  for k, e in pairs(v) do
    fields[#fields + 1] = text(k, depth + 1) .. '=' .. text(e, depth + 1) .. ' '
    byAddress = byAddress or type(k) == 'table'
  end
  if byAddress then table.sort(fields) end -- in Redis, the order depends on the keys' addresses
  return '{' .. table.concat(fields) .. '}'
end
local function texts(...)
  local s = ''
  for i = 1, select('#', ...) do s = s .. text((select(i, ...)), 1) .. ' ' end
  return s
end
local function all(s, p)
  local found = {}
  for a, b in string.gmatch(s, p) do found[#found + 1] = texts(a, b) end
  return table.concat(found, ';')
end
local function after(name, t, ...)
  return t, table[name](t, ...)
end
cjson.encode_sparse_array(false, 2, 10) cjson.encode_max_depth(1000) cjson.decode_max_depth(1000)
cjson.encode_number_precision(14) cjson.encode_keep_buffer(true)
cjson.encode_invalid_numbers(false) cjson.decode_invalid_numbers(true)
math.randomseed(7)
local function names(t)
  local s = ''
  for k in pairs(t) do s = s .. ' ' .. k end
  return s
end
local out = {}
`

// Every library function returns the same results as in Redis, including for invalid arguments.
func TestLibrariesMatchRedis(t *testing.T) {
	if testkit.Full() {
		*scripts *= 100
	}
	s := generator{testkit.Rand(t)}
	c := testkit.MustDial(t, testkit.StartRedis(t).Addr())
	engine := script.New(testkit.OracleVersion)
	wrong, rounded, numbers := 0, 0, 0
	for range *scripts {
		calls := make([]string, 100)
		code := prelude
		for i := range calls {
			calls[i] = s.call()
			code += "out[#out+1] = texts(pcall(function() return " + calls[i] + " end))\n"
		}
		code += "return out"
		reply, err := c.Do("EVAL", code, "0")
		if err != nil || reply.Err() != nil || len(reply.Elems) != len(calls) {
			t.Fatalf("redis-server: %v, %v\n%s", err, reply, code)
		}
		results := evaluate(t, engine, code)
		for i, call := range calls {
			want, got := normalize(string(reply.Elems[i].Text)), normalize(results[i])
			if strings.HasPrefix(call, "math.") {
				numbers++
			}
			if got == want {
				continue
			}
			if strings.HasPrefix(call, "math.") && almostEqual(got, want) {
				rounded++
				continue
			}
			if wrong++; wrong < 40 {
				t.Errorf("%s\n got  %q\n want %q", call, got, want)
			}
		}
	}
	t.Logf("%d of %d math results differ in the last digit", rounded, numbers)
	if wrong > 0 {
		t.Fatalf("%d of %d calls differ", wrong, *scripts*100)
	}
	if rounded > numbers/50 {
		t.Error("more than 2% of the math results differ in the last digit")
	}
}

var (
	signOfNaN = regexp.MustCompile(`[-+ ]*(nan|NAN) *`)
	address   = regexp.MustCompile(`0x[0-9a-f]{12}`)
)

// normalize masks the expected differences: memory addresses and the sign of NaN, which depends on
// the CPU in Redis.
func normalize(text string) string {
	return address.ReplaceAllString(signOfNaN.ReplaceAllString(text, "$1"), "0x")
}

// almostEqual reports whether a and b are numbers within a few ULPs of each other.
func almostEqual(a, b string) bool {
	x, err1 := strconv.ParseFloat(strings.TrimSpace(strings.TrimPrefix(a, "true")), 64)
	y, err2 := strconv.ParseFloat(strings.TrimSpace(strings.TrimPrefix(b, "true")), 64)
	return err1 == nil && err2 == nil && math.Abs(x-y) <= math.Abs(x)*0x1p-50
}

// host is a script.Host that returns the same reply for every command.
type host struct {
	left  int64
	reply resp.Value
}

func (h *host) Call([][]byte) resp.Value                 { return h.reply }
func (h *host) Permits([][]byte) (permitted, known bool) { return true, true }
func (h *host) Spend(work int64)                         { h.left -= work }
func (h *host) Random64() uint64                         { return 0 }
func (h *host) MemoryLeft() int64                        { return 1 << 30 }
func (h *host) Left() int64                              { return h.left }

// evaluate runs a script that returns a list of strings.
func evaluate(t *testing.T, e *script.Engine, code string) (list []string) {
	t.Helper()
	s, err := e.Compile(script.SHA1(code), code)
	if err != nil {
		t.Fatalf("%v\n%s", err, code)
	}
	reply, err := e.Run(&host{left: 1 << 40}, s, nil, nil)
	if err != nil {
		t.Fatalf("%v\n%s", err, code)
	}
	for _, v := range reply.Elems() {
		list = append(list, string(v.Bytes()))
	}
	return list
}
