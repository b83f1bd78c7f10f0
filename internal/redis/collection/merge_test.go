package collection

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

// randomSets returns up to five overlapping sets of very different sizes, with a map-based model of
// each.
func randomSets(rnd *rand.Rand) (sets []Set, models []map[string]bool) {
	for range 1 + rnd.IntN(5) {
		s, model := SetOf(Body{}, seed), map[string]bool{}
		for range rnd.IntN([]int{1, 10, 100, 3000}[rnd.IntN(4)]) {
			name := fmt.Sprint(rnd.IntN([]int{10, 4000}[rnd.IntN(2)]))
			s.Add([]byte(name))
			model[name] = true
		}
		sets, models = append(sets, SetOf(s.Body(), seed)), append(models, model)
	}
	return sets, models
}

// Union, Intersection and Difference match a map-based model. Bulk-loading their result yields the
// same set as adding the members individually.
func TestSetOperationsMatchModel(t *testing.T) {
	rnd := testkit.Rand(t)
	for range 300 {
		sets, models := randomSets(rnd)
		all := map[string]bool{}
		for _, m := range models {
			maps.Copy(all, m)
		}
		has := func(name string) func(m map[string]bool) bool {
			return func(m map[string]bool) bool { return m[name] }
		}
		for operation, keep := range map[string]func(name string) bool{
			"union": func(string) bool { return true },
			"intersection": func(name string) bool {
				return !slices.ContainsFunc(models, func(m map[string]bool) bool { return !m[name] })
			},
			"difference": func(name string) bool { return models[0][name] && !slices.ContainsFunc(models[1:], has(name)) },
		} {
			want := SetOf(Body{}, seed)
			for name := range all {
				if keep(name) {
					want.Add([]byte(name))
				}
			}
			got := SetOf(Body{}, seed)
			switch operation {
			case "union":
				got.Fill(Union(sets))
			case "intersection":
				got.Fill(Intersection(sets))
			case "difference":
				got.Fill(Difference(sets))
			}
			g, w := got.Body(), want.Body()
			check(t, operation, g)
			if g.Len != w.Len || g.Hash(seed) != w.Hash(seed) {
				t.Fatalf("%s of %d sets has %d members, want %d", operation, len(sets), g.Len, w.Len)
			}
		}
	}
}

// A bulk-loaded list can be modified and indexed like any other.
func TestFilledListsCanBeChanged(t *testing.T) {
	rnd := testkit.Rand(t)
	for _, n := range []int{0, 1, 64, 65, 5000, 70_000} {
		items := make([][]byte, n)
		for i := range items {
			items[i] = fmt.Append(make([]byte, size(rnd)), i)
		}
		l := ListOf(Body{}, seed)
		l.Fill(slices.Values(items))
		kept := l.Body()
		check(t, fmt.Sprint(n), kept)
		for range 500 {
			i := rnd.IntN(len(items) + 1)
			items = slices.Insert(items, i, []byte("new"))
			l.Insert(i, []byte("new"))
		}
		b := l.Body()
		check(t, fmt.Sprint(n, " changed"), b)
		if again := ListOf(kept, seed); again.Len() != n {
			t.Errorf("the earlier version has %d items, want %d", again.Len(), n)
		}
		if !slices.EqualFunc(slices.Collect(l.From(0)), items, func(a, b []byte) bool { return string(a) == string(b) }) {
			t.Errorf("%d items: wrong contents after inserts", n)
		}
	}
}

func BenchmarkMerge(b *testing.B) {
	const n = 200_000
	sets := []Set{SetOf(Body{}, seed), SetOf(Body{}, seed)}
	for i := range n {
		sets[i%2].Add(fmt.Appendf(nil, "member:%024d", i))
		if i%8 == 0 {
			sets[1-i%2].Add(fmt.Appendf(nil, "member:%024d", i))
		}
	}
	for i := range sets {
		sets[i] = SetOf(sets[i].Body(), seed)
	}
	b.Run("union", func(b *testing.B) {
		for b.Loop() {
			s := SetOf(Body{}, seed)
			s.Fill(Union(sets))
		}
		b.ReportMetric(float64(b.Elapsed())/float64(b.N)/n, "ns/member")
	})
	b.Run("intersection", func(b *testing.B) {
		for b.Loop() {
			s := SetOf(Body{}, seed)
			s.Fill(Intersection(sets))
		}
		b.ReportMetric(float64(b.Elapsed())/float64(b.N)/n, "ns/member")
	})
}
