package collection

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"github.com/holdfast/holdfast/internal/redis/effects"
	"github.com/holdfast/holdfast/internal/testkit"
)

func fieldNames(b Body) (names []string) {
	h := HashOf(b.Borrow(), seed)
	for f := range h.All() {
		names = append(names, string(f.Name))
	}
	return names
}

// listpackField returns a field of the largest size that Redis stores in a listpack.
func listpackField(i int) Field {
	return Field{Name: fmt.Appendf(nil, "%064d", i), Value: make([]byte, 64), ExpireTime: 1 << 50}
}

// A hash keeps insertion order up to Redis's limits. Beyond them, the order of insertion does not
// affect the contents.
func TestInsertionOrderEndsAtTheLimits(t *testing.T) {
	rnd := testkit.Rand(t)
	longer := listpackField(0)
	longer.Value = make([]byte, 65)
	for what, extra := range map[string]Field{"field": {Name: []byte("new")}, "byte": longer} {
		var hashes [2]uint64
		for i := range hashes {
			h := HashOf(Body{}, seed)
			var want []string
			for _, n := range rnd.Perm(MaxSmallFields) {
				h.Set(listpackField(n))
				want = append(want, string(listpackField(n).Name))
			}
			if h.Set(listpackField(7)); h.Sorted() || !slices.Equal(fieldNames(h.Body()), want) {
				t.Fatal("a hash within the limits is not in insertion order")
			}
			if h.Set(extra); h.Small() || !h.Sorted() {
				t.Fatalf("the hash is small with one more %s", what)
			}
			b := h.Body()
			hashes[i] = b.Hash(seed)
		}
		if hashes[0] != hashes[1] {
			t.Errorf("with one more %s, the contents depend on the order of insertion", what)
		}
	}
}

// changeAround makes a few random changes that keep a hash near n fields. Now and then, a value
// exceeds the size limit of a small hash.
func changeAround(rnd *rand.Rand, b Body, n int) Body {
	h := HashOf(b, seed)
	for range 1 + rnd.IntN(8) {
		name := fmt.Append(nil, rnd.IntN(2*n))
		switch {
		case h.Len() > n:
			h.Delete(h.At(rnd.IntN(h.Len())).Name)
		case rnd.IntN(4) == 0:
			h.Delete(name)
		case rnd.IntN(10) == 0:
			h.Set(Field{Name: []byte("0"), Value: make([]byte, rnd.IntN(2)*maxSmallBytes)})
		default:
			h.Set(Field{Name: name, Value: make([]byte, rnd.IntN(20)), ExpireTime: rnd.Int64N(2)})
		}
	}
	return h.Body()
}

// P6: however often a hash crosses the limits, it can be rebuilt from its fields, as from a
// snapshot or a DUMP payload, or by repeating the recorded commands, as on a standby.
func TestHashesCanBeRebuiltAcrossTheLimits(t *testing.T) {
	rnd := testkit.Rand(t)
	for _, n := range []int{3, 100, MaxSmallFields} {
		var body Body
		for step := range 600 {
			patched, log := body, Log{Recording: true}
			body = changeAround(rnd, body.Edit(&log, false), n)
			after := HashOf(body, seed)
			inserted, loaded := HashOf(Body{}, seed), HashOf(Body{}, seed)
			for f := range after.All() {
				if inserted.Set(f); !hasField(&after, f) {
					t.Fatalf("%d fields, step %d: Get does not find %q", n, step, f.Name)
				}
			}
			loaded.Load(after.All())
			if list, ok := log.TakeEffects(body); ok {
				patched = replayOnHash(patched, list)
			} else {
				patched = body
			}
			for how, b := range map[string]Body{"Set": inserted.Body(), "Load": loaded.Body(), "effects": patched} {
				if checkHash(t, how, b); b.Hash(seed) != body.Hash(seed) || b.Size() != body.Size() {
					t.Fatalf("%d fields, step %d: %s gives %q, want %q", n, step, how, fieldNames(b), fieldNames(body))
				}
			}
		}
	}
}

// replayOnHash executes recorded commands, each with a handle of its own.
func replayOnHash(b Body, list effects.List) Body {
	w := effects.Writer{Emit: func(op effects.Op, args [][]byte) {
		h := HashOf(b, seed)
		switch {
		case op.SetsFieldTTL():
			f, _ := h.Get(args[len(args)-1])
			f.ExpireTime, _ = strconv.ParseInt(string(args[1]), 10, 64) // 0 for HPERSIST
			h.Set(f)
		case op == effects.HSet:
			h.SetAll(args[1:])
		default:
			h.DeleteAll(args[1:])
		}
		b = h.Body()
	}}
	w.WriteList(nil, list)
	w.Flush()
	return b
}

func hasField(h *Hash, f Field) bool {
	got, found := h.Get(f.Name)
	return found && bytes.Equal(got.Value, f.Value)
}

// A field that exists throughout a scan is visited exactly once, even if the hash becomes small in
// between, or becomes small and then large again.
func TestHashScanSurvivesTheLimits(t *testing.T) {
	const stay = MaxSmallFields - 10
	rnd := testkit.Rand(t)
	for range 20 {
		var body Body
		resize := func(n int) {
			h := HashOf(body, seed)
			for i := h.Len(); i < n; i++ {
				h.Set(Field{Name: fmt.Append(nil, i)})
			}
			for h.Len() > n {
				h.Delete(fmt.Append(nil, h.Len()-1))
			}
			body = h.Body()
		}
		resize(stay + 20)
		seen := map[string]int{}
		for cursor, first := uint64(0), true; first || cursor != 0; first = false {
			h := HashOf(body, seed)
			cursor = h.Scan(cursor, 50, func(f Field) { seen[string(f.Name)]++ })
			resize(stay)
			resize(stay + 7 + rnd.IntN(20))
		}
		for i := range stay {
			if n := seen[fmt.Sprint(i)]; n != 1 {
				t.Fatalf("field %d was visited %d times", i, n)
			}
		}
	}
}
