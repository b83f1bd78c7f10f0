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

// The value in a journal is not affected by edits in the same Update or in later ones.
func TestJournaledValuesSurviveEdits(t *testing.T) {
	s, want := withEditedList()
	var j changeList
	s.StartJournal(&j, func() {}).Release()
	command(s, func(tx *store.Tx) {
		editList(tx, setFirst("one"))
		editList(tx, func(l *collection.List) { l.Delete(100, 101) }) // no command repeats this
		editList(tx, setFirst("two"))
	})
	command(s, func(tx *store.Tx) { editList(tx, setFirst("bad")) })
	want[0] = "one"
	if c := j.changes[0]; c.Kind != store.SetKey || !slices.Equal(itemsOf(c.Value), slices.Delete(want, 100, 101)) || len(c.Effects) == 0 {
		t.Errorf("the first change has kind %d, items %.3q and effects %q", c.Kind, itemsOf(c.Value), c.Effects)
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
