// Package hyperloglog estimates the number of distinct elements added to a sketch without storing
// them. Sketches are byte-for-byte compatible with Redis's
// (redis.io/docs/data-types/probabilistic/hyperloglogs).
//
// A sketch has 16,384 registers. An element's hash selects a register and yields a rank, the number
// of trailing zeros plus one. Each register stores the highest rank seen. The layout is:
//
//	"HYLL", encoding (1 byte), 3 zero bytes, cached estimate (8 bytes; the high bit of
//	the last byte marks it as stale), registers
//
// The dense encoding uses 6 bits per register. The sparse encoding stores each run of equal
// registers in one or two bytes, as documented on the run type.
package hyperloglog

import (
	"encoding/binary"
	"errors"
	"math/bits"
	"slices"
)

const (
	indexBits  = 14
	count      = 1 << indexBits // number of registers
	headerSize = 16
	denseSize  = headerSize + count*registerBits/8
	sparseMax  = 3000 // size in bytes above which a sketch becomes dense (Redis's default)
	// maxSize is the size of the largest possible valid sketch.
	maxSize = headerSize + 2*count
)

// Header offsets and flags.
const (
	encodingAt = 4
	estimateAt = 8
	staleAt    = 15
	stale      = 0x80
)

// Values of the encoding byte.
const (
	dense  = 0
	sparse = 1
)

// ErrCorrupt indicates that a sketch's registers are malformed.
var ErrCorrupt = errors.New("hyperloglog: malformed registers")

// Sketch is a HyperLogLog sketch. It is not safe for concurrent use.
type Sketch struct {
	data  []byte
	owned bool // data is a private copy and may be modified
}

// New returns an empty sketch.
func New() *Sketch {
	s := &Sketch{data: make([]byte, headerSize, headerSize+8), owned: true}
	copy(s.data, "HYLL")
	s.data[encodingAt], s.data[staleAt] = sparse, stale
	s.data = appendRun(s.data, 0, count)
	return s
}

// Parse returns the sketch encoded in value, or false if value is not a sketch. It does not
// validate sparse registers. The sketch aliases value but never modifies it.
func Parse(value []byte) (*Sketch, bool) {
	if len(value) < headerSize || string(value[:encodingAt]) != "HYLL" || value[encodingAt] > sparse {
		return nil, false
	}
	if value[encodingAt] == dense && len(value) != denseSize || len(value) > maxSize {
		return nil, false
	}
	return &Sketch{data: value}, true
}

// Bytes returns the encoded sketch, which is valid until the next modification.
func (s *Sketch) Bytes() []byte { return s.data }

// Dense reports whether the sketch uses the dense encoding. An update costs a few nanoseconds in
// the dense encoding and up to several microseconds in the sparse one.
func (s *Sketch) Dense() bool { return s.data[encodingAt] == dense }

// Add adds an element and reports whether a register changed.
func (s *Sketch) Add(element []byte) (changed bool, err error) {
	index, rank := locate(element)
	_, changed, err = s.raise(index, rank, start)
	if changed {
		s.data[staleAt] |= stale
	}
	return changed, err
}

// locate returns the register that an element selects, and the element's rank.
func locate(element []byte) (index int, rank uint8) {
	h := hash(element)
	return int(h % count), uint8(bits.TrailingZeros64(h>>indexBits|1<<(64-indexBits)) + 1)
}

// Editor gives access to an encoded sketch that is stored elsewhere.
type Editor interface {
	// Bytes returns the current contents.
	Bytes() []byte
	// Write overwrites the contents at the given offset with b.
	Write(offset int, b []byte)
}

// AddDense is like Sketch.Add for a dense sketch, but writes only a few bytes. They always include
// the stale flag, because PFCOUNT may have cleared it on a Redis replica that repeats the writes.
func AddDense(sketch Editor, element []byte) {
	index, rank := locate(element)
	data := sketch.Bytes()
	if registerAt(data[headerSize:], index) >= rank {
		return
	}
	const registers, size = 4, 4 * registerBits / 8 // the smallest group that fills whole bytes
	at, flags := headerSize+index/registers*size, data[staleAt]
	group := [size]byte(data[at:])
	setRegister(group[:], index%registers, rank)
	sketch.Write(at, group[:])
	sketch.Write(staleAt, []byte{flags | stale})
}

// Merge merges u into the sketch. The sketch itself must already have been added to u.
func (s *Sketch) Merge(u *Union) error {
	if u.dense {
		if err := s.toDense(); err != nil {
			return err
		}
	}
	s.makeWritable()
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

// Estimate returns the approximate number of distinct elements.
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

// raise increases a register to the given rank unless it is already at least that high. In the
// sparse encoding, the search for the register starts at the given position, and a search for a
// later register can resume at the returned position.
func (s *Sketch) raise(index int, rank uint8, from position) (next position, changed bool, err error) {
	if !s.Dense() {
		if rank <= maxRunRank {
			return s.raiseSparse(index, rank, from)
		}
		if err := s.toDense(); err != nil {
			return from, false, err
		}
	}
	if registerAt(s.data[headerSize:], index) >= rank {
		return from, false, nil
	}
	s.makeWritable()
	setRegister(s.data[headerSize:], index, rank)
	return from, true, nil
}

func (s *Sketch) makeWritable() {
	if !s.owned {
		s.data, s.owned = slices.Clone(s.data), true
	}
}

// hash is Austin Appleby's MurmurHash64A with the seed that Redis uses.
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
