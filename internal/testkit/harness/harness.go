package harness

import (
	"cmp"
	"context"
	"slices"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

// Timeout is how long a cluster may take to become healthy on a busy machine.
const Timeout = 30 * time.Second

// Pick returns its first argument in short runs and its second in full test runs.
func Pick[T any](short, full T) T {
	if testkit.Full() {
		return full
	}
	return short
}

// StableTimeout is the election timeout of a stable cluster.
const StableTimeout = 2 * time.Second

// StableFlags returns the flags for a node of a stable cluster.
func StableFlags() []string { return []string{"--election-timeout", StableTimeout.String()} }

// StartStableCluster is like testkit.StartCluster, but the election timeout is so long that a busy
// machine causes no election. In exchange, startup, a node restart and an unplanned failover each
// take a few seconds, so the test should run in parallel with others.
func StartStableCluster(t testing.TB, opts testkit.ClusterOptions) *testkit.Cluster {
	t.Helper()
	if opts.Size != 1 { // a single node is stable anyway
		opts.Args = append(StableFlags(), opts.Args...)
	}
	return testkit.StartCluster(t, opts)
}

// CheckLatency reports a duration as a benchmark result and fails the benchmark if it exceeds
// limit. The name must not contain spaces.
func CheckLatency(b *testing.B, name string, took, limit time.Duration) {
	b.Helper()
	b.ReportMetric(float64(took)/float64(time.Millisecond), name+"-ms")
	if took > limit {
		b.Errorf("%s is %v, want at most %v", name, took, limit)
	}
}

// Quantile returns the q-quantile of values. For q = 1 that is the maximum.
func Quantile[T cmp.Ordered](values []T, q float64) T {
	sorted := slices.Sorted(slices.Values(values))
	if len(sorted) == 0 {
		var none T
		return none
	}
	return sorted[min(int(q*float64(len(sorted))), len(sorted)-1)]
}

// MiB is one mebibyte in bytes.
const MiB = 1 << 20

// WithTimeout returns a child of the test's context with the given timeout.
func WithTimeout(t testing.TB, timeout time.Duration) (context.Context, context.CancelFunc) {
	t.Helper()
	return context.WithTimeout(t.Context(), timeout)
}
