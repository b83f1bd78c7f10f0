package limits

import (
	"math"
	"testing"
)

// Each port gets the requested number of descriptors if enough are available, and always at least
// one. Apart from that minimum, the total never exceeds the available number.
func TestSplitClients(t *testing.T) {
	for _, tc := range []struct{ wanted, files, data, sentinel int }{
		{10_000, math.MaxInt32, 10_000, 10_000},
		{10_000, 20_000, 10_000, 10_000},
		{10_000, 19_488, 10_000, 9_488},
		{10_000, 512, 384, 128},
		{100, 150, 100, 50},
		{10_000, 1, 1, 1},
		{1, 0, 1, 1},
		{math.MaxUint32, 1_000, 750, 250},
	} {
		if data, sentinel := SplitClients(tc.wanted, tc.files); data != tc.data || sentinel != tc.sentinel {
			t.Errorf("%d of %d files: got %d and %d, want %d and %d", tc.wanted, tc.files, data, sentinel, tc.data, tc.sentinel)
		}
	}
	if n := ClientFiles(); n < 1 {
		t.Errorf("ClientFiles() = %d, want at least 1", n)
	}
}
