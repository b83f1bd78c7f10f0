package verify

import (
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

func TestCacheCheckerRejectsMissingInvalidations(t *testing.T) {
	keys := func(key string) testkit.Reply { return testkit.Reply{Elems: []testkit.Reply{{Text: []byte(key)}}} }
	for name, tt := range map[string]struct {
		history func(c clientCache)
		want    string
	}{
		"unchanged":       {func(c clientCache) { c.acknowledged("k", 1, 2); c.store("k", "1", 3, true) }, ""},
		"acknowledged":    {func(c clientCache) { c.acknowledged("k", 2, 2) }, "2 had been acknowledged"},
		"read again":      {func(c clientCache) { c.store("k", "2", 2, true) }, `returned "2"`},
		"forwarded read":  {func(c clientCache) { c.store("k", "2", 2, false) }, ""},
		"still in flight": {func(c clientCache) { c.acknowledged("k", 2, 11) }, ""},
		"invalidated":     {func(c clientCache) { c.acknowledged("k", 2, 2); c.invalidate(keys("k")) }, ""},
		"flushed":         {func(c clientCache) { c.acknowledged("k", 2, 2); c.invalidate(testkit.Reply{Null: true}) }, ""},
		"wrong key":       {func(c clientCache) { c.acknowledged("k", 2, 2); c.invalidate(keys("j")) }, "not invalidated"},
		"invalidation before the old value": {func(c clientCache) {
			c.invalidate(keys("k"))
			c.store("k", "1", 2, true)
			c.acknowledged("k", 2, 3)
		}, "not invalidated"},
	} {
		c := clientCache{}
		c.store("k", "1", 1, true)
		tt.history(c)
		wantAnomaly(t, name, c.overdue(10), tt.want)
	}
}
