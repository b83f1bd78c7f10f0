package cluster

import "testing"

// Nodes make snapshots after different amounts of log, and none after more than is set.
func TestSnapshotsAreMadeInTurn(t *testing.T) {
	const most = 512 << 20
	seen := map[int64]bool{}
	for place := range 3 {
		seen[inTurn(most, place)] = true
	}
	if len(seen) != 3 || !seen[most] || !seen[most/4*3] {
		t.Errorf("snapshots after %v bytes", seen)
	}
	if got := inTurn(most, 63); got < most/4*3 || got > most {
		t.Errorf("a node of a large cluster makes one after %d bytes", got)
	}
}
