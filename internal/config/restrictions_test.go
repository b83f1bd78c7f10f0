package config_test

import (
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/config"
)

// A file that asks for a restriction that is not enforced loads with a warning.
func TestUnenforcedRestrictionsCauseWarnings(t *testing.T) {
	for text, want := range map[string]string{
		"slave-read-only yes":                       "replica-read-only",
		"replica-read-only no":                      "",
		"replica-read-only yes\nreplica-mode redis": "",

		"cluster-allow-reads-when-down no":                                                "",
		"cluster-allow-reads-when-down no\nread-mode local":                               "cluster-allow-reads-when-down",
		"cluster-allow-reads-when-down no\nreplica-mode redis":                            "cluster-allow-reads-when-down",
		"cluster-allow-reads-when-down no\nreplica-mode redis\nslave-serve-stale-data no": "",

		"min-replicas-to-write 1":                    "min-replicas-to-write",
		"min-replicas-to-write 1\nexpected-voters 3": "",
		"min-replicas-to-write 2\nexpected-voters 3": "min-replicas-to-write",

		"replica-announced no":                    "replica-announced",
		"tls-ciphersuites TLS_AES_256_GCM_SHA384": "tls-ciphersuites",
		"tls-groups X25519":                       "tls-groups",
		"tls-session-caching no":                  "tls-session-caching",
		"tls-session-caching yes":                 "",
		"tls-session-cache-timeout 60":            "tls-session-cache-timeout",
		"tls-expected-peer-name db.example.com":   "tls-expected-peer-name",
		"unixsocketgroup web":                     "unixsocketgroup",
	} {
		c := mustLoad(t, files(map[string]string{"holdfast.conf": text}))
		got, _, _ := strings.Cut(strings.Join(c.Warnings, "\n"), " is not enforced: ")
		if got != want || len(c.Warnings) > 1 {
			t.Errorf("%q: got the warnings %q, want one for %q", text, c.Warnings, want)
		}
	}
}

func TestUnenforcedRestrictionsInSentinelFileCauseWarnings(t *testing.T) {
	c := mustLoad(t, files(map[string]string{
		"holdfast.conf": "acl-pubsub-default allchannels\nsentinel-config s.conf",
		"s.conf":        "acl-pubsub-default resetchannels\ntls-session-caching no",
	}))
	if len(c.Warnings) != 2 {
		t.Errorf("got the warnings %q, want one for each line", c.Warnings)
	}
}

// CONFIG SET refuses to turn on a restriction that is not enforced, and then changes nothing.
func TestSetRefusesUnenforcedRestrictions(t *testing.T) {
	s := config.NewSettings(config.Default())
	wantError(t, set(s, "hz", "50", "min-slaves-to-write", "1000"), "min-replicas-to-write is not enforced", "use WAIT")
	if got := get(s, "hz"); got != "10" {
		t.Errorf("hz is %s after a refused CONFIG SET", got)
	}

	for _, accepted := range [][]string{
		{"replica-read-only", "yes"}, // unchanged
		{"replica-read-only", "no"},
		{"replica-read-only", "yes", "replica-mode", "redis"},
	} {
		if err := set(s, accepted...); err != nil {
			t.Errorf("%q: %v", accepted, err)
		}
	}
}
