package raftfsm

import (
	"math"
	"slices"

	"github.com/holdfast/holdfast/store"
)

// Evictions share a log entry with the writes that need the space. As a result, evictions need no
// extra entries, and the dataset never exceeds maxmemory by more than a few entries' worth of
// data. The master chooses the keys and lists them in the entry, so that every node removes the
// same ones. See docs/adr/0042-memory.md.

const (
	// maxEvicted is the maximum number of keys that one entry evicts. Evicting that many keys takes
	// about 10 ms and frees enough memory for the entry's requests, unless they are large.
	maxEvicted = 4096
	// defaultSamples is the default value of maxmemory-samples.
	defaultSamples = 5
)

// evictionProgress tracks how close eviction has brought the dataset to maxmemory.
type evictionProgress struct {
	limit  int64 // current value of maxmemory
	excess int64 // smallest excess over maxmemory seen so far, in bytes
}

// evict chooses the keys that f will evict. If that does not free enough memory, later entries
// evict more. If memory is over the limit because maxmemory was lowered, requests continue in the
// meantime, since catching up may take minutes. If new data is the cause, requests wait, since
// writes could otherwise outpace eviction.
func (p *Proposer) evict(f *proposal) []store.EvictedKey {
	if f.establishes() {
		p.eviction = evictionProgress{}
		return nil // the state may still lack entries from the previous master
	}
	if p.evicting() {
		return nil // the same keys would be chosen again
	}
	st := p.cfg.FSM.cfg.Store
	if limit := st.MaxMemory(); limit != p.eviction.limit {
		p.eviction = evictionProgress{limit: limit, excess: math.MaxInt64}
	}
	var keys []store.EvictedKey
	var size, excess int64
	if st.Pressure() != store.NoPressure {
		excess = p.evictor.Excess()
		keys, size = p.evictor.Choose(p.cfg.FSM.Now(), excess, maxEvicted, p.cfg.Samples())
	}
	p.eviction.excess = min(p.eviction.excess, excess)
	p.mu.Lock()
	f.sched.evicts = len(keys) > 0
	p.mu.evict = f.sched.evicts && size < excess
	p.mu.evictBehind = p.mu.evict && excess-size > p.eviction.excess
	p.mu.Unlock()
	return keys
}

func (p *Proposer) evicting() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.ContainsFunc(p.mu.inFlight, func(f *proposal) bool { return f.sched.evicts })
}

// requestEviction triggers eviction if it is needed, so that keys are evicted even when no writes
// arrive.
func (p *Proposer) requestEviction() {
	if p.cfg.FSM.cfg.Store.Pressure() != store.MustEvict {
		return
	}
	p.mu.Lock()
	p.mu.evict = p.mu.evict || p.acceptsLocked()
	p.mu.Unlock()
	p.notify()
}
