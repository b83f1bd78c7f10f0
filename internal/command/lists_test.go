package command_test

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// P7: commands are charged for the elements and bytes that they process, which limits the running
// time of a transaction.
func TestSearchesAreCharged(t *testing.T) {
	const items, size = 20_000, 1 << 20
	m := newMemory(t, 2)
	ask(t, m, append([]string{"RPUSH", "l"}, slices.Repeat([]string{"item"}, items)...)...)
	ask(t, m, "SETRANGE", "b", "1048575", "x")
	ask(t, m, "SET", "c", strings.Repeat("c", 100))
	ask(t, m, "SADD", "one", strings.Repeat("m", size))
	ask(t, m, "SADD", "same", strings.Repeat("m", size))
	ask(t, m, "ZADD", "scored", "1", strings.Repeat("m", size))
	ask(t, m, "PFADD", "sketch", "element")
	for line, minWork := range map[string]int64{
		"LPOS l other":               items * 15,
		"LPOS l other RANK -1":       items * 15,
		"LINSERT l AFTER other item": items * 15,
		"LREM l -1 other":            items * 15,
		"LREM l 0 other":             items * 15,
		"BITCOUNT b":                 size / 4,
		"BITPOS b 1":                 size / 5,
		"BITOP NOT to b":             size,
		"BITOP XOR to b b b b":       4 * size,
		"LCS c b LEN":                100 * size / 64,
		"LCS none b LEN":             size,
		"SORT l BY none GET none":    items * 100,
		"SORT l BY none GET #":       items * 100,
		"SINTER one same same same":  3 * size, // equal names are compared in full
		"SDIFF one same same same":   2 * size,
		"ZUNION 3 one same scored":   3 * size,
		"ZINTER 3 one same scored":   3 * size,
		"PFMERGE other sketch":       200_000,
	} {
		if _, work := workOf(t, m, strings.Fields(line)...); work < minWork {
			t.Errorf("%s: work %d, want %d or more", line, work, minWork)
		}
	}
}

// workOf executes a command and returns its reply and the work charged, excluding the per-key
// charge.
func workOf(t *testing.T, m *memory, line ...string) (reply resp.Value, work int64) {
	t.Helper()
	args := byteArgs(line)
	spec, err := m.table.Lookup(args)
	if err != nil {
		t.Fatal(err)
	}
	m.update(func(tx *store.Tx) {
		tx.Begin(0)
		if spec.Do.Apply != nil {
			reply = spec.Do.Apply(tx, args)
		} else {
			reply = spec.Do.Read(&tx.Reader, args)
		}
		work = limits.WorkLimit() - tx.Left()
	})
	return reply, work
}

// Commands with 100,000 elements must fit within the work limit, because applications use them for
// bulk loads and deletes.
func TestBulkCommandsFitWorkLimit(t *testing.T) {
	const n = 100_000
	m := newMemory(t, 2)
	fill(t, m, "SADD set", "old", 3*n)
	for _, c := range []struct {
		command string
		value   bool // each element is paired with a score or value
	}{{"SADD set", false}, {"SREM set", false}, {"RPUSH list", false}, {"LPUSH list", false}, {"HSET hash", true}, {"HDEL hash", false}, {"ZADD zset", true}, {"ZREM zset", false}, {"PFADD sketch", false}} {
		args := strings.Fields(c.command)
		for i := range n {
			if args = append(args, strconv.Itoa(i)); c.value {
				args = append(args, strconv.Itoa(i))
			}
		}
		if reply, work := workOf(t, m, args...); reply.IsError() || work > limits.WorkLimit() {
			t.Errorf("%s: work %d, %.100s", c.command, work, reply.Bytes())
		}
	}
}

// P7: short commands that create long strings are identified as heavy before they run, so that
// other commands can be scheduled between them.
func TestLargeOffsetsAreHeavy(t *testing.T) {
	table := dataTable(t)
	for line, heavy := range map[string]bool{
		"SETRANGE k 30000000 x":           true,
		"SETRANGE k 3000 x":               false,
		"SETBIT k 240000000 1":            true,
		"SETBIT k 24000 1":                false,
		"BITFIELD k SET u8 #30000000 1":   true,
		"BITFIELD k INCRBY u8 #3000 1":    false,
		"BITFIELD k GET u8 #30000000":     false,
		"BITFIELD k SET u8 #30000000 one": false, // will be rejected
	} {
		args := byteArgs(strings.Fields(line))
		spec, err := table.Lookup(args)
		if err != nil {
			t.Fatal(err)
		}
		if spec.Do.Heavy(args) != heavy {
			t.Errorf("%s: Heavy = %v, want %v", line, !heavy, heavy)
		}
	}
}
