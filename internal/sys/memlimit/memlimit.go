// Package memlimit knows how much memory this process needs, and how much the machine lets it take. The
// answers are those of Go's runtime and of the control groups of Linux.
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

// Meter measures what the process needs. It is for one goroutine.
type Meter struct{ samples []metrics.Sample }

// The samples of a Meter.
const (
	live = iota
	cycles
	total
	objects // the rest is part of total and can be freed, or is counted by live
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

// Need is a measurement.
type Need struct {
	// Live is what the last garbage collection has left, bytes.
	Live int64
	// Other is what the process takes beside the heap, such as stacks, bytes.
	Other int64
	// Cycle is the number of that collection.
	Cycle uint64
}

// Read measures. It takes some microseconds.
func (m *Meter) Read() Need {
	metrics.Read(m.samples)
	value := func(i int) int64 {
		if m.samples[i].Value.Kind() != metrics.KindUint64 {
			return 0 // a runtime that does not know it
		}
		return int64(m.samples[i].Value.Uint64())
	}
	other := value(total) - value(objects) - value(unused) - value(free) - value(released)
	return Need{Live: value(live), Other: other, Cycle: uint64(value(cycles))}
}
