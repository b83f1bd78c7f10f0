package store

import (
	"github.com/holdfast/holdfast/internal/sys/slab"
	"github.com/holdfast/holdfast/store/session"
)

// Stats holds statistics for INFO and metrics.
type Stats struct {
	Databases  []DBStats  // indexed by database
	UsedBytes  int64      // see Store.Used
	Slabs      slab.Usage // memory that holds the keys and the small values; see Value.Copied
	Compacting bool       // Compact is in the middle of a pass over some database
	Scripts    *Scripts
	Sessions   []session.Stats // one for each session policy, sorted by name
}

// DBStats holds the statistics of one database.
type DBStats struct {
	Keys, Expiring int
	Subexpiring    int // hashes with field TTLs
	// AverageTTL is the mean TTL, in ms, of a sample of the expiring keys.
	AverageTTL int64
}

// ttlSampleSize is the target size of the sample for AverageTTL.
const ttlSampleSize = 64

// Stats returns the statistics as of the given time (ms). It holds the shared lock for a duration
// that does not depend on the number of keys.
func (s *Store) Stats(now int64) Stats {
	s.mu.RLock()
	defer s.mu.RUnlock()
	st := Stats{Databases: make([]DBStats, len(s.dbs)), UsedBytes: s.usage().total, Scripts: s.sys.Scripts, Sessions: s.sessions.stats(now)}
	for i := range s.dbs {
		keys := s.dbs[i].keys
		st.Slabs.Add(keys.arena.Usage())
		st.Compacting = st.Compacting || keys.compaction.running
		st.Databases[i] = DBStats{Keys: keys.len, Expiring: keys.expiring, AverageTTL: keys.averageTTL(now)}
		if keys.table != nil {
			st.Databases[i].Subexpiring = keys.table.subexpiring
		}
	}
	return st
}

// averageTTL estimates the mean TTL from a sample of keys. The value of now also determines where
// the sample starts.
func (ks *keyspace) averageTTL(now int64) int64 {
	if ks.expiring == 0 {
		return 0
	}
	var mean, expiring int64
	var sample []entry
	for pos := mix(uint64(now)) >> (64 - cursorBits); pos < cursorEnd && len(sample) < ttlSampleSize; {
		sample, pos = ks.bucketAt(sample, pos)
	}
	for _, e := range sample {
		if e.expireTime > now {
			expiring++
			mean += (e.expireTime - now - mean) / expiring // running mean; a sum could overflow
		}
	}
	return mean
}
