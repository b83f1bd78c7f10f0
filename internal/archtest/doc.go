// Package archtest enforces the module's architecture rules. For example, packages must not import
// higher layers, the deterministic core must not use clocks or goroutines, and release builds must
// not contain fault injection hooks.
package archtest
