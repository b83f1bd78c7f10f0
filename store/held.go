package store

// A script can run for much longer than a command, so its work does not bound its memory. This file
// counts the memory that the changes of a script hold until it ends: new values, and the records
// for undo, journals and events. Old values are not counted, because they were in memory before.
// Like work, the result is the same on every node.

// Nominal sizes in bytes, including the spare capacity of the slices.
const (
	recordBytes = 320 // an undo record and a journal record
	eventBytes  = 80
	// trackedBytes is the size from which a value is credited when the script replaces it.
	trackedBytes = 128
)

// listEndWork is less than the work of adding or removing an element far from both ends of a list.
const listEndWork = 10_000

// holdings is the memory account of the scripts of one Update.
type holdings struct {
	active bool  // the running command consists of other commands: see Tx.Next
	bytes  int64 // of values, keys and messages
	values map[*Entry]heldValue
}

// heldValue splits the size of an entry's current value.
type heldValue struct {
	owned  int64 // counted in holdings.bytes
	shared int64 // still shared with the collection that Undo would restore
}

// Held returns the bytes that the changes of this Update's scripts hold.
func (tx *Tx) Held() int64 {
	return tx.held.bytes + recordBytes*int64(len(tx.undo.changes)) + eventBytes*int64(len(tx.events))
}

// hold accounts for memory that stays allocated until the Update ends.
func (tx *Tx) hold(bytes int) {
	if tx.held.active {
		tx.held.bytes += int64(bytes)
	}
}

// holdNew accounts for a value of e that shares no memory with the previous one.
func (tx *Tx) holdNew(e *Entry, v Value) {
	if tx.held.active {
		tx.held.set(e, heldValue{owned: v.memory()})
	}
}

// holdChanged accounts for a value that was derived from the current value of e. A change of a
// large collection copies only some blocks; the command's work is an estimate of their size.
func (tx *Tx) holdChanged(e *Entry, v Value) {
	if !tx.held.active {
		return
	}
	var shared int64
	if v.tree != nil && e.value.tree != nil {
		before := e.value.memory()
		shared = before
		if known, ok := tx.held.values[e]; ok {
			shared = known.shared
		}
		copied := tx.work - tx.started
		if v.typ == TypeList && v.elements != e.value.elements && copied < listEndWork {
			copied = 0 // the same blocks at the ends change again and again
		}
		shared = max(shared-max(before-v.memory(), 0)-copied, 0)
	}
	tx.held.set(e, heldValue{owned: max(v.memory()-shared, 0), shared: shared})
}

func (h *holdings) set(e *Entry, v heldValue) {
	old, known := h.values[e]
	h.bytes += v.owned - old.owned
	if !known && v.owned+v.shared < trackedBytes {
		return
	}
	if h.values == nil {
		h.values = map[*Entry]heldValue{}
	}
	h.values[e] = v
}
