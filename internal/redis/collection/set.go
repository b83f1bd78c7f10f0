package collection

import (
	"iter"

	"github.com/holdfast/holdfast/internal/redis/effects"
)

// Set is a collection of distinct members. The zero Set must not be used.
type Set struct{ t tree }

// SetOf returns a handle to the set stored in b.
func SetOf(b Body, seed uint64) Set { return Set{open(b, members, seed)} }

// Body completes the pending changes and returns the result.
func (s *Set) Body() Body { return s.t.body() }

// Len returns the number of members.
func (s *Set) Len() int { return s.t.root.n }

// Has reports whether name is a member.
func (s *Set) Has(name []byte) bool {
	_, found := s.t.search(s.t.hash(name), name)
	return found != nil
}

// At returns the member at index i, where 0 <= i < Len().
func (s *Set) At(i int) []byte { return s.t.at(i) }

// All iterates over the members in hash order.
func (s *Set) All() iter.Seq[[]byte] { return s.From(0) }

// From iterates forward from index i.
func (s *Set) From(i int) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) { s.t.root.forward(i, yield) }
}

// Scan is like Hash.Scan but for set members.
func (s *Set) Scan(cursor uint64, count int, fn func(name []byte)) uint64 {
	return s.t.scan(cursor, count, fn)
}

// Add adds a copy of name and reports whether it is new.
func (s *Set) Add(name []byte) bool {
	i, found := s.t.search(s.t.hash(name), name)
	if found == nil {
		s.t.record(effects.SAdd, name)
		s.t.splice(i, i, &element{name})
	}
	return found == nil
}

// Delete removes a member and reports whether it existed.
func (s *Set) Delete(name []byte) bool {
	i, found := s.t.search(s.t.hash(name), name)
	if found != nil {
		s.t.record(effects.SRem, name)
		s.t.splice(i, i+1, nil)
	}
	return found != nil
}

// DeleteAt removes the member at index i.
func (s *Set) DeleteAt(i int) {
	if s.t.edit.recording {
		s.t.record(effects.SRem, s.At(i))
	}
	s.t.splice(i, i+1, nil)
}

// DeleteAllAt removes the members at the given indexes, which must be ascending. It rebuilds the
// set, so it is faster than DeleteAt only if it removes many of the members.
func (s *Set) DeleteAllAt(indexes []int) {
	old, i := s.t.root, -1
	s.t.root = subtree{}
	s.t.fill(func(yield func([]byte) bool) {
		old.forward(0, func(name []byte) bool {
			if i++; len(indexes) == 0 || indexes[0] != i {
				return yield(name)
			}
			s.t.record(effects.SRem, name)
			indexes = indexes[1:]
			return true
		})
	})
	s.t.rebalanceRoot()
}
