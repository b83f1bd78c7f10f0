package command_test

import (
	"testing"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/script"
	"github.com/holdfast/holdfast/store"
)

// release is a Lua script that deletes a lock if the caller holds it.
const release = `if redis.call("get",KEYS[1]) == ARGV[1] then
    return redis.call("del",KEYS[1])
else
    return 0
end`

// BenchmarkRelease compares two ways to release a lock: DEL, and the script that lock libraries
// use.
func BenchmarkRelease(b *testing.B) {
	for _, c := range []struct {
		name string
		args []string
	}{
		{"DEL", []string{"DEL", "lock:1"}},
		{"EVALSHA", []string{"EVALSHA", script.SHA1(release), "1", "lock:1", "0123456789abcdef"}},
	} {
		b.Run(c.name, func(b *testing.B) {
			m := newMemory(b, 2)
			m.run("c1", byteArgs([]string{"SCRIPT", "LOAD", release}))
			args := byteArgs(c.args)
			spec, err := m.table.Lookup(args)
			if err != nil {
				b.Fatal(err)
			}
			call := command.Call{Spec: spec, Args: args}
			key, value := []byte("lock:1"), store.StringValue([]byte("0123456789abcdef"))
			b.ReportAllocs()
			for b.Loop() {
				m.store.Update(m.now, 1, func(tx *store.Tx) {
					tx.Begin(0)
					tx.Set(key, value, m.now+30_000)
				})
				m.store.Update(m.now, 1, func(tx *store.Tx) {
					if reply := call.Write(tx, m); reply.Int64() != 1 {
						b.Fatalf("got %s, want 1", reply.Append(nil, 2))
					}
				})
			}
		})
	}
}
