// Package cluster runs a Raft node. It bootstraps or joins a cluster, changes its membership,
// compacts the log, and tracks and confirms leadership. It does not interpret log entries and knows
// nothing about clients.
package cluster

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"math"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/peerconn"
	"github.com/holdfast/holdfast/internal/consensus/raftlog"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// Node is a member of a cluster. Create it with Open, start it with Run and release it with Close.
// It is safe for concurrent use.
type Node struct {
	*host
	*leadership

	store      *datadir.Dir
	space      *datadir.Space
	compaction *compaction

	roster     *roster
	net        *network
	bootstrap  *bootstrapper
	notifier   *notifier
	membership *Membership
	rotation   *secretRotation
	probes     *probes
	trans      *transport // set before Raft starts
	commits    *commitNotifier
	delivery   *delivery
	backfill   logBackfill

	confirm    *confirmer
	lease      *lease
	promise    *leasePromise
	election   *electionTimer
	views      *views
	visibility visibility

	lifecycle lifecycle
}

type lifecycle struct {
	mu      sync.Mutex
	running chan struct{} // closed when Run has returned; nil before Run
	closed  bool
	err     error // result of Close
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
	h := newHost(cfg)
	n := &Node{host: h, leadership: &leadership{host: h}}
	if err := n.openStore(); err != nil {
		return nil, err
	}
	if err := n.open(); err != nil {
		return nil, errors.Join(err, n.store.Close())
	}
	n.roster.seed()
	n.views.publish()
	return n, nil
}

func (n *Node) openStore() (err error) {
	n.promise = &leasePromise{host: n.host, leader: n.leadership}
	n.election = &electionTimer{host: n.host, leader: n.leadership, disk: &diskLatency{host: n.host}}
	opts := n.cfg.dirOptions()
	opts.WrapStore = func(s raftlog.Store) raftlog.Store { return &hookedStore{s, &n.hooks} }
	opts.AdjustFree = n.hooks.free
	open := datadir.Open
	if n.cfg.Ephemeral {
		open = datadir.OpenMemory
	}
	if n.store, err = open(opts, n.logConfig(), n.promise.load); err != nil {
		return err
	}
	n.store.Stable.MayVote = func(term uint64, candidate string) error { return n.promise.mayVote(vote{term, candidate}) }
	n.store.Stable.Synced = n.election.disk.voteSynced
	return nil
}

func (n *Node) open() error {
	var volume datadir.Volume
	n.space, volume = n.store.OpenSpace()
	limits := &n.cfg.Log
	limits.SnapshotBytes, limits.TrailingBytes = volume.LimitLog(limits.SnapshotBytes, limits.TrailingBytes)
	n.compaction = &compaction{host: n.host, store: n.store, space: n.space, leader: n.leadership, busy: make(chan struct{}, 1)}
	if err := n.compaction.initRetention(); err != nil {
		return err
	}

	n.roster = newRoster(n.store, n.leadership, func(p *peer) *link { return n.probes.newLink(p) })
	n.confirm = newConfirmer(n.roster)
	n.delivery = &delivery{host: n.host, leader: n.leadership, roster: n.roster}
	n.commits = newCommitNotifier()
	n.net = newNetwork(n.roster)
	n.backfill.net = n.net
	n.lease = &lease{host: n.host, leader: n.leadership, roster: n.roster, net: n.net}
	n.bootstrap = newBootstrapper(n.net)
	n.membership = newMembership(n.bootstrap, n.confirm)
	n.rotation = newSecretRotation(n.membership)
	n.views = newViews(n.bootstrap, n.confirm, n.delivery, &n.visibility)
	n.views.space = n.space
	n.probes = &probes{
		host: n.host, net: n.net, confirm: n.confirm, views: n.views, promise: n.promise, seed: maphash.MakeSeed(),
		sendCommits: func(ctx context.Context, p *peer) { n.trans.sendCommits(ctx, p) }, stops: map[*peer]context.CancelFunc{},
	}
	n.notifier = &notifier{host: n.host, net: n.net, roster: n.roster, bootstrap: n.bootstrap, master: func() bool { return n.View().Leader == n.cfg.NodeID }}
	n.membership.notify, n.probes.dialFailed = n.notifier.notify, n.notifier.dialFailed
	if !clock.CountsSuspend() {
		n.log.Warn("leases are disabled: the kernel or a sandbox denies access to CLOCK_BOOTTIME, which is needed to account for system suspend")
	} else if n.cfg.Lease {
		n.lease.length = leaseLength(n.cfg.ElectionTimeout)
	}
	if err := n.registerHandlers(); err != nil {
		return err
	}
	return n.listen()
}

func (n *Node) registerHandlers() error {
	members := &memberServer{n.membership, func() string { return n.View().Leader }}
	return errors.Join(
		n.net.handle(kindBootstrap, n.net.responder(n.bootstrap.respond)),
		n.net.handle(kindRaft, func(c *peerconn.Conn) { n.trans.streams.deliver(c) }),
		n.net.handle(kindProbe, n.probes.serve),
		n.net.handle(kindMember, n.net.responder(members.handle)),
		n.net.handle(kindRelease, n.net.responder(n.promise.handleRelease)),
		n.net.handle(kindSecret, n.rotation.serve),
		n.net.handle(kindNotice, n.net.responder(n.notifier.handle)),
		n.net.handle(kindEntries, n.serveEntries),
	)
}

// listen opens the Raft port if there is a cluster secret. A failure is not fatal if the node has
// never had peers.
func (n *Node) listen() error {
	if n.Secret() == "" {
		return nil
	}
	err := n.net.endpoint.Listen(n.cfg.Listen)
	id := n.store.Identity()
	if err == nil || n.cfg.listed() || n.cfg.joins() || n.cfg.Together || id.AwaitsSecond || len(id.Peers) > 1 || id.JoinIndex > 0 {
		return err
	}
	n.log.Warn("failed to open the Raft port, so no other node can join this cluster", "err", err)
	return nil
}

func (n *Node) logConfig() *raftlog.Config {
	c := &raftlog.Config{
		MaxBytes:      n.cfg.Log.MaxEntryBytes,
		SlowAfter:     n.election.disk.threshold(),
		Clock:         n.cfg.Clock,
		Fail:          n.fail,
		Check:         n.cfg.Log.Check,
		Appended:      n.election.disk.appended,
		Slow:          n.warnSlow,
		Configuration: func(index uint64, c raft.Configuration) { n.roster.onConfiguration(index, c) },
		OnTruncate:    func(first uint64) { n.roster.onTruncate(first) },
		Leads:         n.isRaftLeader,
		NeedsOthers:   func() bool { return n.roster.needsOthers() },
	}
	if n.cfg.Log.Retention != 0 {
		c.Oldest = func() uint64 { return n.compaction.firstRetained() }
	}
	if n.cfg.Log.Store == LogStoreBolt {
		c.TrimBatch = boltDeleteBatch
	}
	return c
}

// boltDeleteBatch is the number of entries that bolt deletes in about 30 ms. The WAL store deletes
// whole files instead.
const boltDeleteBatch = 1 << 15

// Addr returns the first Raft listen address, or nil if the node is not listening.
func (n *Node) Addr() net.Addr { return n.net.endpoint.Addr() }

// Run runs the node until ctx is canceled or a fatal error occurs. It may be called only once.
func (n *Node) Run(ctx context.Context) error {
	n.lifecycle.mu.Lock()
	if n.lifecycle.closed || n.lifecycle.running != nil {
		n.lifecycle.mu.Unlock()
		return errClosed
	}
	n.lifecycle.running = make(chan struct{})
	n.lifecycle.mu.Unlock()
	defer close(n.lifecycle.running)

	stop := context.AfterFunc(ctx, func() { n.stop(nil) })
	defer stop()
	n.start()
	<-n.ctx.Done()
	err := n.shutdown()
	if err == nil {
		close(n.raftStopped)
	}
	return errors.Join(n.cause(), err)
}

func (n *Node) start() {
	n.hooks.watch(n.host)
	n.wg.Go(func() { n.net.endpoint.Serve(n.ctx) })
	n.wg.Go(func() { n.watch(n.ctx) })
	n.wg.Go(func() { n.store.Secrets.CheckPassword(n.ctx) })
	n.wg.Go(func() { n.space.Run(n.ctx, n.refreshView, n.compaction.reclaim) })
	n.wg.Go(func() {
		err := n.bootstrap.run(n.ctx)
		if err == nil {
			err = n.startRaft()
		}
		n.fail(err)
	})
}

func (n *Node) shutdown() error {
	stopRaft := func() error {
		r := n.raftNode()
		if r == nil {
			return nil
		}
		return n.awaitStop("raft", func() { _ = r.Shutdown().Error() }) // Shutdown never fails
	}
	n.store.Snapshots.Stop()
	err := stopRaft()
	n.net.endpoint.Close()
	n.confirm.close()
	err = errors.Join(err, n.awaitStop("startup or a peer connection", n.wg.Wait))
	// Raft may have started in the meantime.
	err = errors.Join(err, stopRaft())
	// Ignore the write error here, because Run reports it.
	return errors.Join(err, n.awaitStop("the log writer", func() { _ = n.store.Logs.Await(math.MaxUint64) }))
}

// Close stops the node, waits for Run to return and releases the data directory. If a file
// operation is still hung, Close leaves the files open, returns an error and may be called again.
func (n *Node) Close() error {
	n.stop(nil)
	n.lifecycle.mu.Lock() // held throughout, so that Run cannot start
	defer n.lifecycle.mu.Unlock()
	running := n.lifecycle.running
	if running != nil {
		<-running
	}
	if n.lifecycle.closed {
		return n.lifecycle.err
	}
	if n.unfinished.Load() > 0 || n.store.Logs.Outstanding() > 0 {
		return errors.New("the node has not fully stopped; its files remain open")
	}
	n.lifecycle.closed = true
	if running == nil {
		n.net.endpoint.Close()
	}
	n.confirm.close()
	n.lifecycle.err = n.store.Close()
	return n.lifecycle.err
}

// ErrTooLarge indicates an entry that exceeds LogConfig.MaxEntryBytes.
var ErrTooLarge = errors.New("the entry exceeds the maximum size")

// Apply proposes an entry. Before Raft starts, or if the entry is too large, it proposes nothing
// and returns a failed future. Raft takes ownership of cmd.
func (n *Node) Apply(cmd []byte, timeout time.Duration) raft.ApplyFuture {
	r := n.raftNode()
	switch {
	case int64(len(cmd)) > n.cfg.Log.MaxEntryBytes:
		return failedFuture{ErrTooLarge}
	case r == nil:
		return failedFuture{raft.ErrNotLeader}
	}
	f := r.Apply(cmd, timeout)
	n.failOnStop(f)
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
	return n.net.handle(kind, func(c *peerconn.Conn) {
		defer closeConn(c)
		h(c.Conn, c.Remote.From)
	})
}

// Dial opens an authenticated connection of the given kind to a peer. The caller must close it.
func (n *Node) Dial(ctx context.Context, peerID, kind string) (net.Conn, error) {
	p := n.roster.peer(peerID)
	if p == nil {
		return nil, fmt.Errorf("node %s is not a member", peerID)
	}
	c, err := n.net.dial(ctx, p, kind)
	if err != nil {
		return nil, err
	}
	return c.Conn, nil
}

// Membership returns the API for membership changes.
func (n *Node) Membership() *Membership { return n.membership }

// View returns the current view. Leader and quorum information is cleared if it has expired.
func (n *Node) View() View { return n.views.current() }

// Changed returns a channel that is signaled when anything in the view other than ages and indexes
// changes. It supports a single receiver, which should then call View.
func (n *Node) Changed() <-chan struct{} { return n.views.changed }

// Notify triggers a view update after a change that this package cannot observe, such as the state
// machine applying an establishing entry.
func (n *Node) Notify() { n.refreshView() }

// Acked returns the last index that a peer has acknowledged, or 0 if this node is not the leader. A
// committed entry has been acknowledged by a quorum that includes this node.
func (n *Node) Acked(id string) uint64 {
	p := n.roster.peer(id)
	term, leads := n.electedTerm()
	if p == nil || !leads {
		return 0
	}
	return p.acked(term)
}
