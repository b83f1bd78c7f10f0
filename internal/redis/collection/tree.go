package collection

import (
	"slices"
	"sort"

	"github.com/holdfast/holdfast/internal/redis/effects"
)

// maxChildren is the maximum fan-out of a node.
const maxChildren = 16

// tree is a mutable sequence of elements.
type tree struct {
	kind kind
	seed uint64
	root subtree
	// stamp marks the subtrees that this handle has created since it last returned a Body. Nothing
	// else refers to them, so any change may modify them in place.
	stamp stamp
	mode  mode
	edit  edit // set only in mode editing
	// linear is set for a hash that has been small since the handle was opened. It is never set
	// again, so a handle sorts the fields at most once.
	linear bool
	noTTLs bool // the hash has had no field with a TTL since the handle was opened
}

// subtree is either a block or an inner node. Modifying a subtree sets its power field to 0, which
// marks the hash and expiry fields as stale until finish recomputes them. A patch usually updates
// them instead.
type subtree struct {
	summary
	sortKey uint64 // sort key of the first element; not set for the root
	block   []byte // nil for an inner node
	node    *node
	stamp   stamp // describes the memory that block or node points to
}

// node is an inner node. All its children have the same height.
type node struct {
	children []subtree
}

// splice replaces the elements in [from, to) with e, or removes them if e is nil. It touches only a
// few blocks, no matter how many elements are removed. e may alias the tree's memory.
func (t *tree) splice(from, to int, e *element) {
	if t.patch(from, to, e) {
		return
	}
	if from == to && t.root.isSingleLarge() && !t.flat() {
		t.growRoot()
	}
	t.change(&t.root, from, to, e)
	t.rebalanceRoot()
}

// change performs a splice within a subtree. The result may be empty, underfull or overfull.
func (t *tree) change(s *subtree, from, to int, e *element) {
	if s.node == nil {
		t.changeBlock(s, from, to, e)
		return
	}
	n := t.writable(s)
	first, before := n.childAt(from)
	from, to = from-before, to-before
	if from == to && n.children[first].isSingleLarge() {
		n.children = slices.Insert(n.children, first+from, subtree{stamp: t.stamp})
		t.changeBlock(&n.children[first+from], 0, 0, e)
		t.rebalance(n, first, first+2)
		s.recount()
		return
	}
	for i := first; ; {
		child := &n.children[i]
		size := child.n
		if e == nil && from == 0 && to >= size {
			n.children = slices.Delete(n.children, i, i+1)
		} else {
			t.change(child, from, min(to, size), e)
			e = nil
			i++
		}
		from, to = 0, to-size
		if to <= 0 || i == len(n.children) {
			t.rebalance(n, first, i)
			break
		}
	}
	s.recount()
}

// childAt returns the index of the child that contains the given position, and the number of
// elements before that child. A position past the end selects the last child.
func (n *node) childAt(position int) (i, before int) {
	for i < len(n.children)-1 && position >= before+n.children[i].n {
		before += n.children[i].n
		i++
	}
	return i, before
}

// writable returns s.node, copying the node first unless this handle created it.
func (t *tree) writable(s *subtree) *node {
	if s.stamp != t.stamp {
		children := make([]subtree, len(s.node.children), len(s.node.children)+1)
		copy(children, s.node.children)
		s.node, s.stamp = &node{children: children}, t.stamp
	}
	return s.node
}

func (t *tree) changeBlock(s *subtree, from, to int, e *element) {
	a := len(s.block)
	if from < s.n {
		a = skip(s.block, from)
	}
	b := a + skip(s.block[a:], to-from)
	n, added := s.n-(to-from), 0
	if e != nil {
		n, added = n+1, e.packedSize()
	}
	size := len(s.block) - (b - a) + added
	block := s.block
	switch {
	case s.stamp != t.stamp || s.isSingleLarge(): // see Retain
		// Keep spare capacity, because a removed element is often reinserted in modified form.
		block = newBlock(size, min(max(len(block)-size, 0), maxBytes))
	case size > cap(block): // leave spare capacity, because more changes are likely
		block = newBlock(size, size/2)
	case e != nil && e.overlaps(block):
		block = newBlock(size, 0)
	}
	s.block = spliceBlock(block[:size], s.block, a, b, e)
	s.summary, s.stamp = summary{n: n, bytes: size}, t.stamp
}

// isSingleLarge reports whether the subtree is a block holding one large element. Such a block is
// not copied when an adjacent element is inserted.
func (s *subtree) isSingleLarge() bool { return s.node == nil && s.n == 1 && s.bytes > maxBytes }

// flat reports whether the root is a block that need not be split; see MaxFlatHash.
func (t *tree) flat() bool {
	return t.linear && t.root.node == nil && fitsFlat(t.root.n, t.root.bytes)
}

// recount updates the node fields that must never be stale: element count, size and sort key.
func (s *subtree) recount() {
	s.summary = summary{}
	for i := range s.node.children {
		s.n += s.node.children[i].n
		s.bytes += s.node.children[i].bytes
	}
	if s.n > 0 {
		s.sortKey = s.node.children[0].sortKey
	}
}

func (s *subtree) overfull() bool {
	if s.node == nil {
		return !fits(s.n, s.bytes)
	}
	return len(s.node.children) > maxChildren
}

// rebalanceRoot adjusts the tree's height. Whether the result is a single block depends only on the
// contents.
func (t *tree) rebalanceRoot() {
	if t.root.n == 0 {
		t.stopRecording() // a replica would delete the key, and with it the TTL
	}
	for t.root.overfull() && !t.flat() {
		t.growRoot()
	}
	for t.root.node != nil && len(t.root.node.children) == 1 {
		t.root = t.root.node.children[0]
	}
	if t.root.node == nil || !fits(t.root.n, t.root.bytes) {
		return
	}
	t.root = subtree{summary: summary{n: t.root.n, bytes: t.root.bytes}, block: t.root.concat(), stamp: t.stamp}
}

// concat returns a new block with all elements of the subtree.
func (s *subtree) concat() []byte {
	block := newBlock(s.bytes, 0)[:0]
	s.blocks(func(part []byte, _ int) { block = append(block, part...) })
	return block
}

func (t *tree) growRoot() {
	t.root = subtree{stamp: t.stamp, node: &node{children: append(make([]subtree, 0, 2), t.root)}}
	t.rebalance(t.root.node, 0, 1)
	t.root.recount()
}

// rebalance splits any overfull children of n in [from, to) and joins small neighbors. n must be
// writable.
func (t *tree) rebalance(n *node, from, to int) {
	for i := from; i < to; i++ {
		for n.children[i].overfull() {
			n.children = slices.Insert(n.children, i+1, t.split(&n.children[i]))
			to++
		}
		if s := &n.children[i]; s.node == nil {
			elem, _ := first(s.block)
			s.sortKey = t.sortKey(elem)
		}
	}
	for i := max(from, 1); i <= min(to, len(n.children)-1); {
		if t.join(&n.children[i-1], &n.children[i]) {
			n.children = slices.Delete(n.children, i, i+1)
			to--
		} else {
			i++
		}
	}
}

// split removes and returns the second half of a subtree. A block keeps as many stream entries as
// fit, because no entry will ever be inserted among them.
func (t *tree) split(s *subtree) (half subtree) {
	half.stamp = t.stamp
	if s.node != nil {
		middle := len(s.node.children) / 2
		half.node = &node{children: slices.Clone(s.node.children[middle:])}
		s.node.children = slices.Clone(s.node.children[:middle])
		s.recount()
		half.recount()
		return half
	}
	left, at := 0, 0
	for ; left < s.n-1; left++ {
		elem, rest := first(s.block[at:])
		end := len(s.block) - len(rest)
		if left > 0 && 2*at >= len(s.block) && (t.kind != records || !isEntry(elem) || !fits(left+1, end)) {
			break
		}
		at = end
	}
	half.summary, half.block = summary{n: s.n - left, bytes: s.bytes - at}, slices.Clone(s.block[at:])
	s.summary, s.block, s.stamp = summary{n: left, bytes: at}, slices.Clone(s.block[:at]), t.stamp
	return half
}

// join merges subtree b into subtree a if the result would be at most three quarters full. It
// reports whether they were merged.
func (t *tree) join(a, b *subtree) bool {
	if a.node == nil {
		if !joinable(a.n+b.n, a.bytes+b.bytes) {
			return false
		}
		a.summary = summary{n: a.n + b.n, bytes: a.bytes + b.bytes}
		a.block, a.stamp = slices.Concat(a.block, b.block), t.stamp
		return true
	}
	if len(a.node.children)+len(b.node.children) > maxChildren*3/4 {
		return false
	}
	n := t.writable(a)
	n.children = append(n.children, t.writable(b).children...)
	a.recount()
	return true
}

// finish recomputes the stale summaries.
func (t *tree) finish() {
	if t.root.node != nil {
		t.finishSubtree(&t.root)
		return
	}
	switch {
	case t.root.stamp.patched(): // a rollback would overwrite the block
		t.root.block, t.root.stamp = slices.Clone(t.root.block), t.stamp
	case !t.edit.privateBlock:
		t.trim(&t.root)
	}
	t.root.expiry = t.earliest(t.root.block)
}

func (t *tree) finishSubtree(s *subtree) {
	if s.power != 0 {
		return
	}
	if s.node == nil {
		t.trim(s)
		s.summary = t.summarize(s.block, s.n)
		return
	}
	var sum summary
	for i := range s.node.children {
		child := &s.node.children[i]
		if child.power == 0 {
			t.finishSubtree(child)
		}
		sum.add(&child.summary)
	}
	s.summary = sum
}

// trim releases the spare capacity left over from changes.
func (t *tree) trim(s *subtree) {
	if s.stamp == t.stamp && cap(s.block)-len(s.block) > len(s.block)/8 {
		s.block = slices.Clone(s.block)
	}
}

func (s *subtree) blocks(fn func(block []byte, n int)) {
	if s.node == nil {
		fn(s.block, s.n)
		return
	}
	for i := range s.node.children {
		s.node.children[i].blocks(fn)
	}
}

// search returns the index of the first element at or after the given sort key and name. found is
// that element if it is an exact match, and nil otherwise.
func (t *tree) search(key uint64, name []byte) (position int, found []byte) {
	s := &t.root
	for s.node != nil {
		// A linear scan is faster than a binary search, because the counts must be read anyway.
		children, i := s.node.children, 0
		for ; i+1 < len(children) && children[i+1].sortKey < key; i++ {
			position += children[i].n
		}
		if i+1 < len(children) && children[i+1].sortKey == key {
			for last := t.childFor(s.node, key, name); i < last; i++ {
				position += children[i].n
			}
		}
		s = &children[i]
	}
	var at offsets
	at.read(s.block, s.n)
	i := sort.Search(s.n, func(i int) bool { return t.compare(at.at(s.block, i), key, name) >= 0 })
	if i < s.n {
		if elem := at.at(s.block, i); t.compare(elem, key, name) == 0 {
			found = elem
		}
	}
	return position + i, found
}

// childFor returns the index of the child that would contain the given sort key and name.
func (t *tree) childFor(n *node, key uint64, name []byte) int {
	return max(sort.Search(len(n.children), func(i int) bool { return t.startsAfter(&n.children[i], key, name) })-1, 0)
}

// startsAfter reports whether the first element of s sorts after the given sort key and name.
func (t *tree) startsAfter(s *subtree, key uint64, name []byte) bool {
	if s.sortKey != key {
		return s.sortKey > key
	}
	for s.node != nil {
		s = &s.node.children[0]
	}
	elem, _ := first(s.block)
	return t.compare(elem, key, name) > 0
}

func (t *tree) at(position int) []byte {
	s := &t.root
	for s.node != nil {
		i, before := s.node.childAt(position)
		position -= before
		s = &s.node.children[i]
	}
	elem, _ := first(s.block[skip(s.block, position):])
	return elem
}

// bytesBefore returns the packed size of the elements before the given position.
func (t *tree) bytesBefore(position int) (size int) {
	s := &t.root
	for s.node != nil {
		i, before := s.node.childAt(position)
		for j := range i {
			size += s.node.children[j].bytes
		}
		s, position = &s.node.children[i], position-before
	}
	return size + skip(s.block, position)
}

// forward calls fn for each element, starting at the given index. If fn returns false, forward
// stops and returns false.
func (s *subtree) forward(from int, fn func(elem []byte) bool) bool {
	if s.node != nil {
		for i := range s.node.children {
			child := &s.node.children[i]
			if from < child.n && !child.forward(max(from, 0), fn) {
				return false
			}
			from -= child.n
		}
		return true
	}
	for rest := s.block[skip(s.block, from):]; len(rest) > 0; {
		var elem []byte
		if elem, rest = first(rest); !fn(elem) {
			return false
		}
	}
	return true
}

// backward is like forward, but iterates toward the first element.
func (s *subtree) backward(from int, fn func(elem []byte) bool) bool {
	if s.node != nil {
		before := s.n
		for i := len(s.node.children) - 1; i >= 0; i-- {
			child := &s.node.children[i]
			before -= child.n
			if from >= before && !child.backward(min(from-before, child.n-1), fn) {
				return false
			}
		}
		return true
	}
	var at offsets
	at.read(s.block, s.n)
	for i := from; i >= 0; i-- {
		if !fn(at.at(s.block, i)) {
			return false
		}
	}
	return true
}

func (s *summary) hasExpired(now int64) bool { return s.expiry != 0 && s.expiry <= now }

// expire removes the elements that have expired by the given time.
func (t *tree) expire(now int64) {
	if t.finish(); !t.root.hasExpired(now) {
		return
	}
	t.prune(func(s summary) bool { return s.hasExpired(now) }, func(elem []byte) bool {
		expireTime := t.kind.expireTime(elem)
		expired := expireTime != 0 && expireTime <= now
		if expired {
			t.record(effects.HDel, t.kind.name(elem))
		}
		return expired
	})
}

// prune removes the elements for which the remove callback returns true. It visits elements in
// order and skips any subtree for which descend returns false.
func (t *tree) prune(descend func(s summary) bool, remove func(elem []byte) bool) {
	t.pruneIn(&t.root, descend, remove)
	t.rebalanceRoot()
}

// pruneIn prunes a subtree. The result may be empty or underfull.
func (t *tree) pruneIn(s *subtree, descend func(s summary) bool, remove func(elem []byte) bool) {
	if !descend(s.summary) {
		return
	}
	if s.node == nil {
		t.pruneBlock(s, remove)
		return
	}

	// The node is copied only if a child changes, so that a long search allocates nothing.
	var n *node
	for i, child := range s.node.children {
		before := child.n
		t.pruneIn(&child, descend, remove)
		if child.n < before {
			n = t.writable(s)
			n.children[i] = child
		}
	}
	if n == nil {
		return
	}

	n.children = slices.DeleteFunc(n.children, func(child subtree) bool { return child.n == 0 })
	t.rebalance(n, 0, len(n.children))
	s.recount()
}

func (t *tree) pruneBlock(s *subtree, remove func(elem []byte) bool) {
	if s.n > 1 {
		prefetch(s.block)
	}

	var kept []byte
	n, from := s.n, 0 // from is the offset of the first element not yet copied to the new block
	for rest := s.block; len(rest) > 0; {
		at := len(s.block) - len(rest)
		var elem []byte
		if elem, rest = first(rest); remove(elem) {
			if kept == nil {
				kept = newBlock(at+len(rest), 0)[:0]
			}
			kept = append(kept, s.block[from:at]...)
			n, from = n-1, len(s.block)-len(rest)
		}
	}
	if n < s.n {
		kept = append(kept, s.block[from:]...)
		s.summary, s.block, s.stamp = summary{n: n, bytes: len(kept)}, kept, t.stamp
	}
}
