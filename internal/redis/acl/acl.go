// Package acl holds users and what they may do, with the rules and the texts of Redis's ACL
// (redis.io/docs/management/security/acl). Users never change: a rule makes another user. The
// package is part of the deterministic core, and does not know connections, the state or the log.
//
// A user has a root selector, to which the rules outside parentheses belong, and further selectors.
// A call is permitted if one selector permits all of it: the command, the keys and the channels.
package acl

import (
	"slices"

	"github.com/holdfast/holdfast/internal/redis/glob"
)

// DefaultName is the user of connections that have not logged in.
const DefaultName = "default"

// Use is what a command does with a key.
type Use uint8

// The uses, as bits.
const (
	Read Use = 1 << iota
	Write
)

// Key is a key of a call.
type Key struct {
	Name []byte
	Use  Use // 0 for a command that looks at neither the value nor changes it, such as EXISTS
}

// Call is what a user wants to do.
type Call struct {
	Command  Command
	Args     [][]byte // the whole command, for rules about a first argument
	Keys     []Key
	AllKeys  Use // what it may do with keys that its arguments do not name
	Channels [][]byte
	Patterns bool // Channels are patterns, which must be permitted literally
	// Work is set by Check to the steps that matching the patterns has taken.
	Work int64
}

// Denial says what of a call is not permitted.
type Denial uint8

// The denials.
const (
	Permitted Denial = iota
	DeniedCommand
	DeniedKey
	DeniedAllKeys // a call that may use any key
	DeniedChannel
)

// Unrestricted reports whether every call is permitted.
func (u *User) Unrestricted() bool { return u.free.full() }

// Permits reports whether every call of this command is permitted, whatever its keys, channels and
// arguments. It costs a nanosecond: ask it first, and find the keys of a call only if it is false.
func (u *User) Permits(c Command) bool { return u.free.has(c) }

// Check returns what of a call is not permitted, and the place of the key or channel in its list. If
// no selector permits the call, it is the denial of the one that came furthest, as in Redis.
func (u *User) Check(c *Call) (d Denial, at int) {
	if u.free.has(c.Command) {
		return Permitted, 0
	}
	d = DeniedCommand
	work := glob.Work(checkWork)
	for i := range u.selectors {
		got, place := u.selectors[i].check(&work, c)
		c.Work = int64(checkWork - work)
		if got == Permitted {
			return Permitted, 0
		}
		if got > d || got == d && place > at {
			d, at = got, place
		}
	}
	return d, at
}

// Covers reports whether one of the patterns of u is for all keys that begin with prefix.
func (u *User) Covers(prefix string) bool {
	for i := range u.selectors {
		if s := &u.selectors[i]; s.allKeys || slices.ContainsFunc(s.keys, func(k keyPattern) bool { return k.covers(prefix) }) {
			return true
		}
	}
	return false
}

// Sees reports whether u may learn the name of a key: one of the patterns is for that key. steps is
// the work of matching them.
func (u *User) Sees(key string) (sees bool, steps int64) {
	for i := range u.selectors {
		if u.selectors[i].allKeys {
			return true, 0
		}
	}
	work := glob.Work(checkWork)
	for i := 0; i < len(u.selectors) && !sees; i++ {
		sees = slices.ContainsFunc(u.selectors[i].keys, func(k keyPattern) bool { return matches(&work, k.pattern, key) })
	}
	return sees, int64(checkWork - work)
}

// Hears reports whether u may be subscribed to a channel, or to a pattern of channels.
func (u *User) Hears(channel string, pattern bool) bool {
	work := glob.Work(checkWork)
	for i := range u.selectors {
		if s := &u.selectors[i]; s.allChannels || s.permitsChannel(&work, []byte(channel), pattern) {
			return true
		}
	}
	return false
}
