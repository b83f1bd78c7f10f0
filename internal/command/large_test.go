package command_test

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/script"
	"github.com/holdfast/holdfast/store"
)

// large returns a store that holds one collection of each type, each with n elements. The keys are
// "hash", "list", "set" and "zset".
func large(t *testing.T) (m *memory, n int) {
	t.Helper()
	m, n = newMemory(t, 2), 100_000
	switch {
	case testkit.Full():
		n = 1_000_000
	case testing.Short():
		n = 20_000
	}
	for from := 0; from < n; from += 1000 {
		hash, list := byteArgs([]string{"HSET", "hash"}), byteArgs([]string{"RPUSH", "list"})
		set, sorted := byteArgs([]string{"SADD", "set"}), byteArgs([]string{"ZADD", "zset"})
		for i := from; i < from+1000; i++ {
			name, number := elementName(i), strconv.AppendInt(nil, int64(i), 10)
			hash, list, set, sorted = append(hash, name, number), append(list, name), append(set, name), append(sorted, number, name)
		}
		for _, args := range [][][]byte{hash, list, set, sorted} {
			if reply := m.run("c", args); reply.IsError() {
				t.Fatal(string(reply.Bytes()))
			}
		}
	}
	return m, n
}

func elementName(i int) []byte { return fmt.Appendf(nil, "%016x", i) }

// minCPUTime runs fn the given number of times and returns the lowest CPU time measured.
func minCPUTime(tb testing.TB, attempts int, fn func()) time.Duration {
	tb.Helper()
	best := time.Hour
	for range attempts {
		best = min(best, testkit.Measure(fn).CPU)
	}
	return best
}

// Single-element commands take less than 20 µs regardless of the collection's size. The test allows
// five times as long in case the machine is busy.
func TestElementAccessInLargeValuesIsFast(t *testing.T) {
	m, n := large(t)
	rnd := rand.New(rand.NewPCG(1, 2))
	const batch, limit = 200, 5 * 20 * time.Microsecond
	for name, args := range map[string]func(i int) []string{
		"HGET":   func(i int) []string { return []string{"HGET", "hash", string(elementName(i))} },
		"HSET":   func(i int) []string { return []string{"HSET", "hash", string(elementName(i)), "v"} },
		"LINDEX": func(i int) []string { return []string{"LINDEX", "list", strconv.Itoa(i)} },
		"SADD":   func(i int) []string { return []string{"SADD", "set", string(elementName(i + n))} },
		"ZADD": func(i int) []string {
			return []string{"ZADD", "zset", strconv.Itoa(rnd.IntN(n)), string(elementName(i))}
		},
		"ZRANK": func(i int) []string { return []string{"ZRANK", "zset", string(elementName(i))} },
	} {
		took := minCPUTime(t, 50, func() {
			for range batch {
				if reply := m.run("c", byteArgs(args(rnd.IntN(n)))); reply.IsError() {
					t.Fatal(string(reply.Bytes()))
				}
			}
		}) / batch
		t.Logf("%s: %v", name, took)
		if took > limit {
			t.Errorf("%s took %v on a collection of %d elements", name, took, n)
		}
	}
}

// Copying, renaming, deleting, expiring, freezing or fully reading a large value does not block
// other commands.
func TestLargeValuesDoNotBlockOtherCommands(t *testing.T) {
	m, n := large(t)
	const limit = 5 * time.Millisecond
	for _, key := range []string{"hash", "list", "set", "zset"} {
		for _, c := range []struct {
			what          string
			prepare, then []string
		}{
			{"copying", []string{"DEL", "copy"}, []string{"COPY", key, "copy"}},
			{"renaming", []string{"COPY", key, "copy", "REPLACE"}, []string{"RENAME", "copy", "other"}},
			{"removing", []string{"COPY", key, "copy", "REPLACE"}, []string{"DEL", "copy"}},
		} {
			best := time.Hour
			for range 5 {
				ask(t, m, c.prepare...)
				best = min(best, minCPUTime(t, 1, func() { ask(t, m, c.then...) }))
			}
			if best > limit {
				t.Errorf("%s the %s takes %v", c.what, key, best)
			}
		}
		if took := minCPUTime(t, 5, func() { m.store.Freeze().Release() }); took > limit {
			t.Errorf("Freeze took %v", took)
		}
		ask(t, m, "COPY", key, "copy", "REPLACE")
		ask(t, m, "PEXPIRE", "copy", "10")
		m.now += 10
		expired := m.store.Expired(nil, m.now, 10)
		if took := minCPUTime(t, 1, func() { m.update(func(tx *store.Tx) { tx.Expire(expired[0]) }) }); took > 5*limit {
			t.Errorf("expiring the %s takes %v", key, took)
		}
	}
	for command, key := range map[string]string{"HGETALL": "hash", "SMEMBERS": "set"} {
		reply := m.run("c", byteArgs([]string{command, key}))
		if took := minCPUTime(t, 5, func() { m.run("c", byteArgs([]string{command, key})) }); took > limit {
			t.Errorf("%s holds the lock for %v", command, took)
		}
		ask(t, m, "DEL", key)
		elements := 0
		for range reply.All() { // iterates without holding the lock
			elements++
		}
		if elements < n {
			t.Errorf("%s has %d elements, want at least %d", command, elements, n)
		}
	}
	if got := script.Render(ask(t, m, "EXISTS", "hash", "set")); got != ":0" {
		t.Errorf("EXISTS = %s, want :0", got)
	}
}
