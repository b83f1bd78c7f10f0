// Package slab allocates small objects outside the Go heap, where the garbage collector neither
// scans them nor reserves headroom for them.
//
// An Arena divides its memory into slabs, and each slab into slots of one size (J. Bonwick, "The
// Slab Allocator", USENIX 1994). Callers hold a Ref instead of a pointer, and every access checks
// that the slot is allocated. Slots must not contain Go pointers.
//
// Builds with the race detector or the "poison" tag take slabs from the Go heap and overwrite slots
// when they are freed, so that a stale slice yields obviously wrong data.
package slab

import (
	"math/bits"
	"unsafe"
)

// Size limits in bytes.
const (
	// MaxSize is the size of the largest slot.
	MaxSize = 16 << 10
	// MaxArena is the total size of the slabs that the Refs of one Arena can address.
	MaxArena = (1<<(32-slotBits) - 1) * slabSize

	minSize  = 32
	slabSize = 128 << 10 // a multiple of every supported page size
	slotBits = 12        // enough for slabSize/minSize slots
)

// Ref identifies a slot in an Arena. The zero Ref identifies no slot.
type Ref uint32

func (r Ref) slab() int { return int(r>>slotBits) - 1 }
func (r Ref) slot() int { return int(r & (1<<slotBits - 1)) }

// Arena is a set of slots. The zero Arena is empty and ready to use, and must not be copied. Bytes,
// Header, Draining and Usage may be called concurrently; the other methods need exclusive access.
//
// Call Release to return the memory. An Arena that becomes unreachable is also released, but only
// after the next garbage collection.
type Arena struct {
	slabs   []slab
	classes []class // indexed like classSizes; nil until the first Alloc
	empty   []int32 // slabs that have memory but no allocated slots
	unused  []int32 // slabs without memory
	pages   pages
	usage   Usage
}

type (
	memory [slabSize]byte
	bitmap [1 << slotBits / 64]uint64
)

type slab struct {
	memory    *memory
	allocated *bitmap
	size      uint16 // slot size in bytes
	count     uint16 // number of allocated slots
	listed    int32  // index in class.partial, if the slab is neither full nor draining
	resident  int32  // bytes of memory that may have been written, in whole pages
	class     uint8
	draining  bool // see Arena.Drain
}

func (s *slab) capacity() int { return slabSize / int(s.size) }

// class tracks the slabs of one slot size that can serve allocations.
type class struct {
	partial []int32 // slabs with both free and allocated slots; Alloc uses the last one
	free    int     // free slots in those slabs
}

// Usage describes the memory of an Arena, in bytes. A slab counts only up to the last page that it
// has used, because the kernel does not back the rest.
type Usage struct {
	Allocated int64 // allocated slots
	Active    int64 // slabs with at least one allocated slot
	Resident  int64 // active slabs, plus empty slabs that Trim has not released yet
}

// Add adds o to u.
func (u *Usage) Add(o Usage) {
	u.Allocated += o.Allocated
	u.Active += o.Active
	u.Resident += o.Resident
}

// Usage returns the arena's memory usage.
func (a *Arena) Usage() Usage { return a.usage }

// Alloc returns an 8-byte-aligned slot of at least size bytes, with unspecified contents. size must
// be between 1 and MaxSize.
func (a *Arena) Alloc(size int) Ref {
	if a.classes == nil {
		a.classes = make([]class, len(classSizes))
	}
	number := classOf[(size-1)/alignment]
	c := &a.classes[number]
	if len(c.partial) == 0 {
		a.list(a.newSlab(number))
	}
	i := c.partial[len(c.partial)-1]
	s := &a.slabs[i]
	word := 0
	for s.allocated[word] == ^uint64(0) {
		word++
	}
	bit := bits.TrailingZeros64(^s.allocated[word])
	s.allocated[word] |= 1 << bit
	s.count++
	c.free--
	if int(s.count) == s.capacity() {
		a.unlist(i)
	}
	slot := word*64 + bit
	if end := int32(slot+1) * int32(s.size); end > s.resident {
		a.extend(s, end)
	}
	a.usage.Allocated += int64(s.size)
	return Ref(i+1)<<slotBits | Ref(slot)
}

// extend accounts for the pages that hold the first end bytes of an active slab. Alloc takes the
// lowest free slot, so a slab's used pages are contiguous.
func (a *Arena) extend(s *slab, end int32) {
	added := (end+pageSize-1)/pageSize*pageSize - s.resident
	s.resident += added
	a.usage.Active += int64(added)
	a.usage.Resident += int64(added)
	a.pages.use(int64(added))
}

// Free frees a slot. It panics if the slot is not allocated.
func (a *Arena) Free(r Ref) {
	poison(a.Bytes(r))
	i := int32(r.slab())
	s := &a.slabs[i]
	if int(s.count) == s.capacity() {
		a.list(i)
	}
	s.allocated[r.slot()/64] &^= 1 << (r.slot() % 64)
	s.count--
	a.usage.Allocated -= int64(s.size)
	if !s.draining {
		a.classes[s.class].free++
	}
	if s.count > 0 {
		return
	}
	if !s.draining {
		a.unlist(i)
	}
	a.empty = append(a.empty, i)
	a.usage.Active -= int64(s.resident)
}

// Bytes returns the contents of a slot, which may be longer than the size passed to Alloc. The
// result aliases the slot and must not be used after the slot is freed or moved. Bytes panics if
// the slot is not allocated.
func (a *Arena) Bytes(r Ref) []byte {
	s := &a.slabs[r.slab()]
	if s.allocated[r.slot()/64]&(1<<(r.slot()%64)) == 0 {
		panic("slab: use of a freed slot") //nolint:forbidigo // a broken invariant
	}
	return s.memory[r.slot()*int(s.size):][:s.size:s.size]
}

// Header returns the start of a slot as a T, which must not contain pointers. The result is valid
// for as long as that of Bytes. Header panics if the slot is too small or not allocated.
func Header[T any](a *Arena, r Ref) *T {
	var header T
	return (*T)(unsafe.Pointer(unsafe.SliceData(a.Bytes(r)[:unsafe.Sizeof(header)]))) //nolint:gosec // the slot is large enough and aligned
}

// newSlab returns the index of an empty slab that has been divided into slots of the given class.
func (a *Arena) newSlab(class uint8) int32 {
	i, ok := pop(&a.empty)
	if !ok {
		if i, ok = pop(&a.unused); !ok {
			i = int32(len(a.slabs))
			if int64(i)*slabSize == MaxArena {
				panic("slab: arena is full") //nolint:forbidigo // callers must stay below MaxArena
			}
			a.slabs = append(a.slabs, slab{})
		}
		a.slabs[i] = slab{memory: a.pages.get(), allocated: new(bitmap)}
	}
	s := &a.slabs[i]
	s.class, s.size, s.draining = class, classSizes[class], false
	a.usage.Active += int64(s.resident)
	return i
}

// list makes a slab available to Alloc.
func (a *Arena) list(i int32) {
	s := &a.slabs[i]
	c := &a.classes[s.class]
	s.listed = int32(len(c.partial))
	c.partial = append(c.partial, i)
	c.free += s.capacity() - int(s.count)
}

func (a *Arena) unlist(i int32) {
	s := &a.slabs[i]
	c := &a.classes[s.class]
	if last, _ := pop(&c.partial); last != i {
		c.partial[s.listed], a.slabs[last].listed = last, s.listed
	}
	c.free -= s.capacity() - int(s.count)
}

func pop[T any](stack *[]T) (top T, ok bool) {
	n := len(*stack)
	if n == 0 {
		return top, false
	}
	top, *stack = (*stack)[n-1], (*stack)[:n-1]
	return top, true
}
