package script_test

import (
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/redis/script"
	"github.com/holdfast/holdfast/internal/testkit"
)

// findMutableTables is a script that lists all reachable, writable tables except KEYS and ARGV.
const findMutableTables = `
local seen, found = {[rawget(_G, 'KEYS') or 1] = true, [rawget(_G, 'ARGV') or 1] = true}, {}
local function look(v, name)
  if seen[v] then return end
  seen[v] = true
  local meta = getmetatable(v)
  if meta then look(meta, 'metatable of ' .. name) end
  if type(v) ~= 'table' then return end
  if pcall(rawset, v, 'changed', 1) then found[#found + 1] = name end
  for key, field in pairs(v) do look(field, name .. '.' .. tostring(key)) end
end
look('', 'strings')
look(_G, '_G')
return table.concat(found, ', ')`

// No mutable state may outlive a script or function, because the next script may belong to another
// user, and other nodes may run that script in a different interpreter.
func TestNoMutableStateOutlivesScript(t *testing.T) {
	engine := script.New(testkit.OracleVersion)
	if found := evaluate(t, engine, "return {(function() "+findMutableTables+" end)()}"); len(found) != 1 || found[0] != "" {
		t.Errorf("scripts can modify %q", found)
	}
	l, err := engine.Library("#!lua name=l\nredis.register_function('f', function() " + findMutableTables + " end)")
	if err != nil {
		t.Fatal(err)
	}
	reply, err := engine.Call(&host{left: 1 << 30}, l, l.Find("f"), nil, nil)
	if err != nil || len(reply.Bytes()) > 0 {
		t.Errorf("functions can modify %q, %v", reply.Bytes(), err)
	}
}

func TestLibrariesRegisterViaRedisOrServer(t *testing.T) {
	engine := script.New(testkit.OracleVersion)
	for _, name := range []string{"redis", "server"} {
		l, err := engine.Library("#!lua name=l\n" + name + ".register_function('f', function() return 1 end)")
		if err != nil || len(l.Functions) != 1 {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// The cache is large enough for all the scripts that a cluster can store.
func TestStoredScriptsStayCompiled(t *testing.T) {
	engine := script.New(testkit.OracleVersion)
	const size, capacity = 1 << 19, 8 << 20
	var first []*script.Script
	for round := range 2 {
		for i := range capacity / size {
			text := "--" + strings.Repeat(string(rune('a'+i)), size-10)
			s, err := engine.Compile(script.SHA1(text), text)
			if err != nil {
				t.Fatal(err)
			}
			if round == 0 {
				first = append(first, s)
			} else if s != first[i] {
				t.Errorf("script %d was recompiled", i)
			}
		}
	}
}
