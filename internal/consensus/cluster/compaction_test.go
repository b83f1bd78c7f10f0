package cluster

import "testing"

// Nodes use different snapshot thresholds, none above the configured one.
func TestSnapshotsAreMadeInTurn(t *testing.T) {
	const most = 512 << 20
	seen := map[int64]bool{}
	for place := range 3 {
		seen[inTurn(most, place)] = true
	}
	if len(seen) != 3 || !seen[most] || !seen[most/4*3] {
		t.Errorf("thresholds: %v", seen)
	}
	if got := inTurn(most, 63); got < most/4*3 || got > most {
		t.Errorf("threshold in a large cluster: %d", got)
	}
}
