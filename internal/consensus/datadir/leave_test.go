package datadir

import (
	"errors"
	"testing"
)

// An empty node that is waiting to rejoin its former cluster can join another one instead.
func TestNodeWaitingToRejoinCanLeave(t *testing.T) {
	path := t.TempDir()
	d, err := openDirectory(path)
	if err != nil {
		t.Fatal(err)
	}
	claim := Identity{Format: formatVersion, NodeID: "n1", Stage: StageEmpty, FormerCluster: "C", Peers: []Peer{{"n2", "a:1"}, {"n3", "b:1"}}}
	if err := errors.Join(d.writeIdentity(claim), d.release()); err != nil {
		t.Fatal(err)
	}
	if err := Leave(path); err != nil || StoredID(path) != "" {
		t.Errorf("Leave: %v; stored ID is still %q", err, StoredID(path))
	}
}
