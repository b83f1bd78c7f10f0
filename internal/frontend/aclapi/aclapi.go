// Package aclapi implements the ACL command, including its log of denials. Enforcing the rules is
// left to the server.
package aclapi

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"slices"
	"strings"
	"sync"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// Config holds the parts of a server that the ACL command uses.
type Config struct {
	Table *command.Table
	Log   *Log
	File  UserFile // nil if there is no ACL file
}

// UserFile backs ACL LOAD and ACL SAVE. Errors are sent to the client with the prefix "ERR ",
// unless they are of type resp.Error. If ctx is canceled during a call, its outcome is unknown.
type UserFile interface {
	// Load atomically replaces the cluster's users with those in the file.
	Load(ctx context.Context) error
	// Save writes the cluster's users to the file.
	Save(ctx context.Context) error
}

// Conn is the connection that the server passes to this package's handlers.
type Conn interface {
	ACL() *Config
	User() string
	Users() *acl.Users
	// RunChange calls change on behalf of the client's user and converts the result into a reply.
	RunChange(change func(ctx context.Context) error) resp.Value
}

type handler = func(Conn, [][]byte) resp.Value

// Command returns the ACL command, including the given subcommands for modifying users.
func Command(changes ...*command.Spec) *command.Spec {
	const admin = command.FlagAdmin
	const perUser = "O(N) where N is the number of users"
	sub := func(name string, arity int, flags command.Flags, syntax, summary string, do handler) *command.Spec {
		return command.LocalSpec(name, arity, command.FlagNoScript|command.FlagsAnytime|flags, "6.0.0", do).WithDocs(syntax, summary)
	}
	cat := sub("cat", -2, 0, "[categoryname]", "Lists the ACL categories, or the commands in a category.", aclCat)
	cat.Complexity = "O(1) since the categories and commands are a fixed set."
	dryRun := sub("dryrun", -4, admin, "username command [arg [arg ...]]", "Checks whether a user may run a command.", aclDryRun).Unaudited()
	dryRun.Since = "7.0.0"
	log := sub("log", -2, admin, "[count | RESET]", "Lists recently denied commands and failed logins.", aclLogCommand)
	log.Audit.Skip = func(args [][]byte) bool { return len(args) < 3 || !command.IsKeyword(args[2], "RESET") }
	subs := append([]*command.Spec{
		cat,
		dryRun,
		sub("genpass", -2, 0, "[bits]", "Generates a random password.", aclGenPass),
		sub("getuser", 3, admin, "username", "Returns the ACL rules of a user.", aclGetUser).Unaudited(),
		sub("list", 2, admin, "", "Returns the rules of all users.", eachUser((*acl.User).String)).Unaudited(),
		sub("load", 2, admin, "", "Reloads the users from the ACL file.", useFile(UserFile.Load)),
		log,
		sub("save", 2, admin|command.FlagDurable, "", "Saves the users to the ACL file.", useFile(UserFile.Save)),
		sub("users", 2, admin, "", "Returns the names of all users.", eachUser((*acl.User).Name)).Unaudited(),
		sub("whoami", 2, 0, "", "Returns the connection's authenticated username.", aclWhoAmI),
	}, changes...)
	for _, s := range subs {
		switch s.Name {
		case "getuser", "list", "load", "log", "save", "users":
			s.Complexity = perUser
		}
	}
	return command.ContainerSpec("acl", "6.0.0", "6.0.0", "A container for access control list commands.", subs...)
}

// FixedUserSpecs returns SETUSER and DELUSER for a port whose users are fixed by the configuration.
func FixedUserSpecs() []*command.Spec {
	sub := func(name, syntax string, do handler) *command.Spec {
		return command.LocalSpec(name, -3, command.FlagsAdmin, "6.0.0", do).WithDocs(syntax, "Not supported: this port's users are defined in the configuration.")
	}
	reject := func(Conn, [][]byte) resp.Value { return resp.Err(resp.ErrFixedUsers) }
	return []*command.Spec{
		sub("setuser", "username [rule [rule ...]]", reject).DescribedBy(command.DescribeSetUser),
		sub("deluser", "username [username ...]", rejectDelUser).DescribedBy(command.DescribeDelUser),
	}
}

// rejectDelUser returns an error if any of the named users exists. Otherwise it returns 0, as Redis
// does.
func rejectDelUser(c Conn, args [][]byte) resp.Value {
	users := c.Users()
	for _, name := range args[2:] {
		switch {
		case string(name) == acl.DefaultName:
			return resp.Err(resp.ErrDefaultUser)
		case users.Find(string(name)) != nil:
			return resp.Err(resp.ErrFixedUsers)
		}
	}
	return resp.Int(0)
}

func aclWhoAmI(c Conn, _ [][]byte) resp.Value { return resp.BulkString(c.User()) }

func eachUser(text func(*acl.User) string) func(Conn, [][]byte) resp.Value {
	return func(c Conn, _ [][]byte) resp.Value {
		var list []resp.Value
		for u := range c.Users().All() {
			list = append(list, resp.BulkString(text(u)))
		}
		return resp.Array(list...)
	}
}

func aclGetUser(c Conn, args [][]byte) resp.Value {
	u := c.Users().Find(string(args[2]))
	if u == nil {
		return resp.Null
	}
	selectors := u.Selectors()
	others := make([]resp.Value, 0, len(selectors)-1)
	for _, s := range selectors[1:] {
		others = append(others, resp.Map(describeSelector(&s)...))
	}
	fields := []resp.Value{
		resp.BulkString("flags"), resp.Set(resp.BulkStrings(u.Flags())...),
		resp.BulkString("passwords"), resp.Array(resp.BulkStrings(u.Hashes())...),
	}
	fields = append(fields, describeSelector(&selectors[0])...)
	return resp.Map(append(fields, resp.BulkString("selectors"), resp.Array(others...))...)
}

func describeSelector(s *acl.Selector) []resp.Value {
	return resp.BulkStrings([]string{"commands", s.Commands, "keys", s.Keys, "channels", s.Channels})
}

func aclCat(c Conn, args [][]byte) resp.Value {
	switch len(args) {
	case 2:
		return resp.Array(resp.BulkStrings(acl.Categories())...)
	case 3:
	default:
		return resp.Err(resp.SubcommandArity("acl", args[1]))
	}
	category := string(args[2])
	if !slices.ContainsFunc(acl.Categories(), func(known string) bool { return strings.EqualFold(known, category) }) {
		return resp.Err(resp.UnknownCategory.With(args[2]))
	}
	var names []string
	for s := range c.ACL().Table.Each() {
		if s.ACL().In(category) {
			names = append(names, s.FullName())
		}
	}
	return resp.Array(resp.BulkStrings(names)...)
}

// Default and maximum length of ACL GENPASS passwords, in bits.
const (
	passwordBits    = 256
	passwordBitsMax = 4096
)

func aclGenPass(_ Conn, args [][]byte) resp.Value {
	bits := int64(passwordBits)
	switch len(args) {
	case 2:
	case 3:
		var err error
		if bits, err = resp.ParseInt(args[2]); err != nil {
			return resp.Err(err)
		}
		if bits <= 0 || bits > passwordBitsMax {
			return resp.Err(resp.ErrPasswordBits)
		}
	default:
		return resp.Err(resp.SubcommandArity("acl", args[1]))
	}
	digits := (bits + 3) / 4
	random := make([]byte, (digits+1)/2)
	_, _ = rand.Read(random) // never fails
	return resp.BulkString(hex.EncodeToString(random)[:digits])
}

// aclDryRun implements ACL DRYRUN, which reports a denial as a string rather than as an error.
func aclDryRun(c Conn, args [][]byte) resp.Value {
	u := c.Users().Find(string(args[2]))
	if u == nil {
		return resp.Err(resp.UserNotFound.With(args[2]))
	}
	s, err := c.ACL().Table.Lookup(args[3:])
	if s == nil {
		s, err = channelTable().Lookup(args[3:])
	}
	switch {
	case s == nil:
		return resp.Err(resp.CommandNotFound.With(args[3]))
	case err != nil:
		return resp.Err(err)
	}
	switch denial, object := s.Denies(u, args[3:]); denial {
	case acl.DeniedCommand:
		return resp.BulkString("User " + u.Name() + " has no permissions to run the '" + s.FullName() + "' command")
	case acl.DeniedKey:
		return resp.BulkString("User " + u.Name() + " has no permissions to access the '" + string(object) + "' key")
	case acl.DeniedAllKeys:
		return resp.BulkString(s.DenialError(u.Name(), denial, object).Error())
	case acl.DeniedChannel:
		return resp.BulkString("User " + u.Name() + " has no permissions to access the '" + string(object) + "' channel")
	case acl.Permitted:
	}
	return resp.OK
}

// channelTable lets ACL DRYRUN check channel rules on every port. It holds the Pub/Sub commands
// that some ports do not serve.
var channelTable = sync.OnceValue(func() *command.Table {
	spec := func(name string, arity int, channels command.Channels) *command.Spec {
		s := command.LocalSpec(name, arity, command.FlagPubSub, "7.0.0", func(_ Conn, args [][]byte) resp.Value {
			return resp.Err(resp.UnknownCommand(args))
		})
		s.Channels = channels
		return s
	}
	table, _ := command.Join([]*command.Spec{ // the specs are static and covered by tests
		spec("publish", 3, command.OneChannel), spec("spublish", 3, command.OneChannel), spec("ssubscribe", -2, command.ManyChannels),
	})
	return table
})

func useFile(act func(UserFile, context.Context) error) func(Conn, [][]byte) resp.Value {
	return func(c Conn, _ [][]byte) resp.Value {
		if c.ACL().File == nil {
			return resp.Err(resp.ErrNoACLFile)
		}
		return c.RunChange(func(ctx context.Context) error { return act(c.ACL().File, ctx) })
	}
}

const defaultACLLogCount = 10

func aclLogCommand(c Conn, args [][]byte) resp.Value {
	log, limit := c.ACL().Log, int64(defaultACLLogCount)
	switch {
	case len(args) > 3:
		return resp.Err(resp.SubcommandArity("acl", args[1]))
	case len(args) == 3 && command.IsKeyword(args[2], "RESET"):
		log.clear()
		return resp.OK
	case len(args) == 3:
		var err error
		if limit, err = resp.ParseInt(args[2]); err != nil {
			return resp.Err(err)
		}
	}
	return resp.Array(log.latest(limit)...)
}
