package compaction

import "testing"

// Each node uses a different snapshot threshold, and none exceeds the configured threshold.
func TestSnapshotsAreStaggered(t *testing.T) {
	const limit = 512 << 20
	seen := map[int64]bool{}
	for position := range 3 {
		seen[staggered(limit, position)] = true
	}
	if len(seen) != 3 || !seen[limit] || !seen[limit/4*3] {
		t.Errorf("thresholds: %v", seen)
	}
	if got := staggered(limit, 63); got < limit/4*3 || got > limit {
		t.Errorf("threshold in a large cluster: %d", got)
	}
}
