package host

import (
	"cmp"
	"strconv"
)

// Position identifies a log entry.
type Position struct{ Term, Index uint64 }

// Compare returns a positive number if a log that ends at p is more up to date than one that ends
// at other, a negative number if it is less so, and otherwise 0 (Raft thesis, section 3.6.1).
func (p Position) Compare(other Position) int {
	return cmp.Or(cmp.Compare(p.Term, other.Term), cmp.Compare(p.Index, other.Index))
}

// LastEntry returns the position of the last entry in the log or the snapshot, or zero before Raft
// starts. It does not wait for Raft's main loop or for the disk.
func (h *Host) LastEntry() Position {
	r := h.Raft()
	if r == nil {
		return Position{}
	}

	// Raft exposes these terms only in its statistics.
	stats := r.Stats()
	number := func(name string) uint64 {
		n, _ := strconv.ParseUint(stats[name], 10, 64) // Raft has formatted it
		return n
	}
	log := Position{number("last_log_term"), number("last_log_index")}
	snapshot := Position{number("last_snapshot_term"), number("last_snapshot_index")}

	if snapshot.Index > log.Index {
		return snapshot
	}
	return log
}
