package status_test

import (
	"os"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/ha/status"
)

func TestHealthyOnlyIfBackupsAreRestorable(t *testing.T) {
	runbook, err := os.ReadFile("../../../docs/runbook.md")
	if err != nil || !strings.Contains(string(runbook), "\n### Backup failures\n") {
		t.Fatalf("the runbook has no section on backup failures: %v", err)
	}
	const at = 7_200_000
	for _, c := range []struct {
		name            string
		replica, master *status.Backup
		want            string // part of the advice; "" if healthy
	}{
		{"not configured", nil, nil, ""},
		{"current", &status.Backup{}, &status.Backup{Restorable: at, AgeMillis: 9_000}, ""},
		{"not configured on the master", &status.Backup{}, nil, "enabled on n1, but the master n3 has not reported"},
		{"never saved, or not checked yet", nil, &status.Backup{}, "No restorable backup is known. Wait for n3"},
		{"never saved and failing", nil, &status.Backup{Failing: true}, "failing. No restorable backup is known."},
		{"failing", nil, &status.Backup{Restorable: at, Failing: true}, "failing. The latest restore point is 1970-01-01 02:00:00Z."},
		{"target hangs", nil, &status.Backup{Restorable: at, AgeMillis: 720_000}, "12 min behind"},
		{"conflict", nil, &status.Backup{Failing: true, Conflict: true}, "a different history"},
		{"snapshot lost", nil, &status.Backup{Damaged: true}, "No restorable backup is known."},
		{"log file lost", nil, &status.Backup{Restorable: at, Damaged: true}, "Backup files were lost"},
		{"gap", nil, &status.Backup{Restorable: at, Gap: &status.Gap{To: at}}, "gap of 2 h, from 1970-01-01 00:00:00Z to 1970-01-01 02:00:00Z"},
	} {
		got := cluster(3, func(s *status.Cluster) { s.Nodes[0].Health.Backup, s.Nodes[2].Health.Backup = c.replica, c.master }).Judge()
		level, section := status.Degraded, "backup-failures"
		if c.want == "" {
			level, section = status.Healthy, ""
		}
		if got.Level != level || got.Runbook != section || !strings.Contains(got.Advice, c.want) {
			t.Errorf("%s: got %+v, want level %d and %q", c.name, got, level, c.want)
		}
	}
}
