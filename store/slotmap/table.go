package slotmap

import (
	"slices"
	"sort"
)

// Assignment names the shard that a slot is assigned to. Every reassignment raises the slot's
// epoch, so the higher epoch is the more recent. The zero Assignment names no shard.
type Assignment struct {
	Shard string
	Epoch uint64
}

// Run is the assignment of the slots from First up to the next Run.
type Run struct {
	First int
	Assignment
}

// Table holds the assignment of every slot, sorted by slot. It must not be modified.
type Table []Run

// tableOf returns the table with the results of at, which may change only at the given slots. It
// reorders edges.
func tableOf(edges []int, at func(slot int) Assignment) (t Table) {
	slices.Sort(edges)
	var last Assignment
	for _, slot := range slices.Compact(edges) {
		if slot == Count {
			break
		}
		if a := at(slot); a != last {
			t, last = append(t, Run{slot, a}), a
		}
	}
	return t
}

func (t Table) edges() []int {
	edges := make([]int, len(t))
	for i := range t {
		edges[i] = t[i].First
	}
	return edges
}

// At returns the assignment of a slot. It does not allocate.
func (t Table) At(slot int) Assignment {
	if i := sort.Search(len(t), func(i int) bool { return t[i].First > slot }); i > 0 {
		return t[i-1].Assignment
	}
	return Assignment{}
}

// Of returns the slots that are assigned to a shard.
func (t Table) Of(shard string) Set {
	return setOf(t.edges(), func(slot int) bool { return t.At(slot).Shard == shard })
}

// Merge returns the more recent assignment of each slot.
func (t Table) Merge(o Table) Table {
	return tableOf(append(t.edges(), o.edges()...), func(slot int) Assignment {
		if a := o.At(slot); a.Epoch > t.At(slot).Epoch {
			return a
		}
		return t.At(slot)
	})
}

// newerThan returns the slots whose epoch is higher in t than in o.
func (t Table) newerThan(o Table) Set {
	return setOf(append(t.edges(), o.edges()...), func(slot int) bool { return t.At(slot).Epoch > o.At(slot).Epoch })
}

// assign returns a table in which the slots are assigned to a shard, with epochs raised by step.
func (t Table) assign(slots Set, shard string, step uint64) Table {
	return tableOf(append(t.edges(), slots.edges...), func(slot int) Assignment {
		if slots.Contains(slot) {
			return Assignment{shard, t.At(slot).Epoch + step}
		}
		return t.At(slot)
	})
}

// only returns a table that assigns only the given slots.
func (t Table) only(slots Set) Table {
	return tableOf(append(t.edges(), slots.edges...), func(slot int) (a Assignment) {
		if slots.Contains(slot) {
			a = t.At(slot)
		}
		return a
	})
}

func (t Table) valid() bool {
	last := -1
	for _, r := range t {
		if r.First <= last || r.First >= Count {
			return false
		}
		last = r.First
	}
	return true
}
