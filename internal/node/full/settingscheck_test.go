package full

import (
	"errors"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

// Changing the password on only one node would lock out all clients after the next failover. Every
// node logs the mismatch once and keeps reporting it until it is resolved, without revealing the
// password.
func TestPasswordMismatchIsReported(t *testing.T) {
	t.Parallel()
	all := trio(t, nil)
	change := func(m *member) { m.dial().MustDo(t, "CONFIG", "SET", "sentinel-requirepass", "new-password") }
	everywhere := func(differ float64, line string) {
		t.Helper()
		for _, m := range all {
			testkit.Eventually(t, soon, m.cfg.NodeID+" compares the passwords", func() error {
				return errors.Join(
					checkMetrics(m.scrape(), map[string]float64{"holdfast_settings_differ": differ}),
					testkit.Check(strings.Count(m.log.String(), line) == 1, "%q is not logged once", line),
				)
			})
		}
	}
	change(all[0])
	everywhere(1, "setting=sentinel-requirepass nodes=")
	if got := testkit.ParseInfo(string(all[1].dial().MustDo(t, "INFO").Text))["settings_differ_between_nodes"]; got != "sentinel-requirepass" {
		t.Errorf("settings_differ_between_nodes = %q", got)
	}
	change(all[1])
	change(all[2])
	everywhere(0, "matches on all nodes again")
	for _, m := range all {
		if strings.Contains(m.log.String(), "-password") {
			t.Errorf("%s logs a password", m.cfg.NodeID)
		}
	}
}
