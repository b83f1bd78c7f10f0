//go:build !portable && !race && !poison

package slab

import (
	"runtime"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// regionSize is the size of each mapping. Pages use no memory until they are written.
const regionSize = 32 * slabSize

var pageSize = int32(unix.Getpagesize())

var offHeap, peakOffHeap atomic.Int64

// OffHeap returns the memory in bytes that all arenas in the process use outside the Go heap, and
// the highest value so far. The Go runtime's statistics and GOMEMLIMIT do not include this memory.
func OffHeap() (now, peak int64) { return offHeap.Load(), peakOffHeap.Load() }

var onGrowth atomic.Pointer[func()]

// OnGrowth arranges for fn to be called in a new goroutine each time off-heap memory grows past a
// multiple of 1 MiB. It replaces any previously registered function.
func OnGrowth(fn func()) { onGrowth.Store(&fn) }

// pages supplies an arena with memory from anonymous mappings.
type pages struct {
	owner *owner // nil until the first call to get
	free  []*memory
}

// owner is reachable only from its arena. When it becomes unreachable, the mappings are released.
type owner struct{ *mappings }

type mappings struct {
	regions [][]byte
	inUse   int64 // this arena's share of offHeap
}

func (p *pages) get() *memory {
	if p.owner == nil {
		p.owner = &owner{&mappings{}}
		runtime.AddCleanup(p.owner, (*mappings).releaseAll, p.owner.mappings)
	}
	if len(p.free) == 0 {
		region := p.owner.grow()
		for at := regionSize - slabSize; at >= 0; at -= slabSize {
			p.free = append(p.free, (*memory)(region[at:]))
		}
	}
	m, _ := pop(&p.free)
	return m
}

func (p *pages) put(m *memory) {
	_ = unix.Madvise(m[:], unix.MADV_DONTNEED) // fails only for locked memory, which stays usable
	p.free = append(p.free, m)
}

// use records a change in the number of bytes that the kernel has to back.
func (p *pages) use(bytes int64) { p.owner.account(bytes) }

func (p *pages) release() (more bool) {
	p.free = nil
	return p.owner != nil && p.owner.release()
}

// grow returns a new region.
func (m *mappings) grow() []byte {
	region, err := unix.Mmap(-1, 0, regionSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
	if err != nil {
		// If memory is really exhausted, the runtime terminates the process. A panic could be
		// recovered, which would make a command fail on this node only.
		return make([]byte, regionSize)
	}
	// Transparent huge pages would keep released slabs resident. The call fails if the kernel does
	// not support them.
	_ = unix.Madvise(region, unix.MADV_NOHUGEPAGE)
	m.regions = append(m.regions, region)
	return region
}

// release unmaps one region and reports whether any remain.
func (m *mappings) release() (more bool) {
	if region, ok := pop(&m.regions); ok {
		clear(m.regions[len(m.regions):][:1]) // do not keep a pointer to unmapped memory
		_ = unix.Munmap(region)               // if this fails, the region merely stays mapped
	}
	remaining := min(m.inUse, int64(len(m.regions))*regionSize)
	m.account(remaining - m.inUse)
	return len(m.regions) > 0
}

func (m *mappings) releaseAll() {
	for m.release() {
	}
}

func (m *mappings) account(bytes int64) {
	m.inUse += bytes
	now := offHeap.Add(bytes)
	if now > peakOffHeap.Load() {
		peakOffHeap.Store(now) // losing a concurrent update understates the peak by a few pages
	}
	if fn := onGrowth.Load(); fn != nil && now>>20 > (now-bytes)>>20 {
		go (*fn)() // exits when fn returns
	}
}
