package testkit

import (
	"os"
	"testing"
)

// Full reports whether tests run at full length (HOLDFAST_FULL=1), as in "make test-full".
func Full() bool { return os.Getenv("HOLDFAST_FULL") != "" }

// SkipIfShort excludes the test from "make test", which passes -short. Use it for a test that is
// slow or that needs more than Redis, if a short test covers the same capability.
func SkipIfShort(tb testing.TB) {
	tb.Helper()
	if testing.Short() {
		tb.Skip("not part of short runs")
	}
}

// SkipIfRace skips the test if the race detector is enabled. Use it for single-goroutine tests,
// which the detector would only slow down.
func SkipIfRace(tb testing.TB) {
	tb.Helper()
	if RaceEnabled {
		tb.Skip("single-goroutine test; make test runs it without the race detector")
	}
}
