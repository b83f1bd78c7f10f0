// Package acl implements users and their permissions, with the rule syntax and error texts of Redis
// ACLs (redis.io/docs/management/security/acl). Users are immutable: applying a rule returns a new
// user. The package is part of the deterministic core and is independent of connections, the store
// and the log.
//
// A user has a root selector, which holds the rules outside parentheses, and any number of
// additional selectors. A call is permitted if a single selector permits its command, keys and
// channels.
package acl

import (
	"slices"

	"github.com/holdfast/holdfast/internal/redis/glob"
)

// DefaultName is the name of the user that unauthenticated connections run as.
const DefaultName = "default"

// Access is a bit set that describes how a command accesses a key.
type Access uint8

// Key access modes.
const (
	Read Access = 1 << iota
	Write
)

// Key is a key accessed by a call.
type Key struct {
	Name   []byte
	Access Access // 0 if the command neither reads nor writes the value, as with EXISTS
}

// Call is a command invocation to be checked.
type Call struct {
	Command  Command
	Args     [][]byte // command name and arguments, for first-argument rules
	Keys     []Key
	AllKeys  Access // access to keys that are not named in the arguments
	Channels [][]byte
	Patterns bool // Channels holds patterns, which must match a rule literally
	// Work is set by Check to the number of steps spent on pattern matching.
	Work int64
}

// Denial identifies the part of a call that is not permitted.
type Denial uint8

// Results of a permission check.
const (
	Permitted Denial = iota
	DeniedCommand
	DeniedKey
	DeniedAllKeys // the call may access arbitrary keys
	DeniedChannel
)

// Unrestricted reports whether every call is permitted.
func (u *User) Unrestricted() bool { return u.unrestricted.full() }

// Permits reports whether the command is permitted regardless of its keys, channels and arguments.
// It is much cheaper than Check, so call it first and extract the keys only if it returns false.
func (u *User) Permits(c Command) bool { return u.unrestricted.has(c) }

// Check returns the part of a call that is not permitted, and the index of the offending key or
// channel. If no selector permits the call, the result comes from the selector that passed the most
// checks, as in Redis.
func (u *User) Check(c *Call) (d Denial, at int) {
	if u.unrestricted.has(c.Command) {
		return Permitted, 0
	}
	d = DeniedCommand
	work := glob.Work(checkWork)
	for i := range u.selectors {
		got, index := u.selectors[i].check(&work, c)
		c.Work = int64(checkWork - work)
		if got == Permitted {
			return Permitted, 0
		}
		if got > d || got == d && index > at {
			d, at = got, index
		}
	}
	return d, at
}

// Covers reports whether u has a key pattern that matches every key with the given prefix.
func (u *User) Covers(prefix string) bool {
	return slices.ContainsFunc(u.selectors, func(s selector) bool { return s.covers(prefix, 0) })
}

// PermitsPrefix reports whether one selector permits both the command and the given access to every
// key with the prefix.
func (u *User) PermitsPrefix(c Command, use Access, prefix string) bool {
	return slices.ContainsFunc(u.selectors, func(s selector) bool { return s.commands.has(c) && s.covers(prefix, use) })
}

// CanSeeKey reports whether u may see a key's name, that is, whether any of u's key patterns
// matches the key. steps is the work spent on matching.
func (u *User) CanSeeKey(key string) (ok bool, steps int64) {
	for i := range u.selectors {
		if u.selectors[i].allKeys {
			return true, 0
		}
	}
	work := glob.Work(checkWork)
	for i := 0; i < len(u.selectors) && !ok; i++ {
		ok = slices.ContainsFunc(u.selectors[i].keys, func(k keyPattern) bool { return matches(&work, k.pattern, key) })
	}
	return ok, int64(checkWork - work)
}

// CanSubscribe reports whether u may subscribe to a channel or channel pattern.
func (u *User) CanSubscribe(channel string, pattern bool) bool {
	work := glob.Work(checkWork)
	for i := range u.selectors {
		if s := &u.selectors[i]; s.allChannels || s.permitsChannel(&work, []byte(channel), pattern) {
			return true
		}
	}
	return false
}
