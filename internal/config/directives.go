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

// Directive is everything about one directive. Directives are values and never
// change.
type Directive struct {
	Name    string
	Aliases []string // older names Redis still accepts
	Group   string   // heading in documents
	Default string
	// Mutable says that CONFIG SET changes it while the node runs.
	Mutable bool
	// Replicated says that all nodes use one value: that of the first master, until CONFIG SET
	// changes it everywhere.
	Replicated bool
	// Common says that each node has its own value, and that all should be equal: otherwise
	// clients meet the difference when the master changes. The nodes compare them.
	Common bool
	// Secret keeps the value out of the log and of errors. Hidden keeps it out of CONFIG GET,
	// too.
	Secret, Hidden bool
	Short          string // one line
	Long           string // more, for documents
	kind           kind
}

// Kind describes the accepted values in a few words.
func (d *Directive) Kind() string { return d.kind.name() }

// assign parses a value, given as one string, into c.
func (d *Directive) assign(c *Config, value string) error {
	if !d.kind.multi() {
		return d.kind.set(c, []string{value})
	}
	words, err := redisconf.Split(value)
	if err != nil {
		return err
	}
	return d.kind.set(c, words)
}

// Directives are all directives, grouped as in documents. The result is the caller's.
func Directives() []Directive { return slices.Clone(directives) }

// find is the directive with this name or alias, in any case, or nil.
func find(name string) *Directive {
	for i := range directives {
		d := &directives[i]
		if strings.EqualFold(d.Name, name) || slices.ContainsFunc(d.Aliases, func(a string) bool { return strings.EqualFold(a, name) }) {
			return d
		}
	}
	return nil
}

// Limits of directives.
const (
	mib = 1 << 20
	// maxEntry keeps entries readable: the log store accepts one of more than 64 MiB, and cannot
	// read it.
	maxEntry = 60 * mib
	// minBulk is the lowest limit that Redis accepts for buffers and arguments.
	minBulk = mib
	// maxDatabases bounds what an empty node allocates.
	maxDatabases = 1024
	// allPermissions is the largest value of unixsocketperm.
	allPermissions = 0o777
	minElection    = 50 * time.Millisecond
	maxElection    = 10 * time.Second
	// maxHold keeps a node from being killed because it takes too long to stop.
	minHold = 50 * time.Millisecond
	maxHold = 5 * time.Second
	// maxKeep is a year.
	maxKeep = 365 * 24 * time.Hour
)

// Headings of the documents.
const (
	groupNetwork  = "Listening and passwords"
	groupClients  = "Limits on clients"
	groupSentinel = "The Sentinel port"
	groupCluster  = "The cluster"
	groupProcess  = "The process"
)

// directives is the table. Order is that of the documents.
var directives = slices.Concat(
	networkDirectives, userDirectives, transportDirectives, clientDirectives, memoryDirectives, sentinelDirectives, shardDirectives, clusterDirectives, backupDirectives,
	scriptDirectives, watchingDirectives, redisDirectives, processDirectives,
)

var networkDirectives = []Directive{
	{
		Name: "port", Group: groupNetwork, Default: "6379",
		Short: "Port for applications and redis-cli.",
		Long:  "0 listens on none.",
		kind:  ports(func(c *Config) *int { return &c.Port }),
	},
	{
		Name: "bind", Group: groupNetwork, Default: "* -::*",
		Short: "Addresses on which every port listens.",
		Long:  "`*` is every IPv4 address and `::*` every IPv6 address. With a minus in front an address is optional: the node starts without it if the machine does not have it.",
		kind:  bindList{field: func(c *Config) *[]string { return &c.Bind }},
	},
	{
		Name: "unixsocket", Group: groupNetwork,
		Short: "Path of a unix socket on which programs of this machine reach the data port.",
		Long:  "It serves like `port`, and its clients pass `protected-mode`. The node replaces a socket on which nobody listens any more. If there is anything else at the path, it does not start.",
		kind:  texts("path", func(c *Config) *string { return &c.UnixSocket }, checkSocket),
	},
	{
		Name: "unixsocketperm", Group: groupNetwork, Default: "0",
		Short: "Permissions of `unixsocket`, octal.",
		Long:  "0 leaves them to the umask of the process. To connect, a client needs write permission: 770 admits the group of the node's user, 777 everybody.",
		kind:  octals(func(c *Config) *int { return &c.UnixSocketPerm }, allPermissions),
	},
	{
		Name: "protected-mode", Group: groupNetwork, Default: "yes", Mutable: true, Common: true,
		Short: "Without a password, serve only clients on the same machine.",
		Long:  "It concerns the data port only. Set `requirepass` to serve other machines.",
		kind:  flags(func(c *Config) *bool { return &c.ProtectedMode }),
	},
	{
		Name: "requirepass", Group: groupNetwork, Mutable: true, Replicated: true, Secret: true,
		Short: "Password of the user `default` of the data port.",
		Long:  "Give it in the environment or in a file: flags can be seen by every user of the machine.",
		kind:  texts("text", func(c *Config) *string { return &c.RequirePass }, nil),
	},
	{
		Name: "replica-announce-ip", Aliases: []string{"slave-announce-ip"}, Group: groupNetwork,
		Mutable: true,
		Short:   "Host that clients are given for this node.",
		Long:    "Without it: the host of `raft-announce`, else of this node's entry in `peers`, else the first single address of `bind` that is not loopback, else the one under which `sentinel-config` monitors this node, else 127.0.0.1. Some clients compare it with the address they are connected to, so prefer an IP address. The nodes themselves use `raft-announce` or `peers`. For clients outside a container network, set the address that is forwarded to this node.",
		kind:    texts("host", func(c *Config) *string { return &c.ReplicaAnnounceIP }, checkHost),
	},
	{
		Name: "replica-announce-port", Aliases: []string{"slave-announce-port"}, Group: groupNetwork, Default: "0", Mutable: true,
		Short: "Port that clients are given for this node.",
		Long:  "0 means `port`.",
		kind:  ports(func(c *Config) *int { return &c.ReplicaAnnouncePort }),
	},
}

var clientDirectives = []Directive{
	{
		Name: "maxclients", Group: groupClients, Default: "10000", Mutable: true,
		Short: "How many clients may be connected to a port at once.",
		Long: "Further ones are refused. But a client that has not given the port's password is closed for a new one, " +
			"and so is an idle client without subscriptions on a Sentinel port without a password.",
		kind: integers(func(c *Config) *int { return &c.MaxClients }, 1, math.MaxUint32),
	},
	{
		Name: "timeout", Group: groupClients, Default: "0", Mutable: true,
		Short: "Seconds after which an idle client is closed.",
		Long:  "0 is never. Subscribed clients are not closed.",
		kind:  seconds(func(c *Config) *time.Duration { return &c.Timeout }),
	},
	{
		Name: "tcp-keepalive", Group: groupClients, Default: "300", Mutable: true,
		Short: "Seconds between keepalive probes on idle connections.",
		Long:  "0 sends none. A new value applies to later connections.",
		kind:  seconds(func(c *Config) *time.Duration { return &c.TCPKeepAlive }),
	},
	{
		Name: "databases", Group: groupClients, Default: "16", Replicated: true,
		Short: "Number of databases.",
		Long:  "It is fixed when the cluster is formed.",
		kind:  integers(func(c *Config) *int { return &c.Databases }, 1, maxDatabases),
	},
	{
		Name: "proto-max-bulk-len", Group: groupClients, Default: "32mb", Mutable: true, Replicated: true,
		Short: "Largest single argument of a command.",
		Long:  "At most `max-entry-bytes`; if that is lower it is used instead.",
		kind:  memories(func(c *Config) *int64 { return &c.ProtoMaxBulkLen }, minBulk, math.MaxInt64),
	},
	{
		Name: "client-query-buffer-limit", Group: groupClients, Default: "1gb", Mutable: true,
		Short: "How much a client may have sent that is not carried out yet.",
		Long: "For all clients of the data port together the limit is 512 MiB, queued transactions and watched keys included. " +
			"Beyond it the node closes clients: first those that have not given the password, then those that take most.",
		kind: memories(func(c *Config) *int64 { return &c.ClientQueryBufferLimit }, minBulk, math.MaxInt64),
	},
	{
		Name: "client-output-buffer-limit", Group: groupClients, Mutable: true,
		Default: "normal 0 0 0 slave 268435456 67108864 60 pubsub 33554432 8388608 60",
		Short:   "How much output may wait for a client before it is closed.",
		Long:    "Groups of class (`normal`, `replica` or `slave`, `pubsub`), hard limit, soft limit, and seconds for which the soft limit may be exceeded. A single reply above the hard limit closes the client too, and is not sent. Classes that are not named keep their limits. The class of replicas has no effect, because nodes replicate over the raft port.",
		kind:    outputLimits{},
	},
	{
		Name: "tracking-table-max-keys", Group: groupClients, Default: "1000000", Mutable: true,
		Short: "How many keys are remembered for clients that track what they read (CLIENT TRACKING).",
		Long:  "Beyond it keys are dropped at random, and the clients that have read them get an invalidation. 0 is any number; but the table never takes more than about 256 MiB.",
		kind:  integers(func(c *Config) *int { return &c.TrackingTableMaxKeys }, 0, math.MaxInt),
	},
	{
		Name: "enable-debug-command", Group: groupClients, Default: DebugNo,
		Short: "Who may use DEBUG.",
		Long:  "`local` is for clients on the same machine.",
		kind:  choices(func(c *Config) *string { return &c.EnableDebugCommand }, DebugNo, DebugYes, DebugLocal),
	},
}

var sentinelDirectives = []Directive{
	{
		Name: "sentinel-port", Group: groupSentinel, Default: "26379",
		Short: "Port on which Sentinel-aware clients ask for the master.",
		Long:  "0 listens on none.",
		kind:  ports(func(c *Config) *int { return &c.SentinelPort }),
	},
	{
		Name: "sentinel-bind", Group: groupSentinel,
		Short: "Addresses on which the Sentinel port listens.",
		Long:  "Without it, those of `bind`; with a `sentinel-config` that names none, all.",
		kind:  bindList{field: func(c *Config) *[]string { return &c.SentinelBind }, optional: true},
	},
	{
		Name: "sentinel-protected-mode", Group: groupSentinel, Default: "no",
		Short: "Without a password, serve only clients on the same machine on the Sentinel port.",
		kind:  flags(func(c *Config) *bool { return &c.SentinelProtected }),
	},
	{
		Name: "sentinel-requirepass", Group: groupSentinel, Mutable: true, Common: true, Secret: true,
		Short: "Password of the Sentinel port.",
		Long: "It is independent of the data port's. Client libraries usually call it `sentinelPassword`. Without it the port serves every machine that " +
			"reaches it, as a Redis Sentinel does.",
		kind: texts("text", func(c *Config) *string { return &c.SentinelRequirePass }, nil),
	},
	{
		Name: "sentinel-announce-ip", Group: groupSentinel, Mutable: true,
		Short: "Host that clients are given for this node's Sentinel port.",
		Long:  "Without it, the host announced for the data port.",
		kind:  texts("host", func(c *Config) *string { return &c.SentinelAnnounceIP }, checkHost),
	},
	{
		Name: "sentinel-announce-port", Group: groupSentinel, Default: "0", Mutable: true,
		Short: "Port that clients are given for this node's Sentinel port.",
		Long:  "0 means `sentinel-port`.",
		kind:  ports(func(c *Config) *int { return &c.SentinelAnnouncePort }),
	},
	{
		Name: "sentinel-resolve-hostnames", Group: groupSentinel, Default: "no", Mutable: true,
		Short: "Look up the address of a host name that this node announces.",
		Long:  "With `yes` clients are given the IP address of the name, which this node looks up every 30 seconds, unless `sentinel-announce-hostnames` is set. With `no` they are given what the directives say.",
		kind:  flags(func(c *Config) *bool { return &c.SentinelResolveHostnames }),
	},
	{
		Name: "sentinel-announce-hostnames", Group: groupSentinel, Default: "no", Mutable: true,
		Short: "Give clients the host names of the nodes instead of IP addresses.",
		Long:  "For certificates that hold names, and for clients that resolve a name to another address than the nodes do. It applies to hosts that the directives give as names.",
		kind:  flags(func(c *Config) *bool { return &c.SentinelAnnounceHostnames }),
	},
	{
		Name: "master-name", Group: groupSentinel, Default: "mymaster", Common: true,
		Short: "Names under which Sentinel clients ask for the master.",
		Long:  "One, or several separated by commas or blanks. All of them mean this cluster.",
		kind:  nameList{},
	},
}

var clusterDirectives = []Directive{
	{
		Name: "node-id", Group: groupCluster,
		Short: "Name of this node within the cluster.",
		Long:  "It is needed with `peers`, where it must be listed. No two nodes may have the same. Otherwise a node that is given none draws one at its first start and keeps it in its directory. A node that is alone is n1.",
		kind:  texts("id", func(c *Config) *string { return &c.NodeID }, checkNodeID),
	},
	{
		Name: "peers", Group: groupCluster,
		Short: "All nodes of the cluster, this one included.",
		Long:  "The same list on every node; `n1=10.0.0.1:16379,n2=10.0.0.2:16379,n3=10.0.0.3:16379`. The addresses are those of the raft ports. Put IPv6 addresses in brackets. Without `peers` and `join` the node is a cluster of one.",
		kind:  peerList{},
	},
	{
		Name: "join", Group: groupCluster,
		Short: "Nodes of a running cluster that this node joins.",
		Long:  "Instead of `peers`, for a node with an empty directory: `10.0.0.1:16379,10.0.0.2:16379`. The addresses are those of the raft ports; one that answers is enough. The node gets a vote once it has caught up. It needs `raft-announce` unless `bind` names an address. Later starts do not need the directive, but it may stay.",
		kind:  joinList{},
	},
	{
		Name: "raft-port", Group: groupCluster, Default: "16379",
		Short: "Port for the other nodes.",
		Long:  "If it is not given it follows from `port`, or from `tls-port` if `port` is 0: 10000 more, or 10000 less if there is no such port.",
		kind:  ports(func(c *Config) *int { return &c.RaftPort }),
	},
	{
		Name: "raft-announce", Group: groupCluster,
		Short: "Address (host:port) at which the other nodes reach this one.",
		Long:  "Without it, this node's entry in `peers`, or the address in `bind`.",
		kind:  texts("host:port", func(c *Config) *string { return &c.RaftAnnounce }, checkOptionalAddr),
	},
	{
		Name: "cluster-secret", Group: groupCluster, Secret: true, Hidden: true,
		Short: "Secret by which the nodes authenticate each other.",
		Long: "It must be the same on every node. Without it the nodes make a secret of `masterauth`, or of `requirepass` if that is not set either; so these must be the same. " +
			"A node keeps the secret in its directory, and later starts use that one: RAFT SECRET changes it, see [the runbook](runbook.md#change-the-secret-between-the-nodes). " +
			"The secret encrypts nothing: use TLS, or keep the raft port on a network you trust. Give it in the environment or in a file: flags can be seen by every user of the machine.",
		kind: texts("text", func(c *Config) *string { return &c.ClusterSecret }, nil),
	},
	{
		Name: "election-timeout", Group: groupCluster, Default: "250ms", Common: true,
		Short: "How long the master may be silent before another one is elected.",
		Long:  "A failover takes two to three times as long. Raise it if the slowest syncs of a disk, which the metrics show, take more than a quarter of it.",
		kind:  durations(func(c *Config) *time.Duration { return &c.ElectionTimeout }, minElection, maxElection),
	},
	{
		Name: "max-entry-bytes", Group: groupCluster, Default: "32mb", Replicated: true,
		Short: "Largest entry of the log, and so the largest command, transaction and value.",
		Long:  "At most 60mb. Larger commands are refused before anything is done.",
		kind:  memories(func(c *Config) *int64 { return &c.MaxEntryBytes }, minBulk, maxEntry),
	},
	{
		Name: "notify-keyspace-events", Group: groupCluster, Mutable: true, Replicated: true,
		Short: "Which changes of keys are published to subscribers.",
		Long: "`K` publishes them on `__keyspace@<db>__:<key>` and `E` on `__keyevent@<db>__:<event>`; one of both is needed. The other letters are classes of events, " +
			"as in redis.conf: `g$lshzxetd`, or `A` for all of these, `n` for new keys and `m` for reads of keys that do not exist. All nodes publish the same events. " +
			"CONFIG SET changes the setting for good and for all nodes.",
		kind: events(func(c *Config) *string { return &c.NotifyEvents }),
	},
	{
		Name: "read-mode", Group: groupCluster, Default: ReadQuorum, Common: true,
		Short: "How the master answers reads.",
		Long:  "With `quorum` a majority of the nodes first confirms that this node is still the master, so that no read is ever old. With `lease` the same holds without a message for each read, as long as the nodes' clocks run about equally fast and no hypervisor stops a machine; see docs/consistency.md. With `local` the node answers from its state at once, as Redis does.",
		kind:  choices(func(c *Config) *string { return &c.ReadMode }, ReadQuorum, ReadLease, ReadLocal),
	},
	{
		Name: "replica-mode", Group: groupCluster, Default: ReplicaRedis, Mutable: true,
		Short: "What a node that is not the master does for its clients.",
		Long:  "With `redis` it answers reads from its own state, which may be a little old, and refuses writes, as a Redis replica does. With `forward` it forwards commands to the master, so that clients with a single address, or behind a load balancer, can use any node; reads are as new as the master's. ROLE says slave in both.",
		kind:  choices(func(c *Config) *string { return &c.ReplicaMode }, ReplicaRedis, ReplicaForward),
	},
	{
		Name: "replica-priority", Aliases: []string{"slave-priority"}, Group: groupCluster, Default: "100", Mutable: true,
		Short: "Preference as the next master in a planned handover. Lower is preferred; 0 means never.",
		Long:  "Of the nodes that have the whole log, the one with the lowest value becomes master. An election may still choose a node with 0; it hands over as soon as another node is up to date.",
		kind:  integers(func(c *Config) *int { return &c.ReplicaPriority }, 0, math.MaxInt32),
	},
	{
		Name: "handover-hold", Group: groupCluster, Default: "1s", Mutable: true,
		Short: "How long a node serves its clients after it has handed over its leadership.",
		Long:  "It forwards their commands to the new master. It closes a connection that has been idle for 20 ms, and all that are left after this time.",
		kind:  durations(func(c *Config) *time.Duration { return &c.HandoverHold }, minHold, maxHold),
	},
	{
		Name: "log-store", Group: groupCluster, Default: LogStoreWAL,
		Short: "File format of the log.",
		Long:  "`wal` is faster. A directory written with one cannot be opened with the other.",
		kind:  choices(func(c *Config) *string { return &c.LogStore }, LogStoreWAL, LogStoreBolt),
	},
	{
		Name: "log-keep", Group: groupCluster, Default: "24h",
		Short: "For how long a node keeps old snapshots and the log behind them.",
		Long:  "`holdfast export` and `holdfast restore` make any state of this time again, for instance that of the second before a FLUSHALL. A quarter of the volume stays free, or 16 GiB of a large one, and the log for the past takes at most 8 GiB: then the node keeps less. `0s` keeps nothing for this.",
		kind:  durations(func(c *Config) *time.Duration { return &c.LogKeep }, 0, maxKeep),
	},
	{
		Name: "digest-every", Group: groupCluster, Default: "50000", Common: true,
		Short: "How many entries of the log lie between two comparisons of the nodes' states.",
		Long:  "With more than 64 MiB of keys and values the distance grows with their size. A node stops if its state differs from that of most others. 0 compares nothing.",
		kind:  integers(func(c *Config) *int { return &c.DigestEvery }, 0, math.MaxInt32),
	},
}

var processDirectives = []Directive{
	{
		Name: "dir", Group: groupProcess, Default: "./data",
		Short: "Directory of the node's files.",
		Long:  "It is created if it does not exist. No two nodes may share one.",
		kind:  texts("path", func(c *Config) *string { return &c.Dir }, checkPath),
	},
	{
		Name: "encryption-key-file", Group: groupProcess,
		Short: "File with the key that encrypts the node's files.",
		Long:  "It holds 32 random bytes, as they are, in base64 or in hex. Without the key the node does not start and its data are lost, so keep a copy in another place. Each node can have a key of its own. `holdfast rekey` changes the key of a stopped node, and encrypts or decrypts files that exist already; see [the runbook](runbook.md#encrypt-the-files).",
		kind:  paths(func(c *Config) *string { return &c.EncryptionKeyFile }),
	},
	{
		Name: "metrics-port", Group: groupProcess, Default: "9121",
		Short: "HTTP port for the status page at /, /metrics, /healthz, /readyz and /leader.",
		Long:  "0 listens on none. If another program has the default port, such as an exporter for Redis, the node starts without metrics and warns.",
		kind:  ports(func(c *Config) *int { return &c.MetricsPort }),
	},
	{
		Name: "supervised", Group: groupProcess, Default: SupervisedAuto,
		Short: "Whether the node notifies systemd when it is ready, alive and stopping.",
		Long:  "With `auto` it does so if the service has `Type=notify`, as [deploy/holdfast.service](../deploy/holdfast.service) has. With `systemd` the log warns if the service does not.",
		kind:  choices(func(c *Config) *string { return &c.Supervised }, SupervisedNo, SupervisedSystemd, SupervisedAuto, SupervisedUpstart),
	},
	{
		Name: "daemonize", Group: groupProcess, Default: "no",
		Short: "Run in the background.",
		Long:  "The command ends as soon as the node's process exists. Under systemd, with `supervised`, it has no effect.",
		kind:  flags(func(c *Config) *bool { return &c.Daemonize }),
	},
	{
		Name: "pidfile", Group: groupProcess,
		Short: "File with the id of the node's process, as long as it runs.",
		kind:  paths(func(c *Config) *string { return &c.PidFile }),
	},
	{
		Name: "loglevel", Group: groupProcess, Default: "notice", Mutable: true,
		Short: "How much is logged.",
		kind:  choices(func(c *Config) *string { return &c.LogLevel }, "debug", "verbose", "notice", "warning", "nothing"),
	},
	{
		Name: "logfile", Group: groupProcess,
		Short: "File the log is appended to.",
		Long:  "Without it the log goes to standard error.",
		kind:  paths(func(c *Config) *string { return &c.LogFile }),
	},
}

func checkNodeID(id string) error {
	if id == "" {
		return nil
	}
	return checkID(id)
}

func checkOptionalAddr(addr string) error {
	if addr == "" {
		return nil
	}
	return checkAddr(addr)
}

// checkSocket accepts "" and the path of a unix socket. A path that begins with @ means a socket
// without a file, and so without permissions.
func checkSocket(path string) error {
	const longest = 107 // bytes that fit the kernel's address, see unix(7)
	if len(path) > longest || strings.ContainsRune(path, 0) || strings.HasPrefix(path, "@") {
		return fmt.Errorf("a path of at most %d bytes that does not begin with @ is needed", longest)
	}
	return nil
}

// checkOptionalPath accepts "" and whatever can be a path.
func checkOptionalPath(path string) error {
	if strings.ContainsRune(path, 0) {
		return errors.New("a path is needed")
	}
	return nil
}

func checkPath(path string) error {
	if path == "" || strings.ContainsRune(path, 0) {
		return errors.New("a path is needed")
	}
	return nil
}
