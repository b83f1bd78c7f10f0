package collection

import (
	"iter"
	"slices"
)

// fill bulk-loads an empty tree with copies of elems, which must be in tree order. It is much
// cheaper than inserting them one at a time.
func (t *tree) fill(elems iter.Seq[[]byte]) {
	level := t.packBlocks(elems)
	for len(level) > 1 {
		var above []subtree
		for children := range slices.Chunk(level, maxChildren) {
			s := subtree{sortKey: children[0].sortKey, stamp: t.stamp, node: &node{children: slices.Clone(children)}}
			for i := range children {
				s.add(&children[i].summary)
			}
			above = append(above, s)
		}
		level = above
	}
	if len(level) == 1 {
		t.root = level[0]
	}
}

func (t *tree) packBlocks(elems iter.Seq[[]byte]) (blocks []subtree) {
	var block []byte
	n := 0
	end := func() {
		elem, _ := first(block)
		blocks = append(blocks, subtree{summary: t.summarize(block, n), sortKey: t.sortKey(elem), block: append(newBlock(len(block), 0)[:0], block...), stamp: t.stamp})
		block, n = block[:0], 0
	}
	for elem := range elems {
		e := element{elem}
		at, size := len(block), e.packedSize()
		if !fits(n+1, at+size) {
			end()
			at = 0
		}
		block = slices.Grow(block, size)[:at+size]
		e.pack(block[at:])
		n++
	}
	if n > 0 {
		end()
	}
	return blocks
}
