package script_test

import (
	"testing"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/redis/script"
	"github.com/holdfast/holdfast/internal/testkit"
)

// BenchmarkLibraries measures scripts that each call one library function 1,000 times.
func BenchmarkLibraries(b *testing.B) {
	engine := script.New(testkit.OracleVersion)
	for _, call := range []string{
		`('key:123'):find(':', 1, true)`, `('key:123'):match('^(%a+):(%d+)$')`, `('a,b,c'):gsub(',', ';')`,
		`('%s:%d'):format('key', 7)`, `('%.2f'):format(0.5)`, `('abcdef'):sub(2, 4)`, `tonumber('1795226647.4741')`,
		`math.floor(1.5)`, `math.max(1, 2)`, `math.exp(1.5)`, `table.insert({}, 1)`, `table.concat({'a', 'b', 'c'}, ',')`,
		`cjson.encode({id = 5, name = 'x'})`, `cjson.decode('{"id":5,"name":"x"}')`, `cmsgpack.unpack(cmsgpack.pack({5, 'x'}))`,
		`struct.pack('>I4', 5)`, `bit.band(5, 3)`,
	} {
		b.Run(call, func(b *testing.B) {
			code := "for i = 1, 1000 do local x = " + call + " end"
			s, err := engine.Compile(script.SHA1(code), code)
			if err != nil {
				b.Fatal(err)
			}
			b.ReportAllocs()
			for b.Loop() {
				if _, err := engine.Run(&host{left: 1 << 40}, s, nil, nil); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// BenchmarkRelease measures a complete run of a lock release script, excluding its commands.
func BenchmarkRelease(b *testing.B) {
	const code = `if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) else return 0 end`
	engine := script.New(testkit.OracleVersion)
	s, err := engine.Compile(script.SHA1(code), code)
	if err != nil {
		b.Fatal(err)
	}
	keys, args := [][]byte{[]byte("lock:1234567")}, [][]byte{[]byte("0123456789abcdef")}
	h := &host{reply: resp.Bulk(args[0])}
	b.ReportAllocs()
	for b.Loop() {
		h.left = 1 << 30
		if _, err := engine.Run(h, s, keys, args); err != nil {
			b.Fatal(err)
		}
	}
}
