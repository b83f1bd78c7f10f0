package config

import (
	"errors"
	"slices"
	"strings"
	"time"
)

// Monitor is what a sentinel.conf says of the cluster.
type Monitor struct {
	Addr   string // host:port of the first master's data port; "" without a sentinel.conf
	Here   bool   // this address is an IP address of this machine, with a port of this node
	Quorum int    // Sentinels that must agree that a master is down
	// What SENTINEL MASTER shows, 0 for its defaults. The nodes do not use it.
	DownAfter, FailoverTimeout time.Duration
	ParallelSyncs              int
}

const groupRedis = "A cluster as Redis describes it"

var redisDirectives = []Directive{
	{
		Name: "sentinel-config", Group: groupRedis,
		Short: "A sentinel.conf that describes the cluster and the Sentinel port.",
		Long: "Its lines about ports, addresses, users and TLS hold for the Sentinel port. `sentinel monitor` gives `master-name`; of several masters " +
			"it is the one whose address, or a replica's, is this node's or that of its `replicaof`. See [migration.md](migration.md).",
		kind: paths(func(c *Config) *string { return &c.SentinelConfig }),
	},
	{
		Name: "rename-command", Group: groupRedis, Secret: true, Hidden: true,
		Short: "A command of the data port and the name that clients must use for it.",
		Long:  "It can be given several times. An empty name (`\"\"`) disables the command. Scripts still call it by its original name, unlike in Redis: the rules of users, such as `-flushall`, hold for them, too.",
		kind:  renames{},
	},
	{
		Name: "replicaof", Aliases: []string{"slaveof"}, Group: groupRedis,
		Short: "Host and data port of a node whose cluster this node joins.",
		Long: "It is for the first start of a node. The node waits until another one answers there, and sends nothing that changes a server: there may be a real Redis. " +
			"Later starts ignore the directive, because the data directory says to which cluster the node belongs. " +
			"A node that names itself waits for REPLICAOF; see " +
			"[migration.md](migration.md#kubernetes-operators).",
		kind: hostPort{},
	},
}

// hostPort is the kind of replicaof: a host and a port, or "no one".
type hostPort struct{}

func (hostPort) name() string         { return "host port" }
func (hostPort) multi() bool          { return true }
func (hostPort) get(c *Config) string { return c.ReplicaOf }

func (hostPort) set(c *Config, words []string) error {
	switch {
	case len(words) == 0, len(words) == 1 && words[0] == "", len(words) == 2 && words[0] == "no" && words[1] == "one":
		c.ReplicaOf = ""
		return nil
	case len(words) != 2:
		return errors.New("a host and a port are needed")
	}
	c.ReplicaOf = words[0] + " " + words[1]
	return nil
}

// Rename is another name for a command.
type Rename struct {
	From, To string // in lower case; To is "" if the command is disabled
}

// renames is a list to which each line of rename-command adds one.
type renames struct{}

func (renames) name() string       { return "command name" }
func (renames) multi() bool        { return true }
func (renames) get(*Config) string { return "" }

func (renames) set(c *Config, words []string) error {
	if len(words) == 0 || len(words) == 1 && words[0] == "" {
		return nil
	}
	if len(words) != 2 || words[0] == "" {
		return errCount
	}
	r := Rename{From: strings.ToLower(words[0]), To: strings.ToLower(words[1])}
	if slices.ContainsFunc(c.Renamed, func(o Rename) bool { return o.From == r.From || r.To != "" && o.To == r.To }) {
		return errors.New("two lines have the same name")
	}
	c.Renamed = append(slices.Clip(c.Renamed), r)
	return nil
}
