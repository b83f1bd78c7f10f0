package command_test

import (
	"fmt"
	"math"
	"strconv"
	"testing"
)

// HRANDFIELD with a positive count returns that many distinct fields, chosen uniformly. With a
// negative count, fields may repeat.
func TestRandomFieldsAreDistinctAndUniform(t *testing.T) {
	m := newMemory(t, 3)
	const fields, rounds = 200, 500
	for i := range fields {
		ask(t, m, "HSET", "h", fmt.Sprint("f", i), "")
	}
	picked := map[string]int{}
	for range rounds {
		seen := map[string]bool{}
		for _, name := range ask(t, m, "HRANDFIELD", "h", "50").Strings() {
			if seen[name] {
				t.Fatalf("%s is returned twice", name)
			}
			seen[name] = true
			picked[name]++
		}
		if len(seen) != 50 {
			t.Fatalf("%d fields, want 50", len(seen))
		}
	}
	want := float64(rounds * 50 / fields)
	for name, n := range picked {
		if math.Abs(float64(n)-want) > want/2 { // allow five standard deviations
			t.Errorf("%s was returned %d times, want about %v", name, n, want)
		}
	}
	if n := len(ask(t, m, "HRANDFIELD", "h", "-1000").Elems); n != 1000 || len(picked) != fields {
		t.Errorf("a negative count returned %d fields, want 1000; positive counts returned %d distinct fields, want %d", n, len(picked), fields)
	}
}

// A request that is small but would produce an enormous reply is rejected.
func TestRandomFieldsAreBounded(t *testing.T) {
	m := newMemory(t, 3)
	ask(t, m, "HSET", "h", "f", "v")
	for _, count := range []int64{-1_000_000_000, math.MinInt64 + 1} {
		if r := ask(t, m, "HRANDFIELD", "h", strconv.FormatInt(count, 10)); r.Type != '-' {
			t.Errorf("count %d: got %d elements, want an error", count, len(r.Elems))
		}
	}
}
