// Package config defines a node's directives, loads them from files, the environment and flags, and
// holds their current values. Names and syntax follow redis.conf wherever Redis has the directive
// (redis.io/docs/management/config). The package does no I/O of its own and does not act on the
// values.
package config

import (
	"cmp"
	"log/slog"
	"path/filepath"
	"strings"
	"time"

	"github.com/holdfast/holdfast/store"
	"github.com/holdfast/holdfast/store/session"
)

// Config holds the value of every directive. Once returned by Load or Settings it is immutable,
// including its slices, so any goroutine may read it.
type Config struct {
	// Client listeners.
	Port          int      // data port, 0 for none
	Bind          []string // addresses to listen on, unparsed; see BindAddresses
	ProtectedMode bool     // reject non-local clients if no password is set
	// UnixSocket is the path of a Unix socket that serves the same commands as Port, or "" for
	// none.
	UnixSocket          string
	UnixSocketPerm      int    // mode of UnixSocket; 0 applies the umask
	RequirePass         string // data port password, "" for none
	ReplicaAnnounceIP   string // advertised host; see AdvertisedData for the default
	ReplicaAnnouncePort int    // advertised port, 0 to use Port

	// Client limits.
	MaxClients              int
	Timeout                 time.Duration // idle timeout, 0 for none
	TCPKeepAlive            time.Duration // 0 for none
	ProtoMaxBulkLen         int64         // maximum argument size in bytes; at most MaxEntryBytes
	ClientQueryBufferLimit  int64         // maximum bytes of unexecuted input per client
	ClientOutputBufferLimit OutputLimits
	Databases               int
	TrackingTableMaxKeys    int
	EnableDebugCommand      string // DebugNo, DebugYes or DebugLocal

	// Memory.
	MaxMemory        int64  // dataset limit in bytes, 0 for none
	MaxMemoryPolicy  string // NoEviction or an eviction policy
	MaxMemorySamples int
	LFULogFactor     int
	LFUDecayTime     int   // idle minutes per LFU counter decrement, 0 for no decay
	MemoryLimit      int64 // process limit in bytes, 0 for none, or MemoryLimitAuto

	// Scripts and functions.
	WorkLimit         int   // nominally in ms, but enforced by counting work rather than time
	ScriptMemoryLimit int64 // bytes

	// Redis Cluster clients.
	ClusterEnabled                          bool // the data port serves only cluster clients
	Sharded                                 bool // implies ClusterEnabled
	ClusterClientPort, ClusterClientTLSPort int  // dedicated ports, 0 for none
	// ClusterAnnounceIP is the advertised host; "" selects the data port's host.
	// ClusterAnnounceHostname is an additional name. ClusterEndpoint determines which of these two
	// is used by clients.
	ClusterAnnounceIP, ClusterAnnounceHostname, ClusterEndpoint string
	// These are the advertised ports; 0 selects the corresponding listening port.
	ClusterAnnouncePort, ClusterAnnounceTLSPort int

	// Sentinel port settings.
	SentinelPort int      // 0 for none
	SentinelBind []string // nil to use Bind
	// SentinelProtected restricts the port to local clients if no password is set.
	SentinelProtected    bool
	SentinelRequirePass  string   // "" for none
	SentinelAnnounceIP   string   // "" to use the data port's host
	SentinelAnnouncePort int      // 0 to use SentinelPort
	MasterNames          []string // names that Sentinel clients query; never empty
	// If SentinelResolveHostnames is set and SentinelAnnounceHostnames is not, the node advertises
	// IP addresses instead of host names.
	SentinelResolveHostnames, SentinelAnnounceHostnames bool

	// Cluster settings.
	NodeID          string   // "" to use the stored ID, find it in Peers or generate one
	Peers           []Peer   // all nodes including this one; empty for a single-node cluster
	Join            []string // Raft addresses of a cluster to join; cannot be combined with Peers
	RaftPort        int
	RaftAnnounce    string // advertised Raft address; see AdvertisedRaft for the default
	ClusterSecret   string
	ElectionTimeout time.Duration
	MaxEntryBytes   int64         // maximum log entry size
	NotifyEvents    string        // keyspace event classes to publish, "" for none
	ReadMode        string        // ReadQuorum, ReadLease or ReadLocal
	ReplicaMode     string        // ReplicaRedis or ReplicaForward
	ServeStaleData  bool          // whether ReplicaRedis serves reads without a link to the master
	ReplicaPriority int           // handover preference; the lowest value wins, but 0 means never
	LogRetention    time.Duration // how long the log and old snapshots are retained
	HandoverHold    time.Duration // how long the old master serves its clients after a handover
	LogStore        string        // LogStoreWAL or LogStoreBolt
	DigestEvery     int           // log entries between digest checks; 0 disables them

	ExpectedVoters   int  // the number of voters that autopilot maintains; 0 if unset
	ReadReplica      bool // this node never becomes a voter
	BootstrapStandby bool // a new cluster starts fenced

	SessionPolicies session.Policies

	// Users and TLS.
	Users            [][]string // data port users, each a name followed by its rules
	SentinelUsers    [][]string // Sentinel port users
	ACLFile          string     // "" for none
	SentinelACLFile  string
	ACLLogMaxLen     int      // maximum entries in ACL LOG
	ACLPubSubDefault string   // ResetChannels or AllChannels
	Renamed          []Rename // renamed data port commands
	MasterUser       string   // user for authenticating to a replication source
	MasterAuth       string
	StandbyAddresses []string
	TLS              TLS
	SentinelTLS      TLS
	// Setting either TLSReplication or TLSCluster enables TLS between nodes.
	TLSReplication, TLSCluster bool
	MetricsTLS                 bool
	MetricsRequirePass         string // "" for none
	MetricsRequirePassOld      string // also accepted, unless either is ""
	EncryptionKeyFile          string // key for encryption at rest, "" for none

	Monitoring Monitoring
	Backup     Backup

	// Settings carried over from a Redis and Sentinel deployment.
	SentinelConfig string // path of a sentinel.conf, "" for none
	ReplicaOf      string // "host port" of the data port of a node in the cluster to join
	Monitor        Monitor
	// Foreign holds the Redis directives that were set but have no effect, so that CONFIG GET can
	// return them. It is sorted by name.
	Foreign []Setting

	// Process settings.
	Dir         string // see DataDir
	Ephemeral   bool   // keep all state in memory
	MetricsPort int    // 0 for none
	Supervised  string
	Daemonize   bool
	PidFile     string // "" for none
	LogLevel    string
	LogFormat   string
	LogFile     string // "" for standard error

	// Verbosity, if not nil, is the process logger's level, which Settings keeps in sync with
	// loglevel. It is not a directive; the code that creates the logger sets it.
	Verbosity *slog.LevelVar
	// ACLPubSubDefaultSet is true if acl-pubsub-default was set explicitly, even to its default.
	ACLPubSubDefaultSet bool
	// Warnings describes questionable values that were accepted. They are logged at startup.
	Warnings []string
	// Unused lists the accepted directives that have no effect. They are logged at startup.
	Unused []Unused
	// File is the config file that CONFIG REWRITE updates, or "" if there is none.
	File string

	sources *Sources // nil if File is ""
}

// Replicated returns the values of the cluster-wide directives, except for requirepass.
func (c *Config) Replicated() store.Settings {
	return store.Settings{
		Databases:     c.Databases,
		MaxEntryBytes: c.MaxEntryBytes,
		MaxBulkBytes:  c.ProtoMaxBulkLen,
		NotifyEvents:  c.NotifyEvents,
		MaxMemory:     c.MaxMemory,
		Policy:        strings.TrimPrefix(c.MaxMemoryPolicy, NoEviction),

		WorkLimitMilli:    int64(c.WorkLimit),
		ScriptMemoryBytes: c.ScriptMemoryLimit,
		ExpectedVoters:    c.ExpectedVoters,
	}
}

// SetReplicated is the inverse of Replicated.
func (c *Config) SetReplicated(s store.Settings) {
	c.Databases, c.MaxEntryBytes, c.ProtoMaxBulkLen = s.Databases, s.MaxEntryBytes, s.MaxBulkBytes
	c.NotifyEvents, c.ExpectedVoters = s.NotifyEvents, s.ExpectedVoters
	c.MaxMemory, c.MaxMemoryPolicy = s.MaxMemory, cmp.Or(s.Policy, NoEviction)
	c.WorkLimit, c.ScriptMemoryLimit = int(s.WorkLimit()/store.WorkPerMilli), s.ScriptMemory()
}

// The values of read-mode.
const (
	ReadQuorum = "quorum" // a quorum confirms each read
	ReadLease  = "lease"  // like ReadQuorum, but skips the round trip while the lease is valid
	ReadLocal  = "local"  // reads use local state, which may be stale
)

// The values of replica-mode.
const (
	ReplicaRedis   = "redis"   // a replica serves reads locally and rejects writes
	ReplicaForward = "forward" // a replica forwards commands to the master
)

// The values of log-store.
const (
	LogStoreWAL  = "wal"
	LogStoreBolt = "boltdb"
)

// LogFormatJSON is the value of log-format that selects JSON. All others select key=value pairs.
const LogFormatJSON = "json"

// The values of enable-debug-command.
const (
	DebugNo    = "no"
	DebugYes   = "yes"
	DebugLocal = "local"
)

// The values of supervised.
const (
	SupervisedNo      = "no"
	SupervisedSystemd = "systemd"
	SupervisedUpstart = "upstart" // obsolete; treated as SupervisedNo
	SupervisedAuto    = "auto"    // systemd, if it provides a notification socket
)

// Default returns a new Config with all defaults: a single-node cluster with its data in ./data.
func Default() *Config {
	c := tableDefaults()
	c.finalize()
	return c
}

// tableDefaults returns the defaults from the directive table, without calling finalize.
func tableDefaults() *Config {
	c := new(Config)
	for i := range directives {
		d := &directives[i]
		if err := d.assign(c, d.Default); err != nil {
			panic("config: default of " + d.Name + ": " + err.Error()) //nolint:forbidigo // the table is static, so tests catch this
		}
	}
	return c
}

// finalize derives the values that depend on other directives.
func (c *Config) finalize() {
	if c.ProtoMaxBulkLen > c.MaxEntryBytes {
		c.ProtoMaxBulkLen = c.MaxEntryBytes
		c.Warnings = append(c.Warnings, "proto-max-bulk-len exceeds max-entry-bytes; using max-entry-bytes instead")
	}
	if warning := EvictionWarning(c.MaxMemory, c.MaxMemoryPolicy); warning != "" {
		c.Warnings = append(c.Warnings, warning)
	}
}

// Common returns the per-node directives that should have the same value on all nodes.
func (c *Config) Common() (list []Setting) {
	for i := range directives {
		if d := &directives[i]; d.Common {
			list = append(list, Setting{d.Name, d.kind.get(c)})
		}
	}
	return list
}

// SlogLevel maps a loglevel value to a slog level. Redis's notice is Info, and verbose is between
// Debug and Info.
func SlogLevel(loglevel string) slog.Level {
	switch loglevel {
	case "debug":
		return slog.LevelDebug
	case "verbose":
		return slog.LevelDebug + 2
	case "warning":
		return slog.LevelWarn
	case "nothing":
		return slog.LevelError + 4
	default:
		return slog.LevelInfo
	}
}

// NodePassword returns the password from which the cluster secret is derived if cluster-secret is
// not set. It prefers masterauth, because Redis replicas authenticate with that password, so it is
// the same on all nodes.
func (c *Config) NodePassword() string { return cmp.Or(c.MasterAuth, c.RequirePass) }

// AbsoluteFiles returns the absolute paths of the files that configure the data port and the
// Sentinel port, as reported by INFO. A path is "" if there is no such file.
func (c *Config) AbsoluteFiles() (data, sentinel string) {
	absolute := func(path string) string {
		if abs, err := filepath.Abs(path); err == nil && path != "" {
			return abs
		}
		return path
	}
	return absolute(c.File), absolute(cmp.Or(c.SentinelConfig, c.File))
}

// CommitTimeout returns how long a node waits for its own log entries to be committed.
func (c *Config) CommitTimeout() time.Duration {
	const elections = 20
	return elections * c.ElectionTimeout
}

// MasterTimeout returns how long a node may be reported as master after its leadership was last
// confirmed.
func (c *Config) MasterTimeout() time.Duration { return 2 * c.ElectionTimeout }
