package redisconf

import (
	"iter"
	"slices"
	"strings"
)

// Support describes how Holdfast handles a directive.
type Fate int

// Support levels.
const (
	Served      Fate = iota // implemented by Holdfast
	Exceeded                // accepted; Holdfast already provides a stronger guarantee
	Meaningless             // accepted; does not apply to Holdfast
	NotYet                  // accepted; the feature is not implemented yet
)

// Reason explains why a directive has no effect. Several directives may share a Reason.
type Reason struct {
	Fate Fate
	Text string // a sentence without the final period
}

// Syntax describes the values that a directive accepts: one of the constants below, or a list of
// keywords separated by "|".
type Syntax string

// Predefined syntaxes.
const (
	YesNo  Syntax = "yes|no"
	Number Syntax = "number" // non-negative integer
	Signed Syntax = "signed number"
	Size   Syntax = "memory"
	Text   Syntax = "text"
	Words  Syntax = "words" // any number of arguments
)

// Directive describes a Redis or Valkey configuration directive.
type Directive struct {
	Name  string
	Alias string // alternative name that CONFIG GET also reports, if any
	// Default is the value that CONFIG GET reports if no file sets the directive. It is the default
	// of Redis 7.2, or of a version that has the directive. If Pinned is set, Default is instead
	// the value that describes the node's actual behavior, regardless of the configuration.
	Default string
	Holds   bool

	Takes     Syntax // Syntax and Default are unset for directives that Holdfast implements
	Fixed     bool   // Redis does not allow changing it with CONFIG SET
	Protected bool   // CONFIG SET requires enable-protected-configs
	Hidden    bool   // CONFIG GET reports it only when requested by its exact name
	Why       *Reason
}

// Find returns the directive with the given name or alias, ignoring case.
func Find(name string) (*Directive, bool) {
	for d := range All() {
		if strings.EqualFold(d.Name, name) || d.Alias != "" && strings.EqualFold(d.Alias, name) {
			return d, true
		}
	}
	return nil, false
}

// All iterates over all directives, grouped by reason. The caller must not modify them.
func All() iter.Seq[*Directive] {
	return func(yield func(*Directive) bool) {
		for i := range directives {
			if !yield(&directives[i]) {
				return
			}
		}
	}
}

// Support returns how Holdfast handles the directive.
func (d *Directive) Fate() Fate {
	if d.Why == nil {
		return Served
	}
	return d.Why.Fate
}

// SentinelDirective describes a "sentinel <name> ..." line in sentinel.conf.
type Sub struct {
	Name   string
	Args   int  // minimum number of arguments
	Master bool // the first argument is a master name
	Why    *Reason
}

// FindSentinel returns the Sentinel directive with the given name, ignoring case.
func FindSub(name string) (*Sub, bool) {
	i := slices.IndexFunc(sentinelDirectives, func(s Sub) bool { return strings.EqualFold(s.Name, name) })
	if i < 0 {
		return nil, false
	}
	return &sentinelDirectives[i], true
}

var sentinelDirectives = []Sub{
	{Name: "monitor", Args: 4, Master: true},
	{Name: "announce-ip", Args: 1},
	{Name: "announce-port", Args: 1},
	{Name: "resolve-hostnames", Args: 1},
	{Name: "announce-hostnames", Args: 1},

	{Name: "down-after-milliseconds", Args: 2, Master: true, Why: reportedOnly},
	{Name: "failover-timeout", Args: 2, Master: true, Why: reportedOnly},
	{Name: "parallel-syncs", Args: 2, Master: true, Why: reportedOnly},

	{Name: "auth-pass", Args: 2, Master: true, Why: noLogin},
	{Name: "auth-user", Args: 2, Master: true, Why: noLogin},
	{Name: "sentinel-user", Args: 1, Why: noLogin},
	{Name: "sentinel-pass", Args: 1, Why: noLogin},

	{Name: "myid", Args: 1, Why: sentinelState},
	{Name: "current-epoch", Args: 1, Why: sentinelState},
	{Name: "config-epoch", Args: 2, Master: true, Why: sentinelState},
	{Name: "leader-epoch", Args: 2, Master: true, Why: sentinelState},
	{Name: "known-replica", Args: 3, Master: true, Why: sentinelState},
	{Name: "known-slave", Args: 3, Master: true, Why: sentinelState},
	{Name: "known-sentinel", Args: 3, Master: true, Why: sentinelState},

	{Name: "deny-scripts-reconfig", Args: 1, Why: noScripts},
	{Name: "notification-script", Args: 2, Master: true, Why: noHooks},
	{Name: "client-reconfig-script", Args: 2, Master: true, Why: noHooks},
	{Name: "rename-command", Args: 3, Master: true, Why: raftMonitoring},
	{Name: "master-reboot-down-after-period", Args: 2, Master: true, Why: raftMonitoring},
	{Name: "primary-reboot-down-after-period", Args: 2, Master: true, Why: raftMonitoring},
}

// Reasons why Sentinel directives have no effect.
var (
	reportedOnly   = &Reason{Exceeded, "SENTINEL MASTER reports these values, but election-timeout controls when a new master is elected"}
	noLogin        = &Reason{Meaningless, "nodes authenticate each other with cluster-secret and need no user account"}
	sentinelState  = &Reason{Meaningless, "this is state saved by Sentinel; the cluster maintains its own"}
	noScripts      = &Reason{Exceeded, "SENTINEL SET never changes scripts"}
	noHooks        = &Reason{NotYet, "Holdfast does not run external scripts; subscribe to events on the Sentinel port instead"}
	raftMonitoring = &Reason{Meaningless, "nodes monitor each other through Raft rather than with Redis commands"}
)
