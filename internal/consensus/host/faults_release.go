//go:build !faults

package host

// Hooks does nothing in builds without the "faults" tag.
type Hooks struct{}

// Watch does nothing.
func (*Hooks) Watch(*Host, string, func(int, []byte) bool) {}

// BeforeAppend returns nil.
func (*Hooks) BeforeAppend() error { return nil }

// AfterAppend returns nil.
func (*Hooks) AfterAppend() error { return nil }

// Partitioned returns nil.
func (*Hooks) Partitioned(string) error { return nil }

// Free returns bytes.
func (*Hooks) Free(bytes int64) int64 { return bytes }
