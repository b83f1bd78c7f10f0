package script_test

import (
	"errors"
	"testing"

	"github.com/holdfast/holdfast/internal/redis/script"
	"github.com/holdfast/holdfast/internal/testkit"
)

// fuzzScript passes two strings to every function that parses a format, a pattern or data.
const fuzzScript = `
local a, b = ARGV[1], ARGV[2]
pcall(string.find, a, b) pcall(string.gsub, a, b, b) pcall(string.format, b, a, 1, a, 2.5) pcall(tonumber, a)
for _, decode in ipairs({cjson.decode, cmsgpack.unpack}) do
  local ok, value = pcall(decode, a)
  if ok then
    assert(pcall(cmsgpack.pack, value))
    pcall(cjson.encode, value)
  end
end
pcall(struct.pack, b, a, 1, a, 2.5) pcall(struct.unpack, b, a) pcall(struct.size, b)
return 'done'`

// No input makes a library panic or exceed the budget, and decoded values can be encoded again.
func FuzzLibraries(f *testing.F) {
	for _, texts := range [][2]string{
		{"hello world", "(%a+) %f[%w](.-)$"},
		{`{"a":[1,-2.5e3,null,true,"\u00e9\n"]}`, "%-5.1f|%q|%x"},
		{"\x92\x01\x81\xa1a\xcb\x00\x00\x00\x00\x00\x00\x00\x00", ">!4i3Bc0hsd"},
	} {
		f.Add(texts[0], texts[1])
	}
	engine := script.New(testkit.OracleVersion)
	s, err := engine.Compile(script.SHA1(fuzzScript), fuzzScript)
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, a, b string) {
		reply, err := engine.Run(&host{left: 2_000_000}, s, nil, [][]byte{[]byte(a), []byte(b)})
		if !errors.Is(err, script.ErrWork) && string(reply.Bytes()) != "done" {
			t.Errorf("%q and %q: %s, %v", a, b, reply.Bytes(), err)
		}
	})
}
