package collection

import "iter"

// Set is a set of members. The zero Set must not be used.
type Set struct{ t tree }

// SetOf is a handle of the set that b is.
func SetOf(b Body, seed uint64) Set { return Set{open(b, members, seed)} }

// Body ends the changes and returns the result.
func (s *Set) Body() Body { return s.t.body() }

// Len is the number of members.
func (s *Set) Len() int { return s.t.top.n }

// Has reports whether name is a member.
func (s *Set) Has(name []byte) bool {
	_, found := s.t.search(s.t.hash(name), name)
	return found != nil
}

// At is the member at a position from 0 to Len()-1.
func (s *Set) At(i int) []byte { return s.t.at(i) }

// All are the members in the order of their keyed hash.
func (s *Set) All() iter.Seq[[]byte] { return s.From(0) }

// From are the members from a position on to the end.
func (s *Set) From(i int) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) { s.t.top.forward(i, yield) }
}

// Scan calls fn with about count members from cursor on: see Hash.Scan.
func (s *Set) Scan(cursor uint64, count int, fn func(name []byte)) uint64 {
	return s.t.scan(cursor, count, fn)
}

// Add adds a copy of name and reports whether it is new.
func (s *Set) Add(name []byte) bool {
	i, found := s.t.search(s.t.hash(name), name)
	if found == nil {
		s.t.splice(i, i, &element{name})
	}
	return found == nil
}

// Delete removes a member and reports whether it was there.
func (s *Set) Delete(name []byte) bool {
	i, found := s.t.search(s.t.hash(name), name)
	if found != nil {
		s.t.splice(i, i+1, nil)
	}
	return found != nil
}

// DeleteAt removes the member at a position.
func (s *Set) DeleteAt(i int) { s.t.splice(i, i+1, nil) }
