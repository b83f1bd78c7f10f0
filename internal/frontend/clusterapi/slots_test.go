package clusterapi

import (
	"testing"
	"time"
)

// Repeated slot scans use at most a fifth of a CPU, regardless of the number of keys.
func TestSlotScansAreRateLimited(t *testing.T) {
	var s slotCounts
	if s.recordScan(10*time.Second, 11*time.Second); s.nextScan != 15*time.Second {
		t.Errorf("after a one-second scan the pause ends at %v", s.nextScan)
	}
}
