package acl

import (
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"errors"
	"slices"
	"strings"
)

// The two rules about RESTORE, which Holdfast keeps and shows.
const (
	sanitizePayload     = "sanitize-payload"
	skipSanitizePayload = "skip-sanitize-payload"
)

// hashSize is the length of a SHA-256 in hex, as Redis shows passwords.
const hashSize = 2 * sha256.Size

// User is a name with passwords and permissions. It is safe for concurrent use.
type User struct {
	name      string
	on        bool
	nopass    bool     // any password is right; there are no hashes then
	hashes    []string // of the passwords
	sanitize  string   // which rule about RESTORE was given last; "" for none
	selectors []selector
	free      commandSet // permitted with any keys and channels; see settle
	size      int        // length of the rules in bytes
	born      uint64     // see Born
}

// New is a user as ACL SETUSER creates it: off, without a password, and with no permission.
func New(name string) *User {
	u := &User{name: name, selectors: []selector{{}}}
	u.settle()
	return u
}

// Default is the user "default" as it is until somebody changes it: on, without a password, and
// with all permissions.
func Default() *User {
	u := &User{name: DefaultName, on: true, nopass: true, selectors: []selector{{allKeys: true, allChannels: true}}}
	u.selectors[0].setAllCommands(true)
	u.settle()
	return u
}

// Name is the name of the user.
func (u *User) Name() string { return u.name }

// On reports whether somebody may log in as this user.
func (u *User) On() bool { return u.on }

// Born is the operation of the cluster that has created the user, 0 if there is none. A user who was
// deleted and created again is another one, whatever the name.
func (u *User) Born() uint64 { return u.born }

// BornIn is the same user, created by another operation.
func (u *User) BornIn(operation uint64) *User {
	next := *u
	next.born = operation
	return &next
}

// NoPass reports whether any password is right.
func (u *User) NoPass() bool { return u.nopass }

// With is the user after some rules, in the order given. If one is wrong the error has the text that
// Redis answers, without any password and without "ERR". Rules of a selector may be several
// arguments.
func (u *User) With(rules ...string) (*User, error) {
	rules, err := join(rules)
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
		if err := next.bounded(); err != nil {
			return nil, err
		}
	}
	next.settle()
	if next.size > maxSize {
		return nil, errSize
	}
	return &next, nil
}

// Limits of a user. They keep the state and the work for a command small.
const (
	maxPasswords = 256
	maxSelectors = 64
	maxEntries   = 4096    // rules and patterns
	maxSize      = 1 << 18 // bytes of the rules
)

var (
	errPasswords = errors.New("a user cannot have more than 256 passwords")
	errSelectors = errors.New("a user cannot have more than 64 selectors")
	errEntries   = errors.New("a user cannot have more than 4096 rules and patterns")
	errSize      = errors.New("the rules of a user cannot be longer than 256 KiB")
)

// bounded returns an error if the user exceeds a limit.
func (u *User) bounded() error {
	entries := 0
	for i := range u.selectors {
		entries += u.selectors[i].weight()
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

// settle computes what follows from the rules.
func (u *User) settle() {
	u.free = catalogue.open
	for i := range u.selectors {
		u.free.set(u.selectors[i].free(), true)
	}
	u.size = len(u.String())
}

// Rules make this user of New(u.Name()). They are those that ACL LIST shows, and contain no password,
// only hashes.
func (u *User) Rules() []string {
	rules := u.Flags()
	for _, h := range u.hashes {
		rules = append(rules, "#"+h)
	}
	for i := range u.selectors {
		text := u.selectors[i].text()
		if i > 0 {
			text = []string{"(" + strings.Join(text, " ") + ")"}
		}
		rules = append(rules, text...)
	}
	return rules
}

// String is the user's line in ACL LIST and in files of users.
func (u *User) String() string { return "user " + u.name + " " + strings.Join(u.Rules(), " ") }

// Flags are the flags that ACL GETUSER shows.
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

// Hashes are the SHA-256 of the passwords in hex. The slice belongs to the user.
func (u *User) Hashes() []string { return u.hashes }

// Selectors are the root selector and the others, in words.
func (u *User) Selectors() []Selector {
	list := make([]Selector, len(u.selectors))
	for i := range u.selectors {
		list[i] = u.selectors[i].describe()
	}
	return list
}

// SameAs reports whether u and o have the same passwords and permissions, in whatever order their
// rules are: Redis writes them in any order.
func (u *User) SameAs(o *User) bool {
	return u.on == o.on && u.nopass == o.nopass && sameWords(u.hashes, o.hashes) &&
		slices.EqualFunc(u.selectors, o.selectors, func(a, b selector) bool { return a.sameAs(&b) })
}

// Accepts reports whether the password with this hash is right. That takes as long for a wrong one.
// Whether the user is on does not matter.
func (u *User) Accepts(hash string) bool {
	right := 0
	for _, h := range u.hashes {
		right |= subtle.ConstantTimeCompare([]byte(hash), []byte(h))
	}
	return u.nopass || right == 1
}

// Hash is a password as users keep it.
func Hash(password string) string {
	sum := sha256.Sum256([]byte(password))
	return hex.EncodeToString(sum[:])
}

// Hashed is a rule without the password that it may contain: >password becomes #hash, and <password
// !hash. Other rules are returned as they are.
func Hashed(rule string) string {
	switch {
	case strings.HasPrefix(rule, ">"):
		return "#" + Hash(rule[1:])
	case strings.HasPrefix(rule, "<"):
		return "!" + Hash(rule[1:])
	}
	return rule
}
