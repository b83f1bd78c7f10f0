// Package cluster is the raft node: its data directory, the connections to the other nodes, forming
// a cluster and changing its members, who leads, and the proof that this node still does. It does
// not know what log entries mean, nor what clients are.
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

// Node is one member of a cluster. Open makes it, Run runs it, and Close releases its directory. It
// is safe for concurrent use.
type Node struct {
	*host
	*leadership

	store      *datadir.Dir
	space      *datadir.Space
	compaction *compaction

	roster     *roster
	net        *network
	form       *formation
	calls      *calls
	membership *Membership
	change     *secretChange
	probes     *probes
	trans      *transport // set before raft
	commits    *commits
	delivery   *delivery
	elders     elders

	confirm  *confirmer
	lease    *lease
	pledge   *pledge
	election *electionTimer
	views    *views
	naming   naming

	life life
}

// life is how far Run and Close have come.
type life struct {
	mu      sync.Mutex
	running chan struct{} // closed when Run has returned; nil before Run
	closed  bool
	err     error // of Close
}

// Open takes the data directory, opens what is in it, and listens. Nothing is served before Run.
func Open(cfg Config) (*Node, error) {
	cfg, err := cfg.withDefaults()
	if err == nil && (cfg.FSM == nil || cfg.Source == nil) {
		err = errors.New("no state machine")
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
	n.roster.begin()
	n.views.publish()
	return n, nil
}

// openStore opens the data directory.
func (n *Node) openStore() (err error) {
	n.pledge = &pledge{host: n.host, leader: n.leadership}
	n.election = &electionTimer{host: n.host, leader: n.leadership, disk: &diskLatency{host: n.host}}
	opts := n.cfg.dirOptions()
	opts.WrapStore = func(s raftlog.Store) raftlog.Store { return &hookedStore{s, &n.hooks} }
	opts.AdjustFree = n.hooks.free
	if n.store, err = datadir.Open(opts, n.logConfig(), n.pledge.recall); err != nil {
		return err
	}
	n.store.Stable.MayVote = func(term uint64, candidate string) error { return n.pledge.mayVote(vote{term, candidate}) }
	n.store.Stable.Synced = n.election.disk.voteSynced
	return nil
}

// open wires up the components of the node and opens the Raft port.
func (n *Node) open() error {
	var volume datadir.Volume
	n.space, volume = n.store.OpenSpace()
	limits := &n.cfg.Log
	limits.SnapshotBytes, limits.TrailingBytes = volume.LimitLog(limits.SnapshotBytes, limits.TrailingBytes)
	n.compaction = &compaction{host: n.host, store: n.store, space: n.space, leader: n.leadership}
	if err := n.compaction.keepPast(); err != nil {
		return err
	}

	n.roster = newRoster(n.store, n.leadership, func(p *peer) *link { return n.probes.newLink(p) })
	n.confirm = newConfirmer(n.roster)
	n.delivery = &delivery{host: n.host, leader: n.leadership, roster: n.roster}
	n.commits = newCommits()
	n.net = newNetwork(n.roster)
	n.elders.net = n.net
	n.lease = &lease{host: n.host, leader: n.leadership, roster: n.roster, net: n.net}
	n.form = newFormation(n.net)
	n.membership = newMembership(n.form, n.confirm)
	n.change = newSecretChange(n.membership)
	n.views = newViews(n.form, n.confirm, n.delivery, &n.naming)
	n.views.space = n.space
	n.probes = &probes{
		host: n.host, net: n.net, confirm: n.confirm, views: n.views, pledge: n.pledge, seed: maphash.MakeSeed(),
		inform: func(ctx context.Context, p *peer) { n.trans.inform(ctx, p) }, stops: map[*peer]context.CancelFunc{},
	}
	n.calls = &calls{host: n.host, net: n.net, roster: n.roster, form: n.form, master: func() bool { return n.View().Leader == n.cfg.NodeID }}
	n.membership.call, n.probes.stranger = n.calls.call, n.calls.stranger
	if !clock.CountsSleep() {
		n.log.Warn("this node takes no leases: the kernel or a sandbox refuses CLOCK_BOOTTIME, which counts the time the machine is suspended")
	} else if n.cfg.Lease {
		n.lease.length = leaseLength(n.cfg.ElectionTimeout)
	}
	if err := n.registerHandlers(); err != nil {
		return err
	}
	return n.listen()
}

func (n *Node) registerHandlers() error {
	answers := &answers{n.membership, func() string { return n.View().Leader }}
	return errors.Join(
		n.net.handle(kindForm, n.net.answering(n.form.answer)),
		n.net.handle(kindRaft, func(c *peerconn.Conn) { n.trans.streams.deliver(c) }),
		n.net.handle(kindProbe, n.probes.serve),
		n.net.handle(kindMember, n.net.answering(answers.reply)),
		n.net.handle(kindYield, n.net.answering(n.pledge.serveYield)),
		n.net.handle(kindSecret, n.change.serve),
		n.net.handle(kindCall, n.net.answering(n.calls.answer)),
		n.net.handle(kindEntries, n.serveEntries),
	)
}

// listen opens the raft port, unless there is no secret. A node that has never had others serves
// without the port, too.
func (n *Node) listen() error {
	if n.Secret() == "" {
		return nil
	}
	err := n.net.endpoint.Listen(n.cfg.Listen)
	id := n.store.Identity()
	if err == nil || n.cfg.listed() || n.cfg.joins() || n.cfg.Together || id.Together || len(id.Peers) > 1 || id.Joined > 0 {
		return err
	}
	n.log.Warn("no other node can enter this cluster", "err", err)
	return nil
}

// logConfig is how raft's log works on this node.
func (n *Node) logConfig() *raftlog.Config {
	c := &raftlog.Config{
		MaxBytes:      n.cfg.Log.MaxEntryBytes,
		SlowAfter:     n.election.disk.threshold(),
		Clock:         n.cfg.Clock,
		Fail:          n.fail,
		Check:         n.cfg.Log.Check,
		Appended:      n.election.disk.appended,
		Slow:          n.warnSlow,
		Configuration: func(index uint64, c raft.Configuration) { n.roster.configured(index, c) },
		Cut:           func(first uint64) { n.roster.cut(first) },
		Oldest:        n.oldestEntry(),
		Leads:         n.leads,
		NeedsOthers:   func() bool { return n.roster.needsOthers() },
	}
	if n.cfg.Log.Store == LogStoreBolt {
		c.AtOnce = boltAtOnce
	}
	return c
}

// boltAtOnce is how many entries bolt removes in some 30 ms. A write-ahead log removes files instead.
const boltAtOnce = 1 << 15

// oldestEntry is raftlog.Config.Oldest.
func (n *Node) oldestEntry() func() uint64 {
	if n.cfg.Log.Keep == 0 {
		return nil
	}
	return func() uint64 { return n.compaction.oldest() }
}

// Addr is where the node listens for the others, the first of several addresses; nil in a cluster
// of one.
func (n *Node) Addr() net.Addr { return n.net.endpoint.Addr() }

// Run runs the node until ctx ends or the node must stop; then the error says why. It is called
// once.
func (n *Node) Run(ctx context.Context) error {
	n.life.mu.Lock()
	if n.life.closed || n.life.running != nil {
		n.life.mu.Unlock()
		return errClosed
	}
	n.life.running = make(chan struct{})
	n.life.mu.Unlock()
	defer close(n.life.running)

	stop := context.AfterFunc(ctx, func() { n.stop(nil) })
	defer stop()
	n.start()
	<-n.ctx.Done()
	err := n.shutdown()
	return errors.Join(n.cause(), err)
}

// start starts the goroutines of the node.
func (n *Node) start() {
	n.hooks.watch(n.host)
	n.wg.Go(func() { n.net.endpoint.Serve(n.ctx) })
	n.wg.Go(func() { n.watch(n.ctx) })
	n.wg.Go(func() { n.store.Secrets.CheckPassword(n.ctx) })
	n.wg.Go(func() { n.space.Run(n.ctx, n.look, n.compaction.relieve) })
	n.wg.Go(func() {
		err := n.form.run(n.ctx)
		if err == nil {
			err = n.startRaft()
		}
		n.fail(err)
	})
}

// shutdown ends raft, connections and goroutines.
func (n *Node) shutdown() error {
	stopRaft := func() error {
		r := n.raftNode()
		if r == nil {
			return nil
		}
		return n.within("raft", func() { _ = r.Shutdown().Error() }) // it is nil
	}
	n.store.Snapshots.Stop()
	err := stopRaft()
	n.net.endpoint.Close()
	n.confirm.close()
	err = errors.Join(err, n.within("its start or a connection", n.wg.Wait))
	err = errors.Join(err, stopRaft())                                                              // it may have started meanwhile
	return errors.Join(err, n.within("its log", func() { _ = n.store.Logs.Await(math.MaxUint64) })) // Run returns a failure
}

// Close stops the node if it runs, waits for Run, and releases the directory. If something still
// hangs on a file, the files stay open. That is an error, and Close can be called again.
func (n *Node) Close() error {
	n.stop(nil)
	n.life.mu.Lock() // held to the end: Run does not begin meanwhile
	defer n.life.mu.Unlock()
	running := n.life.running
	if running != nil {
		<-running
	}
	if n.life.closed {
		return n.life.err
	}
	if n.left.Load() > 0 || n.store.Logs.Outstanding() > 0 {
		return errors.New("a part of the node has not ended yet: its files stay open")
	}
	n.life.closed = true
	if running == nil {
		n.net.endpoint.Close()
	}
	n.confirm.close()
	n.life.err = n.store.Close()
	return n.life.err
}

// ErrTooLarge is why an entry is refused before raft sees it.
var ErrTooLarge = errors.New("the entry is larger than entries may be")

// Apply proposes an entry. Before raft runs, and for an entry over the limit, the future has failed
// already and nothing was proposed. cmd belongs to raft from then on and must not be changed.
func (n *Node) Apply(cmd []byte, timeout time.Duration) raft.ApplyFuture {
	r := n.raftNode()
	switch {
	case int64(len(cmd)) > n.cfg.Log.MaxEntryBytes:
		return failed{ErrTooLarge}
	case r == nil:
		return failed{raft.ErrNotLeader}
	}
	return r.Apply(cmd, timeout)
}

// failed is a future that has failed.
type failed struct{ err error }

var _ raft.ApplyFuture = failed{}

// Error returns why.
func (f failed) Error() error { return f.err }

// Response is nil.
func (failed) Response() any { return nil }

// Index is 0.
func (failed) Index() uint64 { return 0 }

// Handle has connections of a kind, at most 16 characters, served by h in a goroutine of its own.
// They are closed when h returns and when the node stops. peerID has been proved. A kind can be set
// once.
func (n *Node) Handle(kind string, h func(conn net.Conn, peerID string)) error {
	return n.net.handle(kind, func(c *peerconn.Conn) {
		defer closeConn(c)
		h(c.Conn, c.Remote.From)
	})
}

// Dial opens a connection of a kind to another node, which has proved its id when Dial returns. The
// caller closes the connection.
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

// Membership changes who the members are.
func (n *Node) Membership() *Membership { return n.membership }

// View returns the present view, without what has become too old since it was made.
func (n *Node) View() View { return n.views.now() }

// Changed receives a hint after a new view was published that differs in more than ages and
// indexes. The receiver then calls View. There is one receiver.
func (n *Node) Changed() <-chan struct{} { return n.views.changed }

// Look says that something has changed that the cluster cannot see by itself, for instance that the
// state machine has applied an establishing entry.
func (n *Node) Look() { n.look() }

// Acked is the index up to which another node has acknowledged this node's log, 0 unless this node
// leads. When an entry is committed, a majority has acknowledged it, this node included.
func (n *Node) Acked(id string) uint64 {
	p := n.roster.peer(id)
	term, leads := n.electedIn()
	if p == nil || !leads {
		return 0
	}
	return p.acked(term)
}
