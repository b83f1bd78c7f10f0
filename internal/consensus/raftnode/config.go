package raftnode

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/bootstrap"
	"github.com/holdfast/holdfast/internal/consensus/compaction"
	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/peerconn"
	"github.com/holdfast/holdfast/internal/consensus/peernet"
	"github.com/holdfast/holdfast/internal/consensus/raftlog"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// Supported log stores.
const (
	LogStoreWAL  = raftlog.WAL
	LogStoreBolt = raftlog.Bolt
)

// Config configures a Node. It must not be modified after Open.
type Config struct {
	NodeID    string         // up to 64 letters, digits, dots, underscores or hyphens
	Dir       string         // data directory; created if missing
	Peers     []datadir.Peer // static list of initial members, including this node; may be empty
	Join      []string       // Raft addresses of a cluster to join; mutually exclusive with Peers
	Bind      string         // listen address; unused if there is no secret or if Listen is set
	Advertise string         // advertised address; if empty, taken from Peers or learned from connections
	Secret    string         // cluster secret; a stored one takes precedence
	// Password is used to derive the initial secret if Secret is empty. If both are empty, no other
	// node can connect.
	Password string

	// Discover locates the cluster to join, as an alternative to Join. If it returns an error, the
	// error describes what the node is waiting for. Discover may be nil.
	Discover func(ctx context.Context) (bootstrap.JoinTarget, error)
	// Together makes an empty node without Peers wait to bootstrap until Size nodes, 3 by default,
	// are known to be empty. Clients are not served until a second node is a voter. See package
	// bootstrap.
	Together bool
	Size     int
	// ReadReplica keeps this node from being promoted to a voter.
	ReadReplica bool
	// MasterNames keeps this node from joining a cluster that has none of these names. It may be
	// empty, and holds at most 16 names of up to 128 bytes.
	MasterNames []string
	// ExpectedVoters returns the number of voters that the leader maintains, or 0 for no limit and
	// no removals. The state machine must replicate the value. ExpectedVoters may be nil.
	ExpectedVoters func() int

	// Ephemeral keeps the node's state in memory instead of in Dir. Such a node forgets its votes
	// when it stops, so it must never be opened again as a member of the same cluster. Password,
	// Space and Log.Retention are ignored.
	Ephemeral bool

	EncryptionKeyFile string // master key file; "" for no encryption at rest

	ElectionTimeout time.Duration // default 250 ms
	Lease           bool          // allows Confirm to use leader leases
	Log             LogConfig
	Space           datadir.SpaceConfig
	FSM             raft.FSM
	Source          Source
	// LegacyPeers reports whether another member may run release 0.1.0. It may be nil.
	LegacyPeers func() bool
	// Busy reports whether a long request is running on this node, in which case a blocked state
	// machine is not a fault. It must be cheap and may be nil.
	Busy    func() bool
	Clock   clock.Clock // default: the system clock
	Logger  *slog.Logger
	Observe Observe

	// Listen opens the peer listeners; the default is TCP at Bind. If it fails, it may still return
	// the listeners that it has already opened.
	Listen func() ([]net.Listener, error)
	// Dial opens connections to peers; the default is TCP.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
	// TLS, if not nil, secures peer connections. It must be enabled on all nodes or none.
	TLS peerconn.TLS
	// Reconnect is called when this node starts dialing with a new secret. It must reopen the
	// connections obtained from Node.Dial and return within a second. Once it has returned on all
	// members, connections that use the old secret are closed. It may be nil.
	Reconnect func()
	// Gossip is exchanged whenever two nodes of the cluster connect. It may be nil.
	Gossip peernet.Gossip
	// Flip corrupts one database value in fault injection builds. It may be nil.
	Flip func(db int, key []byte) bool
}

// LogConfig configures the Raft log. Zero values select the defaults.
type LogConfig struct {
	Driver        raftlog.Driver // required unless the node is ephemeral
	Store         string         // LogStoreWAL (default) or LogStoreBolt
	MaxEntryBytes int64          // maximum command size; default 32 MiB, at most 60 MiB
	SegmentBytes  int            // size of a log segment; default 32 MiB, or less on a small volume
	// Check returns an error if this release cannot apply a command. At startup it is called for
	// every command after the last snapshot, and an error aborts the startup. It may be nil.
	Check func(cmd []byte) error

	compaction.Config // DatasetBytes and Work may be nil
}

// Source provides application state. Its methods must be cheap and safe for concurrent use.
type Source interface {
	// Info returns an opaque record of at most probe.MaxInfo bytes for the other nodes. The result
	// must not be modified afterward.
	Info() []byte
	// Established returns the term of the last establishing entry applied.
	Established() uint64
	// Applied returns the index of the last entry applied.
	Applied() uint64
	// Time returns this node's estimate of cluster time in milliseconds, and whether it is
	// reliable. After a restart it is unreliable until another node has reported the time.
	Time() (ms int64, known bool)
	// LowMemory reports whether this node is short of memory.
	LowMemory() bool
}

// Observe holds optional callbacks for events. They must be fast and safe for concurrent use.
type Observe struct {
	StoreLogs   func(time.Duration) // called after each log append, including its fsync
	Round       func(time.Duration) // called after each successful probe round
	Snapshot    func(took time.Duration, err error)
	Tick        func() // called after each periodic view update
	AddrLearned func() // called when this node learns its address from a connection
	// PeerConnected is called with a peer's advertised address and the source of its connection.
	PeerConnected func(advertised string, from net.Addr)
	// MasterTime receives the cluster time (in milliseconds) that the confirmed master reported and
	// the clock.Boot time at which the ping was sent.
	MasterTime func(ms int64, sent time.Duration)
	// PeerTime is like MasterTime for other nodes whose cluster time is reliable.
	PeerTime func(ms int64, sent time.Duration)
}

const (
	minElection     = 20 * time.Millisecond
	defaultEntry    = 32 << 20
	defaultSnap     = 512 << 20
	defaultTrail    = 128 << 20
	defaultElection = 250 * time.Millisecond

	// The log of an ephemeral node occupies memory, so it is compacted much sooner.
	ephemeralSnap  = 8 << 20
	ephemeralTrail = 2 << 20
)

func (c Config) withDefaults() (Config, error) {
	if c.Ephemeral {
		c.Space, c.Log.Retention = datadir.SpaceConfig{}, 0
		c.Log.SnapshotBytes = cmp.Or(c.Log.SnapshotBytes, ephemeralSnap)
		c.Log.TrailingBytes = cmp.Or(c.Log.TrailingBytes, ephemeralTrail)
	}
	c.Clock = cmp.Or(c.Clock, clock.Clock(clock.System{}))
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	c.ElectionTimeout = cmp.Or(c.ElectionTimeout, defaultElection)
	c.Log.Store = cmp.Or(c.Log.Store, LogStoreWAL)
	c.Log.MaxEntryBytes = cmp.Or(c.Log.MaxEntryBytes, defaultEntry)
	c.Log.SnapshotBytes = cmp.Or(c.Log.SnapshotBytes, defaultSnap)
	c.Log.TrailingBytes = cmp.Or(c.Log.TrailingBytes, defaultTrail)
	if c.Log.DatasetBytes == nil {
		c.Log.DatasetBytes = func() int64 { return 0 }
	}
	if c.Log.Work == nil {
		c.Log.Work = func() uint64 { return 0 }
	}
	if c.Busy == nil {
		c.Busy = func() bool { return false }
	}
	if c.ExpectedVoters == nil {
		c.ExpectedVoters = func() int { return 0 }
	}
	if c.Dial == nil {
		c.Dial = new(net.Dialer).DialContext
	}
	if c.Listen == nil {
		c.Listen = c.listenAtBind
	}
	return c, c.check()
}

// DirOptions validates c and returns the options that offline tools need to open its directory.
func (c Config) DirOptions() (*datadir.Options, error) {
	c, err := c.withDefaults()
	return c.dirOptions(), err
}

func (c *Config) dirOptions() *datadir.Options {
	return &datadir.Options{
		Dir: c.Dir, NodeID: c.NodeID, Addr: c.advertisedAddr(),
		Peers: c.sortedPeers(), Join: len(c.Join) > 0, Discover: c.Discover != nil, Together: c.Together,
		Secret: c.Secret, Password: c.Password, EncryptionKeyFile: c.EncryptionKeyFile,
		LogDriver: c.Log.Driver, LogStore: c.Log.Store, SegmentBytes: c.Log.SegmentBytes, Space: c.Space, FSM: c.FSM, CheckEntry: c.Log.Check, Logger: c.Logger,
	}
}

// Check validates cfg and its data directory (see datadir.Check). FSM and Source may be nil.
func Check(cfg Config) error {
	opts, err := cfg.DirOptions()
	if err != nil || cfg.Ephemeral {
		return err
	}
	return datadir.Check(opts)
}

func (c *Config) listenAtBind() ([]net.Listener, error) {
	var lc net.ListenConfig
	l, err := lc.Listen(context.Background(), "tcp", c.Bind)
	if err != nil {
		return nil, err
	}
	return []net.Listener{l}, nil
}

func (c *Config) check() error {
	switch {
	case !peerconn.ValidID(c.NodeID):
		return fmt.Errorf("invalid node ID %q: must be 1 to %d letters, digits, dots, underscores or hyphens", c.NodeID, peerconn.MaxNodeID)
	case c.Dir == "" && !c.Ephemeral:
		return errors.New("no data directory is configured")
	case c.ElectionTimeout < minElection:
		return fmt.Errorf("election timeout %v is below the minimum of %v", c.ElectionTimeout, minElection)
	case c.Log.Store != LogStoreWAL && c.Log.Store != LogStoreBolt:
		return fmt.Errorf("invalid log store %q: must be %s or %s", c.Log.Store, LogStoreWAL, LogStoreBolt)
	case c.Log.MaxEntryBytes < 1 || c.Log.MaxEntryBytes > raftlog.MaxEntry:
		return fmt.Errorf("invalid maximum entry size %d: must be 1 to %d bytes", c.Log.MaxEntryBytes, raftlog.MaxEntry)
	case c.NodeID == peerconn.AnyNode:
		return fmt.Errorf("node ID %q is reserved", c.NodeID)
	case c.Advertise != "" && !peerconn.ValidAddr(c.Advertise):
		return fmt.Errorf("advertised address %q is not in host:port format", c.Advertise)
	}
	return c.bootstrapConfig().Check(c.NodeID)
}

func (c *Config) bootstrapConfig() *bootstrap.Config {
	return &bootstrap.Config{
		Peers: c.sortedPeers(), Join: c.Join, Discover: c.Discover, Together: c.Together, Size: c.Size,
		ReadReplica: c.ReadReplica, MasterNames: c.MasterNames,
	}
}

func (c *Config) advertisedAddr() string {
	if c.Advertise != "" {
		return c.Advertise
	}
	for _, p := range c.Peers {
		if p.ID == c.NodeID {
			return p.Addr
		}
	}
	return ""
}

func (c *Config) sortedPeers() []datadir.Peer {
	list := slices.Clone(c.Peers)
	slices.SortFunc(list, func(a, b datadir.Peer) int { return strings.Compare(a.ID, b.ID) })
	return list
}
