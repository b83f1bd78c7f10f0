package registry

import (
	"encoding/json"
	"log/slog"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/consensus/probe"
	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/store"
)

// Missing information counts as neither a mismatch nor a match: a node without a secret sends no
// hashes, and an unreachable node may have been reconfigured.
func TestMissingHashesAreNotCompared(t *testing.T) {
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
	check := NewSettingsCheck(slog.New(slog.DiscardHandler), New(nil, config.NewSettings(with("a")), nil), func() string { return "s" },
		acl.NewUsers(), func() string { return "" })
	for _, step := range []struct {
		what    string
		info    []byte
		contact bool
		want    string
	}{
		{"no secret", report(hashCommon(with("b"), "")), true, ""},
		{"different password", report(hashCommon(with("b"), "s")), true, "sentinel-requirepass"},
		{"unreachable", report(hashCommon(with("a"), "s")), false, "sentinel-requirepass"},
		{"different secret", report(hashCommon(with("a"), "t")), true, "sentinel-requirepass"},
		{"same password", report(hashCommon(with("a"), "s")), true, ""},
		{"unreachable after a match", report(hashCommon(with("b"), "s")), false, ""},
	} {
		check.Compare(&raftnode.View{Peers: []raftnode.PeerView{{ID: "n2", Contact: step.contact, Info: step.info}}})
		if got := strings.Join(check.Mismatched(), ","); got != step.want {
			t.Errorf("%s: Mismatched() = %q, want %q", step.what, got, step.want)
		}
	}
}

// An eavesdropper cannot brute-force passwords: the hashes depend on the cluster secret and do not
// reveal that two settings are equal.
func TestHashesDependOnSecret(t *testing.T) {
	c := config.Default()
	c.SentinelRequirePass, c.MasterNames = "same", []string{"same"}
	ours, theirs := hashCommon(c, "s"), hashCommon(c, "another")
	if ours["master-name"] == theirs["master-name"] || ours["master-name"] == ours["sentinel-requirepass"] {
		t.Errorf("hashes collide: %v; with a different secret: %v", ours, theirs)
	}
}

// A record that exceeds probe.MaxInfo is not sent, so the hashes must leave room for host names.
func TestHashesLeaveRoomInTheRecord(t *testing.T) {
	text := func() string { return "s" }
	r := New(nil, config.NewSettings(config.Default()), nil)
	check := NewSettingsCheck(slog.New(slog.DiscardHandler), r, text, acl.NewUsers(), text)

	encoded, err := json.Marshal(check.Hashes())
	if err != nil || len(encoded) > probe.MaxInfo*3/8 {
		t.Errorf("the hashes take %d bytes (%v)", len(encoded), err)
	}
}
