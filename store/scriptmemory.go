package store

// This file tracks the memory that is retained for the changes of a script or transaction until it
// finishes: new values, undo records, journal records and events. Old values are not counted,
// because they were already in memory, and neither is the log of in-place changes, which has a
// fixed maximum size of about 1 MiB. Like the work charged, the total is the same on every node.

// Nominal sizes in bytes. They allow for the spare capacity of the slices that hold the records.
const (
	recordBytes = 320 // one undo record plus one journal record
	eventBytes  = 80
	// trackedBytes is the minimum size of a value that is tracked individually. A tracked value's
	// memory is credited back when the script replaces the value.
	trackedBytes = 128
)

// listEndWork is the work threshold that distinguishes cheap changes at the ends of a list from
// more expensive insertions and removals in the middle.
const listEndWork = 10_000

// typicalBlock estimates the size in bytes of a block of a large collection from its contents.
func (v *Value) typicalBlock() int64 {
	const elements, limit = 48, 3000 // blocks are about three quarters full
	size := v.memory() / int64(v.elements) * elements
	if v.typ == TypeSortedSet {
		size /= 2 // each member is stored twice
	}
	return min(size, limit)
}

// heldMemory tracks the memory held by scripts during one Update.
type heldMemory struct {
	active bool  // the running command has nested commands; see Tx.BeginNested
	bytes  int64 // total size of the values, keys and messages held
	values map[entry]heldValue
	// changes is the number of changes that SpendChanges has charged to the nested command.
	changes  int64
	credited int64 // memory of the values that the nested command has replaced
	started  int64 // the request's work when the nested command began
	exempt   int64 // the part of started that was charged by SpendTime
}

// heldValue divides the size of an entry's current value into an owned and a shared part.
type heldValue struct {
	owned  int64 // bytes counted in heldMemory.bytes
	shared int64 // bytes shared with the collection that Undo would restore
	// copyPaid is set if the request has paid for a copy of the string and not shared it since.
	copyPaid bool
}

// HeldBytes returns the memory held by the changes that scripts have made in this Update.
func (tx *Tx) HeldBytes() int64 {
	return tx.held.bytes + recordBytes*int64(len(tx.undo.changes)) + eventBytes*int64(len(tx.events))
}

// SpendChanges charges for changing n individual elements of a collection.
func (tx *Tx) SpendChanges(n int) {
	tx.work += ChangeWork * int64(n)
	tx.held.changes += int64(n)
}

// hold accounts for memory that stays allocated until the Update returns.
func (tx *Tx) hold(bytes int) {
	if tx.held.active {
		tx.held.bytes += int64(bytes)
	}
}

// holdNew accounts for a new value of e that shares no memory with the old value.
func (tx *Tx) holdNew(e entry, v Value) {
	if tx.held.active {
		tx.held.set(e, heldValue{owned: v.memory()})
	}
}

// holdChanged accounts for a value derived from the entry's current value.
func (tx *Tx) holdChanged(e entry, v Value) {
	if !tx.held.active {
		return
	}
	var shared int64
	if old := e.keys.borrow(e.value); v.tree != nil && old.tree != nil {
		before := old.memory()
		shared = before
		if known, ok := tx.held.values[e]; ok {
			shared = known.shared
		}
		copied := tx.copiedBytes(&old, &v)
		shared = max(shared-max(before-v.memory(), 0)-copied, 0)
	}
	tx.held.set(e, heldValue{owned: max(v.memory()-shared, 0), shared: shared})
}

// copiedBytes estimates how much of a large collection the nested command has copied to turn old
// into v. Whether it copies any blocks depends on the node, so the estimate assumes that it does: a
// byte for each unit of work, but at least a block for each element that was changed individually.
func (tx *Tx) copiedBytes(old, v *Value) int64 {
	work := tx.work - tx.held.started
	if v.typ == TypeList && v.elements != old.elements && work < listEndWork {
		return 0 // pushes and pops keep rewriting the same blocks
	}

	if v.typ == TypeList && tx.Level() >= 2 { // searching a list copies nothing
		work -= tx.alloc.exempt - tx.held.exempt
	}
	return work + max(tx.held.changes, 1)*max(old.typicalBlock()-ChangeWork, 0)
}

func (h *heldMemory) set(e entry, v heldValue) {
	old, known := h.values[e]
	h.bytes, h.credited = h.bytes+v.owned-old.owned, h.credited+old.owned
	if !known && v.owned+v.shared < trackedBytes {
		return
	}
	if h.values == nil {
		h.values = map[entry]heldValue{}
	}
	h.values[e] = v
}
