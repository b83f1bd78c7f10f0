package command_test

import (
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/holdfast/holdfast/resp"
)

// slowest are scripts whose work takes the longest in relation to its price.
var slowest = map[string]string{
	"distances":        `redis.call('geoadd', 'g', 1, 2, 'a', 3, 4, 'b') while true do redis.call('geodist', 'g', 'a', 'b') end`,
	"scores":           `for i = 1, 100 do redis.call('zadd', 'z', i + 0.123456789, i) end while true do redis.call('zrange', 'z', 0, -1, 'withscores') end`,
	"fields":           `for i = 1, 100 do redis.call('hset', 'h', i, i) end while true do redis.call('hvals', 'h') end`,
	"wrong commands":   `while true do redis.pcall('get') end`,
	"unknown commands": `while true do redis.pcall('nosuch') end`,
	"wrong values":     `while true do redis.pcall('getbit', 'b', 'x') end`,
	"short hashes":     `while true do redis.sha1hex('') end`,
	"keys that are equal": `local t, s = {[('x'):rep(78)] = 1}, ('x'):rep(77) local k = s .. 'x'
		while true do local y = t[k] y = t[k] y = t[k] y = t[k] y = t[k] y = t[k] y = t[k] y = t[k] end`,
	"fields of a table":    `local t = {a = 1} while true do t.a = 1 t.a = 2 t.a = 3 t.a = 4 t.a = 5 t.a = 6 end`,
	"empty matches":        `local s = ('a'):rep(1000) while true do s:gsub('', '') end`,
	"nothing":              `while true do end`,
	"errors":               `while true do pcall(error, 'x') end`,
	"keys far from others": `local t, x = {}, 1 for i = 0, 60000 do t[i + 0.5] = i end while true do x = (x * 1665 + 1) % 60000 local y = t[x + 0.5] end`,
}

// threadTime is what the present thread has used so far.
func threadTime(tb testing.TB) time.Duration {
	tb.Helper()
	var u unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_THREAD, &u); err != nil {
		tb.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// P7: a script without end holds up the others for less than 200 ms, whatever it does.
func TestNoScriptRunsForLong(t *testing.T) {
	const tries = 5 // other programs slow the processor down, but not always
	most := 200 * time.Millisecond
	if testing.Short() {
		most = time.Second // on a busy machine
	}
	m := newMemory(t, 2)
	for name, text := range slowest {
		t.Run(name, func(t *testing.T) {
			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			took := time.Hour
			for i := 0; i < tries && took > most; i++ {
				began := threadTime(t)
				reply := m.run("c", byteArgs([]string{"EVAL", text, "0"}))
				took = min(took, threadTime(t)-began)
				if string(reply.Bytes()) != string(resp.ErrScriptWork) {
					t.Fatalf("it answers %s", reply.Append(nil, 2))
				}
			}
			t.Logf("it takes %v", took)
			if took > most {
				t.Errorf("that is more than %v", most)
			}
		})
	}
}

// Honest scripts have room: one that counts to a million, one that deletes 10,000 keys one by one, and
// one that moves 1,000 delayed jobs of a queue, as Bull does when many are due.
func TestLongScriptsHaveRoom(t *testing.T) {
	m := newMemory(t, 2)
	for range 10 {
		ask(t, m, "EVAL", `for i = 1, 1000 do redis.call('set', 'k' .. redis.call('incr', 'n'), i) end`, "0")
	}
	ask(t, m, "EVAL", `for i = 1, 1000 do redis.call('zadd', 'delayed', i, i) redis.call('hset', 'job:' .. i, 'data', ('x'):rep(1000)) end`, "0")
	for text, want := range map[string]int64{
		`local s = 0 for i = 1, 1e6 do s = s + 1 end return s`:                                                  1e6,
		`local n = 0 for _, k in ipairs(redis.call('keys', 'k*')) do n = n + redis.call('del', k) end return n`: 10_000,
		`local jobs = redis.call('zrangebyscore', 'delayed', 0, 2000, 'limit', 0, 1000) redis.call('zrem', 'delayed', unpack(jobs))
		for _, id in ipairs(jobs) do
			redis.call('lrem', 'active', 0, id) redis.call('hget', 'job:' .. id, 'priority') redis.call('lpush', 'wait', id)
			redis.call('hset', 'job:' .. id, 'delay', 0)
		end return redis.call('llen', 'wait')`: 1000,
	} {
		if reply := m.run("c", byteArgs([]string{"EVAL", text, "0"})); reply.Int64() != want {
			t.Errorf("%s answers %s", text, reply.Append(nil, 2))
		}
	}
}
