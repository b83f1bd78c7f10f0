package command

import (
	"slices"
	"strconv"

	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
	"github.com/holdfast/holdfast/store/session"
)

// Configure is the internal operation that records what the members' config files specify and, in
// the same step, applies the edits on which they agree. The first one initializes the cluster's
// users, so permissions are not enforced before it.
type Configure struct {
	// Version is the expected version of the store.ConfigID record, or 0 if there should be none.
	// The operation does nothing if the version differs.
	Version uint64
	Record  string // the record's new contents

	Settings        [][2]string // directives and values, as for store.Settings.With
	Users           []*acl.User
	Policies        []*session.Policy
	DeletedUsers    []string
	DeletedPolicies []string
}

const configureName = "configure"

// Configures reports whether c is a Configure operation, which may change the replicated settings.
func (c *Call) Configures() bool {
	return c.Spec != nil && c.Spec.Has(FlagInternal) && c.Spec.Name == configureName
}

// The kinds of edit in the operation's arguments. Each is followed by a name and a value.
const (
	editSetting      = "setting"
	editUser         = "user"
	editPolicy       = "policy"
	editDeleteUser   = "deluser"
	editDeletePolicy = "delpolicy"
)

func configureSpec() *Spec {
	return &Spec{
		Name: configureName, Arity: -3, Flags: FlagInternal | FlagAdmin, Group: "server", Since: "7.0.0",
		Summary: "Applies edits of the members' config files to the cluster.", Complexity: "O(N) in the number of users",
		Syntax: "version record [kind name value [kind name value ...]]", Do: Replicates(parseConfigure, configure),
	}
}

// Args returns the operation's arguments.
func (c *Configure) Args() []string {
	args := []string{configureName, strconv.FormatUint(c.Version, 10), c.Record}
	for _, s := range c.Settings {
		args = append(args, editSetting, s[0], s[1])
	}
	for _, u := range c.Users {
		args = append(args, editUser, u.Name(), store.UserRecord(u).Contents)
	}
	for _, p := range c.Policies {
		args = append(args, editPolicy, p.Name, p.Encode())
	}
	for _, name := range c.DeletedUsers {
		args = append(args, editDeleteUser, name, "")
	}
	for _, name := range c.DeletedPolicies {
		args = append(args, editDeletePolicy, name, "")
	}
	return args
}

// ParseConfigure is the inverse of Configure.Args.
func ParseConfigure(args []string) (*Configure, error) {
	if len(args) < 3 || args[0] != configureName {
		return nil, resp.ErrSyntax
	}

	raw := make([][]byte, len(args))
	for i, arg := range args {
		raw[i] = []byte(arg)
	}
	return parseConfigure(raw)
}

func parseConfigure(args [][]byte) (*Configure, error) {
	version, err := strconv.ParseUint(string(args[1]), 10, 64)
	if err != nil || len(args)%3 != 0 {
		return nil, resp.ErrSyntax
	}
	c := &Configure{Version: version, Record: string(args[2])}
	for edit := range slices.Chunk(args[3:], 3) {
		if err := c.parseEdit(string(edit[0]), string(edit[1]), string(edit[2])); err != nil {
			return nil, err
		}
	}
	return c, nil
}

func (c *Configure) parseEdit(kind, name, value string) error {
	switch kind {
	case editSetting:
		if _, ok := (store.Settings{}).With(name, value); !ok {
			return resp.ErrSyntax
		}
		c.Settings = append(c.Settings, [2]string{name, value})
	case editUser:
		u, err := store.ParseUser(name, value)
		c.Users = append(c.Users, u)
		return err
	case editPolicy:
		p, err := session.DecodePolicy(name, value)
		c.Policies = append(c.Policies, p)
		return err
	case editDeleteUser:
		c.DeletedUsers = append(c.DeletedUsers, name)
	case editDeletePolicy:
		c.DeletedPolicies = append(c.DeletedPolicies, name)
	default:
		return resp.ErrSyntax
	}
	return nil
}

func configure(tx *store.Tx, c *Configure) resp.Value {
	if rec, _ := tx.System().Shared.Get(store.ConfigID); rec.Version != c.Version {
		return resp.OK
	}
	// Deletions come first, so that a renamed policy does not conflict with its former self.
	changes := []store.SharedChange{{ID: store.ConfigID, Contents: c.Record}}
	for _, name := range c.DeletedUsers {
		changes = append(changes, store.UserDeletion(name))
	}
	for _, name := range c.DeletedPolicies {
		changes = append(changes, store.PolicyDeletion(name))
	}
	for _, u := range c.Users {
		changes = append(changes, store.UserRecord(u))
	}
	for _, p := range c.Policies {
		if session.LevelOf(p.Options()) > tx.Level() {
			return resp.Err(resp.ErrPolicyLevel)
		}
		if err := p.CheckShardable(); err != nil && tx.SlotMap() != nil {
			return resp.Err(err)
		}
		changes = append(changes, store.PolicyRecord(p))
	}
	if reply := putUsers(tx, changes...); reply.IsError() {
		return reply
	}
	if len(c.Policies) > 0 {
		tx.MaintainSessions() // a small database is indexed at once
	}
	if len(c.Settings) > 0 {
		tx.ChangeSystem(func(s *store.System) {
			for _, setting := range c.Settings {
				s.Settings, _ = s.Settings.With(setting[0], setting[1])
			}
			s.Settings.MaxBulkBytes = min(s.Settings.MaxBulkBytes, s.Settings.MaxEntryBytes)
		})
	}
	return resp.OK
}
