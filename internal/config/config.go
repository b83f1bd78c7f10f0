// Package config holds the directives of a node: their names, grammar, defaults and limits, the
// sources they are read from, and the values in force. Names and grammar are those of redis.conf
// where Redis has the directive (redis.io/docs/management/config). The package opens no file and no
// socket, and does not know what a directive is used for.
package config

import (
	"log/slog"
	"time"
)

// Config is the value of every directive. It never changes after Load or Settings have returned
// it, so that any goroutine may read it. Its slices are shared and never changed in place.
type Config struct {
	// Where clients connect.
	Port                int      // data port, 0 for none
	Bind                []string // addresses to listen on, as written; see BindAddresses
	ProtectedMode       bool     // without a password, refuse clients that are not on this machine
	UnixSocket          string   // path of a socket that serves like the data port, "" for none
	UnixSocketPerm      int      // permissions of UnixSocket, 0 for those the process's umask leaves
	RequirePass         string   // password of the data port, "" for none
	ReplicaAnnounceIP   string   // host that clients are given, "" for what AnnouncedData finds
	ReplicaAnnouncePort int      // port that clients are given, 0 for Port

	// What a client may use.
	MaxClients              int
	Timeout                 time.Duration // idle clients are closed after it, 0 for never
	TCPKeepAlive            time.Duration // 0 for none
	ProtoMaxBulkLen         int64         // largest argument, bytes; at most MaxEntryBytes
	ClientQueryBufferLimit  int64         // bytes a client may have sent that are not carried out yet
	ClientOutputBufferLimit OutputLimits
	Databases               int
	TrackingTableMaxKeys    int
	EnableDebugCommand      string // "no", "yes", or "local" for clients on this machine

	// Memory.
	MaxMemory        int64  // bytes of keys and values, 0 for any number
	MaxMemoryPolicy  string // NoEviction, or which keys are removed beyond MaxMemory
	MaxMemorySamples int
	LFULogFactor     int
	LFUDecayTime     int   // minutes, 0 for never
	MemoryLimit      int64 // bytes of the process, 0 for none, or LimitOfMachine

	// Scripts and functions.
	ScriptTimeLimit   int   // nominal ms
	ScriptMemoryLimit int64 // bytes

	// Clients of Redis Cluster.
	ClusterEnabled                          bool // the data port serves only them
	ClusterClientPort, ClusterClientTLSPort int  // ports of their own, 0 for none
	// ClusterAnnounceIP is the host that they are given, "" for that of the data port, and
	// ClusterAnnounceHostname a name beside it. ClusterEndpoint says which of them they connect to.
	ClusterAnnounceIP, ClusterAnnounceHostname, ClusterEndpoint string
	ClusterAnnouncePort, ClusterAnnounceTLSPort                 int // that they are given, 0 for the above

	// The Sentinel port.
	SentinelPort int      // 0 for none
	SentinelBind []string // like Bind, nil for the same
	// SentinelProtected: without a password, refuse clients that are not on this machine.
	SentinelProtected    bool
	SentinelRequirePass  string   // "" for none
	SentinelAnnounceIP   string   // "" for the data port's
	SentinelAnnouncePort int      // 0 for SentinelPort
	MasterNames          []string // under which Sentinel clients ask for the master, at least one
	// SentinelResolveHostnames replaces announced names by their addresses, unless
	// SentinelAnnounceHostnames is set.
	SentinelResolveHostnames, SentinelAnnounceHostnames bool

	// The cluster.
	NodeID          string   // "" for one that the node chooses; never with peers
	Peers           []Peer   // all nodes, this one included; none for a cluster of one
	Join            []string // host:port of raft ports of a cluster that this node joins, instead of Peers
	RaftPort        int
	RaftAnnounce    string // host:port where the others reach RaftPort, "" for what AnnouncedRaft finds
	ClusterSecret   string
	ElectionTimeout time.Duration
	MaxEntryBytes   int64         // largest log entry
	NotifyEvents    string        // letters of the keyspace events that subscribers get, "" for none
	ReadMode        string        // ReadQuorum, ReadLease or ReadLocal
	ReplicaMode     string        // ReplicaRedis or ReplicaForward
	ReplicaPriority int           // as the next master; lower is preferred, 0 means never
	LogKeep         time.Duration // how far back the log and old snapshots go
	HandoverHold    time.Duration // how long the old master serves its clients after a handover
	LogStore        string        // LogStoreWAL or LogStoreBolt
	DigestEvery     int           // log entries between two comparisons of the nodes' states, 0 for none

	// Users and TLS.
	Users            [][]string // of the data port: name and rules, in their order
	SentinelUsers    [][]string // of the Sentinel port
	ACLFile          string     // "" for none
	SentinelACLFile  string
	ACLLogMaxLen     int      // refusals that ACL LOG remembers
	ACLPubSubDefault string   // ResetChannels or AllChannels
	Renamed          []Rename // commands of the data port
	MasterUser       string   // how Redis's replicas log in to their master
	MasterAuth       string
	TLS              TLS
	SentinelTLS      TLS
	// TLSReplication or TLSCluster: the nodes use TLS among themselves.
	TLSReplication, TLSCluster bool
	MetricsTLS                 bool
	EncryptionKeyFile          string // key of the files on disk, "" for files in plain text

	Watching Watching
	Backup   Backup

	// A cluster as Redis and Sentinel describe it.
	SentinelConfig string // path of a sentinel.conf, "" for none
	ReplicaOf      string // "host port" of the data port of a node whose cluster this one joins
	Monitor        Monitor
	// Foreign are directives of Redis that have no effect here and were set, by name, for CONFIG GET.
	Foreign []Setting

	// The process.
	Dir         string
	MetricsPort int // 0 for none
	Supervised  string
	Daemonize   bool   // go into the background
	PidFile     string // "" for none
	LogLevel    string
	LogFile     string // "" for standard error

	// Verbosity, if not nil, is the level of the process's logger, which Settings changes with
	// loglevel. It is no directive: the builder of the logger sets it.
	Verbosity *slog.LevelVar
	// ACLPubSubDefaultSet says that a source sets acl-pubsub-default, even if to its default.
	ACLPubSubDefaultSet bool
	// Warnings are remarks about accepted values, for the log at start.
	Warnings []string
	// Unused are the accepted directives without an effect, for the log at start.
	Unused []Unused
	// File is the path of the configuration file, which CONFIG REWRITE changes; "" for none.
	File string
}

// The values of read-mode.
const (
	ReadQuorum = "quorum" // a read is confirmed by a majority
	ReadLease  = "lease"  // the same, but without a message while the master's lease holds
	ReadLocal  = "local"  // a read is answered from this node's state, which may be old
)

// The values of replica-mode.
const (
	ReplicaRedis   = "redis"   // a replica answers reads by itself and refuses writes
	ReplicaForward = "forward" // a replica forwards commands to the master
)

// The values of log-store.
const (
	LogStoreWAL  = "wal"
	LogStoreBolt = "boltdb"
)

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
	SupervisedUpstart = "upstart" // no longer in use; like no
	SupervisedAuto    = "auto"    // by systemd if it provides a socket for notifications
)

// Default is the configuration without any setting: a cluster of one with its
// data in ./data. The result is the caller's.
func Default() *Config {
	c := unsettled()
	c.settle()
	return c
}

// unsettled holds the defaults of the table.
func unsettled() *Config {
	c := new(Config)
	for i := range directives {
		d := &directives[i]
		if err := d.assign(c, d.Default); err != nil {
			panic("config: default of " + d.Name + ": " + err.Error()) //nolint:forbidigo // the table contradicts itself; a test sees it
		}
	}
	return c
}

// settle sets the values that follow from other directives.
func (c *Config) settle() {
	if c.ProtoMaxBulkLen > c.MaxEntryBytes {
		c.ProtoMaxBulkLen = c.MaxEntryBytes
		c.Warnings = append(c.Warnings, "proto-max-bulk-len is above max-entry-bytes, which is used instead")
	}
	if warning := EvictionWarning(c.MaxMemory, c.MaxMemoryPolicy); warning != "" {
		c.Warnings = append(c.Warnings, warning)
	}
}

// Common returns the directives that are set on each node and should be equal on all.
func (c *Config) Common() (list []Setting) {
	for i := range directives {
		if d := &directives[i]; d.Common {
			list = append(list, Setting{d.Name, d.kind.get(c)})
		}
	}
	return list
}

// SlogLevel is the level of a logger for a value of loglevel. Redis's notice is slog's Info, and
// its verbose lies between Debug and Info.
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
