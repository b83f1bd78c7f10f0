// Package raftnode assembles the packages of this layer into a Raft node. It does not interpret log
// entries and knows nothing about clients.
package raftnode

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/bootstrap"
	"github.com/holdfast/holdfast/internal/consensus/compaction"
	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/host"
	"github.com/holdfast/holdfast/internal/consensus/leadership"
	"github.com/holdfast/holdfast/internal/consensus/lineage"
	"github.com/holdfast/holdfast/internal/consensus/loglimit"
	"github.com/holdfast/holdfast/internal/consensus/peerconn"
	"github.com/holdfast/holdfast/internal/consensus/peernet"
	"github.com/holdfast/holdfast/internal/consensus/probe"
	"github.com/holdfast/holdfast/internal/consensus/raftlog"
	"github.com/holdfast/holdfast/internal/consensus/reconfig"
	"github.com/holdfast/holdfast/internal/consensus/roster"
	"github.com/holdfast/holdfast/internal/consensus/rotation"
	"github.com/holdfast/holdfast/internal/consensus/transport"
	"github.com/holdfast/holdfast/internal/sys/durable"
)

// Node is a member of a cluster. Create it with Open, start it with Run and release it with Close.
// It is safe for concurrent use.
type Node struct {
	cfg   Config
	host  *host.Host
	hclog hclog.Logger // logger for hashicorp/raft

	store      *datadir.Dir
	space      *datadir.Space
	disk       *diskLatency
	pacer      *durable.Pacer
	compaction *compaction.Compactor

	roster   *roster.Roster
	net      *peernet.Network
	prober   *probe.Prober
	lineage  *lineage.Guard
	backfill backfill

	confirm *leadership.Confirmer
	lease   *leadership.Lease
	promise *leadership.Promise

	delivery *transport.Delivery
	election *transport.ElectionTimer
	trans    *transport.Transport // set before Raft starts, unless the Raft port is closed

	bootstrap  *bootstrap.Bootstrapper
	membership *reconfig.Changer
	joins      *bootstrap.Server
	rotation   *rotation.Rotator

	views     *views
	lifecycle lifecycle
}

// Open opens the data directory and the Raft port. Nothing is served until Run is called.
func Open(cfg Config) (*Node, error) {
	cfg, err := cfg.withDefaults()
	if err == nil && (cfg.FSM == nil || cfg.Source == nil) {
		err = errors.New("no state machine is configured")
	}
	if err != nil {
		return nil, err
	}
	h := host.New(host.Config{
		ID: cfg.NodeID, ElectionTimeout: cfg.ElectionTimeout, Ephemeral: cfg.Ephemeral,
		Clock: cfg.Clock, Log: cfg.Logger, Established: cfg.Source.Established,
	})
	n := &Node{cfg: cfg, host: h, hclog: loglimit.Raft(cfg.Logger), promise: leadership.NewPromise(h)}
	n.disk = &diskLatency{host: h, cfg: &n.cfg}
	n.pacer = durable.NewPacer(func() bool { return n.compaction.Urgent() })
	if err := n.openStore(); err != nil {
		return nil, err
	}
	if err := n.open(); err != nil {
		return nil, errors.Join(err, n.store.Close())
	}
	n.roster.Seed()
	n.views.publish()
	return n, nil
}

func (n *Node) openStore() (err error) {
	opts := n.cfg.dirOptions()
	opts.WrapStore = func(s raftlog.Store) raftlog.Store { return &hookedStore{s, &n.host.Hooks} }
	opts.AdjustFree = n.host.Hooks.Free
	open := datadir.Open
	if n.cfg.Ephemeral {
		open = datadir.OpenMemory
	}
	if n.store, err = open(opts, n.logConfig(), n.promise.Load); err != nil {
		return err
	}
	n.store.Stable.MayVote = n.mayVote
	n.store.Stable.Synced = n.disk.voteSynced
	return nil
}

// mayVote vetoes a vote while the lease promise holds, and while this node is replaying the
// configurations that preceded its admission. Removed nodes may still use those, and with the vote
// of an empty node that has a former voter's ID, they could elect a leader that lacks the data.
func (n *Node) mayVote(term uint64, candidate string) error {
	if n.roster.Replaying() {
		return errors.New("this node has not caught up since it joined the cluster")
	}
	if candidate == n.host.ID { // the transport checks other candidates
		if err := n.lineage.MayVote(candidate, n.host.LastEntry()); err != nil {
			return err
		}
	}
	return n.promise.MayVote(term, candidate)
}

// open creates the components in dependency order and opens the Raft port.
func (n *Node) open() (err error) {
	h, cfg, store := n.host, &n.cfg, n.store
	space, volume := store.OpenSpace()
	n.space = space
	cfg.Log.SnapshotBytes, cfg.Log.TrailingBytes = volume.LimitLog(cfg.Log.SnapshotBytes, cfg.Log.TrailingBytes)
	if n.compaction, err = compaction.New(h, store, space, cfg.Log.Config, cfg.Observe.Snapshot); err != nil {
		return err
	}
	store.Snapshots.Pacer = n.pacer
	n.roster = roster.New(h, store, cfg.sortedPeers())
	n.net = peernet.New(h, store, n.roster, peernet.Config{
		Advertise: cfg.advertisedAddr(), Dial: cfg.Dial, TLS: cfg.TLS, Gossip: cfg.Gossip, ReadReplica: cfg.ReadReplica,
		AddrLearned: cfg.Observe.AddrLearned, PeerConnected: cfg.Observe.PeerConnected,
	})
	n.lineage, err = lineage.Open(lineage.Config{Host: h, Store: store, Roster: n.roster, Net: n.net, Dir: cfg.Dir, Applied: cfg.Source.Applied})
	if err != nil {
		return err
	}
	n.prober = probe.New(h, n.roster, n.net)
	n.confirm = leadership.NewConfirmer(h, n.roster, n.prober, cfg.Observe.Round)
	n.lease = leadership.NewLease(h, n.roster, n.net, cfg.Lease, cfg.LegacyPeers)
	n.delivery = transport.NewDelivery(h, n.roster)
	n.election = transport.NewElectionTimer(h, n.disk.lastVoteSync)
	n.bootstrap = bootstrap.New(h, store, n.roster, n.net, *cfg.bootstrapConfig())
	n.views = newViews(n)
	n.membership = reconfig.New(reconfig.Config{
		Host: h, Roster: n.roster, Net: n.net, Confirm: n.confirm.ConfirmedTerm, Acked: transport.Acked, ExpectedVoters: cfg.ExpectedVoters,
		Conflicts: n.lineage.Conflicts,
	})
	n.joins = bootstrap.NewServer(n.bootstrap, n.membership, func() string { return n.View().Leader })
	n.rotation = rotation.New(rotation.Config{
		Host: h, Roster: n.roster, Net: n.net, Keyring: store.Secrets,
		Hold: n.membership.Hold, Confirm: n.confirm.ConfirmedTerm, Reconnect: cfg.Reconnect,
	})
	if err := n.registerHandlers(); err != nil {
		return err
	}
	return n.listen()
}

func (n *Node) registerHandlers() error {
	handle, respond := n.net.Handle, n.net.Responder
	return errors.Join(
		handle(peernet.KindBootstrap, respond(n.bootstrap.HandleQuery)),
		handle(peernet.KindNotice, respond(n.bootstrap.HandleNotice)),
		handle(peernet.KindMember, respond(n.joins.HandleRequest)),
		handle(peernet.KindRelease, respond(n.promise.HandleRelease)),
		handle(peernet.KindRaft, func(c *peerconn.Conn) { n.trans.Serve(c) }),
		handle(peernet.KindProbe, func(c *peerconn.Conn) { n.prober.Serve(c, n.views.report) }),
		handle(peernet.KindSecret, n.rotation.Serve),
		handle(peernet.KindEntries, n.serveEntries),
		handle(peernet.KindLineage, respond(n.lineage.HandleReport)),
	)
}

// listen opens the Raft port if there is a cluster secret. A failure is not fatal if the node has
// never had peers.
func (n *Node) listen() error {
	if n.Secret() == "" {
		return nil
	}
	err := n.net.Endpoint.Listen(n.cfg.Listen)
	id := n.store.Identity()
	if err == nil || n.cfg.bootstrapConfig().NeedsPeers() || id.AwaitsSecond || len(id.Peers) > 1 || id.JoinIndex > 0 {
		return err
	}
	n.host.Log.Warn("failed to open the Raft port, so no other node can join this cluster", "err", err)
	return nil
}

func (n *Node) logConfig() *raftlog.Config {
	c := &raftlog.Config{
		MaxBytes:      n.cfg.Log.MaxEntryBytes,
		SlowAfter:     n.disk.threshold(),
		Clock:         n.cfg.Clock,
		Fail:          n.host.Fail,
		Check:         n.cfg.Log.Check,
		Appended:      n.disk.appended,
		Slow:          n.disk.warnSlow,
		Configuration: func(index uint64, c raft.Configuration) { n.roster.OnConfiguration(index, c) },
		OnTruncate:    func(first uint64) { n.roster.OnTruncate(first) },
		Pacer:         n.pacer,
		Replicating:   n.replicating,
		Leads:         n.host.IsRaftLeader,
		NeedsOthers:   func() bool { return n.roster.NeedsOthers() },
	}
	if n.cfg.Log.Retention != 0 {
		c.Oldest = func() uint64 { return n.compaction.FirstRetained() }
	}
	if n.cfg.Log.Store == LogStoreBolt {
		c.TrimBatch = boltDeleteBatch
	}
	return c
}

// replicating implements raftlog.Config.Replicating. A leader's main loop reads only the entries
// that it has not yet passed to the state machine.
func (n *Node) replicating(index uint64) bool {
	return n.host.IsRaftLeader() && index <= n.host.Raft().AppliedIndex()
}

// boltDeleteBatch is the number of entries that bolt deletes in about 30 ms. The WAL store deletes
// whole files instead.
const boltDeleteBatch = 1 << 15

// Addr returns the first Raft listen address, or nil if the node is not listening.
func (n *Node) Addr() net.Addr { return n.net.Endpoint.Addr() }

// ErrTooLarge indicates an entry that exceeds LogConfig.MaxEntryBytes.
var ErrTooLarge = errors.New("the entry exceeds the maximum size")

// Apply proposes an entry. Before Raft starts, or if the entry is too large, it proposes nothing
// and returns a failed future. Raft takes ownership of cmd.
func (n *Node) Apply(cmd []byte, timeout time.Duration) raft.ApplyFuture {
	r := n.host.Raft()
	switch {
	case int64(len(cmd)) > n.cfg.Log.MaxEntryBytes:
		return failedFuture{ErrTooLarge}
	case r == nil:
		return failedFuture{raft.ErrNotLeader}
	}
	f := r.Apply(cmd, timeout)
	n.host.FailOnStop(f)
	return f
}

type failedFuture struct{ err error }

var _ raft.ApplyFuture = failedFuture{}

// Error implements raft.Future.
func (f failedFuture) Error() error { return f.err }

// Response implements raft.ApplyFuture.
func (failedFuture) Response() any { return nil }

// Index implements raft.IndexFuture.
func (failedFuture) Index() uint64 { return 0 }

// Handle registers h for connections of the given kind, a name of at most 16 bytes. Each connection
// is served in its own goroutine and closed when h returns or the node stops. The peerID passed to
// h is authenticated. Each kind can be registered only once.
func (n *Node) Handle(kind string, h func(conn net.Conn, peerID string)) error {
	return n.net.Handle(kind, func(c *peerconn.Conn) {
		defer c.Close()
		h(c.Conn, c.Remote.From)
	})
}

// Dial opens an authenticated connection of the given kind to a peer. The caller must close it.
func (n *Node) Dial(ctx context.Context, peerID, kind string) (net.Conn, error) {
	p := n.roster.Peer(peerID)
	if p == nil {
		return nil, fmt.Errorf("node %s is not a member", peerID)
	}
	c, err := n.net.Dial(ctx, p, kind)
	if err != nil {
		return nil, err
	}
	return c.Conn, nil
}

// Membership returns the API for membership changes.
func (n *Node) Membership() *reconfig.Changer { return n.membership }

// View returns the current view. Leader and quorum information is cleared if it has expired.
func (n *Node) View() View { return n.views.current() }

// Changed returns a channel that is signaled when anything in the view other than ages and indexes
// changes. It supports a single receiver, which should then call View.
func (n *Node) Changed() <-chan struct{} { return n.views.changed }

// Notify triggers a view update after a change that this package cannot observe, such as the state
// machine applying an establishing entry.
func (n *Node) Notify() { n.host.RefreshView() }

// Acked returns the last index that a peer has acknowledged, or 0 if this node is not the leader. A
// committed entry has been acknowledged by a quorum that includes this node.
func (n *Node) Acked(id string) uint64 {
	p := n.roster.Peer(id)
	term, leads := n.host.ElectedTerm()
	if p == nil || !leads {
		return 0
	}
	return transport.Acked(p, term)
}

// HasApplied reports whether a peer is known to have applied the log up to index. If not, it asks
// the peer again without blocking, so that a caller that polls need not wait for the next ping.
func (n *Node) HasApplied(id string, index uint64) bool {
	p := n.roster.Peer(id)
	if p == nil {
		return false
	}
	if report, _ := p.LastReport(); report.Applied >= index {
		return true
	}

	n.prober.PingIfIdle(p)
	return false
}

// AdvertisedAddr returns the address at which peers reach this node, or "" if it is not known yet.
func (n *Node) AdvertisedAddr() string { return n.net.AdvertisedAddr() }

// Bootstrapping reports whether this node has created a cluster that has never served clients
// because it is still waiting for its second voter.
func (n *Node) Bootstrapping() bool { return n.host.Raft() != nil && n.roster.AwaitsSecond() }

// Advertise sends this node's address to the member at addr. The member dials back, and this node
// learns the member's address from that connection. A nil error means that this node's address was
// delivered.
func (n *Node) Advertise(ctx context.Context, addr string) error {
	return n.Invite(ctx, addr) // a member ignores the invitation; the handshake carries the address
}

// Confirm returns nil if this node was the established leader at some time during the call, so that
// reading its state machine afterward is linearizable. It uses the lease if leases are enabled and
// the lease is valid; otherwise it runs a probe round. It is safe for concurrent use.
func (n *Node) Confirm(ctx context.Context) error {
	if n.lease.Confirms() {
		return nil
	}
	return n.Probe(ctx)
}

// Probe is like Confirm but never relies on the lease. Concurrent callers share rounds.
func (n *Node) Probe(ctx context.Context) error { return n.confirm.Probe(ctx) }

// Invite asks the empty node at addr to join this node's cluster; see bootstrap.Server.Invite.
func (n *Node) Invite(ctx context.Context, addr string) error { return n.joins.Invite(ctx, addr) }

// Rotation returns the API for rotating the cluster secret.
func (n *Node) Rotation() *rotation.Rotator { return n.rotation }

// Secret returns the cluster secret (the new one during a rotation), or "" if there is none. Anyone
// who has it can join the cluster.
func (n *Node) Secret() string { return string(n.store.Secrets.Current().Latest()) }

// SecretDiffers reports whether the configured secret is waiting for a rotation or is outdated.
func (n *Node) SecretDiffers() bool { return n.store.Secrets.Differs() }

// Lineage returns the component that detects reverted disks and conflicting logs.
func (n *Node) Lineage() *lineage.Guard { return n.lineage }

// Clocks returns the voters' recently reported wall clocks.
func (n *Node) Clocks() probe.Clocks { return n.prober.Clocks() }
