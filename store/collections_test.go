package store_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/store"
)

const editedItems = 200

var editedKey = []byte("list")

// withEditedList returns a store with a multi-block list that nothing shares, and the list's items.
func withEditedList() (s *store.Store, items []string) {
	s = store.New(1)
	command(s, func(tx *store.Tx) {
		l := tx.Edit(nil).List()
		for i := range editedItems {
			items = append(items, fmt.Sprintf("%03d", i))
			l.Insert(i, []byte(items[i]))
		}
		tx.Set(editedKey, store.CollectionValue(store.TypeList, l.Body()), 0)
	})
	return s, items
}

// editList changes the list as a command in a script would.
func editList(tx *store.Tx, change func(l *collection.List)) {
	tx.BeginNested(0)
	e := tx.Find(editedKey)
	l := tx.Edit(e).List()
	change(&l)
	tx.Replace(e, store.CollectionValue(store.TypeList, l.Body()))
}

func setFirst(item string) func(l *collection.List) {
	return func(l *collection.List) { l.Set(0, []byte(item)) }
}

func itemsOf(v store.Value) (items []string) {
	l := collection.ListOf(v.Body(), 0)
	for item := range l.From(0) {
		items = append(items, string(item))
	}
	return items
}

type changeList struct{ changes []store.Change }

func (j *changeList) Changed(changes []store.Change) { j.changes = append(j.changes, changes...) }

func (j *changeList) Lost() {}

// The values in a journal are not affected by edits in the same Update or in later ones.
func TestJournaledValuesSurviveEdits(t *testing.T) {
	for name, c := range map[string]struct {
		script func(tx *store.Tx)
		first  []string // the first item that the list may have, in order; "" if the list is removed
	}{
		"edits": {func(tx *store.Tx) {
			editList(tx, setFirst("one"))
			editList(tx, setFirst("two"))
		}, []string{"one", "two"}},
		"a TTL and then an edit": {func(tx *store.Tx) {
			tx.BeginNested(0)
			tx.SetExpireTime(tx.Find(editedKey), 1<<50)
			editList(tx, setFirst("one"))
		}, []string{"000", "one"}},
		"an edit that empties the list": {func(tx *store.Tx) {
			editList(tx, setFirst("one"))
			editList(tx, func(l *collection.List) {
				l.Set(0, []byte("bad"))
				l.Delete(0, l.Len())
			})
		}, []string{"one", ""}},
	} {
		s, want := withEditedList()
		var j changeList
		s.StartJournal(&j, func() {}).Release()
		command(s, c.script)
		s.StopJournal(&j)
		last := c.first[len(c.first)-1]
		if last != "" {
			command(s, func(tx *store.Tx) { editList(tx, setFirst("bad")) })
		}
		var first string
		for i, change := range j.changes {
			if change.Kind == store.ChangedTTL {
				continue
			}
			if got := itemsOf(change.Before.Value); !slices.Equal(got, want) {
				t.Errorf("%s: change %d starts from %.3q, want %.3q", name, i, got[:1], want[:1])
			}
			want = itemsOf(change.After.Value)
			if first = append(want, "")[0]; !slices.Contains(c.first, first) {
				t.Errorf("%s: change %d leaves the first item %q", name, i, first)
			}
		}
		if first != last {
			t.Errorf("%s: the first item ends up as %q, want %q", name, first, last)
		}
	}
}

// UndoTo and a panic restore a list that was edited in place, and values that were obtained in
// between stay unchanged.
func TestUndoRestoresEditedCollections(t *testing.T) {
	s, want := withEditedList()
	digest := s.Digest()
	var kept store.Value
	func() {
		defer func() { _ = recover() }()
		command(s, func(tx *store.Tx) {
			editList(tx, setFirst("one"))
			p := tx.Savepoint()
			editList(tx, setFirst("two"))
			tx.UndoTo(p)
			kept = tx.Find(editedKey).Value()
			editList(tx, func(l *collection.List) {
				l.Delete(0, 1)
				panic("in the middle of an edit")
			})
		})
	}()
	if s.Digest() != digest {
		t.Error("the digest has changed")
	}
	command(s, func(tx *store.Tx) {
		l := tx.Borrow(tx.Find(editedKey)).List()
		if first := string(l.At(0)); first != want[0] {
			t.Errorf("the first item is %q, want %q", first, want[0])
		}
		editList(tx, func(l *collection.List) { l.Set(editedItems-1, []byte("bad")) })
	})
	if want[0] = "one"; !slices.Equal(itemsOf(kept), want) {
		t.Errorf("a value from before the panic has changed to %q", itemsOf(kept))
	}
}
