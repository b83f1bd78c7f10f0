package lua_test

import (
	"flag"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/redis/lua"
	"github.com/holdfast/holdfast/internal/testkit"
)

var rewrite = flag.Bool("rewrite", false, "regenerate the expected results in testdata with redis-server")

// runner is a script that runs the program in ARGV[1] and formats its results as a string.
const runner = `
local function text(v)
  local kind = type(v)
  if kind == 'string' then return '"' .. v .. '"' end
  if kind == 'table' or kind == 'function' or kind == 'thread' or kind == 'userdata' then return kind end
  return tostring(v)
end
local function texts(ok, ...)
  local s = ok and 'ok' or 'error'
  for i = 1, select('#', ...) do s = s .. ' ' .. text((select(i, ...))) end
  return s
end
local f, message = loadstring(ARGV[1], '@user_script')
if not f then return 'refused ' .. message end
return texts(pcall(f))`

// programFiles contain test programs for the language and the libraries, each followed by the
// result recorded from redis-server.
var programFiles = []string{"testdata/programs.txt", "testdata/libraries.txt"}

// budget is a work limit high enough for every test program that terminates.
const budget = 50_000_000

// interpreter runs programs sequentially in one State.
type interpreter struct {
	state   *lua.State
	globals *lua.Table
	chunk   *lua.Chunk
}

func newInterpreter(tb testing.TB, source string) *interpreter {
	tb.Helper()
	chunk, err := lua.Compile("@user_script", source)
	if err != nil {
		tb.Fatal(err)
	}
	s := lua.NewState()
	return &interpreter{state: s, globals: newGlobals(s), chunk: chunk}
}

// run runs the chunk with program as ARGV[1].
func (i *interpreter) run(program string, work int64) (string, error) {
	i.state.Begin(work, memoryLimit)
	defer i.state.End()
	args := i.state.NewTable(1, 0)
	args.SetIndex(1, lua.String(program))
	i.globals.Replace("ARGV", lua.TableValue(args))
	results, err := i.state.Run(i.chunk, i.globals)
	if err != nil || len(results) == 0 {
		return "", err
	}
	text, _ := results[0].ToString()
	return text, nil
}

// The programs in testdata produce the results and errors recorded from redis-server. To record
// them again, run this test with -rewrite.
func TestProgramsMatchRedis(t *testing.T) {
	var redis *testkit.Client
	if *rewrite {
		redis = testkit.MustDial(t, testkit.StartRedis(t).Addr())
	}
	for _, file := range programFiles {
		checkFile(t, file, redis)
	}
}

// checkFile checks the programs in file. If redis is not nil, it records new expected results.
func checkFile(t *testing.T, file string, redis *testkit.Client) {
	t.Helper()
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	interp := newInterpreter(t, runner)
	var out strings.Builder
	for block := range strings.SplitSeq(strings.TrimSpace(string(data)), "\n\n") {
		program, result, ok := strings.Cut(block, "\n----")
		if !ok {
			t.Fatalf("%s: no expected result for %s", file, program)
		}
		if redis != nil {
			result = strconv.Quote(string(redis.MustDo(t, "EVAL", runner, "0", program).Text))
			out.WriteString(program + "\n----\n" + result + "\n\n")
		}
		want, err := strconv.Unquote(strings.TrimSpace(result))
		if err != nil {
			t.Fatalf("%s: malformed result %s for %s: %v", file, result, program, err)
		}
		if got, err := interp.run(program, budget); normalize(got) != normalize(want) {
			t.Errorf("%s\n got %s %v\nwant %s", program, got, err, want)
		}
	}
	if redis != nil {
		if err := os.WriteFile(file, []byte(strings.TrimSpace(out.String())+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// normalize masks the expected differences from Redis: memory addresses and the sign of NaN.
func normalize(result string) string {
	return regexp.MustCompile(`-nan|0x[0-9a-f]{12,}`).ReplaceAllString(result, "nan")
}

// testdataPrograms returns the programs in testdata without their results.
func testdataPrograms(tb testing.TB) []string {
	tb.Helper()
	var programs []string
	for _, file := range programFiles {
		data, err := os.ReadFile(file)
		if err != nil {
			tb.Fatal(err)
		}
		for block := range strings.SplitSeq(strings.TrimSpace(string(data)), "\n\n") {
			program, _, _ := strings.Cut(block, "\n----")
			programs = append(programs, program)
		}
	}
	return programs
}

// newGlobals returns a global table with the same protections as in Redis.
func newGlobals(s *lua.State) *lua.Table {
	globals := s.BaseLibrary()
	text := s.StringLibrary()
	globals.SetField("string", lua.TableValue(text))
	globals.SetField("table", lua.TableValue(s.TableLibrary()))
	globals.SetField("math", lua.TableValue(s.MathLibrary()))
	stringMeta := s.NewTable(0, 1)
	stringMeta.SetField("__index", lua.TableValue(text))
	s.SetStringMeta(stringMeta)
	globals.SetField("KEYS", lua.Bool(false))
	globals.SetField("ARGV", lua.Bool(false))
	meta := s.NewTable(0, 1)
	meta.SetField("__index", s.Func(func(s *lua.State, args []lua.Value) ([]lua.Value, error) {
		return nil, s.Errorf("Script attempted to access nonexistent global variable '%s'", args[1].Str())
	}))
	globals.SetMeta(meta)
	globals.Freeze()
	return globals
}

const memoryLimit = 64 << 20
