package command_test

import (
	"fmt"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/testkit/script"
	"github.com/holdfast/holdfast/store"
)

// A string can grow to exactly MaxBulkBytes or MaxEntryBytes, whichever is smaller.
func TestStringsGrowUpToTheLimits(t *testing.T) {
	m := newMemory(t, 2)
	const limit = 3 << 20
	for name, settings := range map[string]store.Settings{
		"bulk":  {Databases: 16, MaxBulkBytes: limit, MaxEntryBytes: 2 * limit},
		"entry": {Databases: 16, MaxBulkBytes: 2 * limit, MaxEntryBytes: limit},
	} {
		t.Run(name, func(t *testing.T) {
			m.update(func(tx *store.Tx) {
				tx.Begin(0)
				tx.ChangeSystem(func(s *store.System) { s.Settings = settings })
			})
			const tooBig = "-ERR string exceeds maximum allowed size (proto-max-bulk-len)"
			for _, c := range []struct {
				want string
				args []string
			}{
				{tooBig, []string{"SETRANGE", "a", strconv.Itoa(limit), "x"}},
				{":0", []string{"EXISTS", "a"}},
				{":" + strconv.Itoa(limit), []string{"SETRANGE", "a", strconv.Itoa(limit - 1), "x"}},
				{tooBig, []string{"APPEND", "a", "x"}},
				{":" + strconv.Itoa(limit), []string{"APPEND", "a", ""}},
				{":" + strconv.Itoa(limit), []string{"STRLEN", "a"}},
				{":" + strconv.Itoa(limit), []string{"SETRANGE", "a", "0", "xyz"}},
				{":1", []string{"DEL", "a"}},
			} {
				if got := script.Render(ask(t, m, c.args...)); got != c.want {
					t.Errorf("%.40q: got %s, want %s", c.args, got, c.want)
				}
			}
		})
	}
}

// A request copies a large string once, however many bits or ranges it changes and reads.
func TestManyChangesToALargeStringFitWorkLimit(t *testing.T) {
	m := newMemory(t, 2)
	ask(t, m, "SETRANGE", "filter", "12000000", "x")
	m.evalInt(t, 3000, `
		for i = 1, 1000 do
			redis.call('SETBIT', 'filter', i * 90000, 1 - redis.call('GETBIT', 'filter', i * 90000))
			redis.call('BITFIELD', 'filter', 'SET', 'u1', i * 90000 + 8, 1, 'SET', 'u1', 95000000 + i, 0)
			redis.call('SETRANGE', 'filter', 12000001 + i, redis.call('GETRANGE', 'filter', 0, 0) == '\0' and '@' or '')
			redis.call('EXPIRE', 'filter', 100)
		end
		return redis.call('BITCOUNT', 'filter') - 4`)
}

// Stored values are unaffected by later changes to the command's buffers or to a copy of the key.
func TestValuesAreCopies(t *testing.T) {
	m := newMemory(t, 2)
	args := byteArgs([]string{"SET", "key", "value"})
	m.run("c1", args)
	copy(args[1], "XXX")
	copy(args[2], "XXXXX")
	m.run("c1", byteArgs([]string{"COPY", "key", "twin"}))
	before := m.run("c1", byteArgs([]string{"GET", "key"}))
	m.run("c1", byteArgs([]string{"APPEND", "key", "-1"}))
	m.run("c1", byteArgs([]string{"APPEND", "twin", "-2"}))
	m.run("c1", byteArgs([]string{"SETRANGE", "key", "0", "V"}))
	for key, want := range map[string]string{"key": "Value-1", "twin": "value-2"} {
		if got := script.Render(ask(t, m, "GET", key)); got != strconv.Quote(want) {
			t.Errorf("%s is %s, want %q", key, got, want)
		}
	}
	if string(before.Bytes()) != "value" {
		t.Errorf("an earlier reply became %q", before.Bytes())
	}
}

// A full scan terminates despite interleaved inserts and deletes. Every key that exists throughout
// the scan is returned at least once.
func TestScanReturnsEveryPermanentKey(t *testing.T) {
	m := newMemory(t, 2)
	for i := range 3_000 {
		ask(t, m, "SET", "permanent:"+strconv.Itoa(i), "v")
	}
	seen := map[string]bool{}
	cursor, calls := "0", 0
	for {
		r := ask(t, m, "SCAN", cursor, "COUNT", "50", "MATCH", "permanent:*")
		for _, key := range r.Elems[1].Strings() {
			seen[key] = true
		}
		cursor = string(r.Elems[0].Text)
		if n, err := strconv.ParseUint(cursor, 10, 64); err != nil || n >= 1<<44 {
			t.Fatalf("cursor %s is not a number below 2^44", cursor)
		}
		if calls++; cursor == "0" {
			break
		}
		ask(t, m, "SET", "temp:"+strconv.Itoa(calls), "v")
		ask(t, m, "DEL", "temp:"+strconv.Itoa(calls/2))
		if calls > 3_000 {
			t.Fatal("the scan does not terminate")
		}
	}
	if len(seen) != 3_000 {
		t.Errorf("%d of 3000 keys were returned", len(seen))
	}
}

// KEYS returns the same live keys whether it reads the store or a frozen view.
func TestKeysOnFrozenViewMatchesStore(t *testing.T) {
	m := newMemory(t, 2)
	for i := range 500 {
		ask(t, m, "SET", fmt.Sprintf("k%03d", i), "v")
	}
	ask(t, m, "SET", "k-late", "v", "PX", "1000")
	ask(t, m, "SET", "k-soon", "v", "PX", "10")
	_ = m.Pass(500 * time.Millisecond)
	ask(t, m, "SET", "other", "v")
	args := byteArgs([]string{"KEYS", "k*[-5]*"})
	spec, err := m.table.Lookup(args)
	if err != nil {
		t.Fatal(err)
	}
	frozen := m.store.Freeze()
	defer frozen.Release()
	got, want := names(spec.Do.Frozen(frozen, 0, args)), names(m.run("c1", args))
	if !slices.Equal(got, want) || !slices.Contains(want, "k-late") || slices.Contains(want, "k-soon") {
		t.Errorf("the frozen view returned %d keys %q, the store returned %d keys %q", len(got), got, len(want), want)
	}
	if got := names(spec.Do.Frozen(frozen, 1, args)); len(got) != 0 {
		t.Errorf("KEYS on an empty database returned %q", got)
	}
}

// P7: KEYS does not copy more names than the free memory holds.
func TestKeysOnFrozenViewIsLimitedByMemory(t *testing.T) {
	m := newMemory(t, 2)
	ask(t, m, append([]string{"MSET"}, numbered(5000, strings.Repeat("k", 1000)+"%d", "v")...)...)
	m.store.SetMemoryBudget(store.MemoryBudget{Capacity: m.store.Used()})
	for pattern, want := range map[string]string{"*": string(resp.ErrRequestMemory), "*1": ""} {
		frozen := m.store.Freeze()
		if got := m.table.ByName("keys").Do.Frozen(frozen, 0, byteArgs([]string{"KEYS", pattern})); string(got.Bytes()) != want {
			t.Errorf("KEYS %s: got %q, want %q", pattern, got.Bytes(), want)
		}
		frozen.Release()
	}
}

// P7: a command does not allocate a string that the request's limits would make it discard.
func TestPaddingIsCheckedBeforeItIsAllocated(t *testing.T) {
	m := newMemory(t, 2)
	m.setScriptLimits(10, 0)
	for _, command := range []string{"SETRANGE k 30000000 x", "SETBIT k 240000000 1", "BITFIELD k SET u8 240000000 1"} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		reply := m.run("c1", byteArgs(strings.Fields(command)))
		runtime.ReadMemStats(&after)
		if n := after.TotalAlloc - before.TotalAlloc; n > 10<<20 || string(reply.Bytes()) != string(resp.ErrWork) {
			t.Errorf("%s allocated %d bytes and returned %q", command, n, reply.Bytes())
		}
	}
}

func names(v resp.Value) []string {
	var out []string
	for _, e := range v.Elems() {
		out = append(out, string(e.Bytes()))
	}
	slices.Sort(out)
	return out
}

// SCAN honors any COUNT. However, a long call ends at an expired key.
func TestLongScanEndsAtExpiredKey(t *testing.T) {
	const keys = 25_000
	m := newMemory(t, 2)
	for i := range keys {
		ask(t, m, "SET", strconv.Itoa(i), "v")
	}
	all := ask(t, m, "SCAN", "0", "COUNT", "9223372036854775807").Elems[1].Strings()
	if len(all) != keys {
		t.Fatalf("SCAN returned %d of %d keys", len(all), keys)
	}
	ask(t, m, "PEXPIRE", all[20_000], "1")
	m.now += 10
	first := ask(t, m, "SCAN", "0", "COUNT", "1000000")
	rest := ask(t, m, "SCAN", string(first.Elems[0].Text), "COUNT", "1000000")
	if a, b := len(first.Elems[1].Elems), len(rest.Elems[1].Elems); a != 20_000 || a+b != keys-1 {
		t.Errorf("two calls returned %d and %d keys, want 20000 and the rest", a, b)
	}
}

// P7: a pathological pattern, such as one that almost matches at every byte of a long key, is
// rejected before it blocks other commands. Long but cheap patterns are accepted, and so is
// matching any number of typical keys.
func TestPathologicalPatternsAreRejected(t *testing.T) {
	m := newMemory(t, 2)
	m.setScriptLimits(100, 0)
	ask(t, m, "SET", strings.Repeat("a", 1<<16), "v")
	hard := "*" + strings.Repeat("a", 1<<14) + "b"
	class := "*[" + strings.Repeat("b", 1<<14) + "]"
	for _, pattern := range []string{hard, class} {
		for _, args := range [][]string{
			{"KEYS", pattern}, {"SCAN", "0", "MATCH", pattern}, {"COMMAND", "LIST", "FILTERBY", "PATTERN", "*[" + strings.Repeat("b", 1<<20) + "]"},
		} {
			if got := ask(t, m, args...); string(got.Text) != string(resp.ErrWork) && string(got.Text) != string(resp.ErrPattern) {
				t.Errorf("%s with a pathological pattern replied %.60s", args[0], got)
			}
		}
	}
	easy := strings.Repeat("a", 1<<15) + "*"
	if got := ask(t, m, "KEYS", easy); len(got.Elems) != 1 {
		t.Errorf("a long pattern matched %d keys, want 1", len(got.Elems))
	}
	for i := range 20_000 {
		ask(t, m, "SET", fmt.Sprintf("%0100d", i), "v")
	}
	if got := ask(t, m, "KEYS", "*0*0*0*0*0*1?[0-9]"); len(got.Elems) != 2_000 {
		t.Errorf("%d keys matched, want 2000", len(got.Elems))
	}
	frozen := m.store.Freeze()
	defer frozen.Release()
	keys := dataTable(t).ByName("keys")
	if got := keys.Do.Frozen(frozen, 0, byteArgs([]string{"KEYS", hard})); !got.IsError() {
		t.Error("matching on a frozen view has no work limit")
	}
}

// RANDOMKEY eventually returns every key, even if time does not advance.
func TestRandomKeyEventuallyReturnsEveryKey(t *testing.T) {
	m := newMemory(t, 2)
	for i := range 20 {
		ask(t, m, "SET", strconv.Itoa(i), "v")
	}
	seen := map[string]bool{}
	for range 2_000 {
		seen[string(ask(t, m, "RANDOMKEY").Text)] = true
	}
	if len(seen) != 20 {
		t.Errorf("%d of 20 keys were returned: %v", len(seen), seen)
	}
}

// OBJECT IDLETIME reports the time since the last access. Inspecting a key's metadata does not
// count as an access.
func TestIdleTimeCountsFromTheLastAccess(t *testing.T) {
	m := newMemory(t, 2)
	ask(t, m, "SET", "k", "v")
	for _, c := range []struct{ line, want string }{
		{"EXISTS k", ":10"},
		{"TTL k", ":20"},
		{"TYPE k", ":30"},
		{"OBJECT ENCODING k", ":40"},
		{"MEMORY USAGE k", ":50"},
		{"GET k", ":0"},
		{"STRLEN k", ":0"},
		{"TOUCH k", ":0"},
		{"MGET k", ":0"},
		{"GETRANGE k 0 0", ":0"},
		{"EXISTS k", ":10"},
	} {
		_ = m.Pass(10_010 * time.Millisecond)
		ask(t, m, strings.Fields(c.line)...)
		if got := script.Render(ask(t, m, "OBJECT", "IDLETIME", "k")); got != c.want {
			t.Errorf("after %s: idle for %s, want %s", c.line, got, c.want)
		}
	}
}

// Floating-point numbers round-trip through parsing and formatting.
func TestFloatsRoundTrip(t *testing.T) {
	for _, text := range []string{"0", "1", "-1", "0.5", "3.25", "-2.125", "1000000000000000000000", "0.00000000000000001", "0.1", "1234.75"} {
		n, ok := command.ParseFloat([]byte(text))
		if !ok || string(command.FormatFloat(n)) != text {
			t.Errorf("%s: parsed %v, formatted as %s", text, ok, command.FormatFloat(n))
		}
	}
}
