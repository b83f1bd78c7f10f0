package config

import (
	"errors"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/redis/redisconf"
)

// Watching says what a node remembers of the commands that it has carried out.
type Watching struct {
	SlowerThan   time.Duration // SLOWLOG has the commands that take at least this long; negative for none
	SlowKept     int           // entries of SLOWLOG
	SlowArgs     int           // arguments of an entry
	SlowBytes    int           // of an argument
	Arguments    string        // ArgumentsHidden, ArgumentsKeys or ArgumentsAll
	Threshold    time.Duration // LATENCY has the delays that are at least this long, 0 for none
	Distribution bool          // show how the times of each command are spread
	Percentiles  []float64     // which of them INFO shows
}

// The values of shown-arguments.
const (
	ArgumentsHidden = "none" // of keys the beginning, of values the length
	ArgumentsKeys   = "keys" // keys, and the length of values
	ArgumentsAll    = "all"  // everything but passwords
)

const groupWatching = "Slow commands"

var watchingDirectives = []Directive{
	{
		Name: "slowlog-log-slower-than", Group: groupWatching, Default: "10000", Mutable: true,
		Short: "Microseconds from which on a command is remembered by SLOWLOG.",
		Long: "The time counts from when the node has read the command to its reply, so it includes what the command has waited for: see [the runbook](runbook.md#a-command-was-slow). " +
			"0 remembers all commands, -1 none.",
		kind: units(func(c *Config) *time.Duration { return &c.Watching.SlowerThan }, time.Microsecond, -1),
	},
	{
		Name: "slowlog-max-len", Group: groupWatching, Default: "128", Mutable: true,
		Short: "How many commands SLOWLOG remembers.",
		kind:  integers(func(c *Config) *int { return &c.Watching.SlowKept }, 0, math.MaxInt),
	},
	{
		Name: "slowlog-entry-max-argc", Group: groupWatching, Default: "32", Mutable: true,
		Short: "How many arguments of a command SLOWLOG remembers, the name included.",
		kind:  integers(func(c *Config) *int { return &c.Watching.SlowArgs }, minSlowArgs, math.MaxInt32),
	},
	{
		Name: "slowlog-entry-max-string-len", Group: groupWatching, Default: "128", Mutable: true,
		Short: "How many bytes of an argument SLOWLOG remembers.",
		kind:  integers(func(c *Config) *int { return &c.Watching.SlowBytes }, 1, math.MaxInt32),
	},
	{
		Name: "shown-arguments", Group: groupWatching, Default: ArgumentsHidden, Mutable: true,
		Short: "What SLOWLOG and MONITOR show of keys and values.",
		Long: "Names of commands, options and counts are always shown, and passwords never. With `none` a key is shown up to its first colon, and a value as its length, " +
			"because session ids and what belongs to them are secrets. `keys` shows keys, and `all` values, too.",
		kind: choices(func(c *Config) *string { return &c.Watching.Arguments }, ArgumentsHidden, ArgumentsKeys, ArgumentsAll),
	},
	{
		Name: "latency-monitor-threshold", Group: groupWatching, Default: "0", Mutable: true,
		Short: "Milliseconds from which on LATENCY remembers a delay.",
		Long:  "Delays are those of commands, of writes to the log, of snapshots and of changes of the master. 0 remembers none.",
		kind:  units(func(c *Config) *time.Duration { return &c.Watching.Threshold }, time.Millisecond, 0),
	},
	{
		Name: "latency-tracking", Group: groupWatching, Default: "yes", Mutable: true,
		Short: "Show how the times of each command are spread, in INFO latencystats and LATENCY HISTOGRAM.",
		kind:  flags(func(c *Config) *bool { return &c.Watching.Distribution }),
	},
	{
		Name: "latency-tracking-info-percentiles", Group: groupWatching, Default: "50 99 99.9", Mutable: true,
		Short: "Percentiles that INFO latencystats shows.",
		kind:  percentiles{},
	},
}

// minSlowArgs leaves room for the name of a command and the number of arguments that are left out.
const minSlowArgs = 2

// units is a whole number of a unit of time, from lo on.
func units(field func(c *Config) *time.Duration, unit time.Duration, lo int64) kind {
	most := math.MaxInt64 / int64(unit)
	return scalar[time.Duration]{
		label: map[time.Duration]string{time.Microsecond: "microseconds", time.Millisecond: "milliseconds"}[unit],
		field: field,
		parse: func(word string) (time.Duration, error) {
			n, err := parseInteger(word, lo, math.MaxInt64)
			return time.Duration(min(n, most)) * unit, err
		},
		text: func(v time.Duration) string { return strconv.FormatInt(int64(v/unit), 10) },
	}
}

// percentiles is the kind of latency-tracking-info-percentiles: numbers from 0 to 100.
type percentiles struct{}

func (percentiles) name() string { return "numbers, 0 to 100" }
func (percentiles) multi() bool  { return true }

func (percentiles) get(c *Config) string {
	words := make([]string, len(c.Watching.Percentiles))
	for i, p := range c.Watching.Percentiles {
		words[i] = strconv.FormatFloat(p, 'g', -1, 64)
	}
	return strings.Join(words, " ")
}

func (percentiles) set(c *Config, words []string) error {
	var list []float64
	for _, word := range words {
		if word == "" && len(words) == 1 {
			break
		}
		p, err := strconv.ParseFloat(word, 64)
		if err != nil || !(p >= 0 && p <= 100) {
			return errPercentile
		}
		list = append(list, p)
	}
	c.Watching.Percentiles = list
	return nil
}

var errPercentile = errors.New("the percentiles must be numbers from 0 to 100")

// IsSecret reports whether the value of a directive must not be shown, because it is a password or may be
// one: the name may be mistyped.
func IsSecret(name string) bool {
	if d := find(name); d != nil {
		return d.Secret
	}
	_, known := redisconf.Find(name)
	return !known
}
