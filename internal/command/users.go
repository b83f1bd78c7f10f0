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

// userSpec is the frame of a command that changes users. They belong to the container ACL, and their
// arguments begin behind both words.
func userSpec(name, syntax, summary, complexity string, do Handler) *Spec {
	return &Spec{
		Name: name, Arity: -3, Flags: FlagAdmin | FlagNoScript | FlagLoading | FlagStale, Group: "server", Since: "6.0.0",
		Syntax: syntax, Summary: summary, Complexity: complexity, Do: do,
	}
}

// ACLSetUser is the subcommand SETUSER of ACL.
func ACLSetUser() *Spec {
	do := Replicates(parseSetUser, setUser)
	do.Prepare = prepareRules
	s := userSpec("setuser", "username [rule [rule ...]]", "Creates a user, or changes what a user may do.",
		"O(N) in the number of rules", do)
	s.Secret = func([][]byte, int) bool { return true }
	return s
}

// ACLDelUser is the subcommand DELUSER of ACL.
func ACLDelUser() *Spec {
	return userSpec("deluser", "username [username ...]", "Deletes users.", "O(N) in the number of users",
		Replicates(parseDelUser, delUser))
}

// allChannelsIfNew is a rule that SETUSER may have in front: if it creates the user, this one may use
// all channels.
const allChannelsIfNew = "allchannels-if-new"

// prepareRules puts hashes in place of the passwords of SETUSER. allChannels is acl-pubsub-default.
func prepareRules(args [][]byte, allChannels bool) [][]byte {
	rules := make([]string, len(args)-3)
	for i, rule := range args[3:] {
		rules[i] = acl.Hashed(string(rule))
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

// userRules are rules for one user.
type userRules struct {
	name        string
	rules       []string
	allChannels bool // if the user is new
}

// parseUserRules checks what does not depend on the present rules of the user.
func parseUserRules(name []byte, rules [][]byte) (userRules, error) {
	op := userRules{name: string(name)}
	if err := acl.CheckName(op.name); err != nil {
		return op, err
	}
	var lasting []string
	for _, r := range rules {
		rule := string(r)
		if acl.Hashed(rule) != rule {
			return op, resp.ErrPlainPassword
		}
		op.rules = append(op.rules, rule)
		if !strings.HasPrefix(rule, "!") { // it removes a password that only the state has
			lasting = append(lasting, rule)
		}
	}
	_, err := acl.New(op.name).With(lasting...)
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

// ruleWork is the price of parsing or rewriting an ACL rule.
const ruleWork = 500

func setUser(tx *store.Tx, op userRules) resp.Value {
	if !tx.KeepsUsers() {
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
	return share(tx, store.UserRecord(u))
}

// share writes records of users, all or none.
func share(tx *store.Tx, records ...store.SharedChange) resp.Value {
	switch err := tx.Share(records...); {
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
	if !tx.KeepsUsers() {
		return resp.Err(resp.ErrLoading)
	}
	tx.Spend(store.LookWork * int64(len(names)))
	var records []store.SharedChange
	seen := map[string]bool{}
	for _, name := range names {
		if !seen[name] && tx.User(name) != nil {
			records = append(records, store.NoUser(name))
		}
		seen[name] = true
	}
	if reply := share(tx, records...); reply.IsError() {
		return reply
	}
	return resp.Int(int64(len(records)))
}

// What ShareUsers does with users that the cluster has.
const (
	// UsersMissing leaves them. It adds only users of whom there is no record: nobody has set or
	// deleted them.
	UsersMissing = "missing"
	// UsersOnly replaces all users by those given. A missing "default" becomes what it is at first.
	UsersOnly = "only"
)

// shareUsersName is the name of an operation of the server itself.
const shareUsersName = "shareusers"

// InternalSpecs are the operations of the server itself that travel like commands.
func InternalSpecs() []*Spec {
	return append(importSpecs(), &Spec{
		Name: shareUsersName, Arity: -2, Flags: FlagInternal | FlagAdmin, Group: "server", Since: "7.0.0",
		Summary: "Gives the cluster the users of a file.", Complexity: "O(N) in the number of users",
		Syntax: "<MISSING | ONLY> [name count rule [rule ...]]", Do: Replicates(parseShareUsers, shareUsers),
	})
}

// ShareUsers are the arguments of the operation that gives the cluster some users. The first one,
// which may have none, begins to keep users: nothing else does, so that there is no moment at which
// the cluster has users but not those of its first master.
func ShareUsers(mode string, users []*acl.User) []string {
	args := []string{shareUsersName, mode}
	for _, u := range users {
		rules := u.Rules()
		args = append(append(args, u.Name(), strconv.Itoa(len(rules))), rules...)
	}
	return args
}

// sharedUsers are the users of a ShareUsers.
type sharedUsers struct {
	only  bool
	users []*acl.User
}

func parseShareUsers(args [][]byte) (op sharedUsers, err error) {
	op.only = string(args[1]) == UsersOnly
	if !op.only && string(args[1]) != UsersMissing {
		return op, resp.ErrSyntax
	}
	for rest := args[2:]; len(rest) > 0; {
		if len(rest) < 2 {
			return op, resp.ErrSyntax
		}
		n, ok := decimal.Parse(rest[1])
		if !ok || n < 0 || n > int64(len(rest)-2) {
			return op, resp.ErrSyntax
		}
		rules, err := parseUserRules(rest[0], rest[2:2+n])
		if err != nil {
			return op, err
		}
		u, err := acl.New(rules.name).With(rules.rules...)
		if err != nil {
			return op, err
		}
		op.users, rest = append(op.users, u), rest[2+n:]
	}
	return op, nil
}

func shareUsers(tx *store.Tx, op sharedUsers) resp.Value {
	var records []store.SharedChange
	shared, given := tx.System().Shared, map[string]bool{}
	if op.only {
		op.users = append([]*acl.User{acl.Default()}, op.users...) // one that is given comes later, and stays
	}
	for _, u := range op.users {
		given[u.Name()] = true
		if _, known := shared.Get(store.SharedID{Kind: store.SharedUser, Name: u.Name()}); op.only || !known {
			records = append(records, store.UserRecord(u))
		}
	}
	for id, rec := range shared.All() {
		if op.only && id.Kind == store.SharedUser && !rec.Deleted && !given[id.Name] {
			records = append(records, store.NoUser(id.Name))
		}
	}
	return share(tx, records...)
}
