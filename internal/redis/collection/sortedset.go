package collection

import (
	"bytes"
	"encoding/binary"
	"iter"
	"sort"

	"github.com/holdfast/holdfast/internal/redis/effects"
)

// SortedSet is a set of members ordered by score, with ties broken bytewise by name. The zero
// SortedSet must not be used.
type SortedSet struct {
	t tree
	// names indexes the same elements by name. It is empty as long as the set fits in one block.
	names tree
}

// Member is a member of a sorted set.
type Member struct {
	Name  []byte
	Score float64 // never NaN; -0 is stored as 0
}

// SortedSetOf returns a handle to the sorted set stored in b.
func SortedSetOf(b Body, seed uint64) SortedSet {
	z := SortedSet{t: open(b, scored, seed)}
	z.names = tree{kind: named, seed: seed, stamp: z.t.stamp, mode: z.t.mode, edit: z.t.edit}
	if b.Tree != nil {
		z.names.root = b.Tree.named
	}
	return z
}

// Body completes the pending changes and returns the result.
func (z *SortedSet) Body() Body {
	names := z.names.seal()
	b := z.t.body()
	if b.Tree != nil {
		b.Tree.named = names
	}
	return b
}

// Len returns the number of members.
func (z *SortedSet) Len() int { return z.t.root.n }

// Size returns the same as the Size method of the set's Body.
func (z *SortedSet) Size() int64 {
	if z.t.root.node == nil {
		return int64(z.t.root.bytes)
	}
	return z.t.root.memory() + z.names.root.memory()
}

func memberOf(elem []byte) Member {
	return Member{Name: elem[scoreSize:], Score: scoreFromKey(binary.BigEndian.Uint64(elem))}
}

// location describes where a member is stored or would be inserted.
type location struct {
	found   bool
	sortKey uint64 // derived from the score
	// position is the position in the name index. In a set without one, it is the member's rank.
	position int
}

// score returns the member's score, or 0 if the member was not found.
func (s location) score() float64 {
	if !s.found {
		return 0
	}
	return scoreFromKey(s.sortKey)
}

func (z *SortedSet) find(name []byte) (s location) {
	if z.t.root.node == nil {
		z.t.root.forward(0, func(elem []byte) bool {
			if s.found = string(elem[scoreSize:]) == string(name); s.found {
				s.sortKey = binary.BigEndian.Uint64(elem)
				return false
			}
			s.position++
			return true
		})
		return s
	}
	position, elem := z.names.search(z.names.hash(name), name)
	if s.position = position; elem != nil {
		s.found, s.sortKey = true, binary.BigEndian.Uint64(elem)
	}
	return s
}

// rank returns the index of a member that find has found.
func (z *SortedSet) rank(name []byte, s location) int {
	if z.t.root.node == nil {
		return s.position
	}
	i, _ := z.t.search(s.sortKey, name)
	return i
}

// Score returns the score of a member.
func (z *SortedSet) Score(name []byte) (score float64, found bool) {
	s := z.find(name)
	return s.score(), s.found
}

// Rank returns the index of a member.
func (z *SortedSet) Rank(name []byte) (position int, found bool) {
	if s := z.find(name); s.found {
		return z.rank(name, s), true
	}
	return 0, false
}

// At returns the member at index i, where 0 <= i < Len().
func (z *SortedSet) At(i int) Member { return memberOf(z.t.at(i)) }

// From iterates forward from index i.
func (z *SortedSet) From(i int) iter.Seq[Member] {
	return func(yield func(Member) bool) {
		z.t.root.forward(i, func(elem []byte) bool { return yield(memberOf(elem)) })
	}
}

// Back iterates backward from index i.
func (z *SortedSet) Back(i int) iter.Seq[Member] {
	return func(yield func(Member) bool) {
		if z.Len() > 0 {
			z.t.root.backward(i, func(elem []byte) bool { return yield(memberOf(elem)) })
		}
	}
}

// Search returns the index of the first member at or after the given score and name, or Len() if
// there is none. A nil name sorts before all names.
func (z *SortedSet) Search(score float64, name []byte) int {
	i, _ := z.t.search(scoreKey(score), name)
	return i
}

// SearchName returns the index of the first member whose name is not less than the given one, or
// Len() if there is none. If the names are not in ascending order, the index is unspecified, but it
// depends only on the contents and does not decrease as the name increases.
func (z *SortedSet) SearchName(name []byte) int {
	if z.Len() == 0 {
		return 0
	}
	if score := z.At(0).Score; score == z.At(z.Len()-1).Score {
		return z.Search(score, name) // the same result, but faster
	}
	return sort.Search(z.Len(), func(i int) bool { return bytes.Compare(z.At(i).Name, name) >= 0 })
}

// Scan is like Hash.Scan but for sorted set members.
func (z *SortedSet) Scan(cursor uint64, count int, fn func(m Member)) uint64 {
	if z.t.root.node != nil {
		return z.names.scan(cursor, count, func(elem []byte) { fn(memberOf(elem)) })
	}
	z.t.root.forward(0, func(elem []byte) bool {
		// The cursor can be nonzero here if the set shrank to one block during the scan.
		if z.names.sortKey(elem)>>cursorShift >= cursor {
			fn(memberOf(elem))
		}
		return true
	})
	return 0
}

// Set sets a member's score, adding a copy of the member if needed. It reports whether the member
// is new.
func (z *SortedSet) Set(m Member) (added bool) {
	old := z.find(m.Name)
	z.set(m, old)
	return !old.found
}

// set is like Set, given the result of find.
func (z *SortedSet) set(m Member, old location) {
	key := scoreKey(m.Score)
	if old.found && old.sortKey == key {
		return
	}
	z.recordSet(m)
	var buf [64]byte
	if len(m.Name) <= maxBytes { // the name may alias a block that changes before the name is stored
		m.Name = append(buf[:0], m.Name...)
	}
	after := old.position
	if old.found {
		if i := z.rank(m.Name, old); !z.t.patch(i, i+1, nil) {
			z.t.change(&z.t.root, i, i+1, nil)
		}
		after++
	}
	var score [scoreSize]byte
	binary.BigEndian.PutUint64(score[:], key)
	e := element{score[:], m.Name}
	i, _ := z.t.search(key, m.Name)
	z.t.splice(i, i, &e)
	if z.syncIndex() {
		z.names.splice(old.position, after, &e)
	}
}

// Delete removes a member and reports whether it existed.
func (z *SortedSet) Delete(name []byte) bool {
	s := z.find(name)
	if !s.found {
		return false
	}
	z.t.record(effects.ZRem, name)
	i := z.rank(name, s)
	if z.t.splice(i, i+1, nil); z.syncIndex() {
		z.names.splice(s.position, s.position+1, nil)
	}
	return true
}

// DeleteRange removes the members in [from, to). In a large set, this takes either a few
// microseconds per removed member or a few tens of nanoseconds per member of the set, whichever
// total is smaller.
func (z *SortedSet) DeleteRange(from, to int) {
	if from >= to {
		return
	}
	z.t.recordRange(effects.ZRemRangeByRank, from, to-1)
	const many = 30 // removing 1/30 of the members touches about half of the name index's blocks
	removed, remaining := to-from, z.Len()-(to-from)
	switch {
	case z.t.root.node == nil || remaining < z.Len()/many:
		z.names.root = subtree{} // rebuild the index from the remaining members
	case z.t.few(removed):
		for i := from; i < to; i++ {
			at := z.find(z.At(i).Name).position
			z.names.splice(at, at+1, nil)
		}
	case removed < z.Len()/many:
		z.reindex(from, removed, true)
	default:
		z.pruneNames(from, to)
	}
	z.t.splice(from, to, nil)
	z.syncIndex()
}

// pruneNames removes the members in [from, to) from the name index. It scans the entire index and
// uses each member's score and name to decide whether it is in the range.
func (z *SortedSet) pruneNames(from, to int) {
	low, high := z.t.at(from), z.t.at(to-1)
	lowest, highest := binary.BigEndian.Uint64(low), binary.BigEndian.Uint64(high)
	z.names.prune(func(summary) bool { return true }, func(elem []byte) bool {
		key := binary.BigEndian.Uint64(elem)
		return key >= lowest && key <= highest &&
			(key > lowest || bytes.Compare(elem[scoreSize:], low[scoreSize:]) >= 0) &&
			(key < highest || bytes.Compare(elem[scoreSize:], high[scoreSize:]) <= 0)
	})
}

// reindex adds the n members that start at the given position to the name index. If remove is true,
// it removes them instead.
func (z *SortedSet) reindex(from, n int, remove bool) {
	l := loader{t: &z.names, elems: make([]pending, 0, n)}
	z.t.root.forward(from, func(elem []byte) bool {
		l.addRef(elem, remove)
		return len(l.elems) < n
	})
	l.merge()
}

// syncIndex must be called after the elements have changed. It drops the name index if the set fits
// in one block, and builds the index if the set has just outgrown one block. In all other cases it
// returns true, and the caller must apply the same change to the index.
func (z *SortedSet) syncIndex() bool {
	if z.t.root.node == nil {
		z.names.root = subtree{}
		return false
	}
	if z.names.root.n > 0 {
		return true
	}
	z.reindex(0, z.Len(), false)
	return false
}
