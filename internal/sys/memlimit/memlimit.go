// Package memlimit reports the process's memory usage and cgroup limit, and tunes the garbage
// collector to match.
package memlimit

import (
	"io/fs"
	"path"
	"runtime/metrics"
	"strconv"
	"strings"
)

// unlimited is the least value that means no limit: version 1 of control groups shows the largest
// multiple of a page.
const unlimited = 1 << 62

// Limit is the lowest limit, in bytes, of the control groups that this process is in; 0 if there is
// none. root is the root of the file system. A container may see only its own group, at the top.
func Limit(root fs.FS) int64 {
	list, err := fs.ReadFile(root, "proc/self/cgroup")
	if err != nil {
		return 0
	}
	lowest := int64(unlimited)
	for line := range strings.Lines(string(list)) {
		// hierarchy:controllers:path; version 2 names no controllers.
		_, rest, _ := strings.Cut(strings.TrimSpace(line), ":")
		controllers, group, _ := strings.Cut(rest, ":")
		mount, file := "sys/fs/cgroup", "memory.max"
		if controllers != "" {
			mount, file = "sys/fs/cgroup/memory", "memory.limit_in_bytes"
		}
		if controllers != "" && !strings.Contains(","+controllers+",", ",memory,") {
			continue
		}
		for dir := path.Join("/", group); ; dir = path.Dir(dir) {
			if n := read(root, path.Join(mount, dir, file)); n > 0 {
				lowest = min(lowest, n)
			}
			if dir == "/" {
				break
			}
		}
	}
	if lowest == unlimited {
		return 0
	}
	return lowest
}

// read reads a limit; 0 if there is none.
func read(root fs.FS, name string) int64 {
	text, err := fs.ReadFile(root, name)
	if err != nil {
		return 0
	}
	n, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
	if err != nil { // "max"
		return 0
	}
	return n
}

// Meter measures the process's memory usage. It is not safe for concurrent use.
type Meter struct{ samples []metrics.Sample }

// Indexes into Meter.samples.
const (
	live = iota
	cycles
	total
	objects // this and the following are included in total, but reclaimable or counted in live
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

// Usage is a measurement of memory usage.
type Need struct {
	// Live is the heap size after the last garbage collection, in bytes.
	Live int64
	// Other is non-heap memory such as stacks, in bytes.
	Other int64
	// Cycle is the number of the last garbage collection.
	Cycle uint64
}

// Read returns the current usage. It takes a few microseconds.
func (m *Meter) Read() Need {
	metrics.Read(m.samples)
	value := func(i int) int64 {
		if m.samples[i].Value.Kind() != metrics.KindUint64 {
			return 0 // not supported by this runtime
		}
		return int64(m.samples[i].Value.Uint64())
	}
	other := value(total) - value(objects) - value(unused) - value(free) - value(released)
	return Need{Live: value(live), Other: other, Cycle: uint64(value(cycles))}
}
