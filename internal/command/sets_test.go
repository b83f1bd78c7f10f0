package command_test

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/dice"
	"github.com/holdfast/holdfast/internal/testkit/script"
)

// fill adds n elements with the given prefix, using a command such as "SADD key".
func fill(t *testing.T, m *memory, command, text string, n int) {
	t.Helper()
	const batchSize = 10_000
	for from := 0; from < n; from += batchSize {
		args := strings.Fields(command)
		for i := from; i < min(from+batchSize, n); i++ {
			args = append(args, text+strconv.Itoa(i))
		}
		if r := ask(t, m, args...); r.Err() != nil {
			t.Fatal(r.Err())
		}
	}
}

// P7: merges and sorts that would be slow are rejected up front, based on their input size, so they
// never hold the lock for long. Similar commands that are fast are accepted.
func TestSlowMergesAndSortsAreRejected(t *testing.T) {
	const large = 300_000
	m := newMemory(t, 2)
	fill(t, m, "SADD large", "", large)
	fill(t, m, "SADD small", "", 3)
	ask(t, m, "SET", "value", strings.Repeat("v", 1<<20))
	fill(t, m, "RPUSH short", "", 200)
	ask(t, m, append([]string{"RPUSH", "same"}, slices.Repeat([]string{""}, 200)...)...)
	rejected := "-" + resp.ErrWork.Error()
	for _, c := range []struct {
		line string
		done bool
	}{
		{"SUNION large large large large", false},
		{"SUNIONSTORE to large large large large", false},
		{"SUNIONSTORE to large large", true},
		{"SINTERCARD 2 large large", true},
		{"SINTER small large large large large", true},
		{"SDIFF small large large large large", true},
		{"SRANDMEMBER small -9223372036854775807", false},
		{"SORT large", false},
		{"SORT large BY nosort LIMIT 299990 5", true},
		{"SPOP large 200000", true},
		{"SORT short BY nosort GET # GET value*", true},
		{"SORT same GET value*", false},
		{"SORT short BY key:" + strings.Repeat("k", 1<<20) + "*", false},
	} {
		got := script.Render(ask(t, m, strings.Fields(c.line)...))
		if done := got != rejected; done != c.done || done && strings.HasPrefix(got, "-") {
			t.Errorf("%.60s replied %.100s; want accepted = %t", c.line, got, c.done)
		}
	}
}

// SPOP picks members uniformly and never returns the same one twice.
func TestSPopIsUniform(t *testing.T) {
	const members, rounds = 20, 3000
	m := newMemory(t, 2)
	picked := map[string]int{}
	for range rounds {
		m.now++ // changes the random seed
		fill(t, m, "SADD set", "", members)
		some := ask(t, m, "SPOP", "set", "3").Strings()
		some = append(some, string(ask(t, m, "SPOP", "set").Text))
		if left := ask(t, m, "SCARD", "set").Int(); left != members-4 || len(slices.Compact(slices.Sorted(slices.Values(some)))) != 4 {
			t.Fatalf("popped %q, %d members left", some, left)
		}
		for _, name := range some {
			picked[name]++
		}
	}
	for name, n := range picked {
		if want := rounds * 4 / members; n < want*3/4 || n > want*5/4 {
			t.Errorf("%s was popped %d times, want about %d", name, n, want)
		}
	}
}

// SPOP removes exactly the members that it returns, for any set size and count.
func TestSPopRemovesOnlyReturnedMembers(t *testing.T) {
	for _, c := range []struct{ members, popped int }{{50, 3}, {5000, 1}, {5000, 40}, {5000, 4000}} {
		m := newMemory(t, 2)
		fill(t, m, "SADD set", "", c.members)
		popped := ask(t, m, "SPOP", "set", strconv.Itoa(c.popped)).Strings()
		left := ask(t, m, "SMEMBERS", "set").Strings()
		all := slices.Sorted(slices.Values(slices.Concat(popped, left)))
		if len(popped) != c.popped || len(slices.Compact(all)) != c.members {
			t.Errorf("SPOP of %d from %d members: %d popped, %d left, %d in total", c.popped, c.members, len(popped), len(left), len(all))
		}
	}
}

// Multi-block sets and lists produce the same replies as on a real Redis server.
func TestLargeSetsMatchRedis(t *testing.T) {
	client := testkit.MustDial(t, startOracle(t).Addr())
	mem := newMemory(t, 2)
	rnd := testkit.Rand(t)
	fixed := []string{
		"SUNION a b c", "SINTER a b", "SINTER c a b", "SDIFF a b c", "SDIFF c a", "SINTERCARD 2 a b LIMIT 100", "SMEMBERS b",
		"SUNIONSTORE d a b", "SDIFFSTORE c d a", "SINTERSTORE b b d", "SORT a LIMIT 50 100", "SORT d DESC STORE l", "SORT l BY nosort LIMIT 300 200", "SCARD d",
	}
	for range 30 {
		lines := slices.Clone(fixed)
		for _, key := range []string{"a", "b", "c"} {
			for _, command := range []string{"SADD", "SREM"} {
				args := []string{command, key}
				for range 1 + rnd.IntN(600) {
					args = append(args, strconv.Itoa(rnd.IntN(3000)))
				}
				lines = append(lines, strings.Join(args, " "))
			}
		}
		rnd.Shuffle(len(lines), func(i, j int) { lines[i], lines[j] = lines[j], lines[i] })
		for _, line := range lines {
			args := strings.Fields(line)
			got, want := ask(t, mem, args...), client.MustDo(t, args...)
			if !dice.Equivalent(args, got, want) {
				t.Fatalf("%.80s: %d elements, want %d\n got %.300s\nwant %.300s", line, len(got.Elems), len(want.Elems), got, want)
			}
		}
	}
}
