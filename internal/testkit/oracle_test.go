package testkit_test

import (
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

// Behavior is verified by each product's oldest oracle that has it.
func TestVersionsSelectOracles(t *testing.T) {
	for since, want := range map[string]string{
		"":               "redis verifies, redis-7.2 has, redis-8 has, valkey-9 has",
		"7.2":            "redis-7.2 verifies, redis-8 has, valkey-9 has",
		"7.4":            "redis-8 verifies",
		"8.4 valkey-8.1": "redis-8 verifies, valkey-9 verifies",
		"valkey-9.1":     "valkey-9 verifies",
		"9.0":            "",
	} {
		var got []string
		for _, o := range append([]testkit.Oracle{{}}, testkit.NewerOracles...) {
			if o.Verifies(since) {
				got = append(got, o.String()+" verifies")
			} else if o.Has(since) {
				got = append(got, o.String()+" has")
			}
		}
		if strings.Join(got, ", ") != want {
			t.Errorf("since %q: got %q, want %s", since, got, want)
		}
	}
}
