package hyperloglog

import "slices"

// A run is several registers of one rank, in the sparse form:
//
//	00nnnnnn            n+1 registers of rank 0
//	01nnnnnn nnnnnnnn   n+1 registers of rank 0
//	1rrrrrnn            n+1 registers of rank r+1
type run struct {
	rank   uint8
	length int // registers
	size   int // bytes
}

const (
	maxShortRun = 64 // registers of rank 0 in one byte
	maxRankRun  = 4  // registers of a higher rank
	maxRunRank  = 32
)

// place is a run within a sketch.
type place struct{ at, register int }

// start is the first run.
var start = place{at: headSize}

// runAt reads the run at a place, which may be the end.
func (s *Sketch) runAt(at int) (r run, err error) {
	if at >= len(s.data) {
		return run{}, ErrCorrupt
	}
	b := s.data[at]
	switch {
	case b >= 0x80:
		return run{rank: b>>2&31 + 1, length: int(b&3) + 1, size: 1}, nil
	case b < 0x40:
		return run{length: int(b) + 1, size: 1}, nil
	case at+1 == len(s.data):
		return run{}, ErrCorrupt
	}
	return run{length: int(b&63)<<8 + int(s.data[at+1]) + 1, size: 2}, nil
}

// appendRun appends a run, or nothing if it has no registers.
func appendRun(dst []byte, rank uint8, length int) []byte {
	n := length - 1
	switch {
	case length == 0:
		return dst
	case rank > 0:
		return append(dst, 0x80|(rank-1)<<2|byte(n))
	case length <= maxShortRun:
		return append(dst, byte(n))
	}
	return append(dst, 0x40|byte(n>>8), byte(n))
}

// raiseSparse is raise in the sparse form. It cuts the run of the register and then joins equal
// runs exactly as Redis does, which does not always find the shortest form.
func (s *Sketch) raiseSparse(index int, rank uint8, from place) (next place, changed bool, err error) {
	at, before := from, from
	next = from
	r, err := s.runAt(at.at)
	for ; err == nil && index >= at.register+r.length; r, err = s.runAt(at.at) {
		next, before, at = before, at, place{at.at + r.size, at.register + r.length}
	}
	if err != nil || r.rank >= rank {
		return next, false, err
	}
	var room [5]byte
	cut := appendRun(room[:0], r.rank, index-at.register)
	cut = appendRun(cut, rank, 1)
	cut = appendRun(cut, r.rank, at.register+r.length-1-index)
	if len(cut) > r.size && len(s.data)+len(cut)-r.size > sparseMax {
		if err := s.toDense(); err != nil {
			return next, false, err
		}
		return s.raise(index, rank, next)
	}
	s.writable()
	s.data = slices.Replace(s.data, at.at, at.at+r.size, cut...)
	s.join(before.at)
	return next, true, nil
}

// join joins neighbours of equal rank among the five runs from a place on.
func (s *Sketch) join(at int) {
	for range 5 {
		r, err := s.runAt(at)
		if err != nil {
			return
		}
		next, err := s.runAt(at + r.size)
		if err == nil && r.rank > 0 && r.rank == next.rank && r.length+next.length <= maxRankRun {
			joined := appendRun(nil, r.rank, r.length+next.length)
			s.data = slices.Replace(s.data, at, at+r.size+next.size, joined...)
			continue
		}
		at += r.size
	}
}

// toDense gives the sketch the dense form. The estimate stays.
func (s *Sketch) toDense() error {
	if s.Dense() {
		return nil
	}
	var u Union
	if err := u.Add(s); err != nil {
		return err
	}
	data := make([]byte, denseSize)
	copy(data, s.data[:headSize])
	data[formAt] = dense
	for i, rank := range u.ranks {
		setRegister(data[headSize:], i, rank)
	}
	s.data, s.own = data, true
	return nil
}
