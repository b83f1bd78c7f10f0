package redisconf

import (
	"iter"
	"slices"
	"strings"
)

// Fate is what becomes of a directive here.
type Fate int

// The fates.
const (
	Served      Fate = iota // Holdfast has the directive, too
	Exceeded                // accepted: Holdfast does more than it asks for
	Meaningless             // accepted: there is nothing here that it could change
	NotYet                  // accepted, but what it asks for is not built yet
)

// Reason is why a directive has no effect of its own. Directives with one reason share it.
type Reason struct {
	Fate Fate
	Text string // a sentence without its full stop
}

// Syntax is which values a directive takes: one of the constants, or words separated by "|".
type Syntax string

// The values of Syntax that are no list of words.
const (
	YesNo  Syntax = "yes|no"
	Number Syntax = "number" // whole, at least 0
	Signed Syntax = "signed number"
	Size   Syntax = "memory"
	Text   Syntax = "text"
	Words  Syntax = "words" // any number of them
)

// Directive is one directive of Redis or Valkey.
type Directive struct {
	Name  string
	Alias string // the other name that CONFIG GET shows, "" for none
	// Default is what CONFIG GET shows if no file sets the directive. It is that of Redis 7.2, or of the
	// version that has the directive; but if Holds is set, it is the value that a node acts by, whatever
	// a file says.
	Default string
	Holds   bool

	Takes     Syntax // Takes and Default are not set for directives that Holdfast has, too
	Fixed     bool   // CONFIG SET of Redis does not change it
	Protected bool   // it does so only with enable-protected-configs
	Hidden    bool   // CONFIG GET shows it only by its whole name
	Why       *Reason
}

// Find returns the directive with this name or alias, in any case.
func Find(name string) (*Directive, bool) {
	for d := range All() {
		if strings.EqualFold(d.Name, name) || d.Alias != "" && strings.EqualFold(d.Alias, name) {
			return d, true
		}
	}
	return nil, false
}

// All returns every directive, those with one reason together. They must not be changed.
func All() iter.Seq[*Directive] {
	return func(yield func(*Directive) bool) {
		for i := range directives {
			if !yield(&directives[i]) {
				return
			}
		}
	}
}

// Fate is what becomes of the directive.
func (d *Directive) Fate() Fate {
	if d.Why == nil {
		return Served
	}
	return d.Why.Fate
}

// Sub is one of the settings that begin with "sentinel" in a sentinel.conf.
type Sub struct {
	Name   string
	Args   int  // how many values it has at least
	Master bool // the first one is the name of a master
	Why    *Reason
}

// FindSub returns the setting with this name, in any case.
func FindSub(name string) (*Sub, bool) {
	i := slices.IndexFunc(subs, func(s Sub) bool { return strings.EqualFold(s.Name, name) })
	if i < 0 {
		return nil, false
	}
	return &subs[i], true
}

var subs = []Sub{
	{Name: "monitor", Args: 4, Master: true},
	{Name: "announce-ip", Args: 1},
	{Name: "announce-port", Args: 1},
	{Name: "resolve-hostnames", Args: 1},
	{Name: "announce-hostnames", Args: 1},

	{Name: "down-after-milliseconds", Args: 2, Master: true, Why: reported},
	{Name: "failover-timeout", Args: 2, Master: true, Why: reported},
	{Name: "parallel-syncs", Args: 2, Master: true, Why: reported},

	{Name: "auth-pass", Args: 2, Master: true, Why: noLogin},
	{Name: "auth-user", Args: 2, Master: true, Why: noLogin},
	{Name: "sentinel-user", Args: 1, Why: noLogin},
	{Name: "sentinel-pass", Args: 1, Why: noLogin},

	{Name: "myid", Args: 1, Why: itsNotes},
	{Name: "current-epoch", Args: 1, Why: itsNotes},
	{Name: "config-epoch", Args: 2, Master: true, Why: itsNotes},
	{Name: "leader-epoch", Args: 2, Master: true, Why: itsNotes},
	{Name: "known-replica", Args: 3, Master: true, Why: itsNotes},
	{Name: "known-slave", Args: 3, Master: true, Why: itsNotes},
	{Name: "known-sentinel", Args: 3, Master: true, Why: itsNotes},

	{Name: "deny-scripts-reconfig", Args: 1, Why: noScripts},
	{Name: "notification-script", Args: 2, Master: true, Why: noPrograms},
	{Name: "client-reconfig-script", Args: 2, Master: true, Why: noPrograms},
	{Name: "rename-command", Args: 3, Master: true, Why: inside},
	{Name: "master-reboot-down-after-period", Args: 2, Master: true, Why: inside},
	{Name: "primary-reboot-down-after-period", Args: 2, Master: true, Why: inside},
}

// Reasons of settings of a sentinel.conf.
var (
	reported   = &Reason{Exceeded, "SENTINEL MASTER reports them; election-timeout decides when a new master is elected"}
	noLogin    = &Reason{Meaningless, "the nodes know each other by cluster-secret, and need no user of their own"}
	itsNotes   = &Reason{Meaningless, "they are Sentinel's notes of other machines; the cluster keeps its own"}
	noScripts  = &Reason{Exceeded, "SENTINEL SET never changes scripts"}
	noPrograms = &Reason{NotYet, "the node starts no programs; subscribe to the events of the Sentinel port instead"}
	inside     = &Reason{Meaningless, "the nodes watch each other through Raft, without commands"}
)
