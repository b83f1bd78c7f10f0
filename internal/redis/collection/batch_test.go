package collection

import (
	"fmt"
	"runtime"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

// Applying changes as a batch has the same result as applying them individually.
func TestBatchesMatchIndividualChanges(t *testing.T) {
	rnd := testkit.Rand(t)
	var hash, set, sorted Body
	same := func(what string, got, want Body) {
		t.Helper()
		verify := check
		if what == "hash" {
			verify = checkHash
		}
		if verify(t, what, got); got.Len != want.Len || got.Hash(seed) != want.Hash(seed) || got.Size() != want.Size() {
			t.Fatalf("the %s differs: %d elements, want %d", what, got.Len, want.Len)
		}
	}
	for _, keys := range []int{10, 100, 100, 5000, 5000, 5000, 5000, 300, 300, 10, 10, 100_000} {
		for range 10 {
			deletes := rnd.IntN(keys) < hash.Len // deletes become more likely as the hash grows
			count := 1 + rnd.IntN(min(keys, 3000))
			names, pairs, members := make([][]byte, count), make([][]byte, 0, 2*count), make([]Member, count)
			for i := range count { // names may repeat within a batch
				names[i] = fmt.Append(nil, "f", rnd.IntN(keys))
				pairs = append(pairs, names[i], make([]byte, size(rnd)))
				members[i] = Member{names[i], float64(rnd.IntN(20))}
			}
			h, h2, s, s2 := HashOf(hash, seed), HashOf(hash, seed), SetOf(set, seed), SetOf(set, seed)
			z, z2 := SortedSetOf(sorted, seed), SortedSetOf(sorted, seed)
			if !deletes && count > MaxSmallFields {
				h2.sort() // see SetAll
			}
			var n, want [4]int
			count1 := func(i int, yes bool) {
				if yes {
					want[i]++
				}
			}
			greater := func(score, old float64, found bool) bool { return !found || score > old }
			for i, name := range names {
				if deletes {
					count1(0, h2.Delete(name))
					count1(1, s2.Delete(name))
					count1(2, z2.Delete(name))
					continue
				}
				count1(0, h2.Set(Field{Name: name, Value: pairs[2*i+1]}))
				count1(1, s2.Add(name))
				if old, found := z2.Score(name); greater(members[i].Score, old, found) {
					z2.Set(members[i])
					count1(2, !found)
					count1(3, found)
				}
			}
			if deletes {
				n = [4]int{h.DeleteAll(names), s.DeleteAll(names), z.DeleteAll(names), 0}
			} else {
				n[0], n[1] = h.SetAll(pairs), s.AddAll(names)
				n[2], n[3] = z.SetAll(members, greater)
			}
			if n != want {
				t.Fatalf("%d names among %d: results %v, want %v", count, keys, n, want)
			}
			hash, set, sorted = h.Body(), s.Body(), z.Body()
			same("hash", hash, h2.Body())
			same("set", set, s2.Body())
			same("sorted set", sorted, z2.Body())
			if sorted.Tree != nil && sorted.Tree.named.n != sorted.Len {
				t.Fatalf("the index has %d members, want %d", sorted.Tree.named.n, sorted.Len)
			}
			if rank, found := z.Rank(names[0]); found && string(z.At(rank).Name) != string(names[0]) {
				t.Fatalf("%q has rank %d, which belongs to %q", names[0], rank, z.At(rank).Name)
			}
		}
	}
}

// P7: adding or removing a small element does not copy an adjacent large one.
func TestLargeNeighborsAreNotCopied(t *testing.T) {
	const large = 1 << 20
	l := ListOf(Body{}, seed)
	l.Insert(0, make([]byte, large))
	l.Insert(1, make([]byte, large))
	body := l.Body()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for _, at := range []int{0, 1, 2} {
		l := ListOf(body, seed)
		l.Insert(at, []byte("small"))
		next := l.Body()
		check(t, "list", next)
		l = ListOf(next, seed)
		l.Delete(at, at+1)
		if next = l.Body(); next.Hash(seed) != body.Hash(seed) {
			t.Errorf("position %d: insert followed by delete changed the list", at)
		}
	}
	if runtime.ReadMemStats(&after); after.TotalAlloc-before.TotalAlloc > large/10 {
		t.Errorf("%d bytes were allocated", after.TotalAlloc-before.TotalAlloc)
	}
}

// Names that differ only after the hashed prefix are still distinct.
func TestLongNamesWithCommonPrefixAreDistinct(t *testing.T) {
	s := SetOf(Body{}, seed)
	name := func(i int) []byte { return append(make([]byte, 2*maxBytes), byte(i)) }
	for i := range 100 {
		s.Add(name(i * 37 % 100))
	}
	body := s.Body()
	check(t, "set", body)
	if s.Len() != 100 || !s.Delete(name(50)) || s.Has(name(50)) || !s.Has(name(51)) {
		t.Errorf("members with a common prefix were confused: Len = %d", s.Len())
	}
}
