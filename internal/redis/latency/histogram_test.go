package latency_test

import (
	"math"
	"slices"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/redis/latency"
	"github.com/holdfast/holdfast/internal/testkit"
)

// distributionOf splits the durations between two histograms and then merges the histograms.
func distributionOf(all []time.Duration) (s latency.Distribution) {
	var parts [2]latency.Histogram
	for i, d := range all {
		parts[i%2].Add(d, 1)
	}
	s.Merge(&parts[0])
	s.Merge(&parts[1])
	return s
}

// For any input, a reported percentile exceeds the exact value by at most 1/16.
func TestPercentileErrorIsBounded(t *testing.T) {
	rnd := testkit.Rand(t)
	for range 200 {
		all := make([]time.Duration, 1+rnd.IntN(1000))
		for i := range all {
			// Between 1 ns and 1 minute.
			all[i] = time.Duration(math.Exp(rnd.Float64() * math.Log(60e9)))
		}
		s := distributionOf(all)
		slices.Sort(all)
		for _, percent := range []float64{0, 1, 50, 99, 99.9, 100} {
			rank := max(int(percent/100*float64(len(all))+0.5), 1)
			want := all[rank-1]
			if got := s.Percentile(percent); got < want || got > want+want/16 {
				t.Fatalf("%v %% of %d durations: got %v, want %v", percent, len(all), got, want)
			}
		}
	}
	if got := new(latency.Distribution).Percentile(50); got != 0 {
		t.Errorf("median of an empty distribution is %v, want 0", got)
	}
}

// Steps reports the exact number of durations below each power of two, and stops once it has
// covered the longest duration.
func TestStepsAreCumulative(t *testing.T) {
	all := []time.Duration{-5, 0, 1023, 1024, 5000, 5001, 1 << 20, 1<<20 - 1, time.Hour}
	s := distributionOf(all)
	want := []latency.Step{{1024, 3}, {2048, 4}, {8192, 6}, {1 << 20, 7}, {1 << 21, 8}, {1 << 37, 9}}
	if got := s.Steps(); !slices.Equal(got, want) || s.Total != int64(len(all)) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// End reports a duration only once enough work has accumulated. The duration includes the cheaper
// commands that ran earlier in the lap.
func TestLapsMeasureOnlyAfterEnoughWork(t *testing.T) {
	var l latency.Laps
	began := l.Begin()
	if took := l.End(100); took != 0 {
		t.Errorf("got %v for work below the threshold, want 0", took)
	}
	took := l.End(1 << 20)
	if next := l.Begin(); took <= 0 || took > next-began {
		t.Errorf("got %v, want a positive duration of at most %v", took, next-began)
	}
}

func BenchmarkHistogram(b *testing.B) {
	var h latency.Histogram
	for i := range b.N {
		h.Add(time.Duration(i&0xffff), 1)
	}
}
