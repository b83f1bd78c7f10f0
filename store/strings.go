package store

import (
	"bytes"
	"sync/atomic"

	"github.com/holdfast/holdfast/internal/redis/effects"
	"github.com/holdfast/holdfast/internal/sys/slab"
)

// stringBuffer describes memory on the Go heap that a StringEditor has allocated. The versions of a
// string that use this memory all refer to it. A large string without one is immutable.
type stringBuffer struct {
	shared atomic.Bool // the contents have left the store, so they can only be extended
	// These fields hold undo.clock as of the allocation, and as of the last time that a part of the
	// buffer was saved in the undo log.
	allocated, saved uint64
}

func (b *stringBuffer) share() {
	if b != nil && !b.shared.Load() {
		b.shared.Store(true)
	}
}

// stringCopies accounts for the copies of strings that a request may cause.
type stringCopies struct {
	reserved int64 // see Tx.Reserved
	took     bool  // see Tx.TookString
}

// reserve is like Spend, but for a copy that is rarely necessary. The work counts toward the limits
// of the request, but not as work done.
func (tx *Tx) reserve(work int64) {
	tx.copies.reserved += work
	tx.limit = max(tx.limit-work, min(tx.limit, tx.work-1)) // Work must not lose what was done
	tx.alloc.max -= work
}

// Reserved returns the work that the request would do in addition to Work if the strings that it
// edits were shared and had to be copied. The result is the same on every node.
func (tx *Tx) Reserved() int64 { return tx.copies.reserved }

// TookString reports whether the request has obtained a large string with Entry.Value, so that the
// next edit has to copy the string. The result is the same on every node.
func (tx *Tx) TookString() bool { return tx.copies.took }

// StringEditor changes parts of a string in place, and saves the old bytes in the undo log. It
// copies the string only if a reader or a frozen view may have the current version, if the undo log
// is full, or if the string outgrows its memory. That differs between nodes, so it does not affect
// the work charged; see payForCopy.
//
// After a change, the caller must either call Store or undo the request. Until then, it must not
// use the entry or another StringEditor.
type StringEditor struct {
	tx      *Tx
	e       *Entry // nil for a new key
	b       []byte
	buffer  *stringBuffer // describes b, if b is large
	length  int
	stored  int    // length of the stored value if b is its memory, and 0 if b is a copy
	sum     uint64 // checksum of b, if hashed is less than its length
	hashed  int    // bytes that were hashed to keep sum up to date
	effects effects.List
	changed bool
	paid    bool // see heldValue.copyPaid
}

// EditString returns an editor for the string in e, or for an empty string if e is nil. The first
// change pads the string with zeros if it is shorter than length.
func (tx *Tx) EditString(e *Entry, length int) StringEditor {
	ed := StringEditor{tx: tx, e: e}
	if e != nil {
		v := e.borrow()
		ed.b, ed.buffer, ed.stored, ed.sum = v.withCapacity(), v.buffer, int(v.size), e.sum
		if e.value.size > 0 {
			slot := e.keys.arena.Bytes(slab.Ref(e.value.ref))
			ed.b = slot[:v.size:min(len(slot), MaxCopied)]
		}
		ed.paid = tx.held.values[e.entry].copyPaid
	}
	ed.length = max(length, len(ed.b))
	return ed
}

// Bytes returns the current contents. They must not be modified, and are valid until the next
// change.
func (ed *StringEditor) Bytes() []byte { return ed.b }

// Write overwrites the string at the given offset with a copy of b, which must not be empty.
func (ed *StringEditor) Write(offset int, b []byte) {
	ed.Change(offset, offset+len(b), func(dst []byte) { copy(dst, b) })
}

// Change calls write with the bytes in the range [from, to), which it may modify. The range must
// not be empty.
func (ed *StringEditor) Change(from, to int, write func(b []byte)) {
	tx, seed := ed.tx, ed.tx.store.seeds.value
	if !ed.changed {
		ed.pad(to)
	}
	if from < ed.stored && !ed.mayOverwrite(ed.b[from:min(to, ed.stored)]) {
		ed.reallocate(cap(ed.b))
	}
	tx.Spend(int64(to-from) / 2)
	if ed.hashed >= len(ed.b) { // hashing the whole string once is cheaper
		write(ed.b[from:to])
	} else {
		first, blocks := from-from%sumBlock, ed.b[:min(to-to%sumBlock+sumBlock, len(ed.b))]
		ed.sum -= sumFrom(blocks, first, seed)
		write(ed.b[from:to])
		ed.sum += sumFrom(blocks, first, seed)
		ed.hashed += 2 * (len(blocks) - first)
	}
	if tx.journaling {
		ed.effects = ed.effects.With(effects.SetRange, effects.Number(from), ed.b[from:to])
	}
}

// pad prepares for the first change, which ends at the given offset.
func (ed *StringEditor) pad(end int) {
	old := len(ed.b)
	ed.payForCopy()
	if ed.begin(); ed.length == old {
		return
	}
	clear(ed.b[old:])
	ed.sum = StringValue(ed.b).extendedSum(ed.sum, old, ed.tx.store.seeds.value)
	if ed.tx.journaling && end < ed.length {
		ed.effects = ed.effects.With(effects.SetRange, effects.Number(ed.length-1), []byte{0})
	}
}

// payForCopy charges for copying the string, unless the request has already paid for a copy that no
// reader has claimed. If the request has not changed the key yet, a copy is rarely necessary.
func (ed *StringEditor) payForCopy() {
	switch work := int64(len(ed.b)) / 2; {
	case ed.paid || ed.e == nil:
	case ed.tx.undo.changed(ed.e.entry):
		ed.tx.Spend(work)
	default:
		ed.tx.reserve(work)
	}
	ed.paid = true
}

// begin extends ed.b to its new length. The added bytes are unspecified.
func (ed *StringEditor) begin() {
	if ed.changed = true; ed.e != nil {
		ed.e.keys.beforeChange(ed.e.entry) // frozen views share or pin the value when they save it
	}
	old := len(ed.b)
	if ed.length > cap(ed.b) {
		ed.reallocate(max(ed.length, old+old/4)) // growing again is likely
	}
	ed.b = ed.b[:ed.length]
	// A growing string is reallocated from time to time, which costs a few copies of each added
	// byte.
	added := int64(ed.length - old)
	ed.tx.Spend(min(2*added, int64(ed.length)/2) + added/HashedPerWork)
}

// mayOverwrite reports whether a part of the stored value may be modified. If so, it has been saved
// for a rollback.
func (ed *StringEditor) mayOverwrite(part []byte) bool {
	e, b, u := ed.e, ed.buffer, &ed.tx.undo
	switch {
	case !e.value.onHeap():
		// A new slot must not be saved, because it may be freed and reused before a rollback.
		return e.keys.pins[slab.Ref(e.value.ref)] == 0 && (u.hasNewValue(e.entry) || u.edits.SaveBytes(part))
	case b == nil || b.shared.Load():
		return false
	case b.allocated == u.clock:
		return true
	}
	b.saved = u.clock
	return u.edits.SaveBytes(part)
}

// reallocate replaces ed.b with a private copy. A large copy gets the given capacity.
func (ed *StringEditor) reallocate(capacity int) {
	tx := ed.tx
	ed.stored, ed.buffer = 0, nil
	if ed.length <= MaxCopied {
		if cap(tx.scratch) < ed.length {
			tx.scratch = make([]byte, min(2*ed.length, MaxCopied))
		}
		ed.b = append(tx.scratch[:0], ed.b...)
		return
	}
	copied := make([]byte, capacity)
	copy(copied, ed.b)
	ed.b, ed.buffer = copied[:len(ed.b)], &stringBuffer{allocated: tx.undo.clock}
}

// Store stores the changed string at key, which must be the entry's key, and keeps its TTL. It
// reports whether the string was changed; if not, it does nothing.
func (ed *StringEditor) Store(key []byte) (changed bool) {
	if !ed.changed {
		return false
	}
	tx, v, u := ed.tx, StringValue(ed.b), update{edited: true, effects: ed.effects}
	if ed.hashed >= len(ed.b) {
		ed.sum = v.sum(tx.store.seeds.value)
	}
	tx.SpendTime(int64(ed.hashed) / HashedPerWork)
	v.capacity, v.buffer = uint32(cap(ed.b)), ed.buffer
	var e entry
	if ed.e == nil {
		e = tx.set(key, v, ed.sum, 0, u)
	} else {
		e = ed.e.entry
		st := e.state
		if st.sum, st.version = ed.sum, tx.version(); ed.stored > 0 && !e.value.onHeap() {
			st.value.size = uint16(v.size)
		} else {
			st.value = e.keys.put(v)
		}
		tx.assign(e, st, u)
	}
	if tx.held.active {
		tx.held.set(e, heldValue{owned: v.memory(), copyPaid: ed.paid})
	}
	return true
}

// Append appends a copy of suffix to e, which must hold a string. It takes amortized O(len(suffix))
// time, even if the string is shared.
func (tx *Tx) Append(e *Entry, suffix []byte) {
	old := e.StringLen()
	ed := tx.EditString(e, old+len(suffix))
	ed.begin()
	copy(ed.b[old:], suffix)
	ed.sum = StringValue(ed.b).extendedSum(ed.sum, old, tx.store.seeds.value)
	if tx.journaling {
		ed.effects = ed.effects.With(effects.Append, suffix)
	}
	ed.Store(nil)
}

// Bytes opens a string. The result is nil if the entry is nil.
func (b Borrower) Bytes() []byte {
	if b.e == nil {
		return nil
	}
	return b.e.borrow().Bytes()
}

// shareString must be called before the large string in e is returned to a command.
func (tx *Tx) shareString(e entry) {
	tx.copies.took = true
	tx.detachString(e)
	if v := tx.held.values[e]; v.copyPaid {
		v.copyPaid = false
		tx.held.values[e] = v
	}
}

// detachString replaces a large string with a copy if a rollback would overwrite it. It must be
// called before the value of e leaves the store during a request.
func (tx *Tx) detachString(e entry) {
	if !e.value.onHeap() {
		return
	}
	if v := e.keys.large.at(e.value.ref); v.buffer != nil && v.buffer.saved >= tx.undo.start.clock {
		*v = StringValue(bytes.Clone(v.Bytes()))
	}
}
