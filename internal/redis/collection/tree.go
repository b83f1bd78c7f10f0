package collection

import (
	"slices"
	"sort"
)

// maxKids is the largest number of subtrees of a node.
const maxKids = 16

// tree is a sequence of elements that can be changed.
type tree struct {
	kind kind
	seed uint64
	top  subtree
	// owner is the identity of the present series of changes: the nodes that have it were made by
	// them, and nobody else sees these nodes. It is nil before the first change of a node.
	owner *byte
}

// subtree is a block, or a node with its subtrees. A change of it sets power to 0; then hash and
// due are wrong until finish.
type subtree struct {
	summary
	place uint64 // of the first element; not set if this is the whole tree
	block []byte // nil if there is a node
	node  *node
	own   bool // the block was made by the owner of the node or tree that holds it
}

// node is an inner node. All its subtrees have the same height.
type node struct {
	owner *byte
	kids  []subtree
}

// splice replaces the elements [from, to) by e, or removes them if e is nil. The cost is that of a
// few blocks, however many elements go. e may have slices of this tree.
func (t *tree) splice(from, to int, e *element) {
	if from == to && t.top.alone() {
		t.raise()
	}
	t.change(&t.top, from, to, e)
	t.settleTop()
}

// change is splice in a subtree. The result may be empty, too small or too large.
func (t *tree) change(s *subtree, from, to int, e *element) {
	if s.node == nil {
		s.changeBlock(from, to, e)
		return
	}
	n := t.writable(s)
	first, before := n.kidAt(from)
	from, to = from-before, to-before
	if from == to && n.kids[first].alone() {
		n.kids = slices.Insert(n.kids, first+from, subtree{own: true})
		n.kids[first+from].changeBlock(0, 0, e)
		t.settle(n, first, first+2)
		s.count()
		return
	}
	for i := first; ; {
		kid := &n.kids[i]
		size := kid.n
		if e == nil && from == 0 && to >= size {
			n.kids = slices.Delete(n.kids, i, i+1)
		} else {
			t.change(kid, from, min(to, size), e)
			e = nil
			i++
		}
		from, to = 0, to-size
		if to <= 0 || i == len(n.kids) {
			t.settle(n, first, i)
			break
		}
	}
	s.count()
}

// kidAt is the subtree that has the element at a position, or the last one, and the number of
// elements before it.
func (n *node) kidAt(position int) (i, before int) {
	for i < len(n.kids)-1 && position >= before+n.kids[i].n {
		before += n.kids[i].n
		i++
	}
	return i, before
}

// writable is the node of s, which is copied first if others may see it.
func (t *tree) writable(s *subtree) *node {
	if t.owner == nil {
		t.owner = new(byte)
	}
	if s.node.owner != t.owner {
		kids := make([]subtree, len(s.node.kids), len(s.node.kids)+1)
		copy(kids, s.node.kids)
		for i := range kids {
			kids[i].own = false
		}
		s.node = &node{owner: t.owner, kids: kids}
	}
	return s.node
}

// changeBlock is change in a block.
func (s *subtree) changeBlock(from, to int, e *element) {
	a := skip(s.block, from)
	b := a + skip(s.block[a:], to-from)
	n, added := s.n-(to-from), 0
	if e != nil {
		n, added = n+1, e.packedSize()
	}
	size := len(s.block) - (b - a) + added
	block := s.block
	switch {
	case !s.own:
		block = newBlock(size, min(max(len(block)-size, 0), maxBytes)) // what is removed often comes back changed
	case size > cap(block): // more changes are likely
		block = newBlock(size, size/2)
	case e != nil && e.overlaps(block):
		block = newBlock(size, 0)
	}
	block = block[:size]
	copy(block, s.block[:a])
	copy(block[a+added:], s.block[b:])
	if e != nil {
		e.pack(block[a : a+added])
	}
	s.summary, s.block, s.own = summary{n: n, bytes: size}, block, true
}

// alone reports whether the subtree is the block of a single large element. Such a block is not
// copied for an element beside it.
func (s *subtree) alone() bool { return s.node == nil && s.bytes > maxBytes }

// count sets what must always be right of a node: the numbers of elements and bytes, and the place.
func (s *subtree) count() {
	s.summary = summary{}
	for i := range s.node.kids {
		s.n += s.node.kids[i].n
		s.bytes += s.node.kids[i].bytes
	}
	if s.n > 0 {
		s.place = s.node.kids[0].place
	}
}

// large reports whether the subtree must be divided.
func (s *subtree) large() bool {
	if s.node == nil {
		return !fits(s.n, s.bytes)
	}
	return len(s.node.kids) > maxKids
}

// settleTop makes the tree as high as it must be. Whether it is one block depends on the contents
// only.
func (t *tree) settleTop() {
	for t.top.large() {
		t.raise()
	}
	for t.top.node != nil && len(t.top.node.kids) == 1 {
		n := t.top.node
		t.top = n.kids[0]
		t.top.own = t.top.own && n.owner == t.owner
	}
	if t.top.node == nil || !fits(t.top.n, t.top.bytes) {
		return
	}
	block := newBlock(t.top.bytes, 0)[:0]
	t.top.blocks(func(part []byte, _ int) { block = append(block, part...) })
	t.top = subtree{summary: summary{n: t.top.n, bytes: t.top.bytes}, block: block, own: true}
}

// raise puts a node above the top.
func (t *tree) raise() {
	if t.owner == nil {
		t.owner = new(byte)
	}
	t.top = subtree{node: &node{owner: t.owner, kids: append(make([]subtree, 0, 2), t.top)}}
	t.settle(t.top.node, 0, 1)
	t.top.count()
}

// settle divides those of the subtrees [from, to) of a writable node that have become too large,
// and joins small neighbours.
func (t *tree) settle(n *node, from, to int) {
	for i := from; i < to; i++ {
		for n.kids[i].large() {
			n.kids = slices.Insert(n.kids, i+1, t.divide(&n.kids[i]))
			to++
		}
		if s := &n.kids[i]; s.node == nil {
			elem, _ := first(s.block)
			s.place = t.place(elem)
		}
	}
	for i := max(from, 1); i <= min(to, len(n.kids)-1); {
		if t.join(&n.kids[i-1], &n.kids[i]) {
			n.kids = slices.Delete(n.kids, i, i+1)
			to--
		} else {
			i++
		}
	}
}

// divide cuts off and returns the second half of a subtree.
func (t *tree) divide(s *subtree) (half subtree) {
	if s.node != nil {
		middle := len(s.node.kids) / 2
		half.node = &node{owner: t.owner, kids: slices.Clone(s.node.kids[middle:])}
		s.node.kids = slices.Clone(s.node.kids[:middle])
		s.count()
		half.count()
		return half
	}
	left, at := 0, 0
	for left < s.n-1 && (left == 0 || 2*at < len(s.block)) {
		at += skip(s.block[at:], 1)
		left++
	}
	half = subtree{summary: summary{n: s.n - left, bytes: s.bytes - at}, block: slices.Clone(s.block[at:]), own: true}
	s.summary, s.block = summary{n: left, bytes: at}, slices.Clone(s.block[:at])
	return half
}

// join adds b to a if both together are far from full.
func (t *tree) join(a, b *subtree) bool {
	if a.node == nil {
		if a.n+b.n > maxElements*3/4 || a.bytes+b.bytes > maxBytes*3/4 {
			return false
		}
		a.summary = summary{n: a.n + b.n, bytes: a.bytes + b.bytes}
		a.block, a.own = slices.Concat(a.block, b.block), true
		return true
	}
	if len(a.node.kids)+len(b.node.kids) > maxKids*3/4 {
		return false
	}
	n := t.writable(a)
	n.kids = append(n.kids, t.writable(b).kids...)
	a.count()
	return true
}

// finish completes the summaries after changes.
func (t *tree) finish() {
	if t.top.node != nil {
		t.finishSubtree(&t.top)
		return
	}
	t.top.trim()
	t.top.due = t.earliest(t.top.block)
}

func (t *tree) finishSubtree(s *subtree) {
	if s.power != 0 {
		return
	}
	if s.node == nil {
		s.trim()
		s.summary = t.summarize(s.block, s.n)
		return
	}
	s.summary = summary{}
	for i := range s.node.kids {
		kid := &s.node.kids[i]
		t.finishSubtree(kid)
		s.add(&kid.summary)
	}
}

// trim frees memory that changes have left unused.
func (s *subtree) trim() {
	if s.own && cap(s.block)-len(s.block) > len(s.block)/8 {
		s.block = slices.Clone(s.block)
	}
}

// blocks calls fn with the blocks in order, and with their numbers of elements.
func (s *subtree) blocks(fn func(block []byte, n int)) {
	if s.node == nil {
		fn(s.block, s.n)
		return
	}
	for i := range s.node.kids {
		s.node.kids[i].blocks(fn)
	}
}

// search returns the position of the first element that does not stand before one of the given
// place and name. found is the element if it is that one, and otherwise nil.
func (t *tree) search(place uint64, name []byte) (position int, found []byte) {
	s := &t.top
	for s.node != nil {
		kids := s.node.kids
		i := t.kidOf(s.node, place, name)
		for j := range i {
			position += kids[j].n
		}
		s = &kids[i]
	}
	var at starts
	at.read(s.block, s.n)
	i := sort.Search(s.n, func(i int) bool { return t.compare(at.at(s.block, i), place, name) >= 0 })
	if i < s.n {
		if elem := at.at(s.block, i); t.compare(elem, place, name) == 0 {
			found = elem
		}
	}
	return position + i, found
}

// kidOf is the subtree that has the element of the place and name, or would have it: the last one
// that does not begin behind it, or the first.
func (t *tree) kidOf(n *node, place uint64, name []byte) int {
	return max(sort.Search(len(n.kids), func(i int) bool { return t.beginsBehind(&n.kids[i], place, name) })-1, 0)
}

// beginsBehind reports whether the first element of s stands behind that of the place and name.
func (t *tree) beginsBehind(s *subtree, place uint64, name []byte) bool {
	if s.place != place {
		return s.place > place
	}
	for s.node != nil {
		s = &s.node.kids[0]
	}
	elem, _ := first(s.block)
	return t.compare(elem, place, name) > 0
}

// at is the element at a position, which must be there.
func (t *tree) at(position int) []byte {
	s := &t.top
	for s.node != nil {
		i, before := s.node.kidAt(position)
		position -= before
		s = &s.node.kids[i]
	}
	elem, _ := first(s.block[skip(s.block, position):])
	return elem
}

// forward calls fn with the elements from a position on until it returns false, and reports whether
// it never did.
func (s *subtree) forward(from int, fn func(elem []byte) bool) bool {
	if s.node != nil {
		for i := range s.node.kids {
			kid := &s.node.kids[i]
			if from < kid.n && !kid.forward(max(from, 0), fn) {
				return false
			}
			from -= kid.n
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

// backward is forward from a position to the first element.
func (s *subtree) backward(from int, fn func(elem []byte) bool) bool {
	if s.node != nil {
		before := s.n
		for i := len(s.node.kids) - 1; i >= 0; i-- {
			kid := &s.node.kids[i]
			before -= kid.n
			if from >= before && !kid.backward(min(from-before, kid.n-1), fn) {
				return false
			}
		}
		return true
	}
	var at starts
	at.read(s.block, s.n)
	for i := from; i >= 0; i-- {
		if !fn(at.at(s.block, i)) {
			return false
		}
	}
	return true
}

func (s *summary) isDue(now int64) bool { return s.due != 0 && s.due <= now }

// expire removes the elements whose deadline is at or before now.
func (t *tree) expire(now int64) {
	if t.finish(); !t.top.isDue(now) {
		return
	}
	t.prune(func(s *summary) bool { return s.isDue(now) }, func(elem []byte) bool {
		deadline := t.kind.deadline(elem)
		return deadline != 0 && deadline <= now
	})
}

// prune removes the elements for which gone returns true. It asks about them in order, but only in
// the subtrees for which may returns true.
func (t *tree) prune(may func(s *summary) bool, gone func(elem []byte) bool) {
	t.pruneIn(&t.top, may, gone)
	t.settleTop()
}

// pruneIn is prune in a subtree. The result may be empty or too small.
func (t *tree) pruneIn(s *subtree, may func(s *summary) bool, gone func(elem []byte) bool) {
	if !may(&s.summary) {
		return
	}
	if s.node == nil {
		s.pruneBlock(gone)
		return
	}
	n := t.writable(s)
	for i := range n.kids {
		t.pruneIn(&n.kids[i], may, gone)
	}
	n.kids = slices.DeleteFunc(n.kids, func(kid subtree) bool { return kid.n == 0 })
	t.settle(n, 0, len(n.kids))
	s.count()
}

func (s *subtree) pruneBlock(gone func(elem []byte) bool) {
	var left []byte
	n, from := s.n, 0 // from is where the elements begin that are not in left yet
	for rest := s.block; len(rest) > 0; {
		at := len(s.block) - len(rest)
		var elem []byte
		if elem, rest = first(rest); gone(elem) {
			if left == nil {
				left = newBlock(at+len(rest), 0)[:0]
			}
			left = append(left, s.block[from:at]...)
			n, from = n-1, len(s.block)-len(rest)
		}
	}
	if n < s.n {
		left = append(left, s.block[from:]...)
		s.summary, s.block, s.own = summary{n: n, bytes: len(left)}, left, true
	}
}
