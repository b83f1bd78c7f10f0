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
