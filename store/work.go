package store

// Work limits and costs. See Meter.
const (
	// trialWork is the limit within TryView.
	trialWork = 2 << 20
	// MaxWork is the limit for one command or transaction. It allows writing about 100 MiB or
	// 100,000 keys.
	MaxWork = 100 << 20
	// KeyWork is the cost of setting a key, and LookupWork the cost of looking one up.
	KeyWork    = 1000
	LookupWork = 100

	// treeWork is the cost of the blocks and nodes copied by a change to a large collection.
	treeWork = 4 << 10

	fieldWork        = 20        // per field, to rebuild a hash in which most fields have expired
	expiredFieldWork = 1000      // per expired field, to remove a few fields individually
	scanWork         = 200       // per key visited by Scan
	removeWork       = 300       // per key removed
	tableWork        = 256 << 10 // for the new tables of a flushed database
	databaseWork     = 64        // per database saved for Undo
)

// expiryWork returns the cost of removing the expired fields from a hash.
func expiryWork(before, after Value) int64 {
	return min(fieldWork*int64(before.elements), expiredFieldWork*int64(before.elements-after.elements))
}

// InlineReader returns a Reader that sees the changes so far and is valid as long as tx. It has no
// effect on tx: it does not remove expired keys, its random numbers are local to this node, and its
// work is metered separately, up to limit.
func (tx *Tx) InlineReader(limit int64) *Reader {
	return &Reader{Meter: newMeter(limit), store: tx.store, now: tx.now, db: tx.db}
}
