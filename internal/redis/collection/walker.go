package collection

import (
	"bytes"
	"cmp"
	"sort"
)

// walker iterates over a tree in order. It does not support lists.
type walker struct {
	tree  *tree
	stack [][]subtree // for each level, the subtrees after the current one
	block []byte      // rest of the current block

	elem    []byte // current element
	sortKey uint64 // sort key of elem
	done    bool   // no elements remain
}

func (t *tree) walk() *walker {
	w := &walker{tree: t}
	w.enter(&t.root)
	w.next()
	return w
}

func (w *walker) enter(s *subtree) {
	for s.node != nil {
		w.stack = append(w.stack, s.node.children[1:])
		s = &s.node.children[0]
	}
	w.block = s.block
}

func (w *walker) next() {
	for len(w.block) == 0 {
		last := len(w.stack) - 1
		if last < 0 {
			w.done = true
			return
		}
		subtrees := w.stack[last]
		w.stack = w.stack[:last]
		if len(subtrees) > 0 {
			w.stack = append(w.stack, subtrees[1:])
			w.enter(&subtrees[0])
		}
	}
	w.elem, w.block = first(w.block)
	w.sortKey = w.tree.sortKey(w.elem)
}

// compare compares the current elements of two walkers, neither of which may be done.
func (w *walker) compare(o *walker) int {
	if c := cmp.Compare(w.sortKey, o.sortKey); c != 0 {
		return c
	}
	return bytes.Compare(w.elem, o.elem)
}

// seek advances to the first element at or after o's current element.
func (w *walker) seek(o *walker) {
	if w.done || w.compare(o) >= 0 {
		return
	}
	w.skip(o.sortKey)
	for !w.done && w.compare(o) < 0 {
		w.next()
	}
}

// skip advances past the subtrees whose elements all sort before key.
func (w *walker) skip(key uint64) {
	for level := 0; level < len(w.stack); level++ {
		subtrees := w.stack[level]
		if len(subtrees) == 0 || subtrees[0].sortKey >= key {
			continue
		}
		// The key can be in the last subtree that starts before it.
		i := sort.Search(len(subtrees), func(i int) bool { return subtrees[i].sortKey >= key }) - 1
		w.stack = append(w.stack[:level], subtrees[i+1:])
		if s := &subtrees[i]; s.node != nil {
			w.stack = append(w.stack, s.node.children)
		} else {
			w.block = s.block
			w.next()
		}
	}
}
