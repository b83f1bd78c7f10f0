// Package memlimit reports the process's memory usage and cgroup limit, and tunes the garbage
// collector accordingly.
package memlimit

import (
	"math"
	"runtime/metrics"

	// Importing the module's root package would set GOMEMLIMIT; this subpackage has no side
	// effects.
	"github.com/KimMachineGun/automemlimit/memlimit"

	"github.com/holdfast/holdfast/internal/sys/slab"
)

// Limit returns the lowest memory limit of the process's cgroup and its ancestors, in bytes, or 0
// if there is none or it cannot be read.
func Limit() int64 {
	limit, err := memlimit.FromCgroup()
	if err != nil || limit > math.MaxInt64 {
		return 0
	}
	return int64(limit)
}

// Meter measures the process's memory usage. It is not safe for concurrent use.
type Meter struct{ samples []metrics.Sample }

// Indexes into Meter.samples.
const (
	live = iota
	cycles
	allocs
	total
	objects // first heap class; Read subtracts all heap classes from the total to get Usage.Other
	unused
	free
	released
)

// NewMeter returns a Meter.
func NewMeter() *Meter {
	m := &Meter{samples: make([]metrics.Sample, released+1)}
	for i, name := range [...]string{
		live:     "/gc/heap/live:bytes",
		cycles:   "/gc/cycles/total:gc-cycles",
		allocs:   "/gc/heap/allocs:bytes",
		total:    "/memory/classes/total:bytes",
		objects:  "/memory/classes/heap/objects:bytes",
		unused:   "/memory/classes/heap/unused:bytes",
		free:     "/memory/classes/heap/free:bytes",
		released: "/memory/classes/heap/released:bytes",
	} {
		m.samples[i].Name = name
	}
	return m
}

// Usage is a snapshot of the process's memory usage.
type Usage struct {
	// Live is the heap size after the last garbage collection, in bytes.
	Live int64
	// Spare is the memory that the heap holds for garbage and in free pages, in bytes. It includes
	// the objects allocated since the last garbage collection.
	Spare int64
	// Allocated is the total size of all heap allocations so far, in bytes.
	Allocated int64
	// Other is non-heap memory such as stacks, in bytes.
	Other int64
	// Slabs is the memory that package slab holds outside the Go runtime, in bytes.
	Slabs int64
	// Cycle is the sequence number of the last garbage collection.
	Cycle uint64
}

// Read returns the current usage. It takes a few microseconds.
func (m *Meter) Read() Usage {
	metrics.Read(m.samples)
	value := func(i int) int64 {
		if m.samples[i].Value.Kind() != metrics.KindUint64 {
			return 0 // not supported by this runtime
		}
		return int64(m.samples[i].Value.Uint64())
	}
	other := value(total) - value(objects) - value(unused) - value(free) - value(released)
	slabs, _ := slab.OffHeap()
	return Usage{
		Live: value(live), Spare: value(objects) + value(free) - value(live), Allocated: value(allocs),
		Other: other, Slabs: slabs, Cycle: uint64(value(cycles)),
	}
}
