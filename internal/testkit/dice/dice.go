// Package dice generates random commands for differential tests. The commands use a small key space
// so that they interact, and do not depend on the current time. Each command group has a file with
// its generators. Equivalent decides whether two replies match.
package dice

import (
	"math/rand/v2"
	"strings"

	"github.com/holdfast/holdfast/internal/testkit"
)

// Dice generates random commands. It is not safe for concurrent use.
type Dice struct {
	*rand.Rand
	oracle testkit.Oracle
	groups [][]generator
}

// New returns a Dice whose command sequence is determined by seed. Its commands can be compared
// with Redis 7.0.
func New(seed uint64) Dice {
	return Dice{Rand: rand.New(rand.NewPCG(seed, 0)), groups: groups} //nolint:gosec // for tests
}

// generator returns a random command of one kind.
type generator func(d Dice) []string

// groups holds the generators for all commands except EVAL. Groups are chosen uniformly.
var groups = [][]generator{
	stringGenerators,
	keyGenerators,
	databaseGenerators,
	hashGenerators,
	listGenerators,
	setGenerators,
	sortedSetGenerators,
	streamGenerators,
	geoGenerators,
	bitGenerators,
	hllGenerators,
	sortGenerators,
	dumpGenerators,
}

// Command returns a random command, sometimes wrapped in a script.
func (d Dice) Command() []string {
	group := d.groups[d.IntN(len(d.groups))]
	command := group[d.IntN(len(group))](d)
	if d.IntN(8) == 0 && !d.oracle.Has("valkey-9.1") { // Valkey words script errors differently
		return d.script(command)
	}
	return command
}

// pick returns one of the choices at random.
func (d Dice) pick(choices ...string) string { return choices[d.IntN(len(choices))] }

// types holds the key name prefix for each data type.
const types = "sbplhxzt" // string, bitmap, HyperLogLog, list, hash, set, sorted set, stream

// key returns a random key of any type.
func (d Dice) key() string { return types[d.IntN(len(types)):][:1] + d.pick("1", "2", "3") }

// keyOf returns a random key with the given type prefix, or occasionally a key of any type.
func (d Dice) keyOf(letter string) string {
	if d.IntN(20) == 0 {
		return d.key()
	}
	return letter + d.pick("1", "2", "3")
}

// times calls gen a random number of times, from 1 to n, and returns the results.
func (d Dice) times(n int, gen func() string) []string {
	out := make([]string, 1+d.IntN(n))
	for i := range out {
		out[i] = gen()
	}
	return out
}

func with(command []string, args ...string) []string { return append(command, args...) }

// value returns a random number, malformed number or non-numeric string.
func (d Dice) value() string {
	return d.pick("", "0", "1", "-1", "17", "007", "+3", " 4", "3.5", "1e3", "-2.25e-3", "abc", "x y\r\n\x00z", "0x1F",
		"9223372036854775807", "-9223372036854775808", "9223372036854775808", strings.Repeat("v", 50))
}

// element returns a random collection element. Most come from a small set so that they collide; a
// few are long.
func (d Dice) element() string {
	if d.IntN(50) == 0 {
		return strings.Repeat(d.pick("v", "w"), d.IntN(5000))
	}
	return d.pick("", "a", "b", "c", "d", "e", "1", "2", "-3.5", "\x00\xff", "A")
}

// number returns a random valid, invalid or boundary integer argument.
func (d Dice) number() string {
	return d.pick("0", "1", "-1", "2", "10", "-5", "100", "01", "abc", "", "9223372036854775807", "-9223372036854775808",
		"9223372036854775806", "9223372036854775", "99999999999999999999", "1.5")
}

// index returns a random index, which is occasionally invalid.
func (d Dice) index() string {
	if d.IntN(20) == 0 {
		return d.number()
	}
	return d.pick("0", "1", "2", "3", "5", "9", "20", "-1", "-2", "-3", "-6", "-20")
}

// ttl returns a random TTL that is invalid, expires the key immediately, or outlasts the test.
func (d Dice) ttl() string {
	return d.pick("0", "-1", "-100", "500000", "100000", "99999999", "abc", "9223372036854775807", "9223372036854775", "-9223372036854775808")
}

// timestamp returns a random past or future Unix time in seconds.
func (d Dice) timestamp() string {
	return d.pick("0", "1", "-1", "1000", "33177117420", "33177117421", "44177117420", "9223372036854775807", "9223372036854775", "x")
}

// futureTimestamp returns a random Unix time in seconds that is either in the future or invalid.
// SET with a past time is covered by command scripts instead, because Redis retains the key until
// it is accessed.
func (d Dice) futureTimestamp() string {
	return d.pick("0", "-1", "33177117420", "33177117421", "44177117420", "9223372036854775807", "9223372036854775", "x")
}

// randomCase returns word in random mixed case.
func (d Dice) randomCase(word string) string {
	b := []byte(word)
	for i := range b {
		if d.IntN(2) == 0 {
			b[i] = strings.ToLower(word[i : i+1])[0]
		}
	}
	return string(b)
}

// options returns up to n random options in mixed case, each followed by its argument if it has
// one.
func (d Dice) options(n int, options ...string) []string {
	var out []string
	for range d.IntN(n + 1) {
		option := d.pick(options...)
		out = append(out, d.randomCase(option))
		switch option {
		case "EX", "PX":
			out = append(out, d.ttl())
		case "EXAT":
			out = append(out, d.futureTimestamp())
		case "PXAT":
			out = append(out, d.futureTimestamp()+"123")
		case "COUNT", "IDLETIME", "FREQ", "MAXLEN", "MINMATCHLEN":
			out = append(out, d.index())
		case "RANK":
			// Avoid MinInt64, because the LPOS reply for that value differs from Redis's.
			out = append(out, strings.Replace(d.index(), "-9223372036854775808", "-9223372036854775807", 1))
		}
	}
	return out
}
