package acl

import (
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"errors"
	"slices"
	"strings"
)

// Rules that control RESTORE payload checks in Redis. Holdfast only stores and reports them.
const (
	sanitizePayload     = "sanitize-payload"
	skipSanitizePayload = "skip-sanitize-payload"
)

// hashSize is the length of a hex-encoded SHA-256 hash, the form in which Redis lists passwords.
const hashSize = 2 * sha256.Size

// User is a named set of passwords and permissions. It is safe for concurrent use.
type User struct {
	name         string
	on           bool
	nopass       bool // any password is accepted; hashes is empty
	hashes       []string
	sanitize     string // most recent payload sanitization rule, or ""
	selectors    []selector
	unrestricted commandSet // commands permitted regardless of keys and channels
	size         int        // length of the rules in bytes
	createdAt    uint64     // see CreatedAt
}

// New returns a user in the same initial state as one created by ACL SETUSER: disabled, with no
// passwords or permissions.
func New(name string) *User {
	u := &User{name: name, selectors: []selector{{}}}
	u.finalize()
	return u
}

// Default returns the initial "default" user: enabled, with nopass and all permissions.
func Default() *User {
	u := &User{name: DefaultName, on: true, nopass: true, selectors: []selector{{allKeys: true, allChannels: true}}}
	u.selectors[0].setAllCommands(true)
	u.finalize()
	return u
}

// Name returns the user's name.
func (u *User) Name() string { return u.name }

// Enabled reports whether clients may authenticate as this user.
func (u *User) Enabled() bool { return u.on }

// CreatedAt returns the number of the cluster operation that created the user, or 0. The number
// distinguishes the user from an earlier one with the same name, which was deleted or was replaced
// by an edit of the config files. It is not part of the replicated state.
func (u *User) CreatedAt() uint64 { return u.createdAt }

// WithCreatedAt returns a copy of u whose CreatedAt is the given operation number.
func (u *User) WithCreatedAt(operation uint64) *User {
	next := *u
	next.createdAt = operation
	return &next
}

// NoPass reports whether the user can authenticate with an arbitrary password.
func (u *User) NoPass() bool { return u.nopass }

// With returns a copy of u with the rules applied in order. A selector may span several arguments.
// For an invalid rule it returns Redis's error text, without the "ERR" prefix and with any password
// redacted.
func (u *User) With(rules ...string) (*User, error) {
	rules, err := joinSelectors(rules)
	if err != nil {
		return nil, err
	}
	next := *u
	next.hashes = slices.Clone(u.hashes)
	next.selectors = make([]selector, len(u.selectors))
	for i := range u.selectors {
		next.selectors[i] = u.selectors[i].clone()
	}
	for _, r := range rules {
		if err := next.apply(r); err != nil {
			return nil, ruleError(r, err)
		}
		if err := next.checkLimits(); err != nil {
			return nil, err
		}
	}
	next.finalize()
	if next.size > maxSize {
		return nil, errSize
	}
	return &next, nil
}

// Per-user limits, which bound the replicated state and the cost of a permission check.
const (
	maxPasswords = 256
	maxSelectors = 64
	maxEntries   = 4096    // rules and patterns
	maxSize      = 1 << 18 // total length of the rules in bytes
)

var (
	errPasswords = errors.New("a user cannot have more than 256 passwords")
	errSelectors = errors.New("a user cannot have more than 64 selectors")
	errEntries   = errors.New("a user cannot have more than 4096 rules and patterns")
	errSize      = errors.New("a user cannot have more than 256 KiB of rules")
)

func (u *User) checkLimits() error {
	entries := 0
	for i := range u.selectors {
		entries += u.selectors[i].numEntries()
	}
	switch {
	case len(u.hashes) > maxPasswords:
		return errPasswords
	case len(u.selectors) > maxSelectors+1:
		return errSelectors
	case entries > maxEntries:
		return errEntries
	}
	return nil
}

func (u *User) finalize() {
	u.unrestricted = catalog.open
	for i := range u.selectors {
		u.unrestricted.set(u.selectors[i].unrestricted(), true)
	}
	u.size = len(u.String())
}

// Rules returns the rules that ACL LIST prints for u. Applying them to New(u.Name()) recreates u.
// Passwords appear only as hashes.
func (u *User) Rules() []string {
	rules := u.Flags()
	for _, h := range u.hashes {
		rules = append(rules, "#"+h)
	}
	for i := range u.selectors {
		text := u.selectors[i].allRules()
		if i > 0 {
			text = []string{"(" + strings.Join(text, " ") + ")"}
		}
		rules = append(rules, text...)
	}
	return rules
}

// String returns the user's line in ACL LIST and in ACL files.
func (u *User) String() string { return "user " + u.name + " " + strings.Join(u.Rules(), " ") }

// Flags returns the user's flags as reported by ACL GETUSER.
func (u *User) Flags() []string {
	flags := []string{"off"}
	if u.on {
		flags[0] = "on"
	}
	if u.nopass {
		flags = append(flags, "nopass")
	}
	if u.sanitize != "" {
		flags = append(flags, u.sanitize)
	}
	return flags
}

// Hashes returns the hex-encoded SHA-256 password hashes. The caller must not modify the slice.
func (u *User) Hashes() []string { return u.hashes }

// Selectors returns the text form of all selectors, starting with the root selector.
func (u *User) Selectors() []Selector {
	list := make([]Selector, len(u.selectors))
	for i := range u.selectors {
		list[i] = u.selectors[i].describe()
	}
	return list
}

// SameAs reports whether u and o have the same passwords and permissions. It ignores rule order,
// because Redis lists rules in arbitrary order.
func (u *User) SameAs(o *User) bool {
	return u.on == o.on && u.nopass == o.nopass && equalUnordered(u.hashes, o.hashes) &&
		slices.EqualFunc(u.selectors, o.selectors, func(a, b selector) bool { return a.sameAs(&b) })
}

// Accepts reports, in constant time, whether hash matches one of the user's passwords. It does not
// check whether the user is enabled.
func (u *User) Accepts(hash string) bool {
	match := 0
	for _, h := range u.hashes {
		match |= subtle.ConstantTimeCompare([]byte(hash), []byte(h))
	}
	return u.nopass || match == 1
}

// Hash returns the stored form of a password.
func Hash(password string) string {
	sum := sha256.Sum256([]byte(password))
	return hex.EncodeToString(sum[:])
}

// HashRule replaces a plaintext password in a rule with its hash: >password becomes #hash, and
// <password becomes !hash. Other rules are returned unchanged.
func HashRule(rule string) string {
	switch {
	case strings.HasPrefix(rule, ">"):
		return "#" + Hash(rule[1:])
	case strings.HasPrefix(rule, "<"):
		return "!" + Hash(rule[1:])
	}
	return rule
}
