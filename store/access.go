package store

import "sync/atomic"

// accessInfo packs a key's LFU counter (in the lowest byte) and its last access time (cluster time
// in ms). It is not replicated.
type accessInfo int64

const (
	frequencyBits = 8
	maxFrequency  = 1<<frequencyBits - 1
	// initialFrequency is a new key's LFU counter. As in Redis, it prevents immediate eviction.
	initialFrequency = 5

	// accessInterval is the minimum time in ms between recorded accesses to a key. Recording every
	// access would keep invalidating the entry's cache line on other CPUs.
	accessInterval = 1000
	minute         = 60_000 // in ms
)

func newAccessInfo(at int64, frequency int) accessInfo {
	return accessInfo(at<<frequencyBits | int64(frequency))
}

func (u accessInfo) at() int64 { return int64(u) >> frequencyBits }

// lfuParams holds lfu-log-factor and lfu-decay-time (redis.io/docs/reference/eviction). Each access
// increments a key's counter with a probability that falls as the counter grows. Each idle period
// decrements the counter.
type lfuParams struct {
	logFactor    atomic.Int32 // higher values slow the counter's growth
	decayMinutes atomic.Int32 // idle minutes per decrement; 0 disables decay
}

// Defaults for SetLFUParams.
const (
	DefaultLFULogFactor = 10
	DefaultLFUDecayTime = 1
)

// SetLFUParams sets lfu-log-factor and lfu-decay-time. It is safe for concurrent use.
func (s *Store) SetLFUParams(logFactor, decayMinutes int) {
	s.memory.lfu.logFactor.Store(int32(logFactor))
	s.memory.lfu.decayMinutes.Store(int32(decayMinutes))
}

// counter returns the LFU counter in u, after applying the decay up to the given time.
func (f *lfuParams) counter(u accessInfo, now int64) int {
	n, decay := int(u&maxFrequency), int64(f.decayMinutes.Load())
	if decay == 0 {
		return n
	}
	return max(0, n-int(max(0, now/minute-u.at()/minute)/decay))
}

// next returns u, updated for an access at the given time. rnd is a random number.
func (f *lfuParams) next(u accessInfo, now int64, rnd uint64) accessInfo {
	n := f.counter(u, now)
	if n < maxFrequency && rnd%uint64(max(0, n-initialFrequency)*int(f.logFactor.Load())+1) == 0 {
		n++
	}
	return newAccessInfo(now, n)
}

// touch records an access to a key, at most once per accessInterval. With concurrent readers, an
// older access may overwrite a newer one.
func (s *Store) touch(e *header, now int64) {
	if u := accessInfo(e.access.Load()); now-u.at() >= accessInterval {
		s.memory.lfu.record(e, u, now)
	}
}

func (f *lfuParams) record(e *header, u accessInfo, now int64) {
	if u == 0 {
		e.access.Store(int64(newAccessInfo(now, initialFrequency)))
		return
	}
	e.access.Store(int64(f.next(u, now, mix(uint64(now)+e.hash))))
}

// AccessTime returns the cluster time (ms) at which this node last accessed the key. It is not
// replicated and may lag by up to a second.
func (e *Entry) AccessTime() int64 { return accessInfo(e.access.Load()).at() }

// SetAccessTime overrides the last access time (ms).
func (e *Entry) SetAccessTime(at int64) {
	e.access.Store(int64(newAccessInfo(at, int(e.access.Load()&maxFrequency))))
}

// SetFrequency overrides the LFU counter, which ranges from 0 to 255.
func (e *Entry) SetFrequency(n int) { e.access.Store(int64(newAccessInfo(e.AccessTime(), n))) }

// Frequency returns the key's logarithmic LFU counter (0 to 255), which is local to this node.
func (r *Reader) Frequency(e *Entry) int {
	return r.store.memory.lfu.counter(accessInfo(e.access.Load()), r.now)
}
