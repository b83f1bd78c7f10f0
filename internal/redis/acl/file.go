package acl

import (
	"errors"
	"fmt"
	"strings"
)

// ParseFile parses an ACL file, which consists of lines in ACL LIST format and blank lines. Like
// ACL LOAD, it reports every invalid line, prefixed with path. Errors never contain passwords.
// allChannels is the acl-pubsub-default setting.
func ParseFile(path, text string, allChannels bool) ([]*User, error) {
	var users []*User
	var problems strings.Builder
	seen := map[string]bool{}
	number := 0
	for line := range strings.Lines(text) {
		number++
		fields := strings.Split(strings.Trim(line, " \t\r\n"), " ")
		if len(fields) == 1 && fields[0] == "" {
			continue
		}
		u, err := ParseLine(fields, allChannels)
		switch {
		case err != nil:
			fmt.Fprintf(&problems, "%s:%d: %s. ", path, number, strings.TrimSuffix(err.Error(), "."))
		case seen[u.name]:
			fmt.Fprintf(&problems, "WARNING: Duplicate user '%s' found on line %d. ", u.name, number)
		case len(users) == maxUsers:
			return nil, errUsers
		default:
			seen[u.name] = true
			users = append(users, u)
		}
	}
	if problems.Len() > 0 {
		return nil, errors.New(problems.String() + "WARNING: ACL errors detected, no change to the previously active ACL rules was performed")
	}
	return users, nil
}

// Errors for unsupported Valkey extensions.
var (
	errDatabases = errors.New(`database permissions are not supported; only the "alldbs" rule is allowed`)
	errRoles     = errors.New("roles are not supported; add the role's rules to each user instead")
)

// ParseLine parses the fields of one ACL file line: the keyword "user", a name, and rules. Errors
// never contain passwords. Valkey's alldbs rule is ignored because every user has access to all
// databases.
func ParseLine(fields []string, allChannels bool) (*User, error) {
	if fields[0] == "role" {
		return nil, errRoles
	}
	if fields[0] != "user" || len(fields) < 2 {
		return nil, errors.New("should start with user keyword followed by the username")
	}
	if err := CheckName(fields[1]); err != nil {
		return nil, err
	}
	rules := make([]string, 0, len(fields)-2)
	for _, w := range fields[2:] {
		w = strings.Trim(w, "\t\r\n")
		switch name := strings.ToLower(w); {
		case name == "resetdbs" || strings.HasPrefix(name, "db="):
			return nil, errDatabases
		case strings.HasPrefix(name, "role="):
			return nil, errRoles
		case name != "alldbs":
			rules = append(rules, w)
		}
	}
	if allChannels {
		rules = append([]string{"allchannels"}, AllChannels(rules)...)
	}
	u, err := New(fields[1]).With(rules...)
	if ruleErr, ok := errors.AsType[*RuleError](err); ok && !errors.Is(err, errUnknown) {
		return nil, ruleErr.Err // omit the rule, because it may be a password
	}
	return u, err
}

// FormatFile formats users as an ACL file that ParseFile can read.
func FormatFile(users *Users) string {
	var b strings.Builder
	for u := range users.All() {
		b.WriteString(u.String())
		b.WriteByte('\n')
	}
	return b.String()
}
