package collection

import (
	"slices"
	"sort"
)

// maxChildren is the maximum fan-out of a node.
const maxKids = 16

// tree is a mutable sequence of elements.
type tree struct {
	kind kind
	seed uint64
	top  subtree
	// owner identifies the current batch of changes. Nodes with this owner were created by the
	// batch and are not shared, so they may be modified in place. It is nil until a node is first
	// changed.
	owner *byte
}

// subtree is either a block or an inner node. Modifying it sets power to 0, which marks hash and
// expiry as stale until finish.
type subtree struct {
	summary
	place uint64 // of the first element; not set for the root
	block []byte // nil for an inner node
	node  *node
	own   bool // block was created by the owner of the enclosing node or tree
}

// node is an inner node. All its children have the same height.
type node struct {
	owner *byte
	kids  []subtree
}

// splice replaces the elements in [from, to) with e, or removes them if e is nil. It touches only a
// few blocks, however many elements are removed. e may alias the tree.
func (t *tree) splice(from, to int, e *element) {
	if from == to && t.top.alone() {
		t.raise()
	}
	t.change(&t.top, from, to, e)
	t.settleTop()
}

// change performs a splice within a subtree. The result may be empty, underfull or overfull.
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

// childAt returns the index of the child that contains position, or of the last child, and the
// number of elements before that child.
func (n *node) kidAt(position int) (i, before int) {
	for i < len(n.kids)-1 && position >= before+n.kids[i].n {
		before += n.kids[i].n
		i++
	}
	return i, before
}

// writable returns the node of s, copying it first if it may be shared.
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

// changeBlock performs a splice within a block.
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
		// A removed element is often reinserted with changes.
		block = newBlock(size, min(max(len(block)-size, 0), maxBytes))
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

// isSingleLarge reports whether the subtree is a block holding one large element. Such a block is
// not copied when an adjacent element is inserted.
func (s *subtree) alone() bool { return s.node == nil && s.bytes > maxBytes }

// recount updates the node fields that must never be stale: element count, size and sort key.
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

// overfull reports whether the subtree must be split.
func (s *subtree) large() bool {
	if s.node == nil {
		return !fits(s.n, s.bytes)
	}
	return len(s.node.kids) > maxKids
}

// rebalanceRoot adjusts the height of the tree. Whether the result is a single block depends only
// on the contents.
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

// growRoot adds a level above the root.
func (t *tree) raise() {
	if t.owner == nil {
		t.owner = new(byte)
	}
	t.top = subtree{node: &node{owner: t.owner, kids: append(make([]subtree, 0, 2), t.top)}}
	t.settle(t.top.node, 0, 1)
	t.top.count()
}

// rebalance splits the overfull children in [from, to) of a writable node, and joins small
// neighbors.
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

// split removes and returns the second half of a subtree.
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

// join appends b to a, and reports true, if the result is at most three quarters full.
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

// finish recomputes the stale summaries.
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

// trim releases excess capacity left by changes.
func (s *subtree) trim() {
	if s.own && cap(s.block)-len(s.block) > len(s.block)/8 {
		s.block = slices.Clone(s.block)
	}
}

// blocks calls fn for each block in order, with its element count.
func (s *subtree) blocks(fn func(block []byte, n int)) {
	if s.node == nil {
		fn(s.block, s.n)
		return
	}
	for i := range s.node.kids {
		s.node.kids[i].blocks(fn)
	}
}

// search returns the index of the first element at or after the given sort key and name. found is
// that element if it is an exact match, and nil otherwise.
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

// childFor returns the index of the child that would contain the given sort key and name.
func (t *tree) kidOf(n *node, place uint64, name []byte) int {
	return max(sort.Search(len(n.kids), func(i int) bool { return t.beginsBehind(&n.kids[i], place, name) })-1, 0)
}

// startsAfter reports whether the first element of s sorts after the given sort key and name.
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

// at returns the element at position, which must be valid.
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

// forward calls fn for the elements starting at index from. It stops and returns false as soon as
// fn does.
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

// backward is like forward, but iterates toward the first element.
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

// expire removes the elements that have expired at now.
func (t *tree) expire(now int64) {
	if t.finish(); !t.top.isDue(now) {
		return
	}
	t.prune(func(s *summary) bool { return s.isDue(now) }, func(elem []byte) bool {
		deadline := t.kind.deadline(elem)
		return deadline != 0 && deadline <= now
	})
}

// prune removes the elements for which remove returns true. It visits them in order, skipping the
// subtrees for which descend returns false.
func (t *tree) prune(may func(s *summary) bool, gone func(elem []byte) bool) {
	t.pruneIn(&t.top, may, gone)
	t.settleTop()
}

// pruneIn prunes a subtree. The result may be empty or underfull.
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
	n, from := s.n, 0 // from is the offset of the first element not yet copied to kept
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
