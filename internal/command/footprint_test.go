package command_test

import (
	"fmt"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/slab"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/store"
)

// footprint returns the live heap plus the memory of the store's slabs.
func footprint(s *store.Store) int64 {
	for s.Compact() {
	}
	runtime.GC()
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	if offHeap, _ := slab.OffHeap(); offHeap == 0 {
		return int64(m.HeapAlloc)
	}
	return int64(m.HeapAlloc) + s.Stats(0).Slabs.Resident
}

// Typical session values stay within their memory budgets after being written twice, and MEMORY
// USAGE is within 15% of the truth.
func TestMemoryOfValues(t *testing.T) {
	const keys = 10_000
	key := func(i int) string { return fmt.Sprintf("session:%032x", i) }
	for _, shape := range []struct {
		name   string
		values int
		budget int64 // bytes per value
		write  func(i, round int) [][]string
	}{
		{"string of 512 B", keys, 680, func(i, round int) [][]string {
			return [][]string{{"SET", key(i), strings.Repeat(strconv.Itoa(round), 512)}}
		}},
		{"hash of 650 B", keys, 860, func(i, round int) [][]string {
			return [][]string{append([]string{"HSET", key(i)}, numbered(6, "attribute%d", strings.Repeat(strconv.Itoa(round), 98))...)}
		}},
		{"hash of 5 kB", keys / 2, 5550, func(i, round int) [][]string {
			return [][]string{append([]string{"HSET", key(i)}, numbered(5, "attribute%d", strings.Repeat(strconv.Itoa(round), 1000))...)}
		}},
		{"stream entry of 100 B", 5 * keys, 127, func(i, round int) [][]string {
			return [][]string{{"XADD", "stream", "*", "data", fmt.Sprintf("%0100d", i)}}[round:]
		}},
		{"set of 20 IDs", keys, 860, func(i, round int) [][]string {
			ids := func(round int) []string { return numbered(20, fmt.Sprintf("%030x", 2*i+round)+"%d") }
			return [][]string{append([]string{"SADD", key(i)}, ids(round)...), append([]string{"SREM", key(i)}, ids(0)...)}[:1+round]
		}},
		{"member of a large sorted set", 5 * keys, 110, func(i, round int) [][]string {
			return [][]string{{"ZADD", key(i / keys), strconv.Itoa(1_700_000_000_000 + 7919*i*(1+round)%10_007), fmt.Sprintf("%032x", i)}}
		}},
	} {
		m := newMemory(t, 2)
		before := footprint(m.store)
		for round := range 2 {
			for i := range shape.values {
				for _, args := range shape.write(i, round) {
					if reply := m.run("", byteArgs(args)); reply.IsError() {
						t.Fatalf("%s: %s", args[0], reply.Bytes())
					}
					m.events = nil
				}
			}
		}
		each, reported := (footprint(m.store)-before)/int64(shape.values), m.store.Used()/int64(shape.values)
		t.Logf("%s: %d bytes, MEMORY USAGE %d", shape.name, each, reported)
		if each > shape.budget || reported < each*85/100 || reported > each*115/100 {
			t.Errorf("%s: uses %d bytes, want at most %d; MEMORY USAGE reports %d", shape.name, each, shape.budget, reported)
		}
		m.store.Close()
	}
}

// A reply keeps its contents although the slot and the buffer that held the hash are reused.
func TestRepliesDoNotAliasSmallHashes(t *testing.T) {
	for _, size := range []int{10, 5000, store.MaxCopied + 1, slab.MaxSize - 20, slab.MaxSize} {
		for _, read := range [][]string{{"HGET", "h", "f"}, {"HVALS", "h"}, {"HGETEX", "h", "EX", "9", "FIELDS", "1", "f"}} {
			m, value := newMemory(t, 2), strings.Repeat("a", size)
			m.run("", byteArgs([]string{"HSET", "h", "f", value}))
			reply := m.run("", byteArgs(read))
			for range 3 {
				m.run("", byteArgs([]string{"HSET", "h", "f", strings.Repeat("b", size)}))
			}
			if !strings.Contains(string(reply.Append(nil, 2)), value) {
				t.Errorf("%s of %d bytes: the reply changed to %.40q", read[0], size, reply.Append(nil, 2))
			}
		}
	}
}

// A hash that outgrows its slot does not keep a reference to the buffer in which it was changed.
func TestGrownHashKeepsItsFields(t *testing.T) {
	m, value := newMemory(t, 2), strings.Repeat("a", slab.MaxSize/2)
	for _, args := range [][]string{
		{"HSET", "h", "f", value}, {"HSET", "h", "g", value}, {"HSET", "other", "f", strings.ToUpper(value)}, {"HSET", "other", "g", ""},
	} {
		m.run("", byteArgs(args))
	}
	if got := m.run("", byteArgs([]string{"HGET", "h", "f"})).Bytes(); string(got) != value {
		t.Errorf("the field changed to %.40q", got)
	}
}

// P7: naming the same small value many times does not copy it more often than the work limit
// allows.
func TestCopiesOfSmallValuesAreLimited(t *testing.T) {
	const times = 100_000 // 800 MB
	m, value := newMemory(t, 2), strings.Repeat("x", store.MaxCopied-20)
	for _, args := range [][]string{{"SET", "string", value}, {"SADD", "set", value}, {"ZADD", "zset", "1", value}} {
		m.run("", byteArgs(args))
	}
	n := strconv.Itoa(times)
	for _, prefix := range [][]string{
		{"MGET", "string"},
		{"BITOP", "AND", "to", "string"},
		{"SUNION", "set"},
		{"SINTERCARD", n, "set"},
		{"ZUNION", n, "zset"},
		{"ZINTERSTORE", "to", n, "set"},
	} {
		args := byteArgs(append(prefix, slices.Repeat(prefix[len(prefix)-1:], times-1)...))
		var reply resp.Value
		cost := testkit.Measure(func() { reply = m.run("", args) })
		if string(reply.Bytes()) != string(resp.ErrWork) || cost.Bytes > 3*limits.WorkLimit()/2 {
			t.Errorf("%s allocated %d bytes and replied %.40q", prefix[0], cost.Bytes, reply.Bytes())
		}
	}
}
