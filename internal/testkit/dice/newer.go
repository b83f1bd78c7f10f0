package dice

import (
	"slices"
	"strconv"

	"github.com/holdfast/holdfast/internal/testkit"
)

// newerGroups holds the generators whose commands or replies Redis 7.0 lacks, with the versions
// that introduced them (see testkit.Oracle). Redis 8 and Valkey run only the groups that they
// verify, so each of their groups must also create and read its keys.
var newerGroups = []struct {
	since      string
	generators []generator
}{
	{"8.4 valkey-9.1", compareAndSetGenerators},
	{"8.4", redisCompareGenerators},
	{"8.8", referenceGenerators},
	{"valkey-9.1", valkeyCompareGenerators},
}

// For returns a Dice that shares d's random numbers and whose commands can be compared with o.
func (d Dice) For(o testkit.Oracle) Dice {
	d.oracle, d.groups = o, nil
	if !o.Has("7.4 valkey-8.0") { // later versions have changed the replies of old commands
		d.groups = slices.Clone(groups)
	}
	for _, g := range newerGroups {
		if o.Verifies(g.since) {
			d.groups = append(d.groups, g.generators)
		}
	}
	return d
}

// All returns a Dice that shares d's random numbers and generates the commands of all versions, for
// tests that need no oracle.
func (d Dice) All() Dice {
	d.oracle, d.groups = testkit.Redis8, slices.Clone(groups)
	for _, g := range newerGroups {
		d.groups = append(d.groups, g.generators)
	}
	return d
}

// token returns one of a few strings, so that comparisons often succeed.
func (d Dice) token() string { return d.pick("", "a", "A", "12", "012", "get") }

// comparison returns a condition of SET or DELEX. The digests are those of "12" and of no token.
func (d Dice) comparison() []string {
	if d.IntN(2) == 0 {
		return []string{d.randomCase(d.pick("IFEQ", "IFNE")), d.token()}
	}
	return []string{d.randomCase(d.pick("IFDEQ", "IFDNE")), d.pick("7ecd2e572c949f74", "7ECD2E572C949F74", "0123456789abcdeg")}
}

var compareAndSetGenerators = []generator{
	func(d Dice) []string { return []string{"SET", d.keyOf("s"), d.token()} },
	func(d Dice) []string { return []string{"RPUSH", d.key(), "a"} },
	func(d Dice) []string { return []string{d.pick("GET", "PEXPIRETIME", "DEL"), d.keyOf("s")} },
	func(d Dice) []string {
		return with([]string{"SET", d.keyOf("s"), d.token(), d.randomCase("IFEQ"), d.token()}, d.options(2, "GET", "KEEPTTL", "EX", "PXAT")...)
	},
	func(d Dice) []string { return d.msetEx("NX", "XX", "KEEPTTL", "GET") },
}

func (d Dice) msetEx(options ...string) []string {
	n := 1 + d.IntN(3)
	command := []string{"MSETEX", strconv.Itoa(n)}
	for range n {
		command = append(command, d.keyOf("s"), d.token())
	}
	return with(command, d.options(2, options...)...)
}

var redisCompareGenerators = []generator{
	func(d Dice) []string {
		return slices.Concat([]string{"SET", d.keyOf("s"), d.token()}, d.options(1, "GET", "NX"), d.comparison(), d.options(1, "KEEPTTL", "EXAT"))
	},
	func(d Dice) []string { return with([]string{"DELEX", d.keyOf("s")}, d.comparison()...) },
	func(d Dice) []string { return []string{d.pick("DIGEST", "DIGEST", "DELEX"), d.keyOf("s")} },
}

var valkeyCompareGenerators = []generator{
	func(d Dice) []string { return []string{"DELIFEQ", d.keyOf("s"), d.token()} },
	// Redis orders the events for a TTL differently.
	func(d Dice) []string { return d.msetEx("NX", "XX", "KEEPTTL", "EX", "PX", "EXAT", "PXAT") },
}
