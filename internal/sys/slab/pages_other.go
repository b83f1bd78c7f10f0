//go:build !linux || portable || race || poison

package slab

// OffHeap returns zeros, because this build keeps slabs in the Go heap.
func OffHeap() (now, peak int64) { return 0, 0 }

// OnGrowth does nothing, because the result of OffHeap never grows.
func OnGrowth(func()) {}

// pageSize is a whole slab, because the Go runtime counts all of it.
const pageSize = slabSize

// pages supplies an arena with memory from the Go heap.
type pages struct{}

func (pages) get() *memory         { return new(memory) }
func (pages) put(*memory)          {}
func (pages) use(int64)            {}
func (pages) release() (more bool) { return false }
