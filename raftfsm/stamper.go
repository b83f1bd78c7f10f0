package raftfsm

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
)

// stamper gives cluster time: the instants of reads, and the stamps of entries. What it gives
// never goes back. It is safe for concurrent use.
//
// Cluster time is clock.Boot plus an offset. Everything that is learned about the time is kept
// as such an offset, because an offset stays true however late it is used.
//
// An entry is applied some time after it was stamped, after a restart perhaps days. So its
// stamp says only that the present is not earlier: it can move the estimate forward, but does
// not make it trusted. The estimate is trusted after one of these:
//   - the confirmed master has sent its time (observe);
//   - another node whose estimate is trusted has sent its time (vouched);
//   - an establishing entry of this node was applied (established).
//
// A follower whose estimate is ahead of the master's time goes back slowly. A master makes the
// stamps itself: only steer, which follows the voters' wall clocks, moves its offset.
type stamper struct {
	clock  clock.Clock
	offset atomic.Int64 // ns; cluster time minus clock.Boot
	floor  atomic.Int64 // ms; the largest instant or stamp that was given or applied
	// leading says that this node is the established master and makes the stamps.
	leading atomic.Bool

	mu struct {
		sync.Mutex
		observed   bool
		observedAt time.Duration // clock.Boot when the confirmed master last sent its time
		trusted    bool
		based      bool  // a stamp was applied or restored
		dated      int64 // the offset that gave the last establishing entry its stamp

		steering steering
		reading  reading // the last one
		// loose says that this node became master without a trusted estimate or a
		// majority of wall clocks that agree. It follows the first such majority at once.
		loose bool
		steps uint64 // how often cluster time has followed a difference beyond tolerance
	}
}

const (
	// masterShift bounds how fast the estimate goes back to the master's time: by an eighth
	// (2^-3) of the elapsed time. That is more than slewPart allows the master itself.
	masterShift = 3
	// backMost bounds how far one answer of the master moves the estimate back.
	backMost = 50 * time.Millisecond
)

func newStamper(c clock.Clock) *stamper {
	s := &stamper{clock: c}
	s.offset.Store(-int64(c.Boot())) // cluster time is 0 until the first stamp
	return s
}

// instant is the present cluster time in ms. It is never below an earlier result.
func (s *stamper) instant() int64 {
	return s.raise((int64(s.clock.Boot()) + s.offset.Load()) / int64(time.Millisecond))
}

// raise makes the floor at least n and returns it.
func (s *stamper) raise(n int64) int64 {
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

// applied records the stamp of an entry that was applied, or of a snapshot that was restored.
func (s *stamper) applied(stamp int64) {
	s.raise(stamp)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.based = true
	s.notBeforeLocked(stamp, s.clock.Boot())
}

// notBeforeLocked moves the estimate forward if it is behind stamp. The present was stamp at
// boot, by clock.Boot, or earlier.
func (s *stamper) notBeforeLocked(stamp int64, boot time.Duration) {
	if s.leading.Load() {
		return // this node made the stamp, and has steered its estimate since
	}
	s.offset.Store(max(s.offset.Load(), stamp*int64(time.Millisecond)-int64(boot)))
}

// observe records a cluster time that the confirmed master sent between asked, by clock.Boot,
// and now.
func (s *stamper) observe(stamp int64, asked time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	boot := s.clock.Boot()
	var elapsed time.Duration
	if s.mu.observed {
		elapsed = boot - s.mu.observedAt
	}
	s.mu.observed, s.mu.observedAt = true, boot
	s.mu.trusted, s.mu.loose = true, false
	s.notBeforeLocked(stamp, boot)
	most := stamp*int64(time.Millisecond) - int64(asked)
	if offset := s.offset.Load(); offset > most && !s.leading.Load() {
		s.offset.Store(max(most, offset-int64(min(elapsed>>masterShift, backMost))))
	}
}

// vouched records a cluster time that another node with a trusted estimate sent between asked,
// by clock.Boot, and now. It counts only while this node's own estimate is not trusted.
func (s *stamper) vouched(stamp int64, asked time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.trusted {
		return
	}
	s.notBeforeLocked(stamp, (asked+s.clock.Boot())/2)
	s.mu.trusted = true
}

// first is the stamp of an establishing entry: the present cluster time. If the estimate is not
// trusted and the median of the voters' wall clocks is later, first is that median.
func (s *stamper) first(c Clocks) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.dated = s.offset.Load()
	if !s.mu.trusted {
		r := c.read(time.Duration(s.mu.dated))
		s.mu.loose = !r.agreed
		s.mu.dated += int64(max(r.ahead, 0))
	}
	return max(s.instant(), (int64(s.clock.Boot())+s.mu.dated)/int64(time.Millisecond))
}

// established records that an establishing entry of this node was applied. The offset behind
// its stamp is now the cluster's, including the time it took to write and apply the entry.
func (s *stamper) established() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.trusted = true
	s.offset.Store(max(s.offset.Load(), s.mu.dated))
}

// dated reports whether first has all it can be made from, and whether it has enough. It does
// not have enough before the first entry of a cluster if no majority of clocks is known.
func (s *stamper) dated(c Clocks) (all, enough bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := c.read(time.Duration(s.offset.Load()))
	all = s.mu.trusted || r.agreed || r.whole
	return all, all || r.known || s.mu.based
}

// steer compares the estimate with the voters' wall clocks. While this node makes the stamps,
// the estimate follows them.
func (s *stamper) steer(c Clocks) (reading, correction) {
	s.mu.Lock()
	defer s.mu.Unlock()
	boot, offset := s.clock.Boot(), s.offset.Load()
	r := c.read(time.Duration(offset))
	s.mu.reading = r
	if !s.leading.Load() {
		s.mu.steering = steering{at: boot}
		return r, correction{}
	}
	wait := patience
	if s.mu.loose {
		wait = 0
	}
	move := s.mu.steering.next(boot, time.Duration(offset), r, wait)
	if move.step {
		s.mu.steps++
	}
	if r.agreed {
		s.mu.loose = false
	}
	s.offset.Store(offset + int64(move.move))
	return r, move
}

// figures are the last reading and the number of steps.
func (s *stamper) figures() (reading, uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.reading, s.mu.steps
}

// known reports whether the estimate is trusted.
func (s *stamper) known() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.trusted
}
