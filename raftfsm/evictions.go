package raftfsm

import (
	"math"
	"slices"

	"github.com/holdfast/holdfast/store"
)

// Keys are evicted by the entries of the writes that need the room. So the data set exceeds
// maxmemory by what a few entries add at most, and evictions cost no entry of their own. The master
// chooses the keys; the entry names them, so that every node removes the same. See
// docs/adr/0042-memory.md.

const (
	// maxEvicted is how many keys one entry evicts: as many as its requests can need room for, unless
	// these are large. Choosing and removing them takes some 10 ms.
	maxEvicted = 4096
	// defaultSamples is the default of maxmemory-samples.
	defaultSamples = 5
)

// shrinking is how far the data set has come back to maxmemory.
type shrinking struct {
	limit  int64 // maxmemory
	excess int64 // the least by which keys have exceeded that limit, bytes
}

// evict chooses the keys that f evicts. If these are not enough, the next entries evict more. Requests
// go on meanwhile if the limit is new and lower: that may take minutes. But if it is the data set that
// has grown, they wait: it could grow faster than keys are evicted.
func (p *Proposer) evict(f *proposal) []store.EvictedKey {
	if f.establishes() {
		p.shrinks = shrinking{}
		return nil // the state may lack entries of the master before
	}
	if p.evicting() {
		return nil // the same keys would be chosen again
	}
	st := p.cfg.FSM.cfg.Store
	if limit := st.MaxMemory(); limit != p.shrinks.limit {
		p.shrinks = shrinking{limit: limit, excess: math.MaxInt64}
	}
	var keys []store.EvictedKey
	var size, excess int64
	if st.Pressure() != store.NoPressure {
		excess = p.evictor.Excess()
		keys, size = p.evictor.Choose(p.cfg.FSM.Instant(), excess, maxEvicted, p.cfg.Samples())
	}
	p.shrinks.excess = min(p.shrinks.excess, excess)
	p.mu.Lock()
	f.evicts = len(keys) > 0
	p.mu.evict = f.evicts && size < excess
	p.mu.behind = p.mu.evict && excess-size > p.shrinks.excess
	p.mu.Unlock()
	return keys
}

// evicting reports whether an entry under way evicts keys.
func (p *Proposer) evicting() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.ContainsFunc(p.mu.flying, func(f *proposal) bool { return f.evicts })
}

// relieve has keys evicted although no request comes that needs the room.
func (p *Proposer) relieve() {
	if p.cfg.FSM.cfg.Store.Pressure() != store.MustEvict {
		return
	}
	p.mu.Lock()
	p.mu.evict = p.mu.evict || p.takesLocked()
	p.mu.Unlock()
	p.hint()
}
