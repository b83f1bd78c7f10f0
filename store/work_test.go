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
				cost[i] = store.MaxWork - tx.Left()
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
		if cost := store.MaxWork - r.Left(); cost > fields {
			t.Errorf("%s was charged %d units of work, want less than one per field", who, cost)
		}
	}
	s.View(2000, 0, func(r *store.Reader) { read("a read", r) })
	s.Update(2000, 1, func(tx *store.Tx) { read("a command", &tx.Reader) })
}

// P6: an inline reader sees the transaction's changes so far but does not affect the transaction.
// It does not remove expired keys, consume random numbers or use up the work budget.
func TestInlineReadsHaveNoSideEffects(t *testing.T) {
	run := func(inline bool) (uint64, uint64, int64, int) {
		s := store.New(2)
		s.Update(1, 1, func(tx *store.Tx) { tx.Set([]byte("expired"), text("v"), 5) })
		var number uint64
		var left int64
		events := s.Update(10, 2, func(tx *store.Tx) {
			tx.Begin(1)
			tx.Set([]byte("k"), text("v"), 0)
			if r := tx.InlineReader(store.MaxWork); inline {
				if r.DB() != 1 || get(r, "k") != "v" {
					t.Error("the inline reader does not see the transaction's changes")
				}
				r.Select(0)
				if get(r, "expired") != get(r, "none") || r.Random(r.Random64()) != nil || r.Scan(0, 10, func(*store.Entry) {}) != 0 {
					t.Error("the inline reader sees an expired key")
				}
				r.Spend(1000)
			}
			number, left = tx.Random64(), tx.Left()
		})
		return s.Digest(), number, left, len(events)
	}
	digest, number, left, events := run(false)
	if d, n, l, e := run(true); d != digest || n != number || l != left || e != events {
		t.Errorf("digest %x, number %x, left %d and %d events; without reads %x, %x, %d and %d", d, n, l, e, digest, number, left, events)
	}
}
