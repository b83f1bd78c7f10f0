package collection_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/holdfast/holdfast/internal/redis/collection"
)

// SetChanges reports exactly the differences between two versions of a set.
func TestSetChangesReportsAllDifferences(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	set := collection.SetOf(collection.Body{}, 5)
	for range 300 {
		before := set.Body()
		model := map[string]bool{}
		for range r.IntN(200) {
			name := fmt.Sprint(r.IntN(3000))
			if r.IntN(3) > 0 {
				if set.Add([]byte(name)) {
					model[name] = !model[name]
				}
			} else if set.Delete([]byte(name)) {
				model[name] = !model[name]
			}
		}
		after := set.Body()
		old, now := collection.SetOf(before, 5), collection.SetOf(after, 5)
		collection.SetChanges(&old, &now, func(name []byte) {
			if now.Has(name) || !old.Has(name) || !model[string(name)] {
				t.Fatalf("%s was wrongly reported as removed", name)
			}
			delete(model, string(name))
		}, func(name []byte) {
			if !now.Has(name) || old.Has(name) || !model[string(name)] {
				t.Fatalf("%s was wrongly reported as added", name)
			}
			delete(model, string(name))
		})
		for name, left := range model {
			if left {
				t.Fatalf("%s was not reported", name)
			}
		}
	}
}

// The time to diff a stream should grow only with the logarithm of its length, even if half of its
// entries are trimmed.
func BenchmarkStreamChanges(b *testing.B) {
	fields := [][]byte{[]byte("name"), []byte("value")}
	for _, n := range []int{1000, 1_000_000} {
		s := collection.StreamOf(collection.Body{}, 5)
		for i := range n {
			s.Append(collection.StreamID{Ms: uint64(i + 1)}, fields)
		}
		before := collection.StreamOf(s.Body(), 5)
		for _, trimmed := range []int{1, n / 2} {
			s := collection.StreamOf(before.Body(), 5)
			s.Append(collection.MaxStreamID(), fields)
			s.Delete(0, trimmed)
			after := collection.StreamOf(s.Body(), 5)
			b.Run(fmt.Sprintf("entries=%d/trimmed=%d", n, trimmed), func(b *testing.B) {
				for b.Loop() {
					if d, ok := collection.StreamChanges(&before, &after); !ok || d.Added != 1 || !d.Trimmed {
						b.Fatalf("got %+v, %v", d, ok)
					}
				}
			})
		}
	}
}
