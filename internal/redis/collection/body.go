package collection

import (
	"sync/atomic"
	"unsafe"

	"github.com/zeebo/xxh3"
)

// Body holds a collection's contents. Unless it has a Tree that is not shared, it is immutable and
// safe for concurrent use. The zero Body is empty.
type Body struct {
	// Block holds the elements if they fit in one block.
	Block []byte
	// Tree holds the elements if they need more than one block.
	Tree *Tree
	// Len is the number of elements.
	Len int
	// HasTTLs is set if any hash field has a TTL.
	HasTTLs bool

	// These fields are set by Borrow and Edit.
	mode         mode
	privateBlock bool
	log          *Log
}

// Tree holds the contents of a multi-block collection.
type Tree struct {
	elements subtree
	named    subtree // for a sorted set, the same elements ordered by name hash

	stamp  stamp // no subtree has a higher stamp
	shared atomic.Bool
	// Until the tree is shared, only subtrees with stamps up to floor can be part of a shared tree.
	floor stamp
	log   *Log // the log of the edit that returned the tree; nil for other handles
}

// Size returns the memory used by the elements, in bytes. The result depends only on the contents.
func (b *Body) Size() int64 {
	if b.Tree == nil {
		return int64(len(b.Block))
	}
	return b.Tree.elements.memory() + b.Tree.named.memory()
}

// memory estimates the size in bytes of the tree that s summarizes. On average, blocks have 1/16
// spare capacity and inner nodes use 4 bytes per element.
func (s *summary) memory() int64 { return int64(s.bytes) + int64(s.bytes)/16 + 4*int64(s.n) }

// Hash returns a hash of the contents. Collections with the same kind, seed and contents have the
// same hash.
func (b *Body) Hash(seed uint64) uint64 {
	if b.Tree == nil {
		return xxh3.HashSeed(b.Block, seed)
	}
	return b.Tree.elements.hash
}

// NextExpiry returns the earliest expire time of a hash's fields, or 0 if there is none.
func (b *Body) NextExpiry() int64 {
	if !b.HasTTLs {
		return 0
	}
	if b.Tree == nil {
		return (&tree{kind: fields}).earliest(b.Block)
	}
	return b.Tree.elements.expiry
}

// Recompute computes the hash from scratch. If memory has been corrupted, the result differs from
// that of Hash.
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

// open returns a mutable tree backed by b.
func open(b Body, k kind, seed uint64) tree {
	t := tree{kind: k, seed: seed, mode: b.mode, stamp: stamp(0).next()}
	if b.Tree == nil {
		t.root = subtree{summary: summary{n: b.Len, bytes: len(b.Block)}, block: b.Block}
	} else {
		if b.mode == sharing {
			b.Tree.Share()
		}
		t.root, t.stamp = b.Tree.elements, b.Tree.stamp.next()
	}
	if b.mode == editing {
		t.beginEdit(&b)
	}
	return t
}

// seal completes the pending changes and returns the root.
func (t *tree) seal() subtree {
	if t.mode == borrowing {
		panic("collection: Body called on a borrowed handle") //nolint:forbidigo // a bug in the caller
	}
	t.finish()
	if t.mode == editing {
		t.endEdit()
	}
	t.stamp = t.stamp.next()
	return t.root
}

// body completes the pending changes and returns the result.
func (t *tree) body() Body {
	stamp, edit := t.stamp, t.edit
	root := t.seal()
	b := Body{Len: root.n, HasTTLs: root.expiry != 0}
	switch {
	case root.node == nil:
		b.Block = root.block
	case t.kind == fields && fitsFlat(root.n, root.bytes):
		b.Block = root.concat()
	default:
		b.Tree = &Tree{elements: root, stamp: stamp, floor: edit.floor, log: edit.log}
		if edit.log == nil {
			b.Tree.shared.Store(true)
		}
	}
	if edit.recording {
		edit.log.recorded = recordedEdit{b.Tree, unsafe.SliceData(b.Block), edit.effects} //nolint:gosec // addresses are only compared
	} else if edit.log != nil {
		edit.log.recorded = recordedEdit{} // a private block may have the same address as the last one
	}
	return b
}

// A scan cursor consists of the top cursorBits bits of a name's hash.
const (
	cursorBits  = 44
	cursorShift = 64 - cursorBits
)

// smallScan is the largest collection size for which a scan returns all elements in one call, as
// Redis does for small collections.
const smallScan = maxElements

// scan calls fn for the elements in the order of their name hashes, starting at cursor. It visits
// count elements, plus any that have the same cursor as the last of them. It returns the next
// cursor, or 0 at the end.
func (t *tree) scan(cursor uint64, count int, fn func(elem []byte)) (next uint64) {
	if cursor >= 1<<cursorBits {
		return 0
	}
	if t.root.n <= smallScan {
		count = smallScan
	}
	from, _ := t.search(cursor<<cursorShift, nil)
	seen, last := 0, uint64(1<<cursorBits)
	t.root.forward(from, func(elem []byte) bool {
		at := t.sortKey(elem) >> cursorShift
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
