// Package hyperloglog estimates how many different elements were added to a sketch, which does not
// keep them. The bytes of a sketch are those of Redis, to the bit, so that both can read each
// other's (redis.io/docs/data-types/probabilistic/hyperloglogs).
//
// A sketch has 16,384 registers. The hash of an element chooses one of them and has a rank: how
// many zeros it ends with, and one more. A register keeps the largest rank. The bytes are:
//
//	"HYLL", form (1 byte), 3 bytes of 0, estimate (8 bytes, the last one is above 127 if the
//	estimate is out of date), registers
//
// In the dense form each register takes 6 bits. In the sparse form runs of equal registers take one
// or two bytes: see run.
package hyperloglog

import (
	"encoding/binary"
	"errors"
	"math/bits"
	"slices"
)

const (
	indexBits = 14
	count     = 1 << indexBits // of the registers
	headSize  = 16
	denseSize = headSize + count*registerBits/8
	sparseMax = 3000 // a larger sparse sketch becomes dense, as by Redis's default
	// longest is the size of the longest sketch that any maker of sketches can write.
	longest = headSize + 2*count
)

// Places in the head.
const (
	formAt     = 4
	estimateAt = 8
	staleAt    = 15
	stale      = 0x80
)

// The forms.
const (
	dense  = 0
	sparse = 1
)

// ErrCorrupt says that the registers of a sketch are malformed.
var ErrCorrupt = errors.New("hyperloglog: the registers are malformed")

// Sketch is what is known about the elements. It is not safe for concurrent use.
type Sketch struct {
	data []byte
	own  bool // data may be changed
}

// New returns a sketch without elements.
func New() *Sketch {
	s := &Sketch{data: make([]byte, headSize, headSize+8), own: true}
	copy(s.data, "HYLL")
	s.data[formAt], s.data[staleAt] = sparse, stale
	s.data = appendRun(s.data, 0, count)
	return s
}

// Parse returns the sketch that value is, and false if it is none. It does not look at the
// registers of the sparse form. The sketch aliases value and never changes it.
func Parse(value []byte) (*Sketch, bool) {
	if len(value) < headSize || string(value[:formAt]) != "HYLL" || value[formAt] > sparse {
		return nil, false
	}
	if value[formAt] == dense && len(value) != denseSize || len(value) > longest {
		return nil, false
	}
	return &Sketch{data: value}, true
}

// Bytes is the sketch as a value. It is valid until the next change.
func (s *Sketch) Bytes() []byte { return s.data }

// Dense reports whether the sketch has the dense form, in which a change costs a few nanoseconds.
// In the sparse form it costs up to some microseconds.
func (s *Sketch) Dense() bool { return s.data[formAt] == dense }

// Add adds an element. It reports whether that changed a register.
func (s *Sketch) Add(element []byte) (changed bool, err error) {
	h := hash(element)
	rank := bits.TrailingZeros64(h>>indexBits|1<<(64-indexBits)) + 1
	_, changed, err = s.raise(int(h%count), uint8(rank), start)
	if changed {
		s.data[staleAt] |= stale
	}
	return changed, err
}

// Merge adds all elements of a union, to which the sketch itself must have been added.
func (s *Sketch) Merge(u *Union) error {
	if u.dense {
		if err := s.toDense(); err != nil {
			return err
		}
	}
	s.writable()
	at := start
	for i, rank := range u.ranks {
		if rank == 0 {
			continue
		}
		var err error
		if at, _, err = s.raise(i, rank, at); err != nil {
			return err
		}
	}
	s.data[staleAt] |= stale
	return nil
}

// Estimate is about the number of different elements.
func (s *Sketch) Estimate() (uint64, error) {
	if s.data[staleAt]&stale == 0 {
		return binary.LittleEndian.Uint64(s.data[estimateAt:]), nil
	}
	var u Union
	if err := u.Add(s); err != nil {
		return 0, err
	}
	return u.Estimate(), nil
}

// raise gives a register a rank if that is larger than its own. For the sparse form, from is where
// the search for the register begins, and next where it may begin for a later register.
func (s *Sketch) raise(index int, rank uint8, from place) (next place, changed bool, err error) {
	if !s.Dense() {
		if rank <= maxRunRank {
			return s.raiseSparse(index, rank, from)
		}
		if err := s.toDense(); err != nil {
			return from, false, err
		}
	}
	if registerAt(s.data[headSize:], index) >= rank {
		return from, false, nil
	}
	s.writable()
	setRegister(s.data[headSize:], index, rank)
	return from, true, nil
}

// writable sees to it that the data can be changed.
func (s *Sketch) writable() {
	if !s.own {
		s.data, s.own = slices.Clone(s.data), true
	}
}

// hash is MurmurHash64A by Austin Appleby, with the seed of Redis.
func hash(b []byte) uint64 {
	const (
		seed  = 0xadc83b19
		mul   = 0xc6a4a7935bd1e995
		shift = 47
	)
	h := seed ^ uint64(len(b))*mul
	for ; len(b) >= 8; b = b[8:] {
		k := binary.LittleEndian.Uint64(b) * mul
		h = (h ^ (k^k>>shift)*mul) * mul
	}
	if len(b) > 0 {
		var rest [8]byte
		copy(rest[:], b)
		h = (h ^ binary.LittleEndian.Uint64(rest[:])) * mul
	}
	h = (h ^ h>>shift) * mul
	return h ^ h>>shift
}
