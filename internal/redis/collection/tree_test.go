package collection

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

const seed = 7

// check verifies the structural invariants of a collection.
func check(t *testing.T, name string, b Body) {
	t.Helper()
	if b.Tree == nil {
		if !fits(b.Len, len(b.Block)) {
			t.Fatalf("%s: oversized block with %d elements, %d bytes", name, b.Len, len(b.Block))
		}
		return
	}
	for _, s := range []*subtree{&b.Tree.elements, &b.Tree.named} {
		if s.n > 0 {
			checkSubtree(t, name, s, true)
		}
	}
	if fits(b.Len, b.Tree.elements.bytes) {
		t.Fatalf("%s: tree with %d elements, %d bytes should be a single block", name, b.Len, b.Tree.elements.bytes)
	}
	if b.Hash(seed) != b.Recompute(seed) {
		t.Fatalf("%s: the hash does not match the contents", name)
	}
}

// checkHash is like check, but expects a single block if and only if the hash can be flat.
func checkHash(t *testing.T, name string, b Body) {
	t.Helper()
	if b.Tree != nil && fitsFlat(b.Len, b.Tree.elements.bytes) {
		t.Fatalf("%s: tree with %d fields, %d bytes should be flat", name, b.Len, b.Tree.elements.bytes)
	}
	if b.Tree != nil || !fitsFlat(b.Len, len(b.Block)) {
		check(t, name, b)
	}
}

func checkSubtree(t *testing.T, name string, s *subtree, root bool) (height int) {
	t.Helper()
	var sum summary
	if s.node == nil {
		if sum = (&tree{seed: seed}).summarize(s.block, s.n); sum.n != s.n || sum.hash != s.hash || !fits(s.n, len(s.block)) || skip(s.block, s.n) != len(s.block) {
			t.Fatalf("%s: block of %d elements, %d bytes, %+v, want %+v", name, s.n, len(s.block), s.summary, sum)
		}
		return 0
	}
	if n := len(s.node.children); n > maxChildren || n == 0 || root && n == 1 {
		t.Fatalf("%s: a node has %d subtrees", name, n)
	}
	for i := range s.node.children {
		child := &s.node.children[i]
		h := checkSubtree(t, name, child, false)
		if i > 0 && h != height {
			t.Fatalf("%s: subtrees have different heights", name)
		}
		height = h
		sum.add(&child.summary)
	}
	if sum != s.summary {
		t.Fatalf("%s: summary %+v, want %+v", name, s.summary, sum)
	}
	return height + 1
}

// size returns a random length that is occasionally large.
func size(rnd *rand.Rand) int {
	switch rnd.IntN(100) {
	case 0:
		return 3000 + rnd.IntN(3000)
	case 1, 2, 3:
		return rnd.IntN(500)
	}
	return rnd.IntN(20)
}

// phases returns a sequence of target sizes that makes trees grow and shrink.
func phases() []int {
	if testing.Short() {
		return []int{30, 1000, 100, 3000, 60, 300, 3}
	}
	return []int{30, 3000, 100, 20000, 60, 500, 3}
}

// A hash behaves like a map-based model, and modifying it does not affect earlier versions.
func TestHashMatchesModel(t *testing.T) {
	rnd := testkit.Rand(t)
	model := map[string]Field{}
	var body, old Body
	var before map[string]Field
	same := func(b Body, want map[string]Field) {
		h, n := HashOf(b, seed), 0
		for f := range h.All() {
			if w, ok := want[string(f.Name)]; !ok || !bytes.Equal(w.Value, f.Value) || w.ExpireTime != f.ExpireTime {
				t.Fatalf("field %q is %v, want %v", f.Name, f, w)
			}
			n++
		}
		if n != len(want) || b.Len != n {
			t.Fatalf("%d fields, Len %d, want %d", n, b.Len, len(want))
		}
	}
	for phase, keys := range phases() {
		for step := range max(keys*2, 300) {
			h := HashOf(body, seed)
			for range 1 + rnd.IntN(4) {
				name := fmt.Sprint("f", rnd.IntN(keys))
				if len(model) > keys && rnd.IntN(4) > 0 {
					name = string(h.At(rnd.IntN(h.Len())).Name)
				}
				want, known := model[name]
				if got, found := h.Get([]byte(name)); found != known || !bytes.Equal(got.Value, want.Value) {
					t.Fatalf("Get(%q) is %v, %v", name, got, found)
				}
				if len(model) > keys || rnd.IntN(3) == 0 {
					if h.Delete([]byte(name)) != known {
						t.Fatalf("Delete(%q) is %v", name, !known)
					}
					delete(model, name)
					continue
				}
				f := Field{Name: []byte(name), Value: bytes.Repeat([]byte{byte(step)}, size(rnd))}
				if rnd.IntN(10) == 0 {
					f.ExpireTime = 1 + rnd.Int64N(1000)
				}
				// Use a value that points into the hash itself.
				if h.Len() > 0 && rnd.IntN(10) == 0 {
					f.Value = h.At(rnd.IntN(h.Len())).Value
				}
				model[name] = Field{f.Name, bytes.Clone(f.Value), f.ExpireTime}
				if h.Set(f) == known {
					t.Fatalf("Set(%q) is %v", name, known)
				}
			}
			expiry := int64(0)
			if step%50 == 0 {
				for _, f := range model {
					expiry = Earlier(expiry, f.ExpireTime)
				}
				if h.NextExpiry() != expiry {
					t.Fatalf("NextExpiry %d, want %d", h.NextExpiry(), expiry)
				}
				if expiry != 0 {
					h.Expire(expiry)
					maps.DeleteFunc(model, func(_ string, f Field) bool { return f.ExpireTime == expiry })
				}
			}
			body = h.Body()
		}
		checkHash(t, fmt.Sprint("phase ", phase), body)
		same(body, model)
		if phase > 0 {
			same(old, before)
		}
		old, before = body, maps.Clone(model)
	}
	// Inserting the same contents again gives the same hash and size.
	last, other := HashOf(old, seed), HashOf(Body{}, seed)
	for f := range last.All() {
		other.Set(f)
	}
	if b := other.Body(); b.Hash(seed) != old.Hash(seed) || b.Size() != old.Size() {
		t.Fatal("equal contents have different hashes or sizes")
	}
}

// A list behaves like a slice-based model.
func TestListMatchesModel(t *testing.T) {
	rnd := testkit.Rand(t)
	var model []string
	var body Body
	for phase, limit := range phases() {
		for step := range max(limit, 300) {
			l := ListOf(body, seed)
			for range 1 + rnd.IntN(4) {
				item := fmt.Sprint(step, string(make([]byte, size(rnd))))
				at := rnd.IntN(len(model) + 1)
				switch op := rnd.IntN(8); {
				case len(model) > limit && op == 0:
					model = deleteSome(rnd, &l, model, at)
				case len(model) > limit:
					to := min(at+rnd.IntN(len(model)), len(model))
					l.Delete(at, to)
					model = slices.Delete(model, at, to)
				case op < 4:
					at = []int{0, len(model), len(model), at}[op]
					l.Insert(at, []byte(item))
					model = slices.Insert(model, at, item)
				case at < len(model) && op == 4: // insert an item that points into the list itself
					l.Insert(at, l.At(at))
					model = slices.Insert(model, at, model[at])
				case at < len(model) && op == 5:
					l.Set(at, []byte(item))
					model[at] = item
				case at < len(model) && op > 5:
					l.Delete(at, at+1)
					model = slices.Delete(model, at, at+1)
				}
			}
			body = l.Body()
			if len(model) > 0 {
				if at := rnd.IntN(len(model)); string(l.At(at)) != model[at] {
					t.Fatalf("item %d is %q, want %q", at, l.At(at), model[at])
				}
			}
		}
		check(t, fmt.Sprint("phase ", phase), body)
		l := ListOf(body, seed)
		from := rnd.IntN(len(model) + 1)
		i := from
		for item := range l.From(from) {
			if string(item) != model[i] {
				t.Fatalf("item %d is %q, want %q", i, item, model[i])
			}
			i++
		}
		for item := range l.Back(len(model) - 1) {
			i--
			if string(item) != model[i] {
				t.Fatalf("backward, item %d is %q, want %q", i, item, model[i])
			}
		}
		if i != 0 || l.Len() != len(model) {
			t.Fatalf("%d items, want %d; %d left", l.Len(), len(model), i)
		}
	}
}

// deleteSome removes the same items from a list and its model, starting at the given index.
func deleteSome(rnd *rand.Rand, l *List, model []string, from int) []string {
	every, limit, n := 1+rnd.IntN(100), 1+rnd.IntN(len(model)), 0
	some := func(item string) bool {
		if n < limit && len(item)%every == 0 {
			n++
			return true
		}
		return false
	}
	rest := slices.DeleteFunc(slices.Clone(model[from:]), some)
	n = 0
	l.deleteFunc(from, func(item []byte) (remove, more bool) { return some(string(item)), n < limit })
	return append(model[:from], rest...)
}

// A sorted set keeps its members in order and finds them by name and by score.
func TestSortedSetMatchesModel(t *testing.T) {
	rnd := testkit.Rand(t)
	model := map[string]float64{}
	var body Body
	for phase, limit := range phases() {
		for range max(limit*2, 300) {
			z := SortedSetOf(body, seed)
			for range 1 + rnd.IntN(4) {
				name := fmt.Sprint("m", rnd.IntN(2*limit))
				old, known := model[name]
				if got, found := z.Score([]byte(name)); found != known || got != old {
					t.Fatalf("Score(%q) is %v, %v, want %v, %v", name, got, found, old, known)
				}
				switch {
				case len(model) > limit:
					from := rnd.IntN(z.Len())
					to := min(from+1+rnd.IntN(100), z.Len())
					for i := from; i < to; i++ {
						delete(model, string(z.At(i).Name))
					}
					z.DeleteRange(from, to)
				case rnd.IntN(4) == 0:
					z.Delete([]byte(name))
					delete(model, name)
				case z.Len() > 0 && rnd.IntN(4) == 0: // use a name that points into the set itself
					m := z.At(rnd.IntN(z.Len()))
					m.Score += float64(rnd.IntN(5) - 2)
					model[string(m.Name)] = m.Score
					z.Set(m)
				default:
					score := float64(rnd.IntN(20)-10) * math.Pow(10, float64(rnd.IntN(40)-20))
					if z.Set(Member{[]byte(name), score}) == known {
						t.Fatalf("Set(%q) is %v", name, known)
					}
					model[name] = score + 0
				}
			}
			body = z.Body()
		}
		check(t, fmt.Sprint("phase ", phase), body)
		z := SortedSetOf(body, seed)
		want := slices.SortedFunc(maps.Keys(model), func(a, b string) int {
			return cmp.Or(cmp.Compare(model[a], model[b]), cmp.Compare(a, b))
		})
		i := 0
		for m := range z.From(0) {
			if string(m.Name) != want[i] || m.Score != model[want[i]] {
				t.Fatalf("member %d is %q %v, want %q %v", i, m.Name, m.Score, want[i], model[want[i]])
			}
			if i%97 == 0 {
				if rank, _ := z.Rank(m.Name); rank != i {
					t.Fatalf("rank of %q is %d, want %d", m.Name, rank, i)
				}
				if first := z.Search(m.Score, nil); z.At(first).Score != m.Score || first > 0 && z.At(first-1).Score >= m.Score {
					t.Fatalf("the first member with score %v is at %d", m.Score, first)
				}
			}
			i++
		}
		if i != len(want) || z.Len() != i {
			t.Fatalf("%d members, want %d", i, len(want))
		}
		if b := z.Body(); b.Tree != nil && b.Tree.named.n != i {
			t.Fatalf("the index has %d members, want %d", b.Tree.named.n, i)
		}
	}
}

// Earlier versions are unaffected by later changes. The model is a copy of a map.
func TestEarlierVersionsAreImmutable(t *testing.T) {
	rnd := testkit.Rand(t)
	type version struct {
		body   Body
		scores map[string]float64
	}
	now := version{scores: map[string]float64{}}
	var all []version
	for step := range 6000 {
		name, score := fmt.Sprint("m", rnd.IntN(1000)), float64(rnd.IntN(100))
		z := SortedSetOf(now.body, seed)
		if rnd.IntN(3) == 0 {
			z.Delete([]byte(name))
			delete(now.scores, name)
		} else {
			z.Set(Member{[]byte(name), score})
			now.scores[name] = score
		}
		now.body = z.Body()
		if step%100 == 0 {
			all = append(all, version{now.body, maps.Clone(now.scores)})
		}
	}
	for i, v := range all {
		want := slices.SortedFunc(maps.Keys(v.scores), func(a, b string) int {
			return cmp.Or(cmp.Compare(v.scores[a], v.scores[b]), cmp.Compare(a, b))
		})
		z := SortedSetOf(v.body, seed)
		if z.Len() != len(want) {
			t.Fatalf("version %d has %d members, want %d", i, z.Len(), len(want))
		}
		for m := range z.From(0) {
			if len(want) == 0 || string(m.Name) != want[0] || m.Score != v.scores[want[0]] {
				t.Fatalf("version %d has %q with score %v, want the first of %q", i, m.Name, m.Score, want)
			}
			want = want[1:]
		}
	}
}

// A member that exists throughout a scan is visited exactly once, despite inserts and deletes
// between calls.
func TestScanVisitsEachOnce(t *testing.T) {
	rnd := testkit.Rand(t)
	for _, stay := range []int{0, 1, 50, 64, 65, 1000} {
		s, z := SetOf(Body{}, seed), SortedSetOf(Body{}, seed)
		for i := range stay {
			s.Add(fmt.Append(nil, "s", i))
			z.Set(Member{fmt.Append(nil, "s", i), 1})
		}
		seen, seenZ := map[string]int{}, map[string]int{}
		change := func() {
			for range rnd.IntN(100) {
				name := fmt.Append(nil, "x", rnd.IntN(200))
				if rnd.IntN(2) == 0 {
					s.Delete(name)
					z.Delete(name)
				} else {
					s.Add(name)
					z.Set(Member{name, rnd.Float64()})
				}
			}
		}
		for cursor, first := uint64(0), true; first || cursor != 0; first = false {
			cursor = s.Scan(cursor, 10, func(name []byte) { seen[string(name)]++ })
			change()
		}
		for cursor, first := uint64(0), true; first || cursor != 0; first = false {
			cursor = z.Scan(cursor, 10, func(m Member) { seenZ[string(m.Name)]++ })
			change()
		}
		for i := range stay {
			if name := fmt.Sprint("s", i); seen[name] != 1 || seenZ[name] != 1 {
				t.Fatalf("%q was visited %d and %d times", name, seen[name], seenZ[name])
			}
		}
	}
}

// Sort keys preserve the order of the scores.
func TestScoreKeysPreserveOrder(t *testing.T) {
	scores := []float64{math.Inf(-1), -math.MaxFloat64, -1, -math.SmallestNonzeroFloat64, 0, math.SmallestNonzeroFloat64, 1, 1.5, math.Inf(1)}
	for i, score := range scores {
		if got := scoreFromKey(scoreKey(score)); got != score || i > 0 && scoreKey(scores[i-1]) >= scoreKey(score) {
			t.Errorf("%v has sort key %x, which decodes to %v", score, scoreKey(score), got)
		}
	}
	if scoreKey(math.Copysign(0, -1)) != scoreKey(0) {
		t.Error("-0 and 0 have different sort keys")
	}
}

func BenchmarkHashSet(b *testing.B) {
	for _, n := range []int{6, 60, 10_000, 1_000_000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			h := HashOf(Body{}, seed)
			var name [32]byte
			for i := range n {
				binary.BigEndian.PutUint64(name[8:], uint64(i))
				h.Set(Field{Name: name[:], Value: name[:]})
			}
			body := h.Body()
			b.ReportAllocs()
			i := 0
			for b.Loop() {
				i = (i + 7919) % n
				binary.BigEndian.PutUint64(name[8:], uint64(i))
				h := HashOf(body, seed)
				h.Set(Field{Name: name[:], Value: name[:]})
				body = h.Body()
			}
		})
	}
}

func BenchmarkSortedSetSet(b *testing.B) {
	for _, n := range []int{6, 60, 10_000, 1_000_000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			z := SortedSetOf(Body{}, seed)
			var name [32]byte
			for i := range n {
				binary.BigEndian.PutUint64(name[8:], uint64(i))
				z.Set(Member{Name: name[:], Score: float64(i)})
			}
			body := z.Body()
			b.ReportAllocs()
			i, round := 0, 0
			for b.Loop() {
				i = (i + 7919) % n
				binary.BigEndian.PutUint64(name[8:], uint64(i))
				z := SortedSetOf(body, seed)
				round++
				z.Set(Member{Name: name[:], Score: float64(i + round)})
				body = z.Body()
			}
		})
	}
}
