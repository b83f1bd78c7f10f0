package raftfsm

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
)

// clusterClock provides cluster time for reads and entry timestamps. The times that it returns
// never decrease. It is safe for concurrent use.
//
// Cluster time is clock.Boot plus an offset. Every time sample is stored as such an offset, because
// an offset does not go stale.
//
// An entry may be applied long after it was created, even days later in the case of a restart. Its
// timestamp is therefore only a lower bound: it can advance the estimate but does not make it
// trusted. The estimate becomes trusted when:
//   - the confirmed master sends its time (observeMaster);
//   - another node with a trusted estimate sends its time (observePeer); or
//   - this node's own establishing entry is applied (established).
//
// A follower whose estimate is ahead of the master's slews back. The master assigns timestamps
// itself, so its offset is changed only by steer, which tracks the voters' wall clocks.
type clusterClock struct {
	clock  clock.Clock
	offset atomic.Int64 // ns; cluster time minus clock.Boot
	floor  atomic.Int64 // ms; the highest time returned to a caller or seen in an entry
	// leading is set while this node is the established master and assigns timestamps.
	leading atomic.Bool

	mu struct {
		sync.Mutex
		observed        bool
		observedAt      time.Duration // clock.Boot when the confirmed master last sent its time
		trusted         bool
		hasTimestamp    bool  // a timestamp was applied or restored
		establishOffset int64 // offset used for the last establishing entry

		steering steering
		reading  reading // last comparison with the voters' wall clocks
		// provisional is set if, when this node became the master, it had no trusted estimate and
		// no majority of the wall clocks agreed. Once a majority agrees, cluster time follows it
		// without waiting for stepDelay.
		provisional bool
		steps       uint64 // number of corrections larger than tolerance
	}
}

const (
	// A replica that is ahead of the master slews back by at most 1/8 (2^-masterShift) of the
	// elapsed time. That is faster than the master can slew, so the replica keeps up.
	masterShift = 3
	// maxBackStep limits how far a single response from the master can move the estimate backward.
	maxBackStep = 50 * time.Millisecond
)

func newClusterClock(c clock.Clock) *clusterClock {
	s := &clusterClock{clock: c}
	s.offset.Store(-int64(c.Boot())) // cluster time starts at 0 until the first timestamp
	return s
}

// now returns the current cluster time in ms. It never decreases.
func (s *clusterClock) now() int64 {
	return s.raise((int64(s.clock.Boot()) + s.offset.Load()) / int64(time.Millisecond))
}

// raise lifts the floor to at least n and returns the new floor.
func (s *clusterClock) raise(n int64) int64 {
	for {
		floor := s.floor.Load()
		if n <= floor {
			return floor
		}
		if s.floor.CompareAndSwap(floor, n) {
			return n
		}
	}
}

// applied records the timestamp of an applied entry or restored snapshot.
func (s *clusterClock) applied(timestamp int64) {
	s.raise(timestamp)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.hasTimestamp = true
	s.notBeforeLocked(timestamp, s.clock.Boot())
}

// notBeforeLocked advances the estimate to at least timestamp, as of the given clock.Boot time.
func (s *clusterClock) notBeforeLocked(timestamp int64, boot time.Duration) {
	if s.leading.Load() {
		return // this node assigned the timestamp and may have steered its estimate since
	}
	s.offset.Store(max(s.offset.Load(), timestamp*int64(time.Millisecond)-int64(boot)))
}

// observeMaster records a cluster time that the confirmed master sent between requestedAt
// (clock.Boot) and now.
func (s *clusterClock) observeMaster(timestamp int64, requestedAt time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	boot := s.clock.Boot()
	var elapsed time.Duration
	if s.mu.observed {
		elapsed = boot - s.mu.observedAt
	}
	s.mu.observed, s.mu.observedAt = true, boot
	s.mu.trusted, s.mu.provisional = true, false
	s.notBeforeLocked(timestamp, boot)
	limit := timestamp*int64(time.Millisecond) - int64(requestedAt)
	if offset := s.offset.Load(); offset > limit && !s.leading.Load() {
		s.offset.Store(max(limit, offset-int64(min(elapsed>>masterShift, maxBackStep))))
	}
}

// observePeer records the cluster time reported by a peer whose estimate is trusted. The peer sent
// it between requestedAt (clock.Boot) and now. The report is ignored once this node's own estimate
// is trusted.
func (s *clusterClock) observePeer(timestamp int64, requestedAt time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.trusted {
		return
	}
	s.notBeforeLocked(timestamp, (requestedAt+s.clock.Boot())/2)
	s.mu.trusted = true
}

// establishingTime returns the timestamp for an establishing entry: the current cluster time, or
// the median of the voters' wall clocks if that is later and the estimate is not trusted.
func (s *clusterClock) establishingTime(c Clocks) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.establishOffset = s.offset.Load()
	if !s.mu.trusted {
		r := c.read(time.Duration(s.mu.establishOffset))
		s.mu.provisional = !r.agreed
		s.mu.establishOffset += int64(max(r.ahead, 0))
	}
	return max(s.now(), (int64(s.clock.Boot())+s.mu.establishOffset)/int64(time.Millisecond))
}

// established records that this node's establishing entry was applied. It adopts the offset from
// which the entry's timestamp was computed, so the time spent committing the entry is not lost.
func (s *clusterClock) established() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.trusted = true
	s.offset.Store(max(s.offset.Load(), s.mu.establishOffset))
}

// readiness implements FSM.ClockReadiness. enough is false only if the cluster has no entries yet
// and no majority of the wall clocks is known.
func (s *clusterClock) readiness(c Clocks) (all, enough bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := c.read(time.Duration(s.offset.Load()))
	all = s.mu.trusted || r.agreed || r.complete
	return all, all || r.known || s.mu.hasTimestamp
}

// steer compares the estimate with the voters' wall clocks and, on the master, corrects it.
func (s *clusterClock) steer(c Clocks) (reading, correction) {
	s.mu.Lock()
	defer s.mu.Unlock()
	boot, offset := s.clock.Boot(), s.offset.Load()
	r := c.read(time.Duration(offset))
	s.mu.reading = r
	if !s.leading.Load() {
		s.mu.steering = steering{at: boot}
		return r, correction{}
	}
	wait := stepDelay
	if s.mu.provisional {
		wait = 0
	}
	move := s.mu.steering.next(boot, time.Duration(offset), r, wait)
	if move.step {
		s.mu.steps++
	}
	if r.agreed {
		s.mu.provisional = false
	}
	s.offset.Store(offset + int64(move.move))
	return r, move
}

func (s *clusterClock) stats() (reading, uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.reading, s.mu.steps
}

func (s *clusterClock) isTrusted() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.trusted
}
