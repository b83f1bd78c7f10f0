package config_test

import (
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/config"
)

const webPolicy = "session-policy web PREFIX sess: OWNER @json/user TOMBSTONE 60"

func TestInvalidSessionPoliciesAreRejected(t *testing.T) {
	for args, want := range map[string]string{
		"api PREFIX api: IDLENGTH 8":                   "directives:2: session-policy: TOMBSTONE is required",
		"api PREFIX sess:a IDLENGTH 8 TOMBSTONE 1":     "overlaps that of session policy 'web'",
		"api DB 16 PREFIX api: IDLENGTH 8 TOMBSTONE 1": `api: DB must be less than "databases" (16)`,
		"api DB -1 PREFIX api: IDLENGTH 8 TOMBSTONE 1": "invalid DB",
		"api DB": "invalid DB",
	} {
		_, err := config.Load(config.Sources{Lines: []string{webPolicy, "session-policy " + args}})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", args, err, want)
		}
	}
}

func TestSessionPolicyFlagOverridesFile(t *testing.T) {
	_, flags, err := config.Args(strings.Fields("--session-policy web db 2 prefix s idlength 8 tombstone 1 --port 7000"))
	if err != nil {
		t.Fatal(err)
	}
	c, err := config.Load(config.Sources{Lines: []string{webPolicy}, Flags: flags})
	if err != nil {
		t.Fatal(err)
	}
	if list := c.SessionPolicies; len(list) != 1 || list.For(2, "s12345678") == nil {
		t.Errorf("got %v, want only the flag's policy", list)
	}
}
