package sharding_test

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// P4: a session that is extended during the copy survives the expire time of its staged copy. One
// that expires before or after the release causes one event, and the migration itself causes none.
func TestMigratingKeysExpireOnce(t *testing.T) {
	long(t)
	f := startFleet(t, 2, layout{gated: true, flags: []string{"--notify-keyspace-events", "EA"}})
	m := startMigration(f[0], f[1], offered)
	f.pipeline("SET {a}extended v EX 5", "SET {a}early v EX 5", "SET {a}late v")
	subscribers := []conn{f[0].dial(), f[1].dial()}
	for _, c := range subscribers {
		c.expect("PSUBSCRIBE __keyevent@0__:*", "psubscribe")
	}
	m.advance(copying)
	f[0].expect("EXPIRE {a}extended 3600", ":1")
	f[0].waitReply("EXISTS {a}early", ":0")
	f[0].do("EXPIRE {a}late 1")
	m.advance(released)
	f[0].expect("GET {a}late", "TRYAGAIN") // waits for longer than the TTL
	m.finish()
	f[1].waitReply("DBSIZE", ":1")
	f.checkSettled()
	f[1].expect("GET {a}extended", `"v"`)

	var got []string
	for i, c := range subscribers {
		f[i].do("SET " + thirds[2*i] + " end")
		for event := ""; event != "set "+thirds[2*i]; got = append(got, event) {
			r, err := c.Read()
			if err != nil {
				t.Fatal(err)
			}
			event = strings.TrimPrefix(strings.Join(r.Strings()[2:], " "), "__keyevent@0__:")
		}
	}
	want := []string{"expire {a}extended", "expire {a}late", "expired {a}early", "expired {a}late", "set {a}", "set {b}"}
	if slices.Sort(got); !slices.Equal(got, want) {
		t.Errorf("events = %q, want %q", got, want)
	}
}

// When a slot moves, blocked commands are redirected, subscriptions to shard channels
// end, caches are invalidated, and transactions are aborted, even if the slot returns.
func TestConnectionsLearnThatSlotHasMoved(t *testing.T) {
	long(t)
	f := startFleet(t, 2, layout{})
	f.pipeline("SET {a}key v", "XGROUP CREATE {a}stream g $ MKSTREAM")
	var blocked []conn
	for _, line := range []string{
		"BLPOP {b}list 0", "BLPOP {a}list 0", "XREAD BLOCK 0 STREAMS {a}stream $", "XREADGROUP GROUP g c BLOCK 0 STREAMS {a}stream >",
	} {
		blocked = append(blocked, f[0].dial())
		blocked[len(blocked)-1].send(line)
	}
	f[0].waitReply("INFO clients", "blocked_clients:4")
	subscriber, cache, queued, watcher := f[0].dial(), f[0].dial(), f[0].dial(), f[0].dial()
	subscriber.expect("SSUBSCRIBE {a}channel", "ssubscribe")
	cache.expect("HELLO 3", "proto")
	cache.expect("CLIENT TRACKING ON", "OK")
	cache.expect("GET {a}key", `"v"`)
	queued.expect("MULTI", "OK")
	queued.expect("DEL {a}key", "QUEUED")
	watcher.expect("WATCH {a}missing", "OK")

	f[0].move(f[1]).succeeds()
	moved := "MOVED 15495 " + f[1].addr()
	for _, c := range blocked[1:] {
		c.receive(moved)
	}
	subscriber.receive("sunsubscribe")
	cache.receive("invalidate")
	queued.expect("EXEC", moved)
	f[0].do("RPUSH {b}list element")
	blocked[0].receive("element")

	f.pipeline("SET {a}missing v", "DEL {a}missing")
	f[1].move(f[0]).succeeds()
	watcher.expect("MULTI", "OK")
	watcher.expect("DEL {a}key", "QUEUED")
	watcher.expect("EXEC", "*null")
	f[0].expect("GET {a}key", `"v"`)
}

// Staged and released keys cannot be read, written, listed, flushed or evicted.
func TestMigratingKeysAreHidden(t *testing.T) {
	long(t)
	f := startFleet(t, 2, layout{gated: true, flags: []string{"--maxmemory-policy", "allkeys-random"}})
	f[0].run("shard move 7365 " + f[1].addr()).succeeds()
	const undeclared = "EVAL return(redis.call('GET','{a}key')) 0"
	f[0].do("SET {a}key v")
	m := startMigration(f[0], f[1], copying)
	f[0].expect(undeclared, `"v"`)
	f[1].expect("GET {a}key", "MOVED")
	m.advance(released)
	f[0].expect("DEL {a}key", "TRYAGAIN")
	for i, s := range f {
		s.expect("DBSIZE", ":1")
		s.expect("SCAN 0 COUNT 1000", `*[$"0" *[]]`)
		s.expect("KEYS *", "*[]")
		s.expect("RANDOMKEY", "null")
		s.expect("FLUSHALL", "TRYAGAIN")
		s.expect("EVAL return(redis.call('FLUSHDB')) 0", "TRYAGAIN")
		s.expect("EVAL return(7) 0", ":7")
		s.expect(undeclared, "non local key")

		s.do("SET " + thirds[i] + "evicted v")
		s.do("CONFIG SET maxmemory 1")
		s.waitReply("EXISTS "+thirds[i]+"evicted", ":0")
		s.expect("DBSIZE", ":1")
		s.do("CONFIG SET maxmemory 0")
	}
	m.finish()
	f[1].expect(undeclared, `"v"`)
	f.checkSettled()
}

// A stream keeps its groups, pending entries and last ID, including changes during the copy.
func TestStreamStateMigrates(t *testing.T) {
	long(t)
	f := startFleet(t, 2, layout{gated: true})
	f.pipeline("XADD {a} 1 f v", "XADD {a} 2 f v", "XADD {a} 3 f v", "XADD {a} 4 f v", "XADD {a} 5 f v",
		"XGROUP CREATE {a} g 0", "XGROUP CREATE {a} idle $", "XGROUP CREATECONSUMER {a} idle nobody",
		"XREADGROUP GROUP g ann COUNT 3 STREAMS {a} >", "XDEL {a} 3 5", "COPY {a} {a}unchanged", "XADD {a}empty MAXLEN 0 9 f v")
	m := startMigration(f[0], f[1], copying)
	f.pipeline("XACK {a} g 1", "XCLAIM {a} g bob 0 2", "XADD {a} * f v", "XREADGROUP GROUP g eve COUNT 1 STREAMS {a} >")
	// As in an append-only file, the times of the consumers' last activity are not preserved.
	volatile := regexp.MustCompile(`"(seen-time|active-time|radix-tree-\w+)" :-?\d+`)
	describe := func(s *shard) (text string) {
		for _, key := range []string{"{a}", "{a}unchanged", "{a}empty"} {
			text += "\n" + volatile.ReplaceAllString(s.do("XINFO STREAM "+key+" FULL").String(), "")
		}
		return text
	}
	want := describe(f[0])
	m.finish()
	if got := describe(f[1]); got != want {
		t.Errorf("got %s\nwant %s", got, want)
	}
}
