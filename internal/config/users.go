package config

import (
	"slices"
)

// The values of acl-pubsub-default.
const (
	ResetChannels = "resetchannels"
	AllChannels   = "allchannels"
)

// maxACLLog bounds the memory of ACL LOG.
const maxACLLog = 1 << 20

const groupUsers = "Users"

var userDirectives = []Directive{
	{
		Name: "user", Group: groupUsers, Secret: true, Hidden: true,
		Short: "A user of the data port: its name and its rules, as ACL SETUSER takes them.",
		Long:  "It can be given several times.",
		kind:  userLines(func(c *Config) *[][]string { return &c.Users }),
	},
	{
		Name: "aclfile", Group: groupUsers,
		Short: "File of users, one line each, that ACL LOAD and ACL SAVE use.",
		kind:  paths(func(c *Config) *string { return &c.ACLFile }),
	},
	{
		Name: "acllog-max-len", Group: groupUsers, Default: "128", Mutable: true,
		Short: "How many refused commands and logins ACL LOG remembers.",
		kind:  integers(func(c *Config) *int { return &c.ACLLogMaxLen }, 0, maxACLLog),
	},
	{
		Name: "acl-pubsub-default", Group: groupUsers, Default: ResetChannels, Mutable: true,
		Short: "Whether a new user may use all channels or none.",
		Long: "Redis 6 granted all channels. Unless this directive is set, the node warns about " +
			"configured users whose rules do not mention channels.",
		kind: choices(func(c *Config) *string { return &c.ACLPubSubDefault }, ResetChannels, AllChannels),
	},
	{
		Name: "sentinel-acl-user", Group: groupUsers, Secret: true, Hidden: true,
		Short: "A user of the Sentinel port, written like `user`.",
		Long:  "It can be given several times.",
		kind:  userLines(func(c *Config) *[][]string { return &c.SentinelUsers }),
	},
	{
		Name: "sentinel-aclfile", Group: groupUsers,
		Short: "File of users of the Sentinel port, one line each.",
		kind:  paths(func(c *Config) *string { return &c.SentinelACLFile }),
	},
	{
		Name: "masteruser", Aliases: []string{"primaryuser"}, Group: groupUsers, Mutable: true,
		Short: "User as which the replicas of Redis log in to their master.",
		Long:  "Holdfast's nodes need no such user.",
		kind:  texts("text", func(c *Config) *string { return &c.MasterUser }, nil),
	},
	{
		Name: "masterauth", Aliases: []string{"primaryauth"}, Group: groupUsers, Mutable: true, Secret: true, Hidden: true,
		Short: "Password with which the replicas of Redis log in to their master.",
		kind:  texts("text", func(c *Config) *string { return &c.MasterAuth }, nil),
	},
}

// userLines is a list to which each line adds one: the name and the rules of a user. Of several with
// one name the last counts.
func userLines(field func(c *Config) *[][]string) kind { return users{field} }

type users struct {
	field func(c *Config) *[][]string
}

func (users) name() string       { return "name rule …" }
func (users) multi() bool        { return true }
func (users) get(*Config) string { return "" } // rules may contain passwords

func (u users) set(c *Config, words []string) error {
	if len(words) == 0 || len(words) == 1 && words[0] == "" {
		return nil
	}
	list := u.field(c)
	others := slices.DeleteFunc(slices.Clone(*list), func(user []string) bool { return user[0] == words[0] })
	*list = append(others, words)
	return nil
}
