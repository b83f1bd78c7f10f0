package testkit

import "testing"

// SkipIfRace skips the test if the race detector is enabled. Use it for single-goroutine tests,
// which the detector would only slow down. "make test" also runs such packages without the race
// detector.
func SkipIfRace(tb testing.TB) {
	tb.Helper()
	if RaceEnabled {
		tb.Skip("single-goroutine test; make test runs it without the race detector")
	}
}
