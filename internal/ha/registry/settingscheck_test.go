package registry

import (
	"bytes"
	"encoding/json"
	"log/slog"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/consensus/cluster"
	"github.com/holdfast/holdfast/store"
)

// What is not known is no difference, and no agreement either: a node without a secret
// reports nothing, and one that does not answer may have been changed meanwhile.
func TestSettingsThatAreNotReported(t *testing.T) {
	with := func(password string) *config.Config {
		c := config.Default()
		c.SentinelRequirePass = password
		return c
	}
	report := func(hashes map[string]string) []byte {
		r := record{entry: Entry{Member: store.Member{ID: "n2", RunID: strings.Repeat("0", 40)}}, attrs: attributes{Hashes: hashes}}
		text, err := json.Marshal(r.wire())
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	check := NewSettingsCheck(slog.New(slog.DiscardHandler), New(nil, config.NewSettings(with("a")), nil), store.Settings{}, func() string { return "s" })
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
		check.Compare(&cluster.View{Peers: []cluster.PeerView{{ID: "n2", Contact: step.contact, Info: step.info}}})
		if got := strings.Join(check.Mismatched(), ","); got != step.want {
			t.Errorf("%s: %q differs, want %q", step.what, got, step.want)
		}
	}
}

// Applications switch on events about keys when they start. That is no mistake in the configuration
// of a node, which an operator would have to correct.
func TestApplicationsMayChooseEvents(t *testing.T) {
	check := NewSettingsCheck(nil, New(nil, nil, nil), store.Settings{Databases: 16}, nil)
	s := check.configured
	s.NotifyEvents = "gxE"
	check.registry.SetSystem(&store.System{Settings: s})
	if check.Overridden() {
		t.Error("events that an application has chosen count as a wrong configuration")
	}
	s.MaxBulkBytes++
	check.registry.SetSystem(&store.System{Settings: s})
	if !check.Overridden() {
		t.Error("another setting of the cluster is not noticed")
	}
}

// A policy that can log users out is warned of at each start, also if only the cluster has it, because
// CONFIG SET chose it.
func TestPolicyOfTheClusterIsWarnedOf(t *testing.T) {
	for policy, warned := range map[string]bool{"allkeys-lru": true, "": false} {
		c := config.Default()
		var log bytes.Buffer
		check := NewSettingsCheck(slog.New(slog.NewTextHandler(&log, nil)), New(nil, config.NewSettings(c), nil), store.Settings{Databases: 16}, func() string { return "" })
		s := check.configured
		s.MaxMemory, s.Policy = 1<<20, policy
		check.registry.SetSystem(&store.System{Settings: s})
		check.Compare(&cluster.View{Ready: true})
		check.Compare(&cluster.View{Ready: true})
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
