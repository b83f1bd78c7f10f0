package testkit

import (
	"runtime"
	"runtime/metrics"
	"time"

	"golang.org/x/sys/unix"
)

// Cost is what a piece of code has used.
type Cost struct {
	// Bytes is what the process has allocated, including garbage. Small objects are counted in
	// batches, so it can be off by some tens of kilobytes.
	Bytes int64
	CPU   time.Duration // of the calling thread
}

// Measure calls fn and returns its cost. Other goroutines must not allocate much meanwhile.
func Measure(fn func()) Cost {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	sample := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	read := func() Cost {
		var t unix.Timespec
		_ = unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &t) // cannot fail for this clock
		metrics.Read(sample)
		return Cost{Bytes: int64(sample[0].Value.Uint64()), CPU: time.Duration(t.Nano())}
	}
	before := read()
	fn()
	after := read()
	return Cost{Bytes: after.Bytes - before.Bytes, CPU: after.CPU - before.CPU}
}

// Tolerances of the cost audit. Growing a slice allocates about five times its final size, and CPU
// time depends on cache misses that no charge can know.
const (
	bytesPerWork = 6
	bytesSlack   = 48 << 10
	cpuPerWork   = 10 // times the CPU time that the reference takes for the same work
	cpuSlack     = 50_000
)

// Auditor compares what code has used with the work that it was charged.
type Auditor struct {
	// Reference is the CPU time in nanoseconds that a reference operation takes per unit of work in
	// the same run. If it is 0, CPU time is not checked.
	Reference float64
}

// Check calls run, which returns a cost and the work charged for it, and reports whether the work
// covers the cost. Because measurements are only ever too high, run is repeated a few times if not.
func (a Auditor) Check(run func() (Cost, int64)) (least Cost, work int64, covered bool) {
	const attempts = 5
	for i := range attempts {
		var cost Cost
		if cost, work = run(); i == 0 {
			least = cost
		}
		least = Cost{Bytes: min(least.Bytes, cost.Bytes), CPU: min(least.CPU, cost.CPU)}
		fast := a.Reference == 0 || float64(least.CPU) <= a.Reference*float64(cpuPerWork*work+cpuSlack)
		if fast && least.Bytes <= bytesPerWork*work+bytesSlack {
			return least, work, true
		}
	}
	return least, work, false
}

// NewAuditor returns an Auditor that checks CPU time if checkCPU is set, relative to the best of
// several runs of reference.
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
