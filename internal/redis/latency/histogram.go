package latency

import (
	"math/bits"
	"sync/atomic"
	"time"
)

// A bucket holds durations that share their five most significant bits, so the error is at most 6%.
// Durations below 32 ns are exact, and the last bucket holds all durations of 69 s or more.
const (
	fraction    = 4 // significant bits after the leading 1
	halfway     = 1 << fraction
	maxDuration = 1 << 36 // in nanoseconds
	buckets     = (36-fraction)*halfway + halfway + 1
)

func bucketOf(d time.Duration) int {
	n := uint64(min(max(d, 0), maxDuration))
	shift := max(bits.Len64(n)-fraction-1, 0)
	return shift<<fraction + int(n>>shift)
}

// upperBound returns the longest duration in a bucket.
func upperBound(bucket int) time.Duration {
	shift := max(bucket>>fraction-1, 0)
	return time.Duration((bucket-shift<<fraction+1)<<shift - 1)
}

// Histogram counts durations. It is safe for concurrent use.
type Histogram struct{ counts [buckets]atomic.Int64 }

// Add records n occurrences of d.
func (h *Histogram) Add(d time.Duration, n int64) { h.counts[bucketOf(d)].Add(n) }

// Distribution is a merged snapshot of one or more histograms. It is not safe for concurrent use.
type Distribution struct {
	Total  int64
	counts [buckets]int64
}

// Merge adds the counts in h to the distribution.
func (s *Distribution) Merge(h *Histogram) {
	for i := range h.counts {
		n := h.counts[i].Load()
		s.counts[i] += n
		s.Total += n
	}
}

// Since returns the durations recorded after an earlier snapshot of the same histograms. It returns
// nil if a count has decreased, which means that the histograms were reset.
func (s *Distribution) Since(earlier *Distribution) *Distribution {
	d := &Distribution{Total: s.Total - earlier.Total}
	for i, n := range s.counts {
		if d.counts[i] = n - earlier.counts[i]; d.counts[i] < 0 {
			return nil
		}
	}
	return d
}

// Percentile returns the duration at the given percentile, from 0 to 100.
func (s *Distribution) Percentile(percent float64) time.Duration {
	wanted := max(int64(percent/100*float64(s.Total)+0.5), 1)
	for i, n := range s.counts {
		if wanted -= n; wanted <= 0 {
			return upperBound(i)
		}
	}
	return 0 // no samples
}

// Step is a cumulative histogram bucket. Count is the number of durations up to Max.
type Step struct {
	Max   time.Duration
	Count int64
}

// Steps returns cumulative counts for power-of-two bounds starting at 1,024 ns. It omits any bound
// whose count is the same as the previous one.
func (s *Distribution) Steps() (steps []Step) {
	next, sum, last := 0, int64(0), int64(0)
	for limit := time.Duration(1024); last < s.Total; limit *= 2 {
		for ; next < buckets && upperBound(next) < limit; next++ {
			sum += s.counts[next]
		}
		if sum > last {
			steps = append(steps, Step{limit, sum})
			last = sum
		}
	}
	return steps
}
