package topology_test

import (
	"testing"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/frontend/topology"
)

// As the disk fills up, writes that add data are rejected first and deletions only later. Reads are
// never rejected.
func TestDeletionsAreAllowedOnLowDisk(t *testing.T) {
	low := topology.Role{Master: true, DiskLow: true}
	full := topology.Role{Master: true, DiskLow: true, DiskFull: true}
	for _, tt := range []struct {
		name                      string
		rejectedLow, rejectedFull bool
	}{
		{"set", true, true},
		{"incr", true, true},
		{"append", true, true},
		{"del", false, true},
		{"unlink", false, true},
		{"expire", false, true},
		{"getdel", false, true},
		{"flushall", false, true},
		{"get", false, false},
	} {
		spec := specOf(t, tt.name)
		if got := low.LacksDiskSpace(spec); got != tt.rejectedLow {
			t.Errorf("%s: rejected = %t when disk space is low", tt.name, got)
		}
		if got := full.LacksDiskSpace(spec); got != tt.rejectedFull {
			t.Errorf("%s: rejected = %t when the disk is full", tt.name, got)
		}
	}
}

func specOf(t *testing.T, name string) *command.Spec {
	t.Helper()
	for _, s := range command.DataSpecs() {
		if s.Name == name {
			return s
		}
	}
	t.Fatalf("unknown command %s", name)
	return nil
}
