package collection

import (
	"github.com/zeebo/xxh3"
)

// Body is what a collection consists of. It never changes, and is safe for concurrent use. The zero
// Body is empty.
type Body struct {
	// Block has all elements if one block has room for them.
	Block []byte
	// Tree is nil if there is only the block.
	Tree *Tree
	// Len is the number of elements.
	Len int
	// Timed says that fields have deadlines.
	Timed bool
}

// Tree is a collection of several blocks.
type Tree struct {
	elements subtree
	named    subtree // of a sorted set: the elements in the order of their names' hashes
}

// Size is the memory that the elements take, in bytes. It depends on the contents only.
func (b *Body) Size() int64 {
	if b.Tree == nil {
		return int64(len(b.Block))
	}
	return b.Tree.elements.memory() + b.Tree.named.memory()
}

// memory is what a tree with these elements takes on average: blocks are up to an eighth larger
// than what is in them, and nodes take 4 bytes for each element.
func (s *summary) memory() int64 { return int64(s.bytes) + int64(s.bytes)/16 + 4*int64(s.n) }

// Hash is a hash of the contents. All collections of one kind with the same seed and equal contents
// have the same.
func (b *Body) Hash(seed uint64) uint64 {
	if b.Tree == nil {
		return xxh3.HashSeed(b.Block, seed)
	}
	return b.Tree.elements.hash
}

// Recompute computes Hash from the contents alone. It differs from Hash if memory was corrupted.
func (b *Body) Recompute(seed uint64) uint64 {
	if b.Tree == nil {
		return xxh3.HashSeed(b.Block, seed)
	}
	var sum summary
	t := tree{seed: seed}
	b.Tree.elements.blocks(func(block []byte, n int) {
		next := t.summarize(block, n)
		sum.add(&next)
	})
	return sum.hash
}

// open is the tree of a body.
func open(b Body, k kind, seed uint64) tree {
	t := tree{kind: k, seed: seed}
	if b.Tree != nil {
		t.top = b.Tree.elements
		return t
	}
	t.top = subtree{summary: summary{n: b.Len, bytes: len(b.Block)}, block: b.Block}
	return t
}

// end ends the changes and returns the whole tree.
func (t *tree) end() subtree {
	t.finish()
	t.owner, t.top.own = nil, false
	return t.top
}

// body ends the changes and returns the result.
func (t *tree) body() Body {
	top := t.end()
	b := Body{Len: top.n, Timed: top.due != 0}
	if top.node == nil {
		b.Block = top.block
	} else {
		b.Tree = &Tree{elements: top}
	}
	return b
}

// Scan cursors are the top bits of a name's hash.
const (
	cursorBits  = 44
	cursorShift = 64 - cursorBits
)

// small is the number of elements that a scan always returns at once, as Redis does.
const small = maxElements

// scan calls fn with the elements from cursor on, in the order of their names' hashes. It visits
// count of them, and more if several share a cursor. It returns the next cursor, 0 at the end.
func (t *tree) scan(cursor uint64, count int, fn func(elem []byte)) (next uint64) {
	if cursor >= 1<<cursorBits {
		return 0
	}
	if t.top.n <= small {
		count = small
	}
	from, _ := t.search(cursor<<cursorShift, nil)
	seen, last := 0, uint64(1<<cursorBits)
	t.top.forward(from, func(elem []byte) bool {
		at := t.place(elem) >> cursorShift
		if seen >= max(count, 1) && at != last {
			next = at
			return false
		}
		seen, last = seen+1, at
		fn(elem)
		return true
	})
	return next
}
