package harness

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

// Timeout is the longest time until a cluster must be whole after a start of nodes on a busy
// machine.
const Timeout = 30 * time.Second

// Long reports whether the long forms run.
func Long() bool { return os.Getenv("HOLDFAST_FULL") != "" }

// Pick returns short, or full in the long form.
func Pick[T any](short, full T) T {
	if Long() {
		return full
	}
	return short
}

// Parallel lets a test run beside others, after those that need the machine for themselves. It is
// for tests that a busy machine cannot make fail. "make test" runs four at a time: more than there may
// be processors, because most of the time they wait. In the long form every test runs alone.
func Parallel(t *testing.T) {
	t.Helper()
	if !Long() {
		t.Parallel()
	}
}

// StartCluster starts a cluster, or skips the test with -short.
func StartCluster(t testing.TB, opts testkit.ClusterOptions) *testkit.Cluster {
	t.Helper()
	if testing.Short() {
		t.Skip("starts processes")
	}
	return testkit.StartCluster(t, opts)
}

// Quantile returns the q-th quantile of the values, the largest for q = 1.
func Quantile[T cmp.Ordered](values []T, q float64) T {
	sorted := slices.Sorted(slices.Values(values))
	if len(sorted) == 0 {
		var none T
		return none
	}
	return sorted[min(int(q*float64(len(sorted))), len(sorted)-1)]
}

// Millis formats durations in whole milliseconds.
func Millis(list []time.Duration) string {
	out := make([]int64, len(list))
	for i, d := range list {
		out[i] = d.Milliseconds()
	}
	return fmt.Sprint(out, " ms")
}

// Attempts is how many attempts a test has that an unexpected election, or a busy machine, may make
// fail. The long form has the machine to itself.
func Attempts() int { return Pick(3, 1) }

// Sandbox reports whether this process is in a sandbox and must run the test. It skips the test
// with -short.
func Sandbox(t *testing.T) bool {
	t.Helper()
	if testing.Short() {
		t.Skip("starts processes")
	}
	return testkit.Sandbox(t)
}

const MiB = 1 << 20

// WithTimeout returns the test's context with a timeout.
func WithTimeout(t testing.TB, limit time.Duration) (context.Context, context.CancelFunc) {
	t.Helper()
	return context.WithTimeout(t.Context(), limit)
}
