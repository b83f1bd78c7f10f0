package testkit

import (
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
)

// Full reports whether tests run at full length (HOLDFAST_FULL=1), as in "make test-full".
func Full() bool { return os.Getenv("HOLDFAST_FULL") != "" }

// Seed returns and logs the seed for a randomized test. Full runs use a random seed to find new
// failures; other runs use a fixed seed, so that they are repeatable. TESTKIT_SEED overrides both.
func Seed(tb testing.TB) uint64 {
	tb.Helper()
	seed := uint64(1)
	if text := os.Getenv("TESTKIT_SEED"); text != "" {
		var err error
		if seed, err = strconv.ParseUint(text, 10, 64); err != nil {
			tb.Fatalf("TESTKIT_SEED: %v", err)
		}
	} else if Full() {
		seed += rand.Uint64N(1 << 30) //nolint:gosec // small enough for generators in other languages
	}
	tb.Logf("TESTKIT_SEED=%d", seed)
	return seed
}

// Rand returns a random number generator seeded by Seed. It is not safe for concurrent use.
func Rand(tb testing.TB) *rand.Rand {
	tb.Helper()
	return rand.New(rand.NewPCG(Seed(tb), 0)) //nolint:gosec // for tests
}

// SkipIfShort excludes the test from "make test", which passes -short. Use it for a test that is
// a slow variation of a short test, or that needs a program that "make test" does not install.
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
