package node

import (
	"bytes"
	"encoding/json"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/consensus/cluster"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/store"
)

// A password that was changed on one node would shut out all clients after the next failover:
// every node says so, once and without the password, until it is the same everywhere.
func TestDifferentPasswordsAreNoticed(t *testing.T) {
	t.Parallel()
	all := trio(t, nil)
	change := func(m *member) { m.dial().MustDo(t, "CONFIG", "SET", "sentinel-requirepass", "new-password") }
	everywhere := func(differ float64, line string) {
		t.Helper()
		for _, m := range all {
			testkit.Eventually(t, soon, m.cfg.NodeID+" compares the passwords", func() error {
				return errors.Join(
					unlike(m.scrape(), map[string]float64{"holdfast_settings_differ": differ}),
					testkit.Check(strings.Count(m.log.String(), line) == 1, "%q is not logged once", line),
				)
			})
		}
	}
	change(all[0])
	everywhere(1, "setting=sentinel-requirepass nodes=")
	if got := all[1].info()["settings_differ_between_nodes"]; got != "sentinel-requirepass" {
		t.Errorf("INFO says that %q differs", got)
	}
	change(all[1])
	change(all[2])
	everywhere(0, "same value again")
	for _, m := range all {
		if strings.Contains(m.log.String(), "-password") {
			t.Errorf("%s logs a password", m.cfg.NodeID)
		}
	}
}

// What is not known is no difference, and no agreement either: a node without a secret
// reports nothing, and one that does not answer may have been changed meanwhile.
func TestSettingsThatAreNotReported(t *testing.T) {
	with := func(password string) *config.Config {
		c := config.Default()
		c.SentinelRequirePass = password
		return c
	}
	report := func(hashes map[string]string) []byte {
		text, err := json.Marshal(sent{place: place{Member: store.Member{ID: "n2", RunID: strings.Repeat("0", 40)}}, Hashes: hashes})
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	var system atomic.Pointer[store.System]
	check := &settingsCheck{log: slog.New(slog.DiscardHandler), settings: config.NewSettings(with("a")), records: &records{}, system: &system, secret: func() string { return "s" }}
	for _, step := range []struct {
		what    string
		info    []byte
		contact bool
		want    string
	}{
		{"no secret", report(hashCommon(with("b"), "")), true, ""},
		{"another password", report(hashCommon(with("b"), "s")), true, "sentinel-requirepass"},
		{"no answer", report(hashCommon(with("a"), "s")), false, "sentinel-requirepass"},
		{"another secret", report(hashCommon(with("a"), "t")), true, "sentinel-requirepass"},
		{"the same password", report(hashCommon(with("a"), "s")), true, ""},
		{"no answer after that", report(hashCommon(with("b"), "s")), false, ""},
	} {
		check.compare(&cluster.View{Peers: []cluster.PeerView{{ID: "n2", Contact: step.contact, Info: step.info}}})
		if got := strings.Join(check.differing(), ","); got != step.want {
			t.Errorf("%s: %q differs, want %q", step.what, got, step.want)
		}
	}
}

// Applications switch on events about keys when they start. That is no mistake in the configuration
// of a node, which an operator would have to correct.
func TestApplicationsMayChooseEvents(t *testing.T) {
	var system atomic.Pointer[store.System]
	check := &settingsCheck{system: &system, configured: replicated(config.Default())}
	s := check.configured
	s.NotifyEvents = "gxE"
	system.Store(&store.System{Settings: s})
	if check.overridden() {
		t.Error("events that an application has chosen count as a wrong configuration")
	}
	s.MaxBulkBytes++
	system.Store(&store.System{Settings: s})
	if !check.overridden() {
		t.Error("another setting of the cluster is not noticed")
	}
}

// A policy that can log users out is warned of at each start, also if only the cluster has it, because
// CONFIG SET chose it.
func TestPolicyOfTheClusterIsWarnedOf(t *testing.T) {
	for policy, warned := range map[string]bool{"allkeys-lru": true, "": false} {
		c := config.Default()
		var log bytes.Buffer
		var system atomic.Pointer[store.System]
		check := &settingsCheck{
			log: slog.New(slog.NewTextHandler(&log, nil)), settings: config.NewSettings(c), records: &records{},
			system: &system, secret: func() string { return "" }, configured: replicated(c),
		}
		s := check.configured
		s.MaxMemory, s.Policy = 1<<20, policy
		system.Store(&store.System{Settings: s})
		check.compare(&cluster.View{Ready: true})
		check.compare(&cluster.View{Ready: true})
		if got := strings.Count(log.String(), "users whose sessions are among them are logged out"); got != 0 != warned || got > 1 {
			t.Errorf("policy %q is warned of %d times", policy, got)
		}
	}
}

// Who reads the traffic between nodes learns nothing to try passwords on: hashes depend on the
// cluster's secret, and do not show that two settings have one value.
func TestHashesNeedTheSecret(t *testing.T) {
	c := config.Default()
	c.SentinelRequirePass, c.MasterNames = "same", []string{"same"}
	ours, theirs := hashCommon(c, "s"), hashCommon(c, "another")
	if ours["master-name"] == theirs["master-name"] || ours["master-name"] == ours["sentinel-requirepass"] {
		t.Errorf("%v, and with another secret %v", ours, theirs)
	}
}
