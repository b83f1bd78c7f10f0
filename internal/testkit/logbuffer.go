package testkit

import (
	"strings"
	"sync"
)

// LogBuffer collects log output. The zero value is empty, and it is safe for concurrent use.
type LogBuffer struct {
	mu   sync.Mutex
	text strings.Builder // guarded by mu
}

// Write appends p. It never fails.
func (b *LogBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

// String returns the output so far.
func (b *LogBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

// Contains reports whether the output so far contains text.
func (b *LogBuffer) Contains(text string) bool { return strings.Contains(b.String(), text) }
