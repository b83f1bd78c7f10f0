//go:build race

package testkit

// RaceEnabled reports whether the race detector is enabled, which slows code down severalfold.
const RaceEnabled = true
