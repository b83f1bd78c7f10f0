package collection

import "github.com/zeebo/xxh3"

// summary aggregates a sequence of elements. The summaries of adjacent sequences can be combined.
type summary struct {
	n     int // number of elements
	bytes int // packed size, including length prefixes
	// hash depends on the elements and their order but not on block boundaries. It is the
	// polynomial h0 + h1·B + h2·B² + …, so H(ab) = H(a) + B^|a|·H(b).
	hash   uint64
	power  uint64 // B^n
	expiry int64  // earliest expire time; 0 for none
}

// base is the constant B of the polynomial hash. It is odd, so none of its powers is 0.
const base = 0x9e3779b97f4a7c15

// baseInverse is the inverse of base modulo 2^64.
const baseInverse = 0xf1de83e19937733d

// pow returns B^n. n may be negative.
func pow(n int) uint64 {
	result, factor := uint64(1), uint64(base)
	if n < 0 {
		n, factor = -n, baseInverse
	}
	for ; n > 0; n, factor = n/2, factor*factor {
		if n%2 == 1 {
			result *= factor
		}
	}
	return result
}

// add extends s with next, which summarizes the elements that directly follow those of s.
func (s *summary) add(next *summary) {
	if s.n == 0 {
		*s = *next
		return
	}
	s.hash += s.power * next.hash
	s.power *= next.power
	s.n += next.n
	s.bytes += next.bytes
	s.expiry = Earlier(s.expiry, next.expiry)
}

// Earlier returns the earlier of two expire times, where 0 means none.
func Earlier(a, b int64) int64 {
	if a == 0 || b != 0 && b < a {
		return b
	}
	return a
}

func (t *tree) summarize(block []byte, n int) summary {
	s := summary{n: n, bytes: len(block), power: 1}
	for rest := block; len(rest) > 0; {
		var elem []byte
		elem, rest = first(rest)
		s.hash += s.power * xxh3.HashSeed(elem, t.seed)
		s.power *= base
		s.expiry = Earlier(s.expiry, t.kind.expireTime(elem))
	}
	return s
}

func (t *tree) earliest(block []byte) (expiry int64) {
	if t.kind != fields || t.noTTLs {
		return 0
	}
	for rest := block; len(rest) > 0; {
		var elem []byte
		elem, rest = first(rest)
		expiry = Earlier(expiry, t.kind.expireTime(elem))
	}
	return expiry
}
