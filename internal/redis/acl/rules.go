package acl

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Rule errors. The texts match Redis exactly.
var (
	errUnknown = errors.New("Unknown command or category name in ACL")                                     //nolint:staticcheck // Redis's wording
	errSyntax  = errors.New("Syntax error")                                                                //nolint:staticcheck // Redis's wording
	errAllKeys = errors.New("Adding a pattern after the * pattern (or the 'allkeys' flag) is not valid " + //nolint:staticcheck // Redis's wording
		"and does not have any effect. Try 'resetkeys' to start with an empty list of patterns")
	errAllChannels = errors.New("Adding a pattern after the * pattern (or the 'allchannels' flag) is not valid " + //nolint:staticcheck // Redis's wording
		"and does not have any effect. Try 'resetchannels' to start with an empty list of channels")
	errHash     = errors.New("The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters") //nolint:staticcheck // Redis's wording
	errFirstArg = errors.New("Allowing first-arg of a subcommand is not supported")                                               //nolint:staticcheck // Redis's wording
)

// ErrNoPassword is the reason for rejecting a rule that removes a password that the user lacks.
var ErrNoPassword = errors.New("The password you are trying to remove from the user does not exist") //nolint:staticcheck // Redis's wording

// RuleError describes an invalid rule. Its text never contains a password.
type RuleError struct {
	Rule string // with any password redacted
	Err  error  // the reason, in Redis's wording
}

// Error returns the text of the ACL SETUSER error reply.
func (e *RuleError) Error() string {
	return fmt.Sprintf("Error in ACL SETUSER modifier '%s': %s", e.Rule, e.Err)
}

// Unwrap returns the underlying error.
func (e *RuleError) Unwrap() error { return e.Err }

func ruleError(rule string, err error) error {
	if rule != "" && strings.ContainsRune("><#!", rune(rule[0])) {
		rule = rule[:1] + "(redacted)"
	}
	return &RuleError{rule, err}
}

// joinSelectors merges each selector that spans several arguments into one rule.
func joinSelectors(rules []string) ([]string, error) {
	if !slices.ContainsFunc(rules, opensSelector) {
		return rules, nil
	}
	var joined []string
	open := -1
	for i, r := range rules {
		switch {
		case open < 0 && opensSelector(r):
			open = i
		case open < 0:
			joined = append(joined, r)
		case strings.HasSuffix(r, ")"):
			joined = append(joined, strings.Join(rules[open:i+1], " "))
			open = -1
		}
	}
	if open >= 0 {
		return nil, fmt.Errorf("Unmatched parenthesis in acl selector starting at '%s'.", rules[open]) //nolint:staticcheck // Redis's wording
	}
	return joined, nil
}

// MentionsChannels reports whether any rule, including those inside selectors, grants or revokes
// access to channels.
func MentionsChannels(rules []string) bool {
	return slices.ContainsFunc(rules, func(rule string) bool {
		rule = strings.Trim(rule, "()")
		return strings.HasPrefix(rule, "&") || equalRule(rule, "allchannels", "resetchannels")
	})
}

// AllChannels rewrites rules so that every new selector starts with access to all channels, as does
// the user after a "reset" rule. It is used when acl-pubsub-default is set to allchannels.
func AllChannels(rules []string) []string {
	var all []string
	for _, r := range rules {
		switch {
		case equalRule(r, "reset"):
			all = append(all, r, "allchannels")
		case strings.HasPrefix(r, "("):
			all = append(all, "(allchannels "+r[1:])
		default:
			all = append(all, r)
		}
	}
	return all
}

func opensSelector(rule string) bool {
	return strings.HasPrefix(rule, "(") && !strings.HasSuffix(rule, ")")
}

func (u *User) apply(rule string) error {
	switch {
	case rule == "":
	case equalRule(rule, "on"):
		u.on = true
	case equalRule(rule, "off"):
		u.on = false
	case equalRule(rule, sanitizePayload):
		u.sanitize = sanitizePayload
	case equalRule(rule, skipSanitizePayload):
		u.sanitize = skipSanitizePayload
	case equalRule(rule, "nopass"):
		u.nopass, u.hashes = true, nil
	case equalRule(rule, "resetpass"):
		u.nopass, u.hashes = false, nil
	case strings.ContainsRune("><#!", rune(rule[0])):
		return u.changePassword(HashRule(rule))
	case rule[0] == '(' && rule[len(rule)-1] == ')':
		return u.addSelector(rule[1 : len(rule)-1])
	case equalRule(rule, "clearselectors"):
		u.selectors = u.selectors[:1]
	case equalRule(rule, "reset"):
		*u = User{name: u.name, sanitize: sanitizePayload, selectors: []selector{{}}}
	default:
		return u.selectors[0].apply(rule)
	}
	return nil
}

// changePassword applies a #hash or !hash rule.
func (u *User) changePassword(rule string) error {
	hash := rule[1:]
	if !isHash(hash) {
		return errHash
	}
	at := slices.Index(u.hashes, hash)
	switch {
	case rule[0] == '#' && at < 0:
		u.hashes, u.nopass = append(u.hashes, hash), false
	case rule[0] == '#':
		u.nopass = false
	case at < 0:
		return ErrNoPassword
	default:
		u.hashes = slices.Delete(u.hashes, at, at+1)
	}
	return nil
}

func isHash(s string) bool {
	return len(s) == hashSize && strings.Trim(s, "0123456789abcdef") == ""
}

func (u *User) addSelector(rules string) error {
	var s selector
	for rule := range strings.FieldsFuncSeq(rules, isSpace) {
		if strings.HasSuffix(rule, ")") {
			return errSyntax // in an ACL file, such a rule would end the selector early
		}
		if err := s.apply(rule); err != nil {
			return err
		}
	}
	u.selectors = append(u.selectors, s)
	return nil
}

// apply applies a command, key or channel rule.
func (s *selector) apply(rule string) error {
	switch {
	case equalRule(rule, "allkeys", "~*"):
		s.allKeys, s.keys = true, nil
	case equalRule(rule, "resetkeys"):
		s.allKeys, s.keys = false, nil
	case equalRule(rule, "allchannels", "&*"):
		s.allChannels, s.channels = true, nil
	case equalRule(rule, "resetchannels"):
		s.allChannels, s.channels = false, nil
	case equalRule(rule, "allcommands", "+@all"):
		s.setAllCommands(true)
	case equalRule(rule, "nocommands", "-@all"):
		s.setAllCommands(false)
	case rule[0] == '~' || rule[0] == '%':
		return s.addKeys(rule)
	case rule[0] == '&':
		return s.addChannels(rule[1:])
	case rule[0] == '+' || rule[0] == '-':
		return s.change(rule[1:], rule[0] == '+')
	default:
		return errSyntax
	}
	return nil
}

// addKeys applies a ~pattern, %R~pattern, %W~pattern or %RW~pattern rule.
func (s *selector) addKeys(rule string) error {
	if s.allKeys {
		return errAllKeys
	}
	modes, pattern, ok := strings.Cut(rule, "~")
	use := Read | Write
	if modes != "" {
		use = 0
		for _, m := range strings.ToUpper(modes[1:]) {
			bit := map[rune]Access{'R': Read, 'W': Write}[m]
			if bit == 0 || use&bit != 0 {
				return errSyntax
			}
			use |= bit
		}
	}
	if !ok || use == 0 || hasSpace(pattern) {
		return errSyntax
	}
	at := slices.IndexFunc(s.keys, func(k keyPattern) bool { return k.pattern == pattern })
	if at >= 0 {
		s.keys[at].use |= use
		return nil
	}
	s.keys = append(s.keys, keyPattern{pattern, use})
	return nil
}

func (s *selector) addChannels(pattern string) error {
	switch {
	case s.allChannels:
		return errAllChannels
	case hasSpace(pattern):
		return errSyntax
	case !slices.Contains(s.channels, pattern):
		s.channels = append(s.channels, pattern)
	}
	return nil
}

// change allows or denies a category, command, subcommand or first argument.
func (s *selector) change(name string, on bool) error {
	name = strings.ToLower(name)
	if category, ok := strings.CutPrefix(name, "@"); ok {
		i := categoryIndex(category)
		if i < 0 {
			return errUnknown
		}
		s.setCommands(&catalog.categories[i], name, on)
		return nil
	}
	if c := Lookup(name); c != 0 {
		s.setCommands(&catalog.list[c].affected, name, on)
		return nil
	}
	at := strings.LastIndexByte(name, '|')
	if at < 0 || !on {
		return errUnknown
	}
	return s.addFirstArg(Lookup(name[:at]), name[at+1:])
}

// addFirstArg permits c with the given first argument. c must not have subcommands.
func (s *selector) addFirstArg(c Command, arg string) error {
	switch {
	case c == 0:
		return errUnknown
	case catalog.list[c].parent != 0:
		return errFirstArg
	case arg == "" || hasSpace(arg):
		return errSyntax
	case catalog.list[c].container:
		return errUnknown
	}
	if s.firstArgs == nil {
		s.firstArgs = map[Command][]string{}
	}
	if !slices.Contains(s.firstArgs[c], arg) {
		s.firstArgs[c] = append(slices.Clip(s.firstArgs[c]), arg)
	}
	s.recordRule(c.Name()+"|"+arg, true)
	return nil
}
