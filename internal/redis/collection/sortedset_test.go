package collection

import (
	"fmt"
	"slices"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

// SearchName finds the right index if the names are in order. Otherwise, its result still does not
// depend on block boundaries, which differ between nodes (P6).
func TestSearchNameDependsOnlyOnTheContents(t *testing.T) {
	const n = 3000
	rnd := testkit.Rand(t)
	name := func(i int) []byte { return fmt.Appendf(nil, "%05d", i) }
	for scores, score := range map[string]func(i int) int{
		"equal": func(int) int { return 1 }, "ascending": func(i int) int { return i / 3 }, "random": func(int) int { return rnd.IntN(50) },
	} {
		members := make([]Member, n)
		inserted, loaded := SortedSetOf(Body{}, seed), SortedSetOf(Body{}, seed)
		for _, i := range rnd.Perm(n) {
			members[i] = Member{name(2 * i), float64(score(i))}
			inserted.Set(members[i])
		}
		loaded.Load(slices.Values(members))
		for i := range 2*n + 1 {
			got, want := inserted.SearchName(name(i)), (i+1)/2
			if scores == "random" {
				want = loaded.SearchName(name(i))
			}
			if got != want {
				t.Fatalf("%s scores: SearchName(%q) = %d, want %d", scores, name(i), got, want)
			}
		}
	}
}
