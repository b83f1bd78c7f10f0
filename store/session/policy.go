// Package session defines session policies and the table in which the store tracks each policy's
// sessions and tombstones. Package store enforces the policies. See
// docs/adr/0069-session-policies.md.
//
// The package is part of the deterministic core.
package session

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast/holdfast/internal/redis/decimal"
	"github.com/holdfast/holdfast/internal/sys/codec"
	"github.com/holdfast/holdfast/store/ownerpath"
	"github.com/holdfast/holdfast/store/slotmap"
)

// Limits on policies.
const (
	MaxPolicies = 16
	// MaxBatch is the number of sessions that one command lists or ends for an owner. It is also
	// the highest value of MAXPEROWNER.
	MaxBatch = 1000
	// MaxOwnerPaths is the number of times that OWNER may be given.
	MaxOwnerPaths = 4
	// MaxSeconds is the highest value of TOMBSTONE, MAXAGE, TOUCHAFTER and BLOCK.
	MaxSeconds = 10 * 365 * 24 * 60 * 60

	maxName    = 64
	maxKeyPart = 1024 // length of a prefix, or value of IDLENGTH
	maxDB      = 1 << 20
)

// Scope selects the keys of a policy and locates their owners.
type Scope struct {
	DB       int
	Prefix   string
	IDLength int64             // length of a key name without the prefix; 0 for any length
	Owners   []*ownerpath.Path // in order of precedence; empty if every matching key is a session
}

// Matches reports whether a key in the scope's database belongs to the scope.
func (s *Scope) Matches(key string) bool {
	return strings.HasPrefix(key, s.Prefix) && (s.IDLength == 0 || int64(len(key)-len(s.Prefix)) == s.IDLength)
}

// HasOwner reports whether the scope has an OWNER option.
func (s *Scope) HasOwner() bool { return len(s.Owners) > 0 }

// Paths returns the values of the OWNER options.
func (s *Scope) Paths() (paths []string) {
	for _, path := range s.Owners {
		paths = append(paths, path.String())
	}
	return paths
}

// SameKeys reports whether two scopes select the same keys.
func (s *Scope) SameKeys(o *Scope) bool {
	return s.DB == o.DB && s.Prefix == o.Prefix && s.IDLength == o.IDLength
}

// SameOwners reports whether two scopes have the same owner paths.
func (s *Scope) SameOwners(o *Scope) bool {
	return slices.EqualFunc(s.Owners, o.Owners, func(a, b *ownerpath.Path) bool { return a.String() == b.String() })
}

func (s *Scope) overlaps(o *Scope) bool {
	return s.DB == o.DB && (strings.HasPrefix(s.Prefix, o.Prefix) || strings.HasPrefix(o.Prefix, s.Prefix))
}

// Policy is a named set of rules for the sessions in a scope. A rule with the value 0 is disabled.
// A Policy is immutable once the store has it.
type Policy struct {
	Name string
	Scope
	Tombstone   int64 // in seconds
	MaxAge      int64 // in seconds
	MaxPerOwner int64
	TouchAfter  int64 // in seconds
}

// Cap returns the expire time that the policy allows for a session that began at since and would
// otherwise expire at expireTime. All times are in ms, and an expire time of 0 means never.
func (p *Policy) Cap(since, expireTime int64) int64 {
	if limit := since + p.MaxAge*1000; p.MaxAge != 0 && (expireTime == 0 || expireTime > limit) {
		return limit
	}
	return expireTime
}

// toleranceShare limits early expiration to 1/toleranceShare of the requested TTL.
const toleranceShare = 10

// Tolerance returns the smallest extension that is not skipped if a renewal requests the given TTL.
// Both are in ms.
func (p *Policy) Tolerance(ttl int64) int64 { return min(p.TouchAfter*1000, ttl/toleranceShare) }

// CheckShardable returns an error if a sharded cluster cannot enforce p, because a rule would
// relate keys on different shards.
func (p *Policy) CheckShardable() error {
	switch {
	case p.MaxPerOwner != 0:
		return errors.New("a sharded cluster cannot enforce MAXPEROWNER; remove it from the session policy")
	case p.looksLikeRack() && !slotmap.HasTag(p.Prefix): // otherwise, every login would fail
		return ErrRackSharded
	}
	return nil
}

// Option names.
const (
	optPrefix      = "PREFIX"
	optIDLength    = "IDLENGTH"
	optOwner       = "OWNER"
	optTombstone   = "TOMBSTONE"
	optMaxAge      = "MAXAGE"
	optMaxPerOwner = "MAXPEROWNER"
	optTouchAfter  = "TOUCHAFTER"
)

var optionNames = []string{optPrefix, optIDLength, optOwner, optTombstone, optMaxAge, optMaxPerOwner, optTouchAfter}

// MaxOptions is the largest valid number of option names and values.
const MaxOptions = 2 * (6 + MaxOwnerPaths)

// LevelOf returns the lowest apply level at which all nodes can parse the given options. It takes
// the options rather than a Policy because release 0.1.0 rejects even TOUCHAFTER 0.
func LevelOf(options []string) int {
	level := 1
	for pair := range slices.Chunk(options, 2) {
		switch {
		case strings.EqualFold(pair[0], optTouchAfter):
			level = max(level, 2)
		case strings.EqualFold(pair[0], optOwner) && len(pair) == 2:
			if path, err := ownerpath.Parse(pair[1]); err == nil {
				level = max(level, path.Level())
			}
		}
	}
	return level
}

// ParsePolicy parses a policy's name and its options as they appear in SESSION POLICY SET. The
// result is for database 0. Errors are meant for operators.
func ParsePolicy(name string, options []string) (*Policy, error) {
	const nameBytes = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-."
	if name == "" || len(name) > maxName || strings.Trim(name, nameBytes) != "" {
		return nil, fmt.Errorf("a policy name must consist of 1 to %d letters, digits, '_', '-' or '.'", maxName)
	}
	p := &Policy{Name: name}
	return p, p.parse(options, optPrefix, optTombstone)
}

// ParseScope is like ParsePolicy, but does not require the rules, and discards them.
func ParseScope(options []string) (*Scope, error) {
	var p Policy
	return &p.Scope, p.parse(options, optPrefix)
}

func (p *Policy) parse(options []string, required ...string) error {
	var seen []string
	for pair := range slices.Chunk(options, 2) {
		i := slices.IndexFunc(optionNames, func(name string) bool { return strings.EqualFold(name, pair[0]) })
		switch {
		case i < 0:
			return errors.New("unknown option; expected one of " + strings.Join(optionNames, ", "))
		case optionNames[i] == optOwner && len(p.Owners) == MaxOwnerPaths:
			return fmt.Errorf("OWNER can be given at most %d times", MaxOwnerPaths)
		case len(pair) < 2 || optionNames[i] != optOwner && slices.Contains(seen, optionNames[i]):
			return errors.New(optionNames[i] + " takes exactly one value")
		}
		if err := p.set(optionNames[i], pair[1]); err != nil {
			return fmt.Errorf("invalid %s: %w", optionNames[i], err)
		}
		seen = append(seen, optionNames[i])
	}
	for _, name := range required {
		if !slices.Contains(seen, name) {
			return errors.New(name + " is required")
		}
	}
	switch {
	case !p.HasOwner() && p.IDLength == 0:
		return errors.New("IDLENGTH is required without OWNER, to distinguish sessions from other keys such as locks")
	case !p.HasOwner() && p.MaxPerOwner != 0:
		return errors.New("MAXPEROWNER requires OWNER")
	}
	return nil
}

func (p *Policy) set(option, value string) (err error) {
	switch option {
	case optPrefix:
		if p.Prefix = value; len(value) > maxKeyPart {
			err = fmt.Errorf("must be at most %d bytes long", maxKeyPart)
		}
	case optIDLength:
		p.IDLength, err = parseUpTo(maxKeyPart, value)
	case optOwner:
		var path *ownerpath.Path
		path, err = ownerpath.Parse(value)
		p.Owners = append(p.Owners, path)
	case optTombstone:
		p.Tombstone, err = parseUpTo(MaxSeconds, value)
	case optMaxAge:
		p.MaxAge, err = parseUpTo(MaxSeconds, value)
	case optMaxPerOwner:
		p.MaxPerOwner, err = parseUpTo(MaxBatch, value)
	case optTouchAfter:
		p.TouchAfter, err = parseUpTo(MaxSeconds, value)
	}
	return err
}

func parseUpTo(limit int64, text string) (int64, error) {
	n, ok := decimal.Parse([]byte(text))
	if !ok || n < 0 || n > limit {
		return 0, fmt.Errorf("must be an integer from 0 to %d", limit)
	}
	return n, nil
}

// Options returns the canonical form of the options, which ParsePolicy accepts.
func (p *Policy) Options() []string {
	options := []string{optPrefix, p.Prefix}
	number := func(name string, n int64) {
		if n != 0 || name == optTombstone {
			options = append(options, name, strconv.FormatInt(n, 10))
		}
	}
	number(optIDLength, p.IDLength)
	for _, path := range p.Paths() {
		options = append(options, optOwner, path)
	}
	number(optTombstone, p.Tombstone)
	number(optMaxAge, p.MaxAge)
	number(optMaxPerOwner, p.MaxPerOwner)
	number(optTouchAfter, p.TouchAfter)
	return options
}

// Encode returns the contents of the policy's shared record: the database, followed by the
// length-prefixed options. Policies with equal settings have equal encodings.
func (p *Policy) Encode() string {
	b := binary.AppendUvarint(nil, uint64(p.DB))
	for _, option := range p.Options() {
		b = codec.AppendBytes(b, option)
	}
	return string(b)
}

// DecodePolicy parses the output of Policy.Encode.
func DecodePolicy(name, contents string) (*Policy, error) {
	r := codec.Reader{Rest: []byte(contents)}
	db := r.Uvarint()
	var options []string
	for len(r.Rest) > 0 && len(options) < MaxOptions {
		options = append(options, r.Text())
	}
	if !r.Done() || db > maxDB {
		return nil, errors.New("malformed session policy")
	}
	p, err := ParsePolicy(name, options)
	if err != nil {
		return nil, err
	}
	p.DB = int(db)
	return p, nil
}

// Policies is an immutable list of policies with disjoint scopes, sorted by name.
type Policies []*Policy

// Names returns the names of the policies.
func (list Policies) Names() (names []string) {
	for _, p := range list {
		names = append(names, p.Name)
	}
	return names
}

// Find returns the named policy, or nil.
func (list Policies) Find(name string) *Policy {
	return list.first(func(p *Policy) bool { return p.Name == name })
}

// For returns the policy that applies to a key, or nil.
func (list Policies) For(db int, key string) *Policy {
	return list.first(func(p *Policy) bool { return p.DB == db && p.Matches(key) })
}

// SkipRenewals reports whether any of the policies has TOUCHAFTER.
func (list Policies) SkipRenewals() bool {
	return slices.ContainsFunc(list, func(p *Policy) bool { return p.TouchAfter != 0 })
}

func (list Policies) first(match func(p *Policy) bool) *Policy {
	if i := slices.IndexFunc(list, match); i >= 0 {
		return list[i]
	}
	return nil
}

// Without returns a copy of the list that omits the named policy.
func (list Policies) Without(name string) Policies {
	return slices.DeleteFunc(slices.Clone(list), func(p *Policy) bool { return p.Name == name })
}

// With returns a copy of the list in which p is added, or replaces the policy with the same name.
// It fails if p selects other keys than that policy, overlaps another policy, or exceeds
// MaxPolicies.
func (list Policies) With(p *Policy) (Policies, error) {
	if old := list.Find(p.Name); old != nil && !old.SameKeys(&p.Scope) {
		return nil, errors.New("a policy's database, PREFIX and IDLENGTH cannot be changed; delete the policy first")
	}
	list = list.Without(p.Name)
	if other := list.first(func(o *Policy) bool { return o.overlaps(&p.Scope) }); other != nil {
		return nil, fmt.Errorf("the prefix overlaps that of session policy '%s'", other.Name)
	}
	if len(list) == MaxPolicies {
		return nil, fmt.Errorf("a cluster can have at most %d session policies", MaxPolicies)
	}
	list = append(list, p)
	slices.SortFunc(list, func(a, b *Policy) int { return strings.Compare(a.Name, b.Name) })
	return list, nil
}
