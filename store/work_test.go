package store_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/store"
)

// P6: a command's work depends only on the state, so it is the same on a node that has restored a
// snapshot.
func TestWorkIsTheSameAfterARestore(t *testing.T) {
	s := store.New(3)
	emptied := func(tx *store.Tx) {
		tx.Select(2)
		tx.Set([]byte("gone"), text("v"), 0)
		tx.Delete([]byte("gone"))
	}
	command(s, emptied)
	for i := range 100 {
		command(s, func(tx *store.Tx) {
			tx.Append(tx.Set(fmt.Append(nil, "key:", i), text("begun"), 0), []byte("-continued"))
		})
	}
	view := s.Freeze()
	defer view.Release()
	restored := rebuild(t, view, 3, rand.New(rand.NewPCG(1, 2)))
	for name, c := range map[string]struct {
		fn      func(tx *store.Tx)
		minWork int64
	}{
		"append": {func(tx *store.Tx) { tx.Append(tx.Find([]byte("key:1")), make([]byte, 5000)) }, 2500},
		"set":    {func(tx *store.Tx) { tx.Set([]byte("key:2"), store.StringValue(make([]byte, 7000)), 0) }, 3500},
		"scan":   {func(tx *store.Tx) { tx.Scan(0, 50, func(*store.Entry) {}) }, 50 * store.LookupWork},
		"delete": {func(tx *store.Tx) { tx.Delete([]byte("key:3")) }, 1},
		"swap":   {func(tx *store.Tx) { tx.Swap(0, 1) }, 1},
		"flush":  {func(tx *store.Tx) { tx.FlushAll() }, 3 * store.KeyWork},
	} {
		var cost [2]int64
		for i, st := range []*store.Store{s, restored} {
			command(st, func(tx *store.Tx) {
				c.fn(tx)
				cost[i] = tx.Work()
				tx.Undo()
			})
		}
		if cost[0] != cost[1] || cost[0] < c.minWork {
			t.Errorf("%s costs %d, after a restore %d; want at least %d", name, cost[0], cost[1], c.minWork)
		}
	}
}

// P8: removing a few expired fields from a large hash is cheap, both for a write and for a read.
func TestExpiringFewFieldsIsCheap(t *testing.T) {
	const fields, expired = 50_000, 10
	s := store.New(1)
	command(s, func(tx *store.Tx) {
		h := tx.Hash(nil)
		for i := range fields {
			f := collection.Field{Name: fmt.Append(nil, i)}
			if i < expired {
				f.ExpireTime = 2000
			}
			h.Set(f)
		}
		tx.Set([]byte("h"), store.CollectionValue(store.TypeHash, h.Body()), 0)
	})
	read := func(who string, r *store.Reader) {
		t.Helper()
		if n := r.Find([]byte("h")).Value().Len(); n != fields-expired {
			t.Errorf("%s finds %d fields", who, n)
		}
		if cost := r.Work(); cost > fields {
			t.Errorf("%s was charged %d units of work, want less than one per field", who, cost)
		}
	}
	s.View(2000, 0, func(r *store.Reader) { read("a read", r) })
	s.Update(2000, 1, func(tx *store.Tx) { read("a command", &tx.Reader) })
}
