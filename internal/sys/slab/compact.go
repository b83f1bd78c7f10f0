package slab

// Reclaimable returns the size in bytes of the slabs that Drain would free.
func (a *Arena) Reclaimable() int64 {
	var slabs int64
	for i := range a.classes {
		slabs += int64(a.classes[i].surplus(classSizes[i]))
	}
	return slabs * slabSize
}

// surplus returns the number of slabs that the class's free slots add up to.
func (c *class) surplus(size uint16) int { return c.free / (slabSize / int(size)) }

// Drain starts a compaction. It withdraws from allocation as many slabs as the free slots in the
// other slabs can absorb. The caller must then pass every Ref for which Draining is true to Move,
// and may allocate and free meanwhile. Fewer bytes are moved than are reclaimed.
func (a *Arena) Drain() {
	for number := range a.classes {
		c := &a.classes[number]
		for range c.surplus(classSizes[number]) {
			i := c.partial[len(c.partial)-1]
			a.unlist(i)
			a.slabs[i].draining = true
		}
	}
}

// Draining reports whether a slot is in a slab that Drain has withdrawn.
func (a *Arena) Draining(r Ref) bool { return a.slabs[r.slab()].draining }

// Move copies a slot to a newly allocated one, frees the original, and returns the new Ref.
func (a *Arena) Move(r Ref) Ref {
	from := a.Bytes(r)
	moved := a.Alloc(len(from))
	copy(a.Bytes(moved), from)
	a.Free(r)
	return moved
}

// trimSlabs is the number of slabs that one call to Trim releases, which takes about 200 µs.
const trimSlabs = 8

// Trim returns some of the empty slabs to the operating system, and reports whether any remain.
func (a *Arena) Trim() (more bool) {
	for range min(trimSlabs, len(a.empty)) {
		i, _ := pop(&a.empty)
		resident := int64(a.slabs[i].resident)
		a.pages.put(a.slabs[i].memory)
		a.pages.use(-resident)
		a.slabs[i] = slab{allocated: &noSlots}
		a.unused = append(a.unused, i)
		a.usage.Resident -= resident
	}
	return len(a.empty) > 0
}

// noSlots is the bitmap of every slab without memory. It is never modified.
var noSlots bitmap

// Release frees all slots and returns part of the memory to the operating system, which takes less
// than a millisecond. It must be called again for as long as it returns true, and nothing may be
// allocated until then.
func (a *Arena) Release() (more bool) {
	*a = Arena{pages: a.pages}
	return a.pages.release()
}
