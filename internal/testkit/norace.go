package testkit

import "testing"

// SkipIfRace skips a single-goroutine test under the race detector, which would slow it down
// without finding anything. "make test" also runs such packages without the race detector.
func SkipIfRace(tb testing.TB) {
	tb.Helper()
	if RaceEnabled {
		tb.Skip("single-goroutine test; make test runs it without the race detector")
	}
}
