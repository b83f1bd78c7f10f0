package testkit

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// Oracle is a release series of Redis or Valkey that tests compare against. The zero Oracle is
// redis-server OracleVersion.
//
// Tests mark behavior that OracleVersion lacks with the versions that introduced it, separated by
// spaces: "7.2" for Redis, "valkey-9.0" for Valkey, or "8.4 valkey-8.1" for both.
type Oracle struct {
	product string
	series  []int // prefix of the version, such as 7.2 or 8
}

// The oracles that are newer than OracleVersion. tools/install.sh installs them.
var (
	Redis72 = Oracle{"Redis", []int{7, 2}} // the version that Holdfast reports
	Redis8  = Oracle{"Redis", []int{8}}
	Valkey9 = Oracle{"Valkey", []int{9}}

	// NewerOracles lists each product's oracles from oldest to newest.
	NewerOracles = []Oracle{Redis72, Redis8, Valkey9}
)

// IsNewer reports whether o is one of NewerOracles.
func (o Oracle) IsNewer() bool { return o.product != "" }

// String returns a name for subtests, such as "redis-7.2".
func (o Oracle) String() string {
	if !o.IsNewer() {
		return "redis"
	}
	return strings.ToLower(strings.Replace(RedisBinary{Product: o.product, Version: o.series}.String(), " ", "-", 1))
}

// Start is like StartRedis, but runs a server of this series from the PATH. It skips the test if a
// newer oracle is not installed.
func (o Oracle) Start(tb testing.TB, directives ...string) *Redis {
	tb.Helper()
	if !o.IsNewer() {
		return StartRedis(tb, directives...)
	}
	for _, b := range RedisBinaries() {
		if b.Product == o.product && slices.Equal(b.Version[:len(o.series)], o.series) {
			return StartRedisBinary(tb, b.Path, directives...)
		}
	}
	if Full() {
		Unavailable(tb, "%s is not installed", o)
	}
	tb.Skipf(`%s is not on the PATH; "make test-full" installs it`, o)
	return nil
}

// Has reports whether o has the behavior that the given versions introduced. Valkey has the
// behavior of Redis 7.2, from which it was forked. An empty string stands for OracleVersion.
func (o Oracle) Has(since string) bool {
	return since == "" || o.includes(since) || o.product == Valkey9.product && Redis72.includes(since)
}

// Verifies reports whether o's replies are the reference for the behavior that the given versions
// introduced. The reference is a product's oldest oracle with that behavior, because later versions
// may have changed the replies again.
func (o Oracle) Verifies(since string) bool {
	if since == "" {
		return !o.IsNewer()
	}
	at := slices.IndexFunc(NewerOracles, func(n Oracle) bool { return n.product == o.product && n.includes(since) })
	return at >= 0 && slices.Equal(NewerOracles[at].series, o.series)
}

// includes reports whether since names a version of o's product that is in o's series or older.
func (o Oracle) includes(since string) bool {
	return slices.ContainsFunc(strings.Fields(since), func(word string) bool {
		product, version, err := parseVersion(word)
		return err == nil && product == o.product && slices.Compare(version[:len(o.series)], o.series) <= 0
	})
}

// CheckSince returns an error unless since is a list of versions as described for Oracle.
func CheckSince(since string) error {
	for word := range strings.FieldsSeq(since) {
		if _, _, err := parseVersion(word); err != nil {
			return err
		}
	}
	return nil
}

func parseVersion(word string) (product string, version []int, err error) {
	product = Redis8.product
	number, isValkey := strings.CutPrefix(word, "valkey-")
	if isValkey {
		product = Valkey9.product
	}
	first, second, _ := strings.Cut(number, ".")
	major, errMajor := strconv.Atoi(first)
	minor, errMinor := strconv.Atoi(second)
	if errMajor != nil || errMinor != nil {
		return "", nil, fmt.Errorf("invalid version %q; use a form such as 7.2 or valkey-9.0", word)
	}
	return product, []int{major, minor}, nil
}
