package testkit

import (
	"runtime"
	"runtime/metrics"
	"time"

	"golang.org/x/sys/unix"
)

// Cost is the measured resource usage of a piece of code.
type Cost struct {
	// Bytes is the memory allocated by the process, including garbage. The runtime counts small
	// objects in batches, so the value can be off by tens of kilobytes.
	Bytes int64
	CPU   time.Duration // CPU time of the calling thread
	// TimeOnly is the part of the charged work that does not pay for memory. Measure leaves it 0.
	TimeOnly int64
}

// Measure calls fn and returns its cost. Allocations by other goroutines are counted too, so the
// caller must keep them negligible.
func Measure(fn func()) Cost {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	sample := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	allocated := func() int64 {
		metrics.Read(sample)
		return int64(sample[0].Value.Uint64())
	}
	bytes, start := allocated(), threadTime() // reading the metric is slow, so it is not timed
	fn()
	cpu := threadTime() - start
	return Cost{Bytes: allocated() - bytes, CPU: cpu}
}

func threadTime() time.Duration {
	var t unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &t) // cannot fail for this clock
	return time.Duration(t.Nano())
}

// Tolerances of the cost audit. Growing a slice allocates about five times its final size, and CPU
// time depends on cache misses, which work accounting cannot predict.
const (
	bytesPerWork = 6
	bytesSlack   = 48 << 10
	cpuPerWork   = 10 // tolerated multiple of the reference CPU time per work unit
	cpuSlack     = 50_000
)

// Auditor compares an operation's measured resource usage with the work that was charged for the
// operation.
type Auditor struct {
	// Reference is the CPU time per unit of work, in nanoseconds, of a reference operation in the
	// same test run. Zero disables the CPU check.
	Reference float64
	// FixedWork is an extra CPU allowance for each call, expressed in units of work.
	FixedWork int64
}

// Check calls run, which returns a cost and the work charged for it, and reports whether the work
// covers the cost. Noise can only inflate measurements, so Check retries a few times and uses the
// minimum.
func (a Auditor) Check(run func() (Cost, int64)) (best Cost, work int64, covered bool) {
	const attempts, attemptsPerGC = 30, 3
	for i := range attempts {
		// Without this, every attempt could be assisting the same collection. A collection leaves
		// the CPU caches cold, so several attempts follow each one.
		if i > 0 && i%attemptsPerGC == 0 {
			runtime.GC()
		}
		var cost Cost
		if cost, work = run(); i == 0 {
			best = cost
		}
		best = Cost{Bytes: min(best.Bytes, cost.Bytes), CPU: min(best.CPU, cost.CPU)}
		fast := a.Reference == 0 || float64(best.CPU) <= a.Reference*float64(cpuPerWork*work+cpuSlack+a.FixedWork)
		if fast && best.Bytes <= bytesPerWork*(work-cost.TimeOnly)+bytesSlack {
			return best, work, true
		}
	}
	return best, work, false
}

// NewAuditor returns an Auditor. If checkCPU is set, the Auditor also checks CPU time, using the
// fastest of several calls to the reference function as its baseline.
func NewAuditor(checkCPU bool, reference func() (Cost, int64)) Auditor {
	var a Auditor
	for i := 0; checkCPU && i < 20; i++ {
		cost, work := reference()
		if ratio := float64(cost.CPU) / float64(work); i == 0 || ratio < a.Reference {
			a.Reference = ratio
		}
	}
	return a
}
