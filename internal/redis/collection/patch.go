package collection

// A patch is a splice that stays within one block and leaves the shape of the tree unchanged, as
// almost all changes to a single element do. Only a patch modifies memory that the handle did not
// allocate. Every other change copies the path to the blocks that it affects.

// blockPatch describes a patch relative to its block.
type blockPatch struct {
	from, to int // the elements to remove
	a, b     int // the byte offsets of from and to
	n, bytes int // the change in the number of elements and in size
}

// patch is like splice, but does nothing and returns false unless the splice is a patch.
func (t *tree) patch(from, to int, e *element) bool {
	if t.mode == editing && !t.edit.patched {
		t.edit.patched = true
		t.edit.log.unfinished++
	}
	if t.root.node == nil {
		return false
	}
	var buf [16]uint8
	path, n, at := buf[:0], t.root.node, from
	var i int
	for {
		var before int
		i, before = n.childAt(at)
		path, at = append(path, uint8(i)), at-before
		if n.children[i].node == nil {
			break
		}
		n = n.children[i].node
	}
	p, ok := n.planPatch(i, at, at+to-from, e)
	if !ok || fits(t.root.n+p.n, t.root.bytes+p.bytes) {
		return false
	}
	t.patchIn(&t.root, path, &p, e)
	return true
}

// planPatch reports whether a splice of child i, which is a block, is a patch. A block with a stale
// summary is excluded because it has just been copied, so the general code handles it as cheaply.
func (n *node) planPatch(i, from, to int, e *element) (p blockPatch, ok bool) {
	s := &n.children[i]
	if to > s.n || s.power == 0 || s.isSingleLarge() {
		return p, false
	}
	p = blockPatch{from: from, to: to, a: skip(s.block, from), n: from - to}
	p.b = p.a + skip(s.block[p.a:], to-from)
	if p.bytes = p.a - p.b; e != nil {
		p.n, p.bytes = p.n+1, p.bytes+e.packedSize()
	}
	count, size := s.n+p.n, s.bytes+p.bytes
	if count == 0 || count > maxElements || size > maxBytes {
		return p, false
	}
	joins := func(j int) bool {
		return j >= 0 && j < len(n.children) && joinable(count+n.children[j].n, size+n.children[j].bytes)
	}
	return p, p.n >= 0 && p.bytes >= 0 || !joins(i-1) && !joins(i+1)
}

// claim reports whether the memory of s may be modified in place, and if so, whether it must first
// be saved in the log.
func (t *tree) claim(s *subtree) (inPlace, save bool) {
	switch {
	case s.stamp == t.stamp:
		return true, false
	case t.edit.source == nil || s.stamp <= t.edit.floor:
		return false, false
	case s.stamp > t.edit.log.saved && !s.stamp.patched():
		return true, false // no savepoint refers to this memory
	case t.edit.log.full():
		return false, false
	}
	s.stamp = t.stamp - 1
	return true, true
}

// patchIn applies a patch to the block that path leads to. The caller must have saved s itself.
func (t *tree) patchIn(s *subtree, path []uint8, p *blockPatch, e *element) {
	if s.node == nil {
		t.patchBlock(s, p, e)
		return
	}
	inPlace, save := t.claim(s)
	if !inPlace {
		t.writable(s)
	}
	child := &s.node.children[path[0]]
	if save && child.stamp <= t.edit.log.saved { // a newer child has already been saved
		t.edit.log.saveSlot(child)
	}
	old := child.summary
	t.patchIn(child, path[1:], p, e)
	s.sortKey = s.node.children[0].sortKey
	s.childChanged(int(path[0]), &old)
}

// childChanged updates a node's summary after child i has changed from old. Unlike finish, it reads
// only the preceding children, which the search has just loaded into the CPU cache.
func (s *subtree) childChanged(i int, old *summary) {
	child := &s.node.children[i]
	s.n, s.bytes = s.n+child.n-old.n, s.bytes+child.bytes-old.bytes
	if s.power == 0 || child.power == 0 || child.expiry != old.expiry {
		s.power = 0
		return
	}
	before, power := uint64(0), uint64(1)
	for j := range i {
		before, power = before+power*s.node.children[j].hash, power*s.node.children[j].power
	}
	moved, shift := s.hash-before-power*old.hash, pow(child.n-old.n)
	s.hash, s.power = before+power*child.hash+shift*moved, shift*s.power
}

// patchBlock applies a patch to a block and updates its summary.
func (t *tree) patchBlock(s *subtree, p *blockPatch, e *element) {
	size := s.bytes + p.bytes
	removed := t.summarize(s.block[p.a:p.b], p.to-p.from)
	hash := t.hashAround(s, p, removed.hash)

	var inPlace, save bool
	if spare := cap(s.block) - size; spare >= 0 && spare <= size/4+minSpare && (e == nil || !e.overlaps(s.block)) {
		inPlace, save = t.claim(s)
	}
	block := s.block
	switch {
	case !inPlace:
		block, s.stamp = newBlock(size, 0), t.stamp
	case save && p.bytes == 0:
		t.edit.log.saveSpan(block[p.a:p.b])
	case save:
		t.edit.log.saveSpan(block[p.a:])
	}
	s.block = spliceBlock(block[:size], s.block, p.a, p.b, e)

	added := t.summarize(s.block[p.a:p.b+p.bytes], removed.n+p.n)
	s.n, s.bytes = s.n+p.n, size
	s.hash, s.power = hash+pow(p.from)*added.hash, s.power*pow(p.n)
	if removed.expiry != 0 && removed.expiry == s.expiry {
		s.expiry = t.earliest(s.block)
	}
	s.expiry = Earlier(s.expiry, added.expiry)
	if p.from == 0 {
		elem, _ := first(s.block)
		s.sortKey = t.sortKey(elem)
	}
}

// minSpare is the spare capacity in bytes that even the smallest block may keep.
const minSpare = 32

// hashAround returns the terms that the elements kept by a patch contribute to the block's new
// hash, given the hash of the removed elements. The terms after the patch are shifted to different
// powers of the base, so they must be separated from those before it. Only the shorter side needs
// to be rehashed.
func (t *tree) hashAround(s *subtree, p *blockPatch, removed uint64) uint64 {
	kept := s.hash - pow(p.from)*removed
	if p.n == 0 {
		return kept
	}
	var moved uint64
	if p.from <= s.n-p.to {
		moved = kept - t.summarize(s.block[:p.a], p.from).hash
	} else {
		moved = pow(p.to) * t.summarize(s.block[p.b:], s.n-p.to).hash
	}
	return kept - moved + pow(p.n)*moved
}
