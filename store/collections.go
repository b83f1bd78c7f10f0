package store

import (
	"slices"

	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/sys/slab"
)

// There are three ways to open the collection in an entry:
//
//   - Reader.Hash and its siblings share it. The handle is an immutable copy, so later changes to a
//     large collection must copy each block again before they can modify it in place.
//   - The methods of Borrower read it without sharing it.
//   - The methods of Editor change it in place, except for the parts that are shared.

// Hash returns a handle to the hash in e, or to an empty hash if e is nil. e must hold a hash. The
// handle remains valid after the lock is released, and changing it does not affect e.
func (r *Reader) Hash(e *Entry) collection.Hash {
	return collection.HashOf(r.share(e), r.store.seeds.value)
}

// List is like Hash, but for a list.
func (r *Reader) List(e *Entry) collection.List {
	return collection.ListOf(r.share(e), r.store.seeds.value)
}

// Set is like Hash, but for a set.
func (r *Reader) Set(e *Entry) collection.Set {
	return collection.SetOf(r.share(e), r.store.seeds.value)
}

// SortedSet is like Hash, but for a sorted set.
func (r *Reader) SortedSet(e *Entry) collection.SortedSet {
	return collection.SortedSetOf(r.share(e), r.store.seeds.value)
}

// Stream is like Hash, but for a stream.
func (r *Reader) Stream(e *Entry) collection.Stream {
	return collection.StreamOf(r.share(e), r.store.seeds.value)
}

// share returns the collection in e for a sharing handle. If a script has already paid for copying
// the collection's path, share charges for the additional copy that the next change will make.
func (r *Reader) share(e *Entry) collection.Body {
	if e == nil {
		return collection.Body{}
	}
	v := e.Value()
	if r.tx != nil && v.tree != nil && r.tx.undo.changed(e.entry) {
		r.work += treeWork
	}
	return v.Body()
}

// replaceWork returns the cost of replacing the value of e with v, which is derived from it. The
// tree may be shared on some nodes, so a command's or script's first change always pays for copying
// the path to a block.
func (tx *Tx) replaceWork(e entry, v Value) int64 {
	if v.tree != nil && e.keys.borrow(e.value).tree != nil && tx.undo.changed(e) {
		return 0
	}
	if v.Copied() { // copying a hash to another slot takes no longer than copying a path
		return min(v.storeWork(), treeWork)
	}
	return v.storeWork()
}

// Borrower opens a collection for reading without sharing it. The handle and the slices that it
// returns are valid only until the next change or the end of the View or Update. A reply must
// therefore contain copies of them; see collection.Retain. The handle must not be changed.
//
// Call the method that matches the entry's type.
type Borrower struct {
	r *Reader
	e *Entry
}

// Borrow returns a Borrower for the collection in e, or for an empty collection if e is nil.
func (r *Reader) Borrow(e *Entry) Borrower { return Borrower{r, e} }

func (b Borrower) body() (body collection.Body, seed uint64) {
	if b.e != nil {
		body = b.e.unshared().Body()
	}
	return body.Borrow(), b.r.store.seeds.value
}

// Hash opens a hash. Its block can be much larger than that of other types, so it is not copied.
func (b Borrower) Hash() collection.Hash {
	var body collection.Body
	if b.e != nil {
		body = b.e.borrow().Body()
	}
	return collection.HashOf(body.Borrow(), b.r.store.seeds.value)
}

// List opens a list.
func (b Borrower) List() collection.List { return collection.ListOf(b.body()) }

// Set opens a set.
func (b Borrower) Set() collection.Set { return collection.SetOf(b.body()) }

// SortedSet opens a sorted set.
func (b Borrower) SortedSet() collection.SortedSet { return collection.SortedSetOf(b.body()) }

// Stream opens a stream.
func (b Borrower) Stream() collection.Stream { return collection.StreamOf(b.body()) }

// Editor opens a collection for changing it in place. Once the handle has changed an element, the
// caller must either pass the handle's Body to Tx.Replace or undo the command. Until then, it must
// not open the entry again, get its value, or create a savepoint. Slices that the handle returns
// are valid as for a Borrower.
//
// Call the method that matches the entry's type.
type Editor struct {
	tx *Tx
	e  *Entry
}

// Edit returns an Editor for the collection in e, or for a new collection if e is nil.
func (tx *Tx) Edit(e *Entry) Editor { return Editor{tx, e} }

func (ed Editor) body() (body collection.Body, seed uint64) {
	tx, e := ed.tx, ed.e
	switch {
	case e == nil:
	case e.Type() == TypeHash && e.value.size > 0:
		body = e.borrow().Body()
		tx.SpendTime(int64(len(body.Block)) / HashedPerWork)
		tx.scratch = append(slices.Grow(tx.scratch[:0], slab.MaxSize), body.Block...)
		body.Block = tx.scratch[:len(body.Block):slab.MaxSize] // a block that outgrows a slot must move
	default:
		body = e.unshared().Body()
	}
	if body.Tree != nil {
		e.keys.beforeChange(e.entry) // frozen views share the tree when they save the entry
	}
	tx.undo.edits.Recording = tx.journaling
	copied := e != nil && e.value.size > 0 // the block is a private copy of a slot
	return body.Edit(&tx.undo.edits, copied), tx.store.seeds.value
}

// Hash opens a hash. A hash in a slab is changed in a buffer that the Tx reuses, so no key may be
// looked up or changed until the handle's Body has been passed to Tx.Replace.
func (ed Editor) Hash() collection.Hash { return collection.HashOf(ed.body()) }

// List opens a list.
func (ed Editor) List() collection.List { return collection.ListOf(ed.body()) }

// Set opens a set.
func (ed Editor) Set() collection.Set { return collection.SetOf(ed.body()) }

// SortedSet opens a sorted set.
func (ed Editor) SortedSet() collection.SortedSet { return collection.SortedSetOf(ed.body()) }

// Stream opens a stream.
func (ed Editor) Stream() collection.Stream { return collection.StreamOf(ed.body()) }

// HasUnfinishedEdit reports whether a handle from an Editor may have changed a collection in place
// without returning the new Body. The command must then be undone.
func (tx *Tx) HasUnfinishedEdit() bool { return tx.undo.edits.Unfinished() }

// editExpired removes the expired fields from the hash in e and returns the value to store.
func (tx *Tx) editExpired(e entry) Value {
	h := tx.Edit(tx.handle(e)).Hash()
	h.Expire(tx.now)
	return CollectionValue(TypeHash, h.Body())
}

// shared makes the value immutable and returns it without spare capacity, as it must be when it
// leaves the store.
func (v Value) shared() Value {
	v.tree.Share()
	v.buffer.share()
	v.buffer = nil
	return v.clipped()
}
