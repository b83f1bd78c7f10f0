package store

import "sync/atomic"

// accessInfo packs a key's LFU counter (lowest byte) and its last access time in ms of cluster
// time. It is local to the node.
type use int64

const (
	frequencyBits = 8
	maxFrequency  = 1<<frequencyBits - 1
	// initialFrequency is the counter of a new key. As in Redis, it protects the key from immediate
	// eviction.
	newFrequency = 5

	// accessInterval is the minimum time in ms between recorded accesses to a key. Each write
	// invalidates the entry's cache line on other CPUs.
	useEvery = 1000
	minute   = 60_000 // ms
)

func useAt(at int64, frequency int) use { return use(at<<frequencyBits | int64(frequency)) }

func (u use) at() int64 { return int64(u) >> frequencyBits }

// lfuParams holds lfu-log-factor and lfu-decay-time (redis.io/docs/reference/eviction). On access,
// a key's counter is incremented with a probability that falls as the counter grows. It is
// decremented for each period without an access.
type frequency struct {
	growth atomic.Int32 // higher values slow the counter's growth
	decay  atomic.Int32 // period in minutes; 0 disables decay
}

// Defaults for SetLFUParams.
const (
	DefaultGrowth = 10
	DefaultDecay  = 1
)

// SetLFUParams sets lfu-log-factor and lfu-decay-time. It is safe for concurrent use.
func (s *Store) TuneFrequency(growth, decay int) {
	s.memory.lfu.growth.Store(int32(growth))
	s.memory.lfu.decay.Store(int32(decay))
}

// counter returns the LFU counter of u, decayed to now.
func (f *frequency) of(u use, now int64) int {
	n, decay := int(u&maxFrequency), int64(f.decay.Load())
	if decay == 0 {
		return n
	}
	return max(0, n-int(max(0, now/minute-u.at()/minute)/decay))
}

// next returns u updated for an access at now. rnd is a random number.
func (f *frequency) next(u use, now int64, chance uint64) use {
	n := f.of(u, now)
	if n < maxFrequency && chance%uint64(max(0, n-newFrequency)*int(f.growth.Load())+1) == 0 {
		n++
	}
	return useAt(now, n)
}

// touch records an access to a key, at most once per accessInterval. With concurrent readers, an
// older access may overwrite a newer one.
func (s *Store) touch(e *Entry, now int64) {
	if u := use(e.use.Load()); now-u.at() >= useEvery {
		s.record(e, u, now)
	}
}

func (s *Store) record(e *Entry, u use, now int64) {
	if u == 0 {
		e.use.Store(int64(useAt(now, newFrequency)))
		return
	}
	e.use.Store(int64(s.memory.lfu.next(u, now, mix(uint64(now)+e.hash))))
}

// AccessTime returns the cluster time (ms) at which this node last accessed the key. It may lag by
// up to a second, and is not replicated.
func (e *Entry) Accessed() int64 { return use(e.use.Load()).at() }

// SetAccessTime overrides the last access time (ms).
func (e *Entry) SetAccessed(at int64) {
	e.use.Store(int64(useAt(at, int(e.use.Load()&maxFrequency))))
}

// SetFrequency overrides the LFU counter, which ranges from 0 to 255.
func (e *Entry) SetFrequency(n int) { e.use.Store(int64(useAt(e.Accessed(), n))) }

// Frequency returns the key's logarithmic LFU counter (0 to 255) on this node. It is not
// replicated.
func (r *Reader) Frequency(e *Entry) int { return r.store.memory.lfu.of(use(e.use.Load()), r.now) }
