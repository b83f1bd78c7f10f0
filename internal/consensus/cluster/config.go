package cluster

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

	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/peerconn"
	"github.com/holdfast/holdfast/internal/consensus/raftlog"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// Peer is an entry of the static peer list.
type Peer = datadir.Peer

// The log stores that can be chosen.
const (
	LogStoreWAL  = raftlog.WAL
	LogStoreBolt = raftlog.Bolt
)

// Config is what a node is opened with. It is not changed after Open.
type Config struct {
	NodeID   string   // letters, digits and ._- ; at most 64
	Dir      string   // data directory of this node alone; made if it is missing
	Peers    []Peer   // the nodes that form a cluster, this one included; empty for a node that knows no others
	Join     []string // host:port of raft ports of a cluster that this node should join, instead of Peers
	Bind     string   // host:port to listen on; unused without a secret, or with Listen
	Announce string   // host:port where the others reach this node; "" for its entry in Peers, or what connections show
	Secret   string   // proved by every connection between nodes; the directory may have a later one
	Password string   // makes the first secret if there is no other; without any no other node can come

	// Find looks for the cluster that this node should join, instead of Join. The error says what is
	// waited for. Nil for none.
	Find func(ctx context.Context) (Place, error)
	// Together says that an empty node without Peers forms a cluster only when a second empty node
	// asks to join it, and serves nobody before that one has a vote. See founding.go.
	Together bool

	EncryptionKeyFile string // file of the master key; "" if the files of the node are in plain text

	ElectionTimeout time.Duration // 0 for 250 ms
	Lease           bool          // Confirm uses leases while they hold
	Log             LogConfig
	Space           datadir.SpaceConfig
	FSM             raft.FSM
	Source          Source
	// ScriptRunning reports whether a script is running on this node, so that the state machine
	// may be blocked without being faulty. It must be cheap, and may be nil.
	ScriptRunning func() bool
	Clock         clock.Clock // nil for the machine's
	Logger        *slog.Logger
	Observe       Observe

	// Listen opens the sockets for other nodes; nil for TCP at Bind. With an error it may return
	// the sockets that it has opened.
	Listen func() ([]net.Listener, error)
	// Dial opens connections to other nodes; nil for TCP.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
	// TLS secures the connections between nodes; nil for none. All nodes must agree.
	TLS peerconn.TLS
	// Renew replaces the connections that Dial has opened. It is called when this node proves another
	// secret to others from now on; the nodes close connections with the old one when all members have
	// returned from Renew. It takes a second at most. Nil for nothing.
	Renew func()
	// Gossip is exchanged whenever two nodes of the cluster connect; nil for nothing.
	Gossip Gossip
	// Flip damages one value of a database, only in builds with the tag "faults"; nil if that is
	// not possible.
	Flip func(db int, key []byte) bool
}

// Gossip is state that a node must receive before it exchanges anything else with a peer, even
// log entries. It is sent in the handshake. Its methods are safe for concurrent use.
type Gossip interface {
	// Local returns this node's state, encoded in at most 2 KiB.
	Local() []byte
	// Merge merges the state of an authenticated node of the same cluster, and reports whether any
	// of it was new. An error refuses the connection.
	Merge(remote []byte) (changed bool, err error)
}

// Place is where a cluster is entered.
type Place struct {
	Addrs   []string // host:port of raft ports
	Cluster string   // the id of the cluster there, "" if there is none yet or it is not known
	Wait    string   // what this node waits for until the cluster adds it; "" for just that
	// Bootstrap says that there is no cluster to join because this node was told to start one. The
	// node then behaves as with Config.Together.
	Bootstrap bool
}

// LogConfig says how the log is kept. Zero values stand for the defaults.
type LogConfig struct {
	Store         string // LogStoreWAL or LogStoreBolt; "" for the former
	MaxEntryBytes int64  // largest command; 0 for 32 MiB, at most 60 MiB
	SnapshotBytes int64  // log bytes that lead to a snapshot; 0 for 512 MiB
	TrailingBytes int64  // log bytes kept behind a snapshot for slow followers; 0 for 128 MiB
	// Keep is for how long old snapshots and the log behind them are kept, so that the states of that
	// time can be made again. Free space limits it. 0 keeps only what the node needs.
	Keep  time.Duration
	Times Times // needed unless Keep is 0, and for Reach
	// Check says why this release cannot apply a command in the log. Before raft starts it is
	// called for the commands behind the last snapshot: a node does not start with a log that it
	// cannot apply. Nil for no check.
	Check func(cmd []byte) error
	// DatasetBytes is the approximate size of a snapshot. None is made before the log has grown by
	// as much. Nil for 0. Called from a goroutine of the node.
	DatasetBytes func() int64
	// Work is what it has cost to apply all entries so far, those at the start included. A million is
	// about a millisecond. Much work behind the last snapshot leads to another one, however short the
	// log is, because the next start repeats it. Nil for 0. Called from a goroutine of the node.
	Work func() uint64
}

// Source is what the program knows and the cluster needs. All methods are cheap and safe for
// concurrent use.
type Source interface {
	// Info is this node's record for the other nodes, opaque here, at most
	// MaxInfo bytes. It is not changed afterwards.
	Info() []byte
	// Established is the term of the last establishing entry that the state machine has applied.
	Established() uint64
	// Applied is the index of the last entry that the state machine has applied.
	Applied() uint64
	// Time is this node's estimate of cluster time, ms, and whether it is known to be right. After
	// a start a node must first hear it from others.
	Time() (instant int64, known bool)
	// Crowded reports whether this node is short of memory.
	Crowded() bool
}

// Observe are callbacks for what happens; nil ones are not called. They must be
// fast and safe for concurrent use.
type Observe struct {
	StoreLogs func(time.Duration) // one append to the log, fsync included
	Round     func(time.Duration) // one confirmed round
	Snapshot  func(took time.Duration, err error)
	Beat      func() // after each regular update of the view
	Seen      func() // after connections have shown where others reach this node
	// MasterTime gets the cluster time, ms, that the confirmed master has reported when it was
	// asked at the given clock.Boot.
	MasterTime func(ms int64, asked time.Duration)
	// VouchedTime gets the same from a node that is not the confirmed master, but knows cluster
	// time.
	VouchedTime func(ms int64, asked time.Duration)
}

// MaxInfo is the largest record Source.Info may return, bytes.
const MaxInfo = 2048

const (
	maxAddr       = 255
	maxNodes      = 32
	minElection   = 20 * time.Millisecond
	defaultEntry  = 32 << 20
	maxEntry      = 60 << 20 // raft-wal cannot read entries over 64 MiB
	defaultSnap   = 512 << 20
	defaultTrail  = 128 << 20
	defaultTiming = 250 * time.Millisecond
)

// withDefaults sets what is left out, and refuses what cannot work.
func (c Config) withDefaults() (Config, error) {
	c.Clock = cmp.Or(c.Clock, clock.Clock(clock.System{}))
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	c.ElectionTimeout = cmp.Or(c.ElectionTimeout, defaultTiming)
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
	if c.ScriptRunning == nil {
		c.ScriptRunning = func() bool { return false }
	}
	if c.Dial == nil {
		c.Dial = new(net.Dialer).DialContext
	}
	if c.Listen == nil {
		c.Listen = c.listenAtBind
	}
	return c, c.check()
}

// DirOptions validates c and returns the options for its data directory, for use by offline tools.
func (c Config) DirOptions() (*datadir.Options, error) {
	c, err := c.withDefaults()
	return c.dirOptions(), err
}

func (c *Config) dirOptions() *datadir.Options {
	return &datadir.Options{
		Dir: c.Dir, NodeID: c.NodeID, Addr: c.announced(),
		Peers: c.sortedPeers(), Join: len(c.Join) > 0, Discover: c.Find != nil, Together: c.Together,
		Secret: c.Secret, Password: c.Password, EncryptionKeyFile: c.EncryptionKeyFile,
		LogStore: c.Log.Store, Space: c.Space, FSM: c.FSM, CheckEntry: c.Log.Check, Logger: c.Logger,
	}
}

// Check validates the configuration and the data directory as datadir.Check does. FSM and Source
// may be nil.
func Check(cfg Config) error {
	opts, err := cfg.DirOptions()
	if err != nil {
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

// check refuses what cannot work.
func (c *Config) check() error {
	switch {
	case !peerconn.ValidID(c.NodeID):
		return fmt.Errorf("node id %q: 1 to %d letters, digits and ._-", c.NodeID, peerconn.MaxNodeID)
	case c.Dir == "":
		return errors.New("no data directory")
	case c.ElectionTimeout < minElection:
		return fmt.Errorf("election timeout %v is below %v", c.ElectionTimeout, minElection)
	case c.Log.Store != LogStoreWAL && c.Log.Store != LogStoreBolt:
		return fmt.Errorf("log store %q: %s or %s", c.Log.Store, LogStoreWAL, LogStoreBolt)
	case c.Log.MaxEntryBytes < 1 || c.Log.MaxEntryBytes > maxEntry:
		return fmt.Errorf("largest entry %d: 1 to %d bytes", c.Log.MaxEntryBytes, maxEntry)
	case c.NodeID == peerconn.AnyNode:
		return fmt.Errorf("node id %q is reserved", c.NodeID)
	case c.Announce != "" && !validAddr(c.Announce):
		return fmt.Errorf("announced address %q is not host:port", c.Announce)
	case c.joins():
		return c.checkJoin()
	case len(c.Peers) == 0:
		return nil
	}
	return c.checkPeers()
}

func (c *Config) checkJoin() error {
	for _, addr := range c.Join {
		if !validAddr(addr) {
			return fmt.Errorf("join: address %q is not host:port", addr)
		}
	}
	switch {
	case len(c.Peers) > 0:
		return errors.New("peers form a cluster and join enters one: only one of them can be given")
	}
	return nil
}

func (c *Config) checkPeers() error {
	if len(c.Peers) > maxNodes {
		return fmt.Errorf("%d peers are more than %d", len(c.Peers), maxNodes)
	}
	seen := map[string]bool{}
	for _, p := range c.Peers {
		switch {
		case !peerconn.ValidID(p.ID):
			return fmt.Errorf("peer id %q: 1 to %d letters, digits and ._-", p.ID, peerconn.MaxNodeID)
		case seen[p.ID]:
			return fmt.Errorf("peer %s is listed twice", p.ID)
		case !validAddr(p.Addr):
			return fmt.Errorf("peer %s: address %q is not host:port", p.ID, p.Addr)
		}
		seen[p.ID] = true
	}
	full := state{stage: datadir.StageReady, cluster: strings.Repeat("c", peerconn.MaxClusterID), peers: c.Peers}
	switch {
	case len(full.encode()) > peerconn.MaxFrame:
		return errors.New("the list of peers is too long for a message between nodes: use shorter names")
	case !seen[c.NodeID]:
		return fmt.Errorf("node id %s is not among the peers", c.NodeID)
	}
	return nil
}

// listed reports whether the nodes that form the cluster are listed.
func (c *Config) listed() bool { return len(c.Peers) > 1 }

// joins reports whether this node should join a cluster that exists.
func (c *Config) joins() bool { return len(c.Join) > 0 || c.Find != nil }

// announced is where the others reach this node by the settings, "" if they do not say it.
func (c *Config) announced() string {
	if c.Announce != "" {
		return c.Announce
	}
	for _, p := range c.Peers {
		if p.ID == c.NodeID {
			return p.Addr
		}
	}
	return ""
}

func (c *Config) sortedPeers() []Peer {
	list := slices.Clone(c.Peers)
	slices.SortFunc(list, func(a, b Peer) int { return strings.Compare(a.ID, b.ID) })
	return list
}

func validAddr(addr string) bool {
	host, port, err := net.SplitHostPort(addr)
	return err == nil && host != "" && port != "" && len(addr) <= maxAddr
}
