package users

import (
	"slices"
	"strings"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/redis/acl"
)

// Login is a user name and password for the data port. An empty User means the default user.
type Login struct{ User, Password string }

// FindLogin returns the login with which an administration tool can authenticate to the node that c
// configures. If name is not empty, it is the login of that user. Otherwise it is the login of the
// default user or, if that user is disabled or restricted, of the first enabled user that has +@all
// and a cleartext password. The password is empty if c does not contain it in cleartext.
func FindLogin(c *config.Config, name string) (Login, error) {
	lines, err := ruleLines(c.Users, c.ACLFile)
	if err != nil {
		return Login{User: name}, err
	}
	if !slices.ContainsFunc(lines, func(line []string) bool { return line[0] == "default" }) {
		if name == "" || name == "default" {
			return Login{name, c.RequirePass}, nil
		}
	}
	found := Login{User: name}
	for _, line := range lines {
		u, err := acl.ParseLine(append([]string{"user"}, line...), false)
		if err != nil {
			continue // the node reports invalid rules
		}
		password := cleartextPassword(u, line[1:])
		admin := name == "" && u.Enabled() && u.Selectors()[0].Commands == "+@all"
		switch {
		case u.Name() == name, admin && u.Name() == "default":
			return Login{name, password}, nil
		case admin && password != "" && found.User == "":
			found = Login{u.Name(), password}
		}
	}
	return found, nil
}

// cleartextPassword returns the first password in rules that u accepts, or "" if there is none.
func cleartextPassword(u *acl.User, rules []string) string {
	for _, rule := range rules {
		if password, ok := strings.CutPrefix(rule, ">"); ok && u.Accepts(acl.Hash(password)) {
			return password
		}
	}
	return ""
}
