package config

const groupShard = "Redis Cluster clients"

// The values of cluster-preferred-endpoint-type.
const (
	EndpointIP       = "ip"
	EndpointHostname = "hostname"
	EndpointUnknown  = "unknown-endpoint"
)

// shardDirectives configure the Redis Cluster interface.
var shardDirectives = []Directive{
	{
		Name: "cluster-client-port", Group: groupShard, Default: "0",
		Short: "Port for Redis Cluster clients.",
		Long: "Unless the cluster is sharded, clients see one shard with all slots; see [the client guide](../guides/clients.md#redis-cluster). Set it on every node. 0 disables it. " +
			"This is not Redis's `cluster-port`, which is used for the cluster bus.",
		kind: portKind(func(c *Config) *int { return &c.ClusterClientPort }),
	},
	{
		Name: "cluster-client-tls-port", Group: groupShard, Default: "0",
		Short: "TLS port for Redis Cluster clients.",
		Long:  "Uses the same certificate and settings as `tls-port`.",
		kind:  portKind(func(c *Config) *int { return &c.ClusterClientTLSPort }),
	},
	{
		Name: "cluster-enabled", Group: groupShard, Default: "no",
		Short: "Serve Redis Cluster clients on `port`, `tls-port` and `unixsocket`.",
		Long: "Intended for reusing the config files of a Redis Cluster. When enabled, even clients without cluster support receive MOVED from replicas and can use only one database. " +
			"A new node also needs `peers`, `join` or `replicaof`, or `node-id` if it is the first or only node.",
		kind: boolKind(func(c *Config) *bool { return &c.ClusterEnabled }),
	},
	{
		Name: "sharded", Group: groupShard, Default: "no",
		Short: "Let the cluster be one of several shards.",
		Long: "Implies `cluster-enabled`. A cluster that is bootstrapped or restored with this directive serves no keys until `holdfast shard` assigns slots to it. " +
			"Set it on every node; see [the sharding guide](../guides/sharding.md).",
		kind: boolKind(func(c *Config) *bool { return &c.Sharded }),
	},
	{
		Name: "cluster-announce-ip", Group: groupShard, Mutable: true,
		Short: "Host that this node advertises to Redis Cluster clients.",
		Long:  "Defaults to the host advertised for the data port.",
		kind:  stringKind("host", func(c *Config) *string { return &c.ClusterAnnounceIP }, checkHost),
	},
	{
		Name: "cluster-announce-port", Group: groupShard, Default: "0", Mutable: true,
		Short: "Port that this node advertises to Redis Cluster clients.",
		Long:  "If 0, the node advertises the port that it listens on.",
		kind:  portKind(func(c *Config) *int { return &c.ClusterAnnouncePort }),
	},
	{
		Name: "cluster-announce-tls-port", Group: groupShard, Default: "0", Mutable: true,
		Short: "TLS port that this node advertises to Redis Cluster clients.",
		kind:  portKind(func(c *Config) *int { return &c.ClusterAnnounceTLSPort }),
	},
	{
		Name: "cluster-announce-hostname", Group: groupShard, Mutable: true,
		Short: "Additional host name that this node advertises to Redis Cluster clients.",
		kind:  stringKind("host", func(c *Config) *string { return &c.ClusterAnnounceHostname }, checkHost),
	},
	{
		Name: "cluster-preferred-endpoint-type", Group: groupShard, Default: EndpointIP, Mutable: true,
		Short: "Type of endpoint that Redis Cluster clients are told to connect to.",
		Long: "`ip` uses `cluster-announce-ip`. `hostname` uses `cluster-announce-hostname`, which may be needed for TLS certificate verification. " +
			"With `unknown-endpoint`, clients reuse the host that they connected to.",
		kind: enumKind(func(c *Config) *string { return &c.ClusterEndpoint }, EndpointIP, EndpointHostname, EndpointUnknown),
	},
}
