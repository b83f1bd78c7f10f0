package acl

import (
	"maps"
	"slices"
	"strings"

	"github.com/holdfast/holdfast/internal/redis/glob"
)

// selector is a set of commands together with the keys and channels that those commands may access.
// It is modified only while its user is being built.
type selector struct {
	commands  commandSet
	firstArgs map[Command][]string // allowed first arguments for otherwise denied commands
	rules     []string             // command rules since the last +@all or -@all, such as "+get"

	keys    []keyPattern // empty if allKeys is set
	allKeys bool

	channels    []string // channel patterns; empty if allChannels is set
	allChannels bool
}

type keyPattern struct {
	pattern string
	use     Access // permitted access; never 0
}

func (s *selector) clone() selector {
	c := *s
	c.firstArgs = maps.Clone(s.firstArgs)
	c.rules, c.keys, c.channels = slices.Clone(s.rules), slices.Clone(s.keys), slices.Clone(s.channels)
	return c
}

func (s *selector) sameAs(o *selector) bool {
	return s.commands == o.commands && maps.EqualFunc(s.firstArgs, o.firstArgs, equalUnordered) &&
		equalUnordered(s.keyRules(), o.keyRules()) && equalUnordered(s.channelRules(), o.channelRules())
}

func equalUnordered(a, b []string) bool {
	return slices.Equal(slices.Sorted(slices.Values(a)), slices.Sorted(slices.Values(b)))
}

func (s *selector) check(work *glob.Work, c *Call) (d Denial, at int) {
	if !s.commands.has(c.Command) && !s.permitsFirstArg(c) {
		return DeniedCommand, 0
	}
	if !s.allKeys {
		for i := range c.Keys {
			if !s.permitsKey(work, &c.Keys[i]) {
				return DeniedKey, i
			}
		}
		if c.AllKeys != 0 && !s.permitsAllKeys(c.AllKeys) {
			return DeniedAllKeys, 0
		}
	}
	if !s.allChannels {
		for i, channel := range c.Channels {
			if !s.permitsChannel(work, channel, c.Patterns) {
				return DeniedChannel, i
			}
		}
	}
	return Permitted, 0
}

func (s *selector) permitsFirstArg(c *Call) bool {
	if len(s.firstArgs) == 0 || len(c.Args) < 2 {
		return false
	}
	return slices.ContainsFunc(s.firstArgs[c.Command], func(arg string) bool {
		return len(arg) == len(c.Args[1]) && strings.EqualFold(arg, string(c.Args[1]))
	})
}

func (s *selector) permitsKey(work *glob.Work, k *Key) bool {
	for i := range s.keys {
		if p := &s.keys[i]; p.use&k.Access == k.Access && matches(work, p.pattern, k.Name) {
			return true
		}
	}
	return false
}

// permitsAllKeys reports whether s grants the given access to every key. As in Redis, only the
// pattern * counts as matching every key.
func (s *selector) permitsAllKeys(use Access) bool {
	return slices.ContainsFunc(s.keys, func(k keyPattern) bool { return k.pattern == "*" && k.use&use == use })
}

// covers reports whether s grants the given access to every key with the prefix.
func (s *selector) covers(prefix string, use Access) bool {
	return s.allKeys || slices.ContainsFunc(s.keys, func(k keyPattern) bool { return k.use&use == use && k.covers(prefix) })
}

// permitsChannel reports whether s permits a channel or pattern. A requested pattern must be
// identical to one of the selector's patterns, because it could otherwise match channels that the
// user may not read.
func (s *selector) permitsChannel(work *glob.Work, name []byte, pattern bool) bool {
	for _, p := range s.channels {
		if pattern && p == string(name) || !pattern && matches(work, p, name) {
			return true
		}
	}
	return false
}

// Matching a name against a pattern has a work limit proportional to the name's length, so that it
// cannot stall other clients. Only a pattern with repeated parts after a * can exceed the limit.
const (
	workMin     = 4096
	workPerByte = 32
	// workPerPattern is the fixed cost of trying a pattern.
	workPerPattern = 20
)

// checkWork limits the pattern matching in one permission check to about 0.2 s, because checks also
// run when log entries are applied. Access is denied once the budget is spent.
const checkWork = 1 << 26

// matches reports whether name matches pattern. It subtracts the work spent from total.
func matches[T glob.Text](total *glob.Work, pattern string, name T) bool {
	granted := min(*total, glob.Work(workMin+workPerByte*len(name)))
	left := granted
	matched := glob.MatchWithin(&left, pattern, name)
	*total -= workPerPattern + granted - left
	return matched
}

// Selector is the text form of a selector, as returned by ACL GETUSER.
type Selector struct {
	Commands string // for example "-@all +get"
	Keys     string // for example "~a* %R~b*"
	Channels string // for example "&news.*"
}

func (s *selector) describe() Selector {
	return Selector{
		Commands: strings.Join(s.commandRules(), " "),
		Keys:     strings.Join(s.keyRules(), " "),
		Channels: strings.Join(s.channelRules(), " "),
	}
}

func (s *selector) commandRules() []string {
	all := "-@all"
	if s.commands.has(0) {
		all = "+@all"
	}
	return append([]string{all}, s.rules...)
}

func (s *selector) keyRules() []string {
	if s.allKeys {
		return []string{"~*"}
	}
	rules := make([]string, len(s.keys))
	for i, k := range s.keys {
		rules[i] = k.rule()
		if rules[i] == "~*" && len(s.keys) > 1 {
			// "~*" would be a parse error, because no other pattern may follow it.
			rules[i] = "%RW~*"
		}
	}
	return rules
}

// covers reports whether the pattern matches every key with the given prefix. It recognizes only
// patterns that consist of a literal followed by "*".
func (k *keyPattern) covers(prefix string) bool {
	start, ok := strings.CutSuffix(k.pattern, "*")
	return ok && !strings.ContainsAny(start, `*?[\`) && strings.HasPrefix(prefix, start)
}

func (k *keyPattern) rule() string {
	switch k.use {
	case Read:
		return "%R~" + k.pattern
	case Write:
		return "%W~" + k.pattern
	}
	return "~" + k.pattern
}

func (s *selector) channelRules() []string {
	if s.allChannels {
		return []string{"&*"}
	}
	rules := make([]string, len(s.channels))
	for i, c := range s.channels {
		rules[i] = "&" + c
	}
	return rules
}

// allRules returns the rules that rebuild s from an empty selector, in ACL LIST order.
func (s *selector) allRules() []string {
	rules := s.keyRules()
	if !s.allChannels {
		rules = append(rules, "resetchannels")
	}
	rules = append(rules, s.channelRules()...)
	return append(rules, s.commandRules()...)
}

func (s *selector) numEntries() int {
	n := len(s.keys) + len(s.channels) + len(s.rules)
	for _, args := range s.firstArgs {
		n += len(args)
	}
	return n
}

// setCommands allows or denies commands and clears their first-argument rules.
func (s *selector) setCommands(which *commandSet, rule string, on bool) {
	s.commands.set(which, on)
	maps.DeleteFunc(s.firstArgs, func(c Command, _ []string) bool { return which.has(c) })
	s.recordRule(rule, on)
}

// recordRule appends a command rule and drops the earlier rules that it overrides, namely those for
// the same name and those for the command's subcommands or first arguments.
func (s *selector) recordRule(rule string, on bool) {
	below := rule + "|"
	s.rules = slices.DeleteFunc(s.rules, func(old string) bool {
		return old[1:] == rule || strings.HasPrefix(old[1:], below)
	})
	sign := "-"
	if on {
		sign = "+"
	}
	s.rules = append(s.rules, sign+rule)
}

func (s *selector) setAllCommands(on bool) {
	s.commands, s.firstArgs, s.rules = commandSet{}, nil, nil
	if on {
		s.commands.fill()
	}
}

// unrestricted returns the commands that s permits with any keys and channels.
func (s *selector) unrestricted() *commandSet {
	if !s.allKeys || !s.allChannels {
		return &commandSet{}
	}
	return &s.commands
}

// isSpace reports whether r separates rules. Non-ASCII whitespace is not a separator and may appear
// in patterns.
func isSpace(r rune) bool { return strings.ContainsRune(" \t\n\v\f\r\x00", r) }

func hasSpace(s string) bool { return strings.ContainsFunc(s, isSpace) }

// equalRule reports whether rule equals one of the keywords, ignoring case.
func equalRule(rule string, keywords ...string) bool {
	return slices.ContainsFunc(keywords, func(w string) bool { return strings.EqualFold(rule, w) })
}
