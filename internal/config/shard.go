package config

const groupShard = "Clients of Redis Cluster"

// The values of cluster-preferred-endpoint-type.
const (
	EndpointIP       = "ip"
	EndpointHostname = "hostname"
	EndpointUnknown  = "unknown-endpoint"
)

// shardDirectives are for clients that know only Redis Cluster. To them the nodes are one shard.
var shardDirectives = []Directive{
	{
		Name: "cluster-client-port", Group: groupShard, Default: "0",
		Short: "Port for clients that use Redis Cluster.",
		Long: "They find one shard that owns all slots, see [clients.md](clients.md#redis-cluster). Give every node one. 0 listens on none. " +
			"It is not the `cluster-port` of Redis, which is for the nodes.",
		kind: ports(func(c *Config) *int { return &c.ClusterClientPort }),
	},
	{
		Name: "cluster-client-tls-port", Group: groupShard, Default: "0",
		Short: "The same for clients with TLS.",
		Long:  "It uses the certificate and the rules of `tls-port`.",
		kind:  ports(func(c *Config) *int { return &c.ClusterClientTLSPort }),
	},
	{
		Name: "cluster-enabled", Group: groupShard, Default: "no",
		Short: "Make `port`, `tls-port` and `unixsocket` serve clients of Redis Cluster.",
		Long: "It is for files of a Redis Cluster. Other clients then get MOVED from replicas, and have one database. " +
			"A new node also needs `peers`, `join` or `replicaof`, or `node-id` " +
			"if it is the first or only node.",
		kind: flags(func(c *Config) *bool { return &c.ClusterEnabled }),
	},
	{
		Name: "cluster-announce-ip", Group: groupShard, Mutable: true,
		Short: "Host that these clients are given for this node.",
		Long:  "Without it, the host announced for the data port.",
		kind:  texts("host", func(c *Config) *string { return &c.ClusterAnnounceIP }, checkHost),
	},
	{
		Name: "cluster-announce-port", Group: groupShard, Default: "0", Mutable: true,
		Short: "Port that these clients are given for this node.",
		Long:  "0 means the one on which it listens for them.",
		kind:  ports(func(c *Config) *int { return &c.ClusterAnnouncePort }),
	},
	{
		Name: "cluster-announce-tls-port", Group: groupShard, Default: "0", Mutable: true,
		Short: "The same for clients with TLS.",
		kind:  ports(func(c *Config) *int { return &c.ClusterAnnounceTLSPort }),
	},
	{
		Name: "cluster-announce-hostname", Group: groupShard, Mutable: true,
		Short: "Name that these clients are given beside the host.",
		kind:  texts("host", func(c *Config) *string { return &c.ClusterAnnounceHostname }, checkHost),
	},
	{
		Name: "cluster-preferred-endpoint-type", Group: groupShard, Default: EndpointIP, Mutable: true,
		Short: "What these clients connect to.",
		Long: "`ip` is `cluster-announce-ip`, `hostname` is `cluster-announce-hostname`, which certificates may need, and `unknown-endpoint` the " +
			"host that the client has used.",
		kind: choices(func(c *Config) *string { return &c.ClusterEndpoint }, EndpointIP, EndpointHostname, EndpointUnknown),
	},
}
