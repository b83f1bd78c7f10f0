package store

import "sync/atomic"

// use is when this node last used a key, and how often it does. Nodes do not share it. The lowest
// byte is the frequency, the rest the instant in ms of cluster time.
type use int64

const (
	frequencyBits = 8
	maxFrequency  = 1<<frequencyBits - 1
	// newFrequency is that of a new key, as in Redis: it must not be evicted at once.
	newFrequency = 5

	// useEvery is the time in which one use of a key is recorded, ms. Readers on other processors
	// have to fetch the entry again after that.
	useEvery = 1000
	minute   = 60_000 // ms
)

func useAt(at int64, frequency int) use { return use(at<<frequencyBits | int64(frequency)) }

func (u use) at() int64 { return int64(u) >> frequencyBits }

// frequency says how the frequencies of keys change, as lfu-log-factor and lfu-decay-time do in
// Redis (redis.io/docs/reference/eviction). A frequency grows by 1 with a probability that falls as
// it grows, and falls by 1 in each period without a use.
type frequency struct {
	growth atomic.Int32 // the higher, the slower it grows
	decay  atomic.Int32 // minutes, 0 for never
}

// The defaults of TuneFrequency.
const (
	DefaultGrowth = 10
	DefaultDecay  = 1
)

// TuneFrequency sets lfu-log-factor and lfu-decay-time. It is safe for concurrent use.
func (s *Store) TuneFrequency(growth, decay int) {
	s.memory.lfu.growth.Store(int32(growth))
	s.memory.lfu.decay.Store(int32(decay))
}

// of is the frequency at now.
func (f *frequency) of(u use, now int64) int {
	n, decay := int(u&maxFrequency), int64(f.decay.Load())
	if decay == 0 {
		return n
	}
	return max(0, n-int(max(0, now/minute-u.at()/minute)/decay))
}

// next is the use of a key by now, if it was u before. chance is a random number.
func (f *frequency) next(u use, now int64, chance uint64) use {
	n := f.of(u, now)
	if n < maxFrequency && chance%uint64(max(0, n-newFrequency)*int(f.growth.Load())+1) == 0 {
		n++
	}
	return useAt(now, n)
}

// touch records a use of a key, at most one in useEvery. With concurrent readers an older one may
// win.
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

// Accessed is when this node last used the key, in ms of cluster time; up to a second too early. It
// is not replicated.
func (e *Entry) Accessed() int64 { return use(e.use.Load()).at() }

// SetAccessed has the last access be at that instant (ms), until the next one.
func (e *Entry) SetAccessed(at int64) {
	e.use.Store(int64(useAt(at, int(e.use.Load()&maxFrequency))))
}

// SetFrequency has the key be used that often, 0 to 255, until its next use.
func (e *Entry) SetFrequency(n int) { e.use.Store(int64(useAt(e.Accessed(), n))) }

// Frequency is how often this node uses the key, 0 to 255 on a logarithmic scale. It is not
// replicated.
func (r *Reader) Frequency(e *Entry) int { return r.store.memory.lfu.of(use(e.use.Load()), r.now) }
