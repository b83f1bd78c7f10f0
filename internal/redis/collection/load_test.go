package collection

import (
	"fmt"
	"slices"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

// Bulk loading produces the same collection as inserting one element at a time, and detects
// duplicate names.
func TestLoadMatchesIndividualInserts(t *testing.T) {
	rnd := testkit.Rand(t)
	for _, n := range []int{0, 1, 20, 64, 65, 3000} {
		fields, members, names := make([]Field, n), make([]Member, n), make([][]byte, n)
		h, s, z := HashOf(Body{}, seed), SetOf(Body{}, seed), SortedSetOf(Body{}, seed)
		for i := range n {
			names[i] = fmt.Appendf(nil, "%d%s", i, string(make([]byte, size(rnd))))
			fields[i] = Field{Name: names[i], Value: make([]byte, size(rnd)), ExpireTime: max(0, rnd.Int64N(100)-90)}
			members[i] = Member{Name: names[i], Score: float64(rnd.IntN(50) - 25)}
			h.Set(fields[i])
			s.Add(names[i])
			z.Set(members[i])
		}
		h2, s2, z2 := HashOf(Body{}, seed), SetOf(Body{}, seed), SortedSetOf(Body{}, seed)
		if !h2.Load(slices.Values(fields)) || !s2.Load(slices.Values(names)) || !z2.Load(slices.Values(members)) {
			t.Fatalf("Load reported a duplicate among %d distinct elements", n)
		}
		for i := range min(n, 50) {
			if rank, found := z2.Rank(members[i].Name); !found || string(z.At(rank).Name) != string(members[i].Name) {
				t.Fatalf("%q has rank %d, %v", members[i].Name, rank, found)
			}
		}
		for i, pair := range [][2]Body{{h.Body(), h2.Body()}, {s.Body(), s2.Body()}, {z.Body(), z2.Body()}} {
			one, other := pair[0], pair[1]
			if i == 0 {
				checkHash(t, "hash", other)
			} else {
				check(t, fmt.Sprint("collection ", i), other)
			}
			if one.Len != other.Len || one.Hash(seed) != other.Hash(seed) || one.Size() != other.Size() || one.HasTTLs != other.HasTTLs {
				t.Fatalf("collection %d with %d elements differs from the one built by inserts", i, n)
			}
		}
		if n == 0 {
			continue
		}
		h3, s3, z3 := HashOf(Body{}, seed), SetOf(Body{}, seed), SortedSetOf(Body{}, seed)
		last := Member{Name: names[0], Score: 1000}
		if h3.Load(slices.Values(append(fields, Field{Name: names[0]}))) || s3.Load(slices.Values(append(names, names[0]))) ||
			z3.Load(slices.Values(append(members, last))) {
			t.Fatalf("Load missed a duplicate among %d elements", n)
		}
	}
}
