package config

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/redis/redisconf"
)

// Directive describes one configuration directive.
type Directive struct {
	Name    string
	Aliases []string // older names Redis still accepts
	Group   string   // section heading in the documentation
	Default string
	// Mutable directives can be changed at run time with CONFIG SET.
	Mutable bool
	// Replicated directives have one cluster-wide value. It is initialized from the first master's
	// configuration, and changed by CONFIG SET or by an edit of every node's configuration.
	Replicated bool
	// Common directives are set per node but should have the same value on all nodes; otherwise
	// clients see different behavior after a failover. Nodes log a warning if their values differ.
	Common bool
	// Secret keeps the value out of logs and errors. Hidden keeps it out of CONFIG GET.
	Secret, Hidden bool
	Short          string // one-line summary
	Long           string // details for the documentation
	kind           kind
}

// Kind returns a short description of the accepted values.
func (d *Directive) Kind() string { return d.kind.name() }

// assign parses a value, given as one string, into c.
func (d *Directive) assign(c *Config, value string) error {
	if !d.kind.multi() {
		return d.kind.set(c, []string{value})
	}
	args, err := redisconf.Split(value)
	if err != nil {
		return err
	}
	return d.kind.set(c, args)
}

// Directives returns a copy of the directive table, in documentation order.
func Directives() []Directive { return slices.Clone(directives) }

// find looks up a directive by name or alias, ignoring case. It returns nil if there is none.
func find(name string) *Directive {
	for i := range directives {
		d := &directives[i]
		if strings.EqualFold(d.Name, name) || slices.ContainsFunc(d.Aliases, func(a string) bool { return strings.EqualFold(a, name) }) {
			return d
		}
	}
	return nil
}

// Bounds for directive values.
const (
	mib = 1 << 20
	// maxEntry is capped because the log store can write entries over 64 MiB but cannot read them
	// back.
	maxEntry = 60 * mib
	// minBulk is the smallest value that Redis accepts for the buffer and argument size limits.
	minBulk = mib
	// maxDatabases is capped to limit the memory that an empty node allocates.
	maxDatabases   = 1024
	allPermissions = 0o777
	minElection    = 50 * time.Millisecond
	maxElection    = 10 * time.Second
	maxVoters      = 16
	// maxHold keeps shutdown short enough that a supervisor does not kill the node.
	minHold      = 50 * time.Millisecond
	maxHold      = 5 * time.Second
	maxRetention = 365 * 24 * time.Hour
)

// Section headings in the documentation.
const (
	groupNetwork  = "Network and authentication"
	groupClients  = "Client limits"
	groupSentinel = "Sentinel port"
	groupCluster  = "Cluster"
	groupProcess  = "Process"
)

var directives = slices.Concat(
	networkDirectives, userDirectives, transportDirectives, clientDirectives, memoryDirectives, sentinelDirectives, shardDirectives, clusterDirectives, backupDirectives,
	sessionDirectives, limitDirectives, monitoringDirectives, redisDirectives, processDirectives,
)

var networkDirectives = []Directive{
	{
		Name: "port", Group: groupNetwork, Default: "6379",
		Short: "Data port, for applications and redis-cli.",
		Long:  "0 disables it.",
		kind:  portKind(func(c *Config) *int { return &c.Port }),
	},
	{
		Name: "bind", Group: groupNetwork, Default: "* -::*",
		Short: "Addresses to listen on, for all ports.",
		Long:  "`*` means all IPv4 addresses and `::*` all IPv6 addresses. Prefix an address with `-` to let the node start even if the address is unavailable.",
		kind:  bindKind(func(c *Config) *[]string { return &c.Bind }, false),
	},
	{
		Name: "unixsocket", Group: groupNetwork,
		Short: "Path of a Unix socket for local clients.",
		Long: "The socket serves the same commands as `port`, and `protected-mode` does not restrict it. A stale socket is replaced. " +
			"If anything else exists at the path, the node does not start.",
		kind: stringKind("path", func(c *Config) *string { return &c.UnixSocket }, checkSocket),
	},
	{
		Name: "unixsocketperm", Group: groupNetwork, Default: "0",
		Short: "Permissions of `unixsocket`, in octal.",
		Long:  "If 0, the process's umask determines the permissions. Clients need write permission to connect: 770 grants it to the socket's owner and group, and 777 to everyone.",
		kind:  octalKind(func(c *Config) *int { return &c.UnixSocketPerm }, allPermissions),
	},
	{
		Name: "protected-mode", Group: groupNetwork, Default: "yes", Mutable: true, Common: true,
		Short: "Reject remote clients if no password is set.",
		Long:  "Applies only to the data port. Set `requirepass` to accept remote clients.",
		kind:  boolKind(func(c *Config) *bool { return &c.ProtectedMode }),
	},
	{
		Name: "requirepass", Group: groupNetwork, Mutable: true, Replicated: true, Secret: true,
		Short: "Password of the `default` user on the data port.",
		Long:  "Set it in a file or the environment, because flags are visible to all local users.",
		kind:  stringKind("text", func(c *Config) *string { return &c.RequirePass }, nil),
	},
	{
		Name: "replica-announce-ip", Aliases: []string{"slave-announce-ip"}, Group: groupNetwork,
		Mutable: true,
		Short:   "Host that this node advertises to clients.",
		Long: "Defaults to the first of these that is available: the host in `raft-announce`, this node's entry in `peers`, the first specific non-loopback address in `bind`, the address at which `sentinel-config` monitors this node, or 127.0.0.1. " +
			"Prefer an IP address, because some clients compare it with the address they are connected to. Nodes reach each other through `raft-announce` or `peers` instead. " +
			"For clients outside a container network, set it to the externally reachable address.",
		kind: stringKind("host", func(c *Config) *string { return &c.ReplicaAnnounceIP }, checkHost),
	},
	{
		Name: "replica-announce-port", Aliases: []string{"slave-announce-port"}, Group: groupNetwork, Default: "0", Mutable: true,
		Short: "Port that this node advertises to clients.",
		Long:  "0 means `port`.",
		kind:  portKind(func(c *Config) *int { return &c.ReplicaAnnouncePort }),
	},
}

var clientDirectives = []Directive{
	{
		Name: "maxclients", Group: groupClients, Default: "10000", Mutable: true,
		Short: "Maximum number of connected clients per port.",
		Long: "At the limit, new connections are rejected unless the node can disconnect an unauthenticated client to make room. " +
			"On a Sentinel port without a password, it can also disconnect an idle client that has no subscriptions.",
		kind: intKind(func(c *Config) *int { return &c.MaxClients }, 1, math.MaxUint32),
	},
	{
		Name: "timeout", Group: groupClients, Default: "0", Mutable: true,
		Short: "Seconds after which an idle client is disconnected.",
		Long:  "0 disables the timeout. Subscribers are never disconnected.",
		kind:  timeUnitKind(func(c *Config) *time.Duration { return &c.Timeout }, time.Second, 0, math.MaxInt32),
	},
	{
		Name: "tcp-keepalive", Group: groupClients, Default: "300", Mutable: true,
		Short: "Seconds between TCP keepalive probes on idle connections.",
		Long:  "0 disables keepalives. Changes apply only to new connections.",
		kind:  timeUnitKind(func(c *Config) *time.Duration { return &c.TCPKeepAlive }, time.Second, 0, math.MaxInt32),
	},
	{
		Name: "databases", Group: groupClients, Default: "16", Replicated: true,
		Short: "Number of databases.",
		Long:  "Fixed when the cluster is bootstrapped.",
		kind:  intKind(func(c *Config) *int { return &c.Databases }, 1, maxDatabases),
	},
	{
		Name: "proto-max-bulk-len", Group: groupClients, Default: "32mb", Mutable: true, Replicated: true,
		Short: "Maximum size of a single command argument.",
		Long:  "Capped at `max-entry-bytes`.",
		kind:  memoryKind(func(c *Config) *int64 { return &c.ProtoMaxBulkLen }, minBulk, math.MaxInt64),
	},
	{
		Name: "client-query-buffer-limit", Group: groupClients, Default: "1gb", Mutable: true,
		Short: "Maximum total size of the commands received from a client but not yet executed.",
		Long: "All data port clients also share a limit of 1/16 of `memory-limit` (60 to 512 MiB), which includes queued transactions and watched keys. " +
			"When that limit is exceeded, the node disconnects unauthenticated clients first, then those that use the most memory.",
		kind: memoryKind(func(c *Config) *int64 { return &c.ClientQueryBufferLimit }, minBulk, math.MaxInt64),
	},
	{
		Name: "client-output-buffer-limit", Group: groupClients, Mutable: true,
		Default: "normal 0 0 0 slave 268435456 67108864 60 pubsub 33554432 8388608 60",
		Short:   "Output buffer size at which a client is disconnected.",
		Long: "Specify four values per client class: the class (`normal`, `pubsub`, or `replica`/`slave`), a hard limit, a soft limit, and the number of seconds for which the soft limit may be exceeded. " +
			"If a single reply exceeds the hard limit, the client is disconnected without receiving it. Classes that are not listed keep their limits. " +
			"The replica class has no effect, because nodes replicate over the Raft port.",
		kind: listKind{"class hard soft seconds …", getOutputLimits, setOutputLimits},
	},
	{
		Name: "tracking-table-max-keys", Group: groupClients, Default: "1000000", Mutable: true,
		Short: "Maximum number of keys tracked for client-side caching (CLIENT TRACKING).",
		Long:  "Above the limit, random keys are dropped and the clients tracking them receive an invalidation message. 0 means no limit, but the table never exceeds about 1/16 of `memory-limit` (16 to 256 MiB).",
		kind:  intKind(func(c *Config) *int { return &c.TrackingTableMaxKeys }, 0, math.MaxInt),
	},
	{
		Name: "enable-debug-command", Group: groupClients, Default: DebugNo,
		Short: "Which clients may use DEBUG.",
		Long:  "`local` allows only clients on the same machine.",
		kind:  enumKind(func(c *Config) *string { return &c.EnableDebugCommand }, DebugNo, DebugYes, DebugLocal),
	},
}

var sentinelDirectives = []Directive{
	{
		Name: "sentinel-port", Group: groupSentinel, Default: "26379",
		Short: "Port on which Sentinel clients discover the master.",
		Long:  "0 disables it.",
		kind:  portKind(func(c *Config) *int { return &c.SentinelPort }),
	},
	{
		Name: "sentinel-bind", Group: groupSentinel,
		Short: "Addresses that the Sentinel port listens on.",
		Long:  "Defaults to `bind`, or to all addresses if `sentinel-config` names a file without a `bind` line.",
		kind:  bindKind(func(c *Config) *[]string { return &c.SentinelBind }, true),
	},
	{
		Name: "sentinel-protected-mode", Group: groupSentinel, Default: "no",
		Short: "Restrict the Sentinel port to local clients if it has no password.",
		kind:  boolKind(func(c *Config) *bool { return &c.SentinelProtected }),
	},
	{
		Name: "sentinel-requirepass", Group: groupSentinel, Mutable: true, Common: true, Secret: true,
		Short: "Password for the Sentinel port.",
		Long:  "Independent of the data port's password. Client libraries usually call it `sentinelPassword`. If no password is set, the port accepts clients from any host, as Redis Sentinel does.",
		kind:  stringKind("text", func(c *Config) *string { return &c.SentinelRequirePass }, nil),
	},
	{
		Name: "sentinel-announce-ip", Group: groupSentinel, Mutable: true,
		Short: "Host that this node advertises for its Sentinel port.",
		Long:  "Defaults to the host advertised for the data port.",
		kind:  stringKind("host", func(c *Config) *string { return &c.SentinelAnnounceIP }, checkHost),
	},
	{
		Name: "sentinel-announce-port", Group: groupSentinel, Default: "0", Mutable: true,
		Short: "Port number that this node advertises as its Sentinel port.",
		Long:  "0 means `sentinel-port`.",
		kind:  portKind(func(c *Config) *int { return &c.SentinelAnnouncePort }),
	},
	{
		Name: "sentinel-resolve-hostnames", Group: groupSentinel, Default: "no", Mutable: true,
		Short: "Resolve this node's advertised host name to an IP address.",
		Long: "With `yes`, the node resolves the name every 30 seconds and advertises the IP address, unless `sentinel-announce-hostnames` is set. " +
			"With `no`, it advertises the configured value.",
		kind: boolKind(func(c *Config) *bool { return &c.SentinelResolveHostnames }),
	},
	{
		Name: "sentinel-announce-hostnames", Group: groupSentinel, Default: "no", Mutable: true,
		Short: "Advertise host names to clients instead of IP addresses.",
		Long:  "Use this if certificates contain host names, or if clients and nodes resolve a name differently. Applies only to hosts that are configured as names.",
		kind:  boolKind(func(c *Config) *bool { return &c.SentinelAnnounceHostnames }),
	},
	{
		Name: "master-name", Group: groupSentinel, Default: "mymaster", Common: true,
		Short: "Master names that Sentinel clients can query.",
		Long:  "Separate multiple names with commas or spaces. All of them refer to this cluster. A node can join only if it has a name in common with the master.",
		kind:  listKind{"name,…", func(c *Config) string { return strings.Join(c.MasterNames, ",") }, setMasterNames},
	},
}

var clusterDirectives = []Directive{
	{
		Name: "node-id", Group: groupCluster,
		Short: "Unique name of this node in the cluster.",
		Long: "Rarely needed, because a node determines its ID at first start and stores it in its data directory. " +
			"With `peers`, it selects the entry that equals `raft-announce`, or else the entry that has its `raft-port` and this machine's host name or one of its addresses in `bind`. " +
			"If there is none, it resolves the listed host names, and finally looks for an ID that equals its host name. " +
			"The node starts only if exactly one entry matches and it agrees with the stored ID. " +
			"Without `peers`, a joining node generates an ID and a standalone node is named n1.",
		kind: stringKind("id", func(c *Config) *string { return &c.NodeID }, orEmpty(checkID)),
	},
	{
		Name: "peers", Group: groupCluster,
		Short: "All nodes of the cluster, including this one.",
		Long: "Use the same list of Raft addresses on every node: `n1=10.0.0.1:16379,n2=10.0.0.2:16379,n3=10.0.0.3:16379`. Put IPv6 addresses in brackets. " +
			"The listed nodes bootstrap a cluster if all of them are empty; otherwise an empty node joins the existing cluster. " +
			"Without `peers` or `join`, the node forms a single-node cluster.",
		kind: listKind{"id=host:port,…", getPeers, setPeers},
	},
	{
		Name: "join", Group: groupCluster,
		Short: "Raft addresses of nodes in an existing cluster to join.",
		Long: "Use it instead of `peers` on a node with an empty data directory: `10.0.0.1:16379,10.0.0.2:16379`. One reachable address is enough. " +
			"The node becomes a voter once it has caught up. `raft-announce` must also be set, unless `bind` lists a specific address. " +
			"Keep the directive, so that the node can rejoin if it loses its disk.",
		kind: addressesKind(func(c *Config) *[]string { return &c.Join }),
	},
	{
		Name: "expected-voters", Group: groupCluster, Default: "0", Mutable: true, Replicated: true,
		Short: "Number of voters that the cluster should have; 0 means no limit and no automatic removals.",
		Long: "Additional nodes remain learners until a seat is vacant. " +
			"While the cluster has more voters or such a learner, the master removes any voter that has been unreachable for 80 election timeouts (20 s by default). " +
			"While it has fewer voters, a removed node that is restarted discards its data and rejoins. " +
			"Nodes that bootstrap through `replicaof` wait for this many empty nodes, or 3 if it is 0. See [Scale a cluster](../guides/scale.md#add-or-remove-nodes).",
		kind: intKind(func(c *Config) *int { return &c.ExpectedVoters }, 0, maxVoters),
	},
	{
		Name: "read-replica", Group: groupCluster, Default: "no",
		Short: "Replicate the data without ever becoming a voter.",
		Long:  "Requires `join` or `replicaof`. See [Read replicas](../guides/scale.md#read-replicas).",
		kind:  boolKind(func(c *Config) *bool { return &c.ReadReplica }),
	},
	{
		Name: "bootstrap-standby", Group: groupCluster, Default: "no",
		Short: "Create the cluster as a standby, so that it serves no clients while it is empty.",
		Long: "A new cluster starts fenced and waits for `holdfast standby start` or `holdfast import start`. Set it on every node. " +
			"The directive has no effect on an existing cluster, so it can stay in place after a promotion. " +
			"See [Set up a standby](../guides/disaster-recovery.md#set-up-a-standby).",
		kind: boolKind(func(c *Config) *bool { return &c.BootstrapStandby }),
	},
	{
		Name: "raft-port", Group: groupCluster, Default: "16379",
		Short: "Port for communication between nodes.",
		Long:  "Defaults to `port` (or `tls-port` if `port` is 0) plus 10000, or minus 10000 if that would exceed 65535.",
		kind:  portKind(func(c *Config) *int { return &c.RaftPort }),
	},
	{
		Name: "raft-announce", Group: groupCluster,
		Short: "Address (host:port) at which other nodes reach this node.",
		Long:  "Defaults to this node's entry in `peers`, or the address in `bind`.",
		kind:  stringKind("host:port", func(c *Config) *string { return &c.RaftAnnounce }, orEmpty(checkAddr)),
	},
	{
		Name: "cluster-secret", Group: groupCluster, Secret: true, Hidden: true,
		Short: "Shared secret that nodes use to authenticate each other.",
		Long: "Must be the same on every node. If unset, it is derived from `masterauth`, or else from `requirepass`, which must then be the same on every node. " +
			"A node stores the secret in its data directory and reuses it after a restart; to change it with RAFT SECRET, see [Rotate secrets](../guides/rotate.md#cluster-secret). " +
			"The secret does not encrypt traffic, so use TLS or keep the Raft port on a trusted network. " +
			"Set it in a file or the environment, because flags are visible to all local users.",
		kind: stringKind("text", func(c *Config) *string { return &c.ClusterSecret }, nil),
	},
	{
		Name: "election-timeout", Group: groupCluster, Default: "250ms", Common: true,
		Short: "Time without contact from the master before an election starts.",
		Long:  "A failover takes two to three times this long. Increase this value if the metrics show that the slowest disk syncs take more than a quarter of the timeout.",
		kind:  durationKind(func(c *Config) *time.Duration { return &c.ElectionTimeout }, minElection, maxElection),
	},
	{
		Name: "max-entry-bytes", Group: groupCluster, Default: "32mb", Replicated: true,
		Short: "Maximum log entry size, which also limits the size of commands, transactions and values.",
		Long:  "Must be at most 60mb. Commands that exceed the limit are rejected without being executed.",
		kind:  memoryKind(func(c *Config) *int64 { return &c.MaxEntryBytes }, minBulk, maxEntry),
	},
	{
		Name: "notify-keyspace-events", Group: groupCluster, Mutable: true, Replicated: true,
		Short: "Keyspace events to publish to subscribers.",
		Long: "`K` publishes to `__keyspace@<db>__:<key>` and `E` to `__keyevent@<db>__:<event>`; at least one is required. " +
			"The other letters select event classes as in redis.conf: `g$lshzxetd` (or `A` for all of them), `n` for new keys and `m` for key misses. " +
			"All nodes publish the same events. CONFIG SET changes the setting permanently on all nodes.",
		kind: eventsKind(func(c *Config) *string { return &c.NotifyEvents }),
	},
	{
		Name: "read-mode", Group: groupCluster, Default: ReadLease, Common: true,
		Short: "How the master serves reads.",
		Long: "With `lease`, the master replies without contacting other nodes. Reads are never stale, provided that the nodes' clocks run at about the same rate and no hypervisor stops them; see docs/consistency.md. " +
			"With `quorum`, a majority first confirms that this node is still the master, which assumes nothing about clocks but costs a round trip per read. " +
			"With `local`, the node replies immediately from its own state, as Redis does, except that reads that can see keys under a session policy use `quorum`.",
		kind: enumKind(func(c *Config) *string { return &c.ReadMode }, ReadQuorum, ReadLease, ReadLocal),
	},
	{
		Name: "replica-mode", Group: groupCluster, Default: ReplicaForward, Mutable: true,
		Short: "How a replica handles client commands.",
		Long: "With `forward`, it forwards commands to the master, so clients can use any node and reads are as fresh as on the master. " +
			"With `redis`, it rejects writes and serves reads from its own state, even without a majority. Such a read often misses a write that has just been acknowledged, unless the writer has called WAIT. " +
			"Reads that can see keys under a session policy are the exception: they first catch up with the master, and fail if that is impossible. " +
			"ROLE reports `slave` in both modes. `replica-read-only` does not affect the mode.",
		kind: enumKind(func(c *Config) *string { return &c.ReplicaMode }, ReplicaForward, ReplicaRedis),
	},
	{
		Name: "replica-serve-stale-data", Aliases: []string{"slave-serve-stale-data"}, Group: groupCluster, Default: "yes", Mutable: true,
		Short: "Whether a replica with `replica-mode redis` serves reads while it has no link to the master.",
		Long: "With `no`, it replies MASTERDOWN once it has not heard from a master for two election timeouts, except to commands that COMMAND INFO flags as `stale`, such as INFO and CONFIG. " +
			"Unlike Redis, it also rejects scripts that have the `allow-stale` flag. A forwarding replica never serves stale data. " +
			"The directive does not cover the link from a standby or importing cluster to its source.",
		kind: boolKind(func(c *Config) *bool { return &c.ServeStaleData }),
	},
	{
		Name: "replica-priority", Aliases: []string{"slave-priority"}, Group: groupCluster, Default: "100", Mutable: true,
		Short: "Priority for becoming master in a handover. Lower is preferred; 0 means never.",
		Long:  "The up-to-date node with the lowest value becomes master. A node with priority 0 can still win an election, but it transfers leadership as soon as another node is up to date.",
		kind:  intKind(func(c *Config) *int { return &c.ReplicaPriority }, 0, math.MaxInt32),
	},
	{
		Name: "handover-hold", Group: groupCluster, Default: "1s", Mutable: true,
		Short: "How long a node waits for busy connections when it disconnects its clients.",
		Long:  "After a role change and at shutdown, a node closes each connection between two commands and outside a transaction. Any remaining connections are closed when this period ends.",
		kind:  durationKind(func(c *Config) *time.Duration { return &c.HandoverHold }, minHold, maxHold),
	},
	{
		Name: "log-store", Group: groupCluster, Default: LogStoreWAL,
		Short: "Storage format of the Raft log.",
		Long:  "`wal` is faster. A data directory written in one format cannot be opened with the other.",
		kind:  enumKind(func(c *Config) *string { return &c.LogStore }, LogStoreWAL, LogStoreBolt),
	},
	{
		Name: "log-retention", Group: groupCluster, Default: "24h",
		Short: "Retention period of the log and old snapshots, for point-in-time recovery.",
		Long: "`holdfast export` and `holdfast restore` can recover the data as of any time in this period, such as one second before a FLUSHALL. " +
			"Retention is shortened as needed to keep a quarter of the volume free (16 GiB on large volumes) and the retained log under 8 GiB. `0s` disables retention.",
		kind: durationKind(func(c *Config) *time.Duration { return &c.LogRetention }, 0, maxRetention),
	},
	{
		Name: "digest-every", Group: groupCluster, Default: "50000", Common: true,
		Short: "Number of log entries between checks that all nodes have the same data.",
		Long:  "For datasets over 64 MiB, the interval grows with the dataset size. A node shuts down if the digest of its data differs from the majority's. 0 disables the check.",
		kind:  intKind(func(c *Config) *int { return &c.DigestEvery }, 0, math.MaxInt32),
	},
}

var processDirectives = []Directive{
	{
		Name: "dir", Group: groupProcess, Default: "./data",
		Short: "Data directory.",
		Long:  "Created if it does not exist. Nodes must not share a data directory.",
		kind:  stringKind("path", func(c *Config) *string { return &c.Dir }, checkPath),
	},
	{
		Name: ephemeralName, Group: groupProcess, Default: "no",
		Short: "Run a single node that persists nothing, for tests.",
		Long: "The node does not use `dir` and loses all data when it stops. The flag needs no value: `--ephemeral`. " +
			"With a config file, the node refuses to start if `dir` holds the data of a durable node. " +
			"See [Test your application](../guides/test.md) for the features that are unavailable.",
		kind: boolKind(func(c *Config) *bool { return &c.Ephemeral }),
	},
	{
		Name: "encryption-key-file", Group: groupProcess,
		Short: "Key file for encrypting the data directory.",
		Long: "The file must contain 32 random bytes, either raw or encoded as base64 or hex. If the key is lost, the node cannot start and its data is unrecoverable, so keep a copy elsewhere. " +
			"Each node can have its own key. " +
			"Use `holdfast rekey` on a stopped node to change the key, or to encrypt or decrypt existing files; see [the security guide](../guides/secure.md#encrypt-data-at-rest).",
		kind: pathKind(func(c *Config) *string { return &c.EncryptionKeyFile }),
	},
	{
		Name: "metrics-port", Group: groupProcess, Default: "9121",
		Short: "HTTP port for the status page (/) and for /metrics, /healthz, /readyz, /readable and /leader.",
		Long:  "0 disables it. If another process, such as a Redis exporter, is using the default port, the node logs a warning and starts without metrics.",
		kind:  portKind(func(c *Config) *int { return &c.MetricsPort }),
	},
	{
		Name: "metrics-requirepass", Group: groupProcess, Mutable: true, Secret: true,
		Short: "Password for the status page and /metrics.",
		Long: "Clients send it with HTTP Basic authentication, under any user name, or as a Bearer token. /healthz, /readyz, /readable and /leader need no credentials. " +
			"After ten failed attempts, a client address is limited to one attempt per second and otherwise receives status 429. " +
			"Clients behind one proxy share that limit, so let Prometheus connect directly. " +
			"Enable `metrics-tls` as well, or the password is sent unencrypted.",
		kind: stringKind("text", func(c *Config) *string { return &c.MetricsRequirePass }, nil),
	},
	{
		Name: "metrics-requirepass-old", Group: groupProcess, Mutable: true, Secret: true,
		Short: "Second password that is accepted while `metrics-requirepass` is being rotated.",
		kind:  stringKind("text", func(c *Config) *string { return &c.MetricsRequirePassOld }, nil),
	},
	{
		Name: "supervised", Group: groupProcess, Default: SupervisedAuto,
		Short: "Whether to send readiness, watchdog and shutdown notifications to systemd.",
		Long:  "`auto` sends them if the service has `Type=notify`, as in [deploy/holdfast.service](../../deploy/holdfast.service). `systemd` does the same but logs a warning if the service has a different type.",
		kind:  enumKind(func(c *Config) *string { return &c.Supervised }, SupervisedNo, SupervisedSystemd, SupervisedAuto, SupervisedUpstart),
	},
	{
		Name: "daemonize", Group: groupProcess, Default: "no",
		Short: "Run in the background.",
		Long:  "The command returns once the node is listening. Ignored if the node is `supervised` by systemd.",
		kind:  boolKind(func(c *Config) *bool { return &c.Daemonize }),
	},
	{
		Name: "pidfile", Group: groupProcess,
		Short: "File that contains the process ID while the node is running.",
		kind:  pathKind(func(c *Config) *string { return &c.PidFile }),
	},
	{
		Name: "loglevel", Group: groupProcess, Default: "notice", Mutable: true,
		Short: "Log verbosity. Audit events are logged at every level.",
		kind:  enumKind(func(c *Config) *string { return &c.LogLevel }, "debug", "verbose", "notice", "warning", "nothing"),
	},
	{
		Name: "log-format", Group: groupProcess, Default: "legacy",
		Short: "Format of log lines.",
		Long:  "`json` writes one object per line, with the keys `time`, `level` and `msg` followed by the message's fields. `legacy` and `logfmt` both write the same fields as key=value pairs.",
		kind:  enumKind(func(c *Config) *string { return &c.LogFormat }, "legacy", "logfmt", LogFormatJSON),
	},
	{
		Name: "logfile", Group: groupProcess,
		Short: "File to append the log to.",
		Long:  "Defaults to standard error.",
		kind:  pathKind(func(c *Config) *string { return &c.LogFile }),
	},
}

// orEmpty wraps check so that it also accepts the empty string.
func orEmpty(check func(string) error) func(string) error {
	return func(arg string) error {
		if arg == "" {
			return nil
		}
		return check(arg)
	}
}

// checkSocket accepts "" or a Unix socket path. It rejects abstract sockets (a leading @), because
// they have no file permissions.
func checkSocket(path string) error {
	const maxLen = 107 // size of sun_path minus the NUL; see unix(7)
	if len(path) > maxLen || strings.ContainsRune(path, 0) || strings.HasPrefix(path, "@") {
		return fmt.Errorf("must be a path of at most %d bytes that does not start with @", maxLen)
	}
	return nil
}

func checkPath(path string) error {
	if path == "" || strings.ContainsRune(path, 0) {
		return errors.New("must be a valid path")
	}
	return nil
}
