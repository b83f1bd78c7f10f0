//go:build linux

package main

import (
	"cmp"
	"slices"
	"strings"
	"sync"

	"github.com/holdfast/holdfast/integration/bench/page"
	"github.com/holdfast/holdfast/internal/testkit"
)

// installed returns the Redis and Valkey servers on the PATH, starting with the baseline.
var installed = sync.OnceValue(func() []testkit.RedisBinary { return baselineFirst(testkit.RedisBinaries()) })

// baselineFirst sorts servers by product and version, except that Redis 7.0 comes first. The first
// server is the baseline of all ratios. If there are no servers, the result has a placeholder that
// fails to start.
func baselineFirst(servers []testkit.RedisBinary) []testkit.RedisBinary {
	if len(servers) == 0 {
		return []testkit.RedisBinary{{Path: "redis-server", Product: "Redis"}}
	}
	rank := func(b testkit.RedisBinary) int {
		if strings.HasPrefix(b.String(), "Redis 7.0.") {
			return 0
		}
		return 1
	}
	slices.SortFunc(servers, func(a, b testkit.RedisBinary) int {
		return cmp.Or(rank(a)-rank(b), strings.Compare(a.Product, b.Product), slices.Compare(a.Version, b.Version))
	})
	return servers
}

// otherNames returns the system names of the installed servers other than the baseline, such as
// "valkey-9.1.0". These systems are configured like everysec.
func otherNames() (names []string) {
	for _, b := range installed()[1:] {
		names = append(names, strings.ToLower(strings.ReplaceAll(b.String(), " ", "-")))
	}
	return names
}

// comparedNames returns Holdfast and every installed server, starting with the baseline.
func comparedNames() []string { return append([]string{holdfast, everysec}, otherNames()...) }

// redisOf returns the server that the named Redis or Valkey system runs.
func redisOf(name string) testkit.RedisBinary { return installed()[1+slices.Index(otherNames(), name)] }

// label returns the name of a system in the documentation.
func label(name string) string {
	switch name {
	case holdfast:
		return page.Holdfast
	case withStandby:
		return page.Holdfast + page.WithStandby
	case withPolicy:
		return page.Holdfast + page.WithPolicy
	case always:
		return redisOf(name).String() + page.Always
	case wait:
		return redisOf(name).String() + page.AlwaysWait
	default:
		return redisOf(name).String()
	}
}
