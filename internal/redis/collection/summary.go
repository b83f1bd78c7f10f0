package collection

import "github.com/zeebo/xxh3"

// summary is what is known about a run of elements. That of two runs follows from theirs.
type summary struct {
	n     int // elements
	bytes int // with their lengths
	// hash depends on the elements and their order, not on where the blocks are cut. It is the
	// polynomial h0 + h1·B + h2·B² + …, so that H(ab) = H(a) + B^|a|·H(b).
	hash  uint64
	power uint64 // B^n
	due   int64  // the earliest deadline, 0 for none
}

// base is B. It is odd, so that no power of it is 0.
const base = 0x9e3779b97f4a7c15

// add adds the summary of the run behind.
func (s *summary) add(next *summary) {
	if s.n == 0 {
		*s = *next
		return
	}
	s.hash += s.power * next.hash
	s.power *= next.power
	s.n += next.n
	s.bytes += next.bytes
	s.due = earlier(s.due, next.due)
}

// earlier is the earlier of two deadlines, of which 0 is none.
func earlier(a, b int64) int64 {
	if a == 0 || b != 0 && b < a {
		return b
	}
	return a
}

// summarize computes the summary of a block of n elements.
func (t *tree) summarize(block []byte, n int) summary {
	s := summary{n: n, bytes: len(block), power: 1}
	for rest := block; len(rest) > 0; {
		var elem []byte
		elem, rest = first(rest)
		s.hash += s.power * xxh3.HashSeed(elem, t.seed)
		s.power *= base
		s.due = earlier(s.due, t.kind.deadline(elem))
	}
	return s
}

// earliest is the earliest deadline in a block.
func (t *tree) earliest(block []byte) (due int64) {
	if t.kind != fields {
		return 0
	}
	for rest := block; len(rest) > 0; {
		var elem []byte
		elem, rest = first(rest)
		due = earlier(due, t.kind.deadline(elem))
	}
	return due
}
