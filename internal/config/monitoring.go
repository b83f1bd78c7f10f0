package config

import (
	"errors"
	"math"
	"strconv"
	"time"

	"github.com/holdfast/holdfast/internal/redis/redisconf"
)

// Monitoring holds the settings for SLOWLOG, MONITOR and LATENCY.
type Monitoring struct {
	SlowerThan   time.Duration // SLOWLOG threshold, inclusive; negative disables SLOWLOG
	SlowMaxLen   int           // maximum SLOWLOG entries
	SlowArgs     int           // maximum arguments per entry
	SlowBytes    int           // maximum bytes per argument
	Arguments    string        // ArgumentsHidden, ArgumentsKeys or ArgumentsAll
	Threshold    time.Duration // LATENCY threshold, inclusive; 0 disables the latency monitor
	Distribution bool          // report per-command latency distributions
	Percentiles  []float64     // percentiles reported by INFO
}

// The values of shown-arguments.
const (
	ArgumentsHidden = "none" // show only key prefixes and value lengths
	ArgumentsKeys   = "keys" // show full keys and value lengths
	ArgumentsAll    = "all"  // show everything except passwords
)

const groupMonitoring = "Slow commands"

var monitoringDirectives = []Directive{
	{
		Name: "slowlog-log-slower-than", Group: groupMonitoring, Default: "10000", Mutable: true,
		Short: "Threshold in microseconds for recording a command in SLOWLOG.",
		Long: "The duration is measured from when the node reads the command until it replies, so it includes waiting time; see [the runbook](../runbook.md#high-latency). " +
			"0 records all commands, and -1 disables SLOWLOG.",
		kind: timeUnitKind(func(c *Config) *time.Duration { return &c.Monitoring.SlowerThan }, time.Microsecond, -1, math.MaxInt64),
	},
	{
		Name: "slowlog-max-len", Group: groupMonitoring, Default: "128", Mutable: true,
		Short: "Maximum number of SLOWLOG entries.",
		kind:  intKind(func(c *Config) *int { return &c.Monitoring.SlowMaxLen }, 0, math.MaxInt),
	},
	{
		Name: "slowlog-entry-max-argc", Group: groupMonitoring, Default: "32", Mutable: true,
		Short: "Maximum number of arguments per SLOWLOG entry, including the command name.",
		kind:  intKind(func(c *Config) *int { return &c.Monitoring.SlowArgs }, minSlowArgs, math.MaxInt32),
	},
	{
		Name: "slowlog-entry-max-string-len", Group: groupMonitoring, Default: "128", Mutable: true,
		Short: "Maximum bytes per argument in a SLOWLOG entry.",
		kind:  intKind(func(c *Config) *int { return &c.Monitoring.SlowBytes }, 1, math.MaxInt32),
	},
	{
		Name: "shown-arguments", Group: groupMonitoring, Default: ArgumentsHidden, Mutable: true,
		Short: "How much of each key and value is shown by SLOWLOG and MONITOR.",
		Long: "Command names, options and counts are always shown; passwords never are. " +
			"Because session IDs and session data are secrets, `none` shows a key only up to its first colon and a value only as its length. " +
			"`keys` shows full keys, and `all` also shows values.",
		kind: enumKind(func(c *Config) *string { return &c.Monitoring.Arguments }, ArgumentsHidden, ArgumentsKeys, ArgumentsAll),
	},
	{
		Name: "latency-monitor-threshold", Group: groupMonitoring, Default: "0", Mutable: true,
		Short: "Threshold in milliseconds for recording a LATENCY event.",
		Long:  "Events cover commands, log writes, snapshots and master changes. 0 disables the latency monitor.",
		kind:  timeUnitKind(func(c *Config) *time.Duration { return &c.Monitoring.Threshold }, time.Millisecond, 0, math.MaxInt64),
	},
	{
		Name: "latency-tracking", Group: groupMonitoring, Default: "yes", Mutable: true,
		Short: "Report per-command latency distributions in INFO latencystats and LATENCY HISTOGRAM.",
		kind:  boolKind(func(c *Config) *bool { return &c.Monitoring.Distribution }),
	},
	{
		Name: "latency-tracking-info-percentiles", Group: groupMonitoring, Default: "50 99 99.9", Mutable: true,
		Short: "Percentiles reported by INFO latencystats.",
		kind:  listKind{"numbers, 0 to 100", getPercentiles, setPercentiles},
	},
}

// minSlowArgs leaves room for the command name and the note on how many arguments were omitted.
const minSlowArgs = 2

func getPercentiles(c *Config) string {
	return joinEach(c.Monitoring.Percentiles, " ", func(p float64) string { return strconv.FormatFloat(p, 'g', -1, 64) })
}

// setPercentiles parses latency-tracking-info-percentiles: numbers from 0 to 100.
func setPercentiles(c *Config, args []string) error {
	var list []float64
	for _, arg := range args {
		if arg == "" && len(args) == 1 {
			break
		}
		p, err := strconv.ParseFloat(arg, 64)
		if err != nil || !(p >= 0 && p <= 100) {
			return errPercentile
		}
		list = append(list, p)
	}
	c.Monitoring.Percentiles = list
	return nil
}

var errPercentile = errors.New("the percentiles must be numbers from 0 to 100")

// IsKnown reports whether name is a directive of Holdfast or Redis.
func IsKnown(name string) bool {
	_, known := redisconf.Find(name)
	return known || find(name) != nil
}

// IsSecret reports whether a directive's value must not be shown. It returns true for unknown
// names, because they may be misspelled password directives.
func IsSecret(name string) bool {
	if d := find(name); d != nil {
		return d.Secret
	}
	_, known := redisconf.Find(name)
	return !known
}
