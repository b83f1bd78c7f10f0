package latency

import (
	"math/bits"
	"sync/atomic"
	"time"
)

// A bucket holds durations that agree in their first five bits, so it is off by 6 % at most. Shorter
// ones than 32 ns have buckets of their own. The last bucket has all from 69 s on.
const (
	fraction = 4 // bits behind the first one
	halfway  = 1 << fraction
	longest  = 1 << 36 // ns
	buckets  = (36-fraction)*halfway + halfway + 1
)

// bucketOf is the bucket of a duration.
func bucketOf(d time.Duration) int {
	n := uint64(min(max(d, 0), longest))
	shift := max(bits.Len64(n)-fraction-1, 0)
	return shift<<fraction + int(n>>shift)
}

// end is the longest duration in a bucket.
func end(bucket int) time.Duration {
	shift := max(bucket>>fraction-1, 0)
	return time.Duration((bucket-shift<<fraction+1)<<shift - 1)
}

// Histogram counts durations. Any number of goroutines may add to it at once, and read it.
type Histogram struct{ counts [buckets]atomic.Int64 }

// Add counts a duration n times.
func (h *Histogram) Add(d time.Duration, n int64) { h.counts[bucketOf(d)].Add(n) }

// Distribution is what one or several histograms have counted. It belongs to one goroutine.
type Distribution struct {
	Total  int64
	counts [buckets]int64
}

// Include adds the counts of a histogram.
func (s *Distribution) Include(h *Histogram) {
	for i := range h.counts {
		n := h.counts[i].Load()
		s.counts[i] += n
		s.Total += n
	}
}

// Percentile is the duration that a part of the counted ones, in percent, do not exceed.
func (s *Distribution) Percentile(percent float64) time.Duration {
	wanted := max(int64(percent/100*float64(s.Total)+0.5), 1)
	for i, n := range s.counts {
		if wanted -= n; wanted <= 0 {
			return end(i)
		}
	}
	return 0 // nothing was counted
}

// Step says how many of the counted durations were at most so long.
type Step struct {
	Most  time.Duration
	Count int64
}

// Steps are the counts up to 1,024 ns, twice as much, and so on. Those that add nothing to the one before
// are left out.
func (s *Distribution) Steps() (steps []Step) {
	next, sum, last := 0, int64(0), int64(0)
	for most := time.Duration(1024); last < s.Total; most *= 2 {
		for ; next < buckets && end(next) < most; next++ {
			sum += s.counts[next]
		}
		if sum > last {
			steps = append(steps, Step{most, sum})
			last = sum
		}
	}
	return steps
}
