package store

import "bytes"

// StringEditor changes parts of a string. The first change in a request copies the string, because
// the old value must remain intact for Undo and for its readers. The request's later commands
// change a large copy in place until one of them gets it with Entry.Value, so many small changes
// cost little more than one.
//
// After calling Change, the caller must either call Store or undo the request.
type StringEditor struct {
	tx      *Tx
	e       *Entry // nil for a new key
	b       []byte
	length  int
	sum     uint64 // checksum of b, if hashed is less than its length
	hashed  int    // bytes that were hashed to keep sum up to date
	changed bool
}

// EditString returns an editor for the string in e, or for an empty string if e is nil. The first
// change pads the string with zeros if it is shorter than length.
func (tx *Tx) EditString(e *Entry, length int) StringEditor {
	ed := StringEditor{tx: tx, e: e}
	if e != nil {
		ed.b, ed.sum = e.borrow().withCapacity(), e.sum
	}
	ed.length = max(length, len(ed.b))
	return ed
}

// Bytes returns the current contents. They must not be modified, and are valid until the next
// change.
func (ed *StringEditor) Bytes() []byte { return ed.b }

// Change calls write with the bytes in the range [from, to), which it may modify.
func (ed *StringEditor) Change(from, to int, write func(b []byte)) {
	if !ed.changed {
		ed.own()
	}
	if ed.hashed >= len(ed.b) { // hashing the whole string once is cheaper
		write(ed.b[from:to])
		return
	}
	first, blocks := from-from%sumBlock, ed.b[:min(to-to%sumBlock+sumBlock, len(ed.b))]
	ed.sum -= sumFrom(blocks, first, ed.tx.store.seeds.value)
	write(ed.b[from:to])
	ed.sum += sumFrom(blocks, first, ed.tx.store.seeds.value)
	ed.hashed += 2 * (len(blocks) - first)
}

// own makes ed.b a private copy of the full length.
func (ed *StringEditor) own() {
	tx, old := ed.tx, len(ed.b)
	private := ed.e != nil && tx.held.values[ed.e.entry].private
	switch {
	case private && ed.length <= cap(ed.b):
		ed.b = ed.b[:ed.length]
	case private: // growing again is likely
		ed.b = append(make([]byte, 0, ed.length+ed.length/4), ed.b...)[:ed.length]
		tx.Spend(int64(cap(ed.b)) / 2)
	case ed.length == old:
		ed.b = bytes.Clone(ed.b)[:old:old] // faster, because it does not zero the memory first
		tx.Spend(int64(old) / 2)
	default:
		ed.b = append(make([]byte, 0, ed.length), ed.b...)[:ed.length]
		tx.Spend(int64(ed.length) / 2)
	}
	if ed.changed = true; ed.length > old {
		ed.sum = StringValue(ed.b).extendedSum(ed.sum, old, tx.store.seeds.value)
		tx.Spend(int64(ed.length-old) / HashedPerWork)
	}
}

// Store stores the changed string at key, which must be the entry's key, and keeps its TTL. It
// reports whether Change was called; if not, it does nothing.
func (ed *StringEditor) Store(key []byte) (changed bool) {
	tx, e, v := ed.tx, ed.e, StringValue(ed.b)
	switch {
	case !ed.changed:
		return false
	case e == nil || len(ed.b) <= MaxCopied:
		tx.Set(key, v, KeepTTL)
		return true
	case ed.hashed >= len(ed.b):
		ed.sum = v.sum(tx.store.seeds.value)
	}
	tx.Spend(int64(ed.hashed) / HashedPerWork)
	v.capacity = uint32(cap(ed.b))
	st := e.state
	st.value, st.sum, st.version = e.keys.put(v), ed.sum, tx.version()
	tx.assign(e.entry, st)
	if tx.held.active {
		tx.held.set(e.entry, heldValue{owned: v.memory(), private: true})
	}
	return true
}

// Bytes opens a string. The result is nil if the entry is nil.
func (b Borrower) Bytes() []byte {
	if b.e == nil {
		return nil
	}
	return b.e.borrow().Bytes()
}

// shareString records that the value of e has left the store, so it must not be changed in place.
func (tx *Tx) shareString(e entry) {
	if v := tx.held.values[e]; v.private {
		v.private = false
		tx.held.values[e] = v
	}
}
