package session

import (
	"slices"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

func compare(a, b narrow) int { return slices.Compare(a[:], b[:]) }

// checkNode checks the invariants of a subtree and returns its height.
func checkNode(t *testing.T, n *node[narrow], isRoot bool) (height int) {
	t.Helper()
	if width, limit := n.width(); width > limit || !isRoot && width < limit/4 {
		t.Fatalf("a node has %d of at most %d entries", width, limit)
	}
	for i := 0; n.inner != nil && i < len(n.inner.children); i++ {
		child := &n.inner.children[i]
		if height = checkNode(t, child, false); n.inner.firsts[i] != child.first()[0] {
			t.Fatal("the first word of a child is stale")
		}
	}
	return height + 1
}

// An index and its clones match a sorted slice while the index grows to three levels and shrinks
// again, also across rollbacks. Records are spread evenly, share a first word, or are sequential.
func TestIndexMatchesModel(t *testing.T) {
	const steps = 60_000
	rnd := testkit.Rand(t)
	var x index[narrow]
	var log edits[narrow]
	var present []narrow
	clones := map[*index[narrow]][]narrow{}
	for step := 0; step < steps || len(present) > 0; step++ {
		if growing := step < steps; len(present) == 0 || growing == (rnd.IntN(5) > 0) {
			rec := narrow{[]uint64{rnd.Uint64(), rnd.Uint64N(3) << 62, uint64(step)}[rnd.IntN(3)], rnd.Uint64()}
			x.add(&log, rec)
			present = append(present, rec)
		} else {
			i := rnd.IntN(len(present))
			x.delete(&log, present[i])
			present[i], present = present[len(present)-1], present[:len(present)-1]
		}
		if log.truncate(0); step%10_000 != 0 {
			continue
		}
		saved := x
		for _, rec := range present[:len(present)/10] {
			x.delete(&log, rec)
		}
		clone := x.clone()
		clones[&clone] = slices.SortedFunc(slices.Values(present[len(present)/10:]), compare)
		log.rollback(0)
		x = saved
	}
	clones[&x] = nil
	height := 0
	for c, want := range clones {
		var got []narrow
		c.ascend(narrow{}, func(rec narrow) bool { got = append(got, rec); return true })
		if !slices.Equal(got, want) || c.len() != len(want) || c.checksum(true) != c.sum {
			t.Fatalf("an index has %d records and a length of %d, want %d", len(got), c.len(), len(want))
		}
		for i, rec := range want {
			if found, _ := c.seek(narrow{rec[0], rec[1] - 1}); found != rec || c.rank(rec) != i {
				t.Fatalf("record %d was not found, or has rank %d", i, c.rank(rec))
			}
		}
		height = max(height, checkNode(t, &c.tree.root, true))
	}
	if height < 3 {
		t.Errorf("the tree reached a height of only %d", height)
	}
}
