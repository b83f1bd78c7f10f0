package collection

import (
	"bytes"
	"encoding/binary"
	"iter"
)

// SortedSet is a set whose members have scores, in the order of the scores and, for equal ones, of
// the members' bytes. The zero SortedSet must not be used.
type SortedSet struct {
	t tree
	// names has the same elements by their names, so that one is found without its score. It is
	// empty while there is only one block.
	names tree
}

// Member is a member of a sorted set.
type Member struct {
	Name  []byte
	Score float64 // not NaN; -0 becomes 0
}

// SortedSetOf is a handle of the sorted set that b is.
func SortedSetOf(b Body, seed uint64) SortedSet {
	z := SortedSet{t: open(b, scored, seed), names: tree{kind: named, seed: seed}}
	if b.Tree != nil {
		z.names.top = b.Tree.named
	}
	return z
}

// Body ends the changes and returns the result.
func (z *SortedSet) Body() Body {
	b := z.t.body()
	if b.Tree != nil {
		b.Tree.named = z.names.end()
	}
	return b
}

// Len is the number of members.
func (z *SortedSet) Len() int { return z.t.top.n }

func memberOf(elem []byte) Member {
	return Member{Name: elem[scoreSize:], Score: scoreAt(binary.BigEndian.Uint64(elem))}
}

// spot is where a member is, or would be.
type spot struct {
	found    bool
	place    uint64 // of its score
	position int
	named    int // the position in names, if there is an index
}

func (z *SortedSet) find(name []byte) (s spot) {
	if z.t.top.node == nil {
		z.t.top.forward(0, func(elem []byte) bool {
			if s.found = string(elem[scoreSize:]) == string(name); s.found {
				s.place = binary.BigEndian.Uint64(elem)
				return false
			}
			s.position++
			return true
		})
		return s
	}
	named, elem := z.names.search(z.names.hash(name), name)
	if s.named = named; elem != nil {
		s.found, s.place = true, binary.BigEndian.Uint64(elem)
		s.position, _ = z.t.search(s.place, name)
	}
	return s
}

// Score returns the score of a member.
func (z *SortedSet) Score(name []byte) (score float64, found bool) {
	if z.t.top.node == nil {
		if s := z.find(name); s.found {
			return scoreAt(s.place), true
		}
		return 0, false
	}
	_, elem := z.names.search(z.names.hash(name), name)
	if elem == nil {
		return 0, false
	}
	return memberOf(elem).Score, true
}

// Rank returns the position of a member.
func (z *SortedSet) Rank(name []byte) (position int, found bool) {
	s := z.find(name)
	return s.position, s.found
}

// At is the member at a position from 0 to Len()-1.
func (z *SortedSet) At(i int) Member { return memberOf(z.t.at(i)) }

// From are the members from a position on to the end.
func (z *SortedSet) From(i int) iter.Seq[Member] {
	return func(yield func(Member) bool) {
		z.t.top.forward(i, func(elem []byte) bool { return yield(memberOf(elem)) })
	}
}

// Back are the members from a position back to the first.
func (z *SortedSet) Back(i int) iter.Seq[Member] {
	return func(yield func(Member) bool) {
		if z.Len() > 0 {
			z.t.top.backward(i, func(elem []byte) bool { return yield(memberOf(elem)) })
		}
	}
}

// Search is the position of the first member that does not stand before one with the given score
// and name; Len() if there is none. A nil name stands before all names.
func (z *SortedSet) Search(score float64, name []byte) int {
	i, _ := z.t.search(placeOf(score), name)
	return i
}

// Scan calls fn with about count members from cursor on: see Hash.Scan.
func (z *SortedSet) Scan(cursor uint64, count int, fn func(m Member)) uint64 {
	if z.t.top.node != nil {
		return z.names.scan(cursor, count, func(elem []byte) { fn(memberOf(elem)) })
	}
	z.t.top.forward(0, func(elem []byte) bool {
		if z.names.place(elem)>>cursorShift >= cursor { // not 0 if the set was larger before
			fn(memberOf(elem))
		}
		return true
	})
	return 0
}

// Set gives a member a score, and adds a copy of its name if it is new. It reports whether it is.
func (z *SortedSet) Set(m Member) (added bool) {
	old, place := z.find(m.Name), placeOf(m.Score)
	if old.found && old.place == place {
		return false
	}
	var room [64]byte
	after := old.named
	if old.found {
		m.Name = append(room[:0], m.Name...) // it may lie in what is removed now
		z.t.change(&z.t.top, old.position, old.position+1, nil)
		after++
	}
	var score [scoreSize]byte
	binary.BigEndian.PutUint64(score[:], place)
	e := element{score[:], m.Name}
	i, _ := z.t.search(place, m.Name)
	z.t.splice(i, i, &e)
	if z.indexed() {
		z.names.splice(old.named, after, &e)
	}
	return !old.found
}

// Delete removes a member and reports whether it was there.
func (z *SortedSet) Delete(name []byte) bool {
	s := z.find(name)
	if s.found {
		z.DeleteRange(s.position, s.position+1)
	}
	return s.found
}

// DeleteRange removes the members at the positions [from, to). Of a large set this takes some
// microseconds for each, or some tens of nanoseconds for each member of the set if that is less.
func (z *SortedSet) DeleteRange(from, to int) {
	if from >= to {
		return
	}
	const many = 30 // a member of so many is in every other block of names
	gone, stay := to-from, z.Len()-(to-from)
	switch {
	case z.t.top.node == nil || stay < z.Len()/many:
		z.names.top = subtree{} // what stays is indexed anew
	case gone < z.Len()/many:
		z.reindex(from, gone, true)
	default:
		z.pruneNames(from, to)
	}
	z.t.splice(from, to, nil)
	z.indexed()
}

// pruneNames removes the members at the positions [from, to) from the index. It looks at all
// members, and knows those that go by their scores.
func (z *SortedSet) pruneNames(from, to int) {
	low, high := z.t.at(from), z.t.at(to-1)
	lowest, highest := binary.BigEndian.Uint64(low), binary.BigEndian.Uint64(high)
	z.names.prune(func(*summary) bool { return true }, func(elem []byte) bool {
		place := binary.BigEndian.Uint64(elem)
		return place >= lowest && place <= highest &&
			(place > lowest || bytes.Compare(elem[scoreSize:], low[scoreSize:]) >= 0) &&
			(place < highest || bytes.Compare(elem[scoreSize:], high[scoreSize:]) <= 0)
	})
}

// reindex adds n members from a position on to the index of names, or removes them if they are gone.
func (z *SortedSet) reindex(from, n int, gone bool) {
	l := loader{t: &z.names, elems: make([]loose, 0, n)}
	z.t.top.forward(from, func(elem []byte) bool {
		l.keep(elem, gone)
		return len(l.elems) < n
	})
	l.merge()
}

// indexed reports whether there is an index of names after a change of the elements. If there is a
// tree of blocks only now, it makes the index, and still reports false: the index is complete.
func (z *SortedSet) indexed() bool {
	if z.t.top.node == nil {
		z.names.top, z.names.owner = subtree{}, nil
		return false
	}
	if z.names.top.n > 0 {
		return true
	}
	z.reindex(0, z.Len(), false)
	return false
}
