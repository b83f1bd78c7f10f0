package command

import (
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/decimal"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

func userSpec(name, syntax, summary, complexity string, do Handler) *Spec {
	return &Spec{
		Name: name, Arity: -3, Flags: FlagAdmin | FlagNoScript | FlagLoading | FlagStale, Group: "server", Since: "6.0.0",
		Syntax: syntax, Summary: summary, Complexity: complexity, Do: do,
	}
}

// ACLSetUser returns the ACL SETUSER subcommand.
func ACLSetUser() *Spec {
	do := Replicates(parseSetUser, setUser)
	do.Prepare = prepareRules
	s := userSpec("setuser", "username [rule [rule ...]]", "Creates a user or changes its ACL rules.",
		"O(N) in the number of rules", do)
	s.Secret = func([][]byte, int) bool { return true }
	return s.DescribedBy(DescribeSetUser)
}

// ACLDelUser returns the ACL DELUSER subcommand.
func ACLDelUser() *Spec {
	return userSpec("deluser", "username [username ...]", "Deletes the specified users.", "O(N) in the number of users",
		Replicates(parseDelUser, delUser)).DescribedBy(DescribeDelUser)
}

// allChannelsIfNew is an internal SETUSER rule that grants access to all channels, but only if the
// user is being created. It must be the first rule.
const allChannelsIfNew = "allchannels-if-new"

// prepareRules replaces the passwords in a SETUSER call with hashes. allChannels is true if
// acl-pubsub-default is set to "allchannels".
func prepareRules(args [][]byte, allChannels bool) [][]byte {
	rules := make([]string, len(args)-3)
	for i, rule := range args[3:] {
		rules[i] = acl.HashRule(string(rule))
	}
	if allChannels {
		rules = append([]string{allChannelsIfNew}, acl.AllChannels(rules)...)
	}
	prepared := slices.Clone(args[:3])
	for _, rule := range rules {
		prepared = append(prepared, []byte(rule))
	}
	return prepared
}

type userRules struct {
	name        string
	rules       []string
	allChannels bool // grant all channels if the user is being created
}

// parseUserRules validates the rules as far as it can without knowing the user's current state.
func parseUserRules(name []byte, rules [][]byte) (userRules, error) {
	op := userRules{name: string(name)}
	if err := acl.CheckName(op.name); err != nil {
		return op, err
	}
	var stateless []string
	for _, r := range rules {
		rule := string(r)
		if acl.HashRule(rule) != rule {
			return op, resp.ErrPlainPassword
		}
		op.rules = append(op.rules, rule)
		// Skip password removals, whose validity depends on the existing user.
		if !strings.HasPrefix(rule, "!") {
			stateless = append(stateless, rule)
		}
	}
	_, err := acl.New(op.name).With(stateless...)
	return op, err
}

func parseSetUser(args [][]byte) (userRules, error) {
	rules := args[3:]
	allChannels := len(rules) > 0 && string(rules[0]) == allChannelsIfNew
	if allChannels {
		rules = rules[1:]
	}
	op, err := parseUserRules(args[2], rules)
	op.allChannels = allChannels
	return op, err
}

const ruleWork = 500

func setUser(tx *store.Tx, op userRules) resp.Value {
	if !tx.HasUsers() {
		return resp.Err(resp.ErrLoading)
	}
	u := tx.User(op.name)
	if u == nil {
		u = acl.New(op.name)
		if op.allChannels {
			op.rules = append([]string{"allchannels"}, op.rules...)
		}
	}
	u, err := u.With(op.rules...)
	if err != nil {
		return resp.Err(err)
	}
	for _, rule := range slices.Concat(op.rules, u.Rules()) {
		tx.Spend(ruleWork + int64(len(rule)))
	}
	return putUsers(tx, store.UserRecord(u))
}

func putUsers(tx *store.Tx, records ...store.SharedChange) resp.Value {
	switch err := tx.PutShared(records...); {
	case errors.Is(err, store.ErrSharedFull), errors.Is(err, store.ErrSharedSize):
		return resp.Err(resp.ErrTooManyUsers)
	case err != nil:
		return resp.Err(err)
	}
	return resp.OK
}

func parseDelUser(args [][]byte) (names []string, err error) {
	for _, name := range args[2:] {
		if string(name) == acl.DefaultName {
			return nil, resp.ErrDefaultUser
		}
		names = append(names, string(name))
	}
	return names, nil
}

func delUser(tx *store.Tx, names []string) resp.Value {
	if !tx.HasUsers() {
		return resp.Err(resp.ErrLoading)
	}
	tx.Spend(store.LookupWork * int64(len(names)))
	var records []store.SharedChange
	seen := map[string]bool{}
	for _, name := range names {
		if !seen[name] && tx.User(name) != nil {
			records = append(records, store.UserDeletion(name))
		}
		seen[name] = true
	}
	if reply := putUsers(tx, records...); reply.IsError() {
		return reply
	}
	return resp.Int(int64(len(records)))
}

const shareUsersName = "shareusers"

// InternalSpecs returns the server's internal operations, which go through the log like commands.
func InternalSpecs() []*Spec {
	return append(importSpecs(), setSubscribersSpec(), configureSpec(), &Spec{
		Name: shareUsersName, Arity: -1, Flags: FlagInternal | FlagAdmin, Group: "server", Since: "7.0.0",
		Summary: "Replaces the cluster's users with those of an ACL file.", Complexity: "O(N) in the number of users",
		Syntax: "[name count rule [rule ...]]", Do: Replicates(parseShareUsers, shareUsers),
	})
}

// ShareUsers returns the arguments for the operation that replaces all of the cluster's users. If
// the "default" user is omitted, its rules are reset.
func ShareUsers(users ...*acl.User) []string {
	args := []string{shareUsersName}
	for _, u := range users {
		rules := u.Rules()
		args = append(append(args, u.Name(), strconv.Itoa(len(rules))), rules...)
	}
	return args
}

func parseShareUsers(args [][]byte) (users []*acl.User, err error) {
	rest := args[1:]
	for len(rest) > 0 {
		if len(rest) < 2 {
			return nil, resp.ErrSyntax
		}
		n, ok := decimal.Parse(rest[1])
		if !ok || n < 0 || n > int64(len(rest)-2) {
			return nil, resp.ErrSyntax
		}
		rules, err := parseUserRules(rest[0], rest[2:2+n])
		if err != nil {
			return nil, err
		}
		u, err := acl.New(rules.name).With(rules.rules...)
		if err != nil {
			return nil, err
		}
		users, rest = append(users, u), rest[2+n:]
	}
	return users, nil
}

func shareUsers(tx *store.Tx, users []*acl.User) resp.Value {
	var records []store.SharedChange
	given := map[string]bool{}
	for _, u := range users {
		given[u.Name()] = true
		records = append(records, store.UserRecord(u))
	}
	for id := range tx.System().Shared.All() {
		if id.Kind == store.SharedUser && !given[id.Name] {
			records = append(records, store.UserDeletion(id.Name))
		}
	}
	return putUsers(tx, records...)
}
