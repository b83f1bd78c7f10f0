package redisconf

import (
	"iter"
	"slices"
	"strings"
)

// Support describes how Holdfast handles a directive.
type Support int

// Support levels.
const (
	Supported      Support = iota // implemented by Holdfast
	Superseded                    // accepted; Holdfast already provides a stronger guarantee
	NotApplicable                 // accepted; does not apply to Holdfast
	NotImplemented                // accepted; the feature is not implemented yet
)

// Reason explains why a directive has no effect. Several directives may share a Reason.
type Reason struct {
	Support Support
	Text    string // a sentence without the final period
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
	List   Syntax = "words" // any number of arguments
)

// Directive describes a Redis or Valkey configuration directive.
type Directive struct {
	Name  string
	Alias string // alternative name that CONFIG GET also reports, if any
	// Default is the value that CONFIG GET reports if no file sets the directive. It is Redis 7.2's
	// default or, if 7.2 lacks the directive, the default in a version that has it. If Pinned is
	// true, Default describes the node's actual behavior and is reported regardless of the
	// configuration.
	Default string
	Pinned  bool

	Syntax    Syntax // Syntax and Default are unset for directives that Holdfast implements
	Immutable bool   // Redis does not allow CONFIG SET to change the directive
	Protected bool   // CONFIG SET requires enable-protected-configs
	Hidden    bool   // CONFIG GET reports the directive only when it is requested by its exact name
	Reason    *Reason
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
func (d *Directive) Support() Support {
	if d.Reason == nil {
		return Supported
	}
	return d.Reason.Support
}

// SentinelDirective describes a "sentinel <name> ..." line in sentinel.conf.
type SentinelDirective struct {
	Name   string
	Args   int  // minimum number of arguments
	Master bool // the first argument is a master name
	Reason *Reason
}

// FindSentinel returns the Sentinel directive with the given name, ignoring case.
func FindSentinel(name string) (*SentinelDirective, bool) {
	i := slices.IndexFunc(sentinelDirectives, func(s SentinelDirective) bool { return strings.EqualFold(s.Name, name) })
	if i < 0 {
		return nil, false
	}
	return &sentinelDirectives[i], true
}

var sentinelDirectives = []SentinelDirective{
	{Name: "monitor", Args: 4, Master: true},
	{Name: "announce-ip", Args: 1},
	{Name: "announce-port", Args: 1},
	{Name: "resolve-hostnames", Args: 1},
	{Name: "announce-hostnames", Args: 1},

	{Name: "down-after-milliseconds", Args: 2, Master: true, Reason: reportedOnly},
	{Name: "failover-timeout", Args: 2, Master: true, Reason: reportedOnly},
	{Name: "parallel-syncs", Args: 2, Master: true, Reason: reportedOnly},

	{Name: "auth-pass", Args: 2, Master: true, Reason: noLogin},
	{Name: "auth-user", Args: 2, Master: true, Reason: noLogin},
	{Name: "sentinel-user", Args: 1, Reason: noLogin},
	{Name: "sentinel-pass", Args: 1, Reason: noLogin},

	{Name: "myid", Args: 1, Reason: sentinelState},
	{Name: "current-epoch", Args: 1, Reason: sentinelState},
	{Name: "config-epoch", Args: 2, Master: true, Reason: sentinelState},
	{Name: "leader-epoch", Args: 2, Master: true, Reason: sentinelState},
	{Name: "known-replica", Args: 3, Master: true, Reason: sentinelState},
	{Name: "known-slave", Args: 3, Master: true, Reason: sentinelState},
	{Name: "known-sentinel", Args: 3, Master: true, Reason: sentinelState},

	{Name: "deny-scripts-reconfig", Args: 1, Reason: noScripts},
	{Name: "notification-script", Args: 2, Master: true, Reason: noHooks},
	{Name: "client-reconfig-script", Args: 2, Master: true, Reason: noHooks},
	{Name: "rename-command", Args: 3, Master: true, Reason: raftMonitoring},
	{Name: "master-reboot-down-after-period", Args: 2, Master: true, Reason: raftMonitoring},
	{Name: "primary-reboot-down-after-period", Args: 2, Master: true, Reason: raftMonitoring},
}

// Reasons why Sentinel directives have no effect.
var (
	reportedOnly   = &Reason{Superseded, "the value is only reported by SENTINEL MASTER; failover timing is controlled by election-timeout"}
	noLogin        = &Reason{NotApplicable, "nodes authenticate each other with cluster-secret and need no user account"}
	sentinelState  = &Reason{NotApplicable, "Sentinel uses this directive to save its state; Holdfast tracks cluster state itself"}
	noScripts      = &Reason{Superseded, "script paths can never be changed with SENTINEL SET"}
	noHooks        = &Reason{NotImplemented, "Holdfast does not run external scripts; subscribe to events on the Sentinel port instead"}
	raftMonitoring = &Reason{NotApplicable, "nodes monitor each other through Raft rather than with Redis commands"}
)
