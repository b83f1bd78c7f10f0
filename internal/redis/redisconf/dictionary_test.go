package redisconf_test

import (
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/redis/redisconf"
)

// Each directive is listed once. Directives that Holdfast does not implement have a reason and a
// syntax.
func TestDictionaryIsComplete(t *testing.T) {
	seen := map[string]bool{}
	for d := range redisconf.All() {
		for _, name := range []string{d.Name, d.Alias} {
			if name != "" && (seen[name] || name != strings.ToLower(name)) {
				t.Errorf("%s is listed twice or is not lowercase", name)
			}
			seen[name] = true
		}
		if served := d.Support() == redisconf.Supported; served != (d.Syntax == "") {
			t.Errorf("%s: unexpected syntax %q", d.Name, d.Syntax)
		}
		if d.Support() == redisconf.Supported && (d.Default != "" || d.Pinned) {
			t.Errorf("%s: the default belongs in package config", d.Name)
		}
		if found, ok := redisconf.Find(strings.ToUpper(d.Name)); !ok || found != d {
			t.Errorf("%s not found", d.Name)
		}
	}
	for _, s := range redisconf.SentinelDirectives() {
		if found, ok := redisconf.FindSentinel(strings.ToUpper(s.Name)); !ok || found.Name != s.Name || s.Args == 0 {
			t.Errorf("sentinel %s: got %+v", s.Name, found)
		}
	}
}
