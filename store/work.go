package store

// Limits and prices of work: see Meter.
const (
	// trialWork is the limit within TryView.
	trialWork = 2 << 20
	// MaxWork is the limit for one command or transaction: 100 MiB, or 100,000 keys.
	MaxWork = 100 << 20
	// KeyWork is the price of setting a key, LookWork that of looking for one.
	KeyWork  = 1000
	LookWork = 100

	// treeWork is for the blocks and nodes that a change of a large collection copies.
	treeWork = 4 << 10

	fieldWork    = 20        // for each field of a hash that loses most to their deadlines
	dueWork      = 1000      // for each that is lost, if these are few
	scanWork     = 200       // for each key that Scan visits
	removeWork   = 300       // for each key that is removed
	tableWork    = 256 << 10 // for the new tables of a flushed database
	databaseWork = 64        // for keeping a database for Undo
)

// expiryWork is the price of removing from a hash the fields that are due.
func expiryWork(before, after Value) int64 {
	return min(fieldWork*int64(before.elements), dueWork*int64(before.elements-after.elements))
}

// Beside returns a Reader that sees the changes so far and is valid as long as tx. It has no
// effect on tx: it does not remove expired keys, its random numbers are this node's own, and its
// work is counted separately, up to limit.
func (tx *Tx) Beside(limit int64) *Reader {
	return &Reader{Meter: newMeter(limit), store: tx.store, now: tx.now, db: tx.db}
}
