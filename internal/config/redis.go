package config

import (
	"errors"
	"slices"
	"strings"
	"time"
)

// Monitor holds the sentinel.conf settings for this cluster's master.
type Monitor struct {
	Addr    string // data port address of the initial master; "" without a sentinel.conf
	IsLocal bool   // whether Addr is this node's own IP address and port
	Quorum  int    // number of Sentinels that must agree that the master is down
	// The remaining fields are used only in SENTINEL MASTER replies; 0 selects the default.
	DownAfter, FailoverTimeout time.Duration
	ParallelSyncs              int
}

const groupRedis = "Redis and Sentinel compatibility"

var redisDirectives = []Directive{
	{
		Name: "sentinel-config", Group: groupRedis,
		Short: "Path of a sentinel.conf that configures the cluster and the Sentinel port.",
		Long: "The file's port, address, user and TLS settings apply to the Sentinel port. `sentinel monitor` sets `master-name`. " +
			"If the file monitors several masters, the node selects the one whose master or replica address matches its own address or the `replicaof` address. " +
			"See [the migration guide](../guides/migrate.md).",
		kind: pathKind(func(c *Config) *string { return &c.SentinelConfig }),
	},
	{
		Name: "rename-command", Group: groupRedis, Secret: true, Hidden: true,
		Short: "Rename or disable a command on the data port.",
		Long: "Can be repeated. An empty name (`\"\"`) disables the command. " +
			"Unlike in Redis, scripts can still call the command by its original name; to block it in scripts too, use an ACL rule such as `-flushall`.",
		kind: listKind{"command name", func(*Config) string { return "" }, setRenames},
	},
	{
		Name: "replicaof", Aliases: []string{"slaveof"}, Group: groupRedis,
		Short: "Host and data port of a node in the cluster to join.",
		Long: "Used only at first start; after that, the data directory determines the cluster. " +
			"The node waits for a Holdfast node to appear at that address. The address might still belong to a Redis server, so the node sends no commands that would modify that server. " +
			"If the address is the node's own, the node waits for REPLICAOF; see [the migration guide](../guides/migrate.md#kubernetes-operators).",
		kind: listKind{"host port", func(c *Config) string { return c.ReplicaOf }, setReplicaOf},
	},
}

// setReplicaOf parses the replicaof directive: a host and a port, or "no one".
func setReplicaOf(c *Config, args []string) error {
	switch {
	case len(args) == 0, len(args) == 1 && args[0] == "", len(args) == 2 && args[0] == "no" && args[1] == "one":
		c.ReplicaOf = ""
		return nil
	case len(args) != 2:
		return errors.New("a host and a port are required")
	}
	c.ReplicaOf = args[0] + " " + args[1]
	return nil
}

// Rename is one rename-command directive.
type Rename struct {
	From, To string // lowercase; To is "" if the command is disabled
}

// setRenames parses the rename-command directive. Each line appends to the list.
func setRenames(c *Config, args []string) error {
	if len(args) == 0 || len(args) == 1 && args[0] == "" {
		return nil
	}
	if len(args) != 2 || args[0] == "" {
		return errCount
	}
	r := Rename{From: strings.ToLower(args[0]), To: strings.ToLower(args[1])}
	if slices.ContainsFunc(c.Renamed, func(o Rename) bool { return o.From == r.From || r.To != "" && o.To == r.To }) {
		return errors.New("another line already renames this command or uses the same new name")
	}
	c.Renamed = append(slices.Clip(c.Renamed), r)
	return nil
}
