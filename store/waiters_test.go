package store_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/holdfast/holdfast/store"
)

// waiter returns a BLPOP waiter for the given keys.
func waiter(seq uint64, db int, keys ...string) store.Waiter {
	return store.Waiter{ID: store.WaitID{Process: 1, Seq: seq}, DB: db, Type: store.TypeList, Keys: keys, Command: "blpop"}
}

func change(s *store.Store, db int, fn func(tx *store.Tx)) []store.Event {
	return s.Update(1, 1, func(tx *store.Tx) {
		tx.Begin(db)
		fn(tx)
	})
}

// put stores a one-element list at key.
func put(tx *store.Tx, key string) {
	l := tx.List(nil)
	l.Insert(0, []byte("x"))
	tx.Set([]byte(key), store.CollectionValue(store.TypeList, l.Body()), 0)
	tx.Notify(store.ClassList, "rpush", []byte(key))
}

// ReadyKeys returns each changed key that now holds the awaited type. Each key appears once, in
// event order. After SWAPDB, keys are ordered by their oldest waiter.
func TestReadyKeysAreDerivedFromEvents(t *testing.T) {
	s := store.New(2)
	for seq, w := range []store.Waiter{waiter(1, 0, "b", "a"), waiter(2, 0, "a"), waiter(3, 0, "c"), waiter(4, 1, "a")} {
		change(s, w.DB, func(tx *store.Tx) {
			if err := tx.Wait(w); err != nil {
				t.Fatalf("call %d: %v", seq+1, err)
			}
			if err := tx.Wait(w); !errors.Is(err, store.ErrTooManyWaiters) {
				t.Errorf("duplicate waiter: %v", err)
			}
		})
	}
	check := func(what string, events []store.Event, want ...string) {
		t.Helper()
		var got []string
		ready, _ := s.ReadyKeys(events)
		for _, p := range ready {
			got = append(got, fmt.Sprint(p.DB, p.Key))
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: %q, want %q", what, got, want)
		}
	}
	check("pushes", change(s, 0, func(tx *store.Tx) {
		put(tx, "c")
		put(tx, "other")
		put(tx, "a")
		put(tx, "c")
	}), "0c", "0a")
	check("a string and no key", change(s, 0, func(tx *store.Tx) {
		tx.Set([]byte("c"), store.StringValue(nil), 0)
		tx.Notify(store.ClassString, "set", []byte("c"))
		tx.Delete([]byte("a"))
		tx.Notify(store.ClassGeneric, "del", []byte("a"))
	}))
	change(s, 1, func(tx *store.Tx) {
		for _, key := range []string{"a", "b", "c"} {
			put(tx, key)
		}
	})
	check("SWAPDB", change(s, 0, func(tx *store.Tx) { tx.Swap(0, 1) }), "0a", "0b", "0c")

	next := func(key string) (seq uint64) {
		change(s, 0, func(tx *store.Tx) {
			if w := tx.NextWaiter(store.WaitKey{Type: store.TypeList, Key: key}, nil); w != nil {
				seq = w.ID.Seq
				tx.RemoveWaiter(w.ID)
			}
		})
		return seq
	}
	for i, want := range []uint64{1, 2, 0} {
		if got := next("a"); got != want {
			t.Errorf("pop %d from key a served waiter %d, want %d", i, got, want)
		}
	}
	if got := next("b"); got != 0 {
		t.Errorf("waiter %d is still queued at b after being served at a", got)
	}
	if s.WaiterCount() != 2 {
		t.Errorf("%d waiters, want 2", s.WaiterCount())
	}
}
