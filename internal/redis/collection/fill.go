package collection

import (
	"iter"
	"slices"
)

// fill bulk-loads an empty tree with copies of elems, which must be in tree order. It is much
// cheaper than inserting them one at a time.
func (t *tree) fill(elems iter.Seq[[]byte]) {
	t.owner = new(byte)
	level := t.blocksOf(elems)
	for len(level) > 1 {
		var above []subtree
		for kids := range slices.Chunk(level, maxKids) {
			s := subtree{place: kids[0].place, node: &node{owner: t.owner, kids: slices.Clone(kids)}}
			for i := range kids {
				s.add(&kids[i].summary)
			}
			above = append(above, s)
		}
		level = above
	}
	if len(level) == 1 {
		t.top = level[0]
	}
}

// packBlocks packs elements into full blocks.
func (t *tree) blocksOf(elems iter.Seq[[]byte]) (blocks []subtree) {
	var block []byte
	n := 0
	end := func() {
		elem, _ := first(block)
		blocks = append(blocks, subtree{summary: t.summarize(block, n), place: t.place(elem), block: append(newBlock(len(block), 0)[:0], block...), own: true})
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
