package hyperloglog

import "slices"

// A run is a sequence of registers with the same rank in the sparse encoding:
//
//	00nnnnnn            n+1 registers of rank 0
//	01nnnnnn nnnnnnnn   n+1 registers of rank 0
//	1rrrrrnn            n+1 registers of rank r+1
type run struct {
	rank   uint8
	length int // number of registers
	size   int // encoded size in bytes
}

const (
	maxShortRun = 64 // longest one-byte run of rank 0
	maxRankRun  = 4  // longest run of a nonzero rank
	maxRunRank  = 32
)

// position identifies a run by its byte offset and its first register.
type position struct{ at, register int }

// start is the position of the first run.
var start = position{at: headerSize}

// runAt decodes the run at a byte offset. It returns ErrCorrupt if the run is missing or truncated.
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

// raiseSparse implements raise for the sparse encoding. It splits the register's run and merges
// equal runs exactly as Redis does, which does not always yield the shortest encoding.
func (s *Sketch) raiseSparse(index int, rank uint8, from position) (next position, changed bool, err error) {
	at, before := from, from
	next = from
	r, err := s.runAt(at.at)
	for ; err == nil && index >= at.register+r.length; r, err = s.runAt(at.at) {
		next, before, at = before, at, position{at.at + r.size, at.register + r.length}
	}
	if err != nil || r.rank >= rank {
		return next, false, err
	}
	var buf [5]byte
	split := appendRun(buf[:0], r.rank, index-at.register)
	split = appendRun(split, rank, 1)
	split = appendRun(split, r.rank, at.register+r.length-1-index)
	if len(split) > r.size && len(s.data)+len(split)-r.size > sparseMax {
		if err := s.toDense(); err != nil {
			return next, false, err
		}
		return s.raise(index, rank, next)
	}
	s.makeWritable()
	s.data = slices.Replace(s.data, at.at, at.at+r.size, split...)
	s.mergeRuns(before.at)
	return next, true, nil
}

// mergeRuns looks at the five runs that start at the given byte offset and merges adjacent runs of
// equal rank.
func (s *Sketch) mergeRuns(at int) {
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

// toDense converts the sketch to the dense encoding, preserving the cached estimate.
func (s *Sketch) toDense() error {
	if s.Dense() {
		return nil
	}
	var u Union
	if err := u.Add(s); err != nil {
		return err
	}
	data := make([]byte, denseSize)
	copy(data, s.data[:headerSize])
	data[encodingAt] = dense
	for i, rank := range u.ranks {
		setRegister(data[headerSize:], i, rank)
	}
	s.data, s.owned = data, true
	return nil
}
