// Package mesh connects a node to the other shards of its deployment. Over one link per shard, the
// node learns their slot maps and masters and receives their pub/sub messages. The package also
// implements the SHARD command, and executes SESSION LIST and REVOKE on all shards.
//
// Everything learned here is a routing hint; package slotmap decides which slots a shard serves.
package mesh

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/frontend/clusterapi"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/redis/respclient"
	"github.com/holdfast/holdfast/internal/sys/wake"
	"github.com/holdfast/holdfast/store"
	"github.com/holdfast/holdfast/store/slotmap"
)

// Config configures a Mesh. All fields are required.
type Config struct {
	Store    *store.Store
	Table    *command.Table
	Settings *config.Settings
	Cluster  Cluster
	// Local returns this cluster's topology. If confirm is set, it names this node as master only
	// after confirming its leadership, and may wait for an election.
	Local func(confirm bool) clusterapi.View
	// Server returns the connection settings for a node of any shard.
	Server func(addr string) *respclient.Server
	// Deliver passes messages from other shards to this node's subscribers.
	Deliver func(messages []store.Event)
	Log     *slog.Logger
}

// Cluster is the node's own cluster.
type Cluster interface {
	IsMaster() bool
	// Submit proposes a batch on this node. It is rejected unless the node is the master.
	Submit(b *command.Batch)
	// Now returns the cluster time in ms.
	Now() int64
}

// Mesh holds a node's links to the other shards. It is idle unless the cluster is sharded, and is
// safe for concurrent use.
type Mesh struct {
	cfg      Config
	outbox   *Outbox
	conns    pool
	digests  digester
	report   atomic.Pointer[encodedReport]    // nil until the cluster is sharded
	links    atomic.Pointer[map[string]*link] // by shard ID; replaced by Run
	master   atomic.Pointer[string]           // ID of this shard's last known master
	problem  atomic.Pointer[string]           // see SetProblem
	stale    chan struct{}                    // wakes Run
	mergeDue chan struct{}                    // wakes runMerges
	changed  wake.Signal                      // see Changed
}

// New returns a Mesh, which is idle until Run is called. outbox must watch the state machine.
func New(cfg Config, outbox *Outbox) *Mesh {
	m := &Mesh{cfg: cfg, outbox: outbox, stale: make(chan struct{}, 1), mergeDue: make(chan struct{}, 1)}
	m.conns.turns = make(chan struct{}, maxRequests)
	m.links.Store(new(map[string]*link))
	m.master.Store(new(string))
	m.SetProblem("")
	return m
}

// SlotMap returns the node's current slot map, or nil if the cluster is not sharded.
func (m *Mesh) SlotMap() *slotmap.State { return m.cfg.Store.SlotMap() }

// Refresh must be called when the slot map or the node's role changes, and periodically. It does
// not block.
func (m *Mesh) Refresh() {
	if m.SlotMap() != nil {
		wake.Notify(m.stale)
		wake.Notify(m.mergeDue)
		m.changed.Broadcast()
	}
}

// Changed returns a channel that is closed by the next Refresh of a sharded cluster.
func (m *Mesh) Changed() <-chan struct{} { return m.changed.Next() }

// SetProblem sets the value of NodeStatus.Problem.
func (m *Mesh) SetProblem(text string) { m.problem.Store(&text) }

// Run maintains the links and this node's report until ctx is canceled.
func (m *Mesh) Run(ctx context.Context) error {
	var running sync.WaitGroup
	defer m.conns.closeIdle(0)
	defer running.Wait()
	running.Go(func() { m.runMerges(ctx) })
	for wake.Wait(ctx, m.stale) {
		m.updateLinks(ctx, &running)
		m.publishReport()
		m.outbox.trim()
		m.conns.closeIdle(maxIdle)
	}
	return nil
}

// updateLinks starts and stops links so that there is one for each peer. A standby has none.
func (m *Mesh) updateLinks(ctx context.Context, running *sync.WaitGroup) {
	old, next := *m.links.Load(), map[string]*link{}
	if s := m.SlotMap(); s != nil && !s.Offline() {
		for _, p := range s.Peers {
			l := old[p.ID]
			if l == nil || l.cluster != p.Cluster {
				linkCtx, stop := context.WithCancel(ctx)
				l = &link{mesh: m, id: p.ID, cluster: p.Cluster, stop: stop}
				l.status.Store(new(linkStatus))
				running.Go(func() { l.run(linkCtx) })
			}
			next[p.ID] = l
		}
	}
	m.links.Store(&next)
	for id, l := range old {
		if next[id] != l {
			l.stop()
		}
	}
}

// runMerges makes the master record in the log what the links have learned.
func (m *Mesh) runMerges(ctx context.Context) {
	for wake.Wait(ctx, m.mergeDue) {
		for _, l := range *m.links.Load() {
			now := mergeInput{m.SlotMap(), l.status.Load().report}
			if now != l.merged && now.report != nil && m.cfg.Cluster.IsMaster() && m.merge(ctx, now) == nil {
				l.merged = now
			}
		}
	}
}

type mergeInput struct {
	state  *slotmap.State
	report *Report
}

func (m *Mesh) merge(ctx context.Context, in mergeInput) error {
	if in.report.State.Offline() || in.report.Master == "" {
		return nil
	}
	e := slotmap.MergeOf(in.report.Peer(), in.report.State)
	next, err := slotmap.Step(in.state, e, slotmap.Env{})
	if err != nil || next.Encode() == in.state.Encode() {
		return err
	}
	if next.Suspended {
		m.cfg.Log.Error("suspending this shard because its slots have been reassigned", "reported_by", e.From.ID)
	}
	return m.Commit(ctx, e)
}

// Commit applies an event to this shard. It returns nil only if this node proposed the event as
// master and has applied it.
func (m *Mesh) Commit(ctx context.Context, e slotmap.Event) error {
	var args [][]byte
	for _, arg := range command.ShardChange(m.system().Incarnation, e) {
		args = append(args, []byte(arg))
	}
	spec, err := m.cfg.Table.Lookup(args)
	if err = cmp.Or(err, command.CheckWritable(m.cfg.Store.Primacy())); err != nil {
		return err
	}
	b := command.NewBatch()
	b.Requests = []command.Request{{Call: command.Call{Spec: spec, Args: args}}}
	if m.cfg.Cluster.Submit(b); !wake.Wait(ctx, b.Done()) {
		return ctx.Err()
	}
	if reply := b.Requests[0].Reply; reply.IsError() {
		return resp.Error(reply.Bytes())
	}
	return nil
}

func (m *Mesh) system() (sys store.System) {
	m.cfg.Store.View(0, 0, func(r *store.Reader) { sys = r.System() })
	return sys
}

// Extend turns a view of this cluster into a view of all shards.
func (m *Mesh) Extend(v *clusterapi.View) {
	s := m.SlotMap()
	switch {
	case s == nil:
		return
	case s.Offline() || !m.cfg.Store.Primacy().Writable(): // make clients ask another node
		v.Master, v.Offline = "", true
		return
	case v.Master == "" && len(s.Peers) > 0:
		v.Fail(*m.master.Load())
	}
	v.Slots = s.Held()
	for i := range s.Peers {
		shard := m.describe(&s.Peers[i])
		shard.Slots = s.Table.Of(s.Peers[i].ID)
		v.Peers = append(v.Peers, shard)
	}
}

// describe returns the nodes and the last known master of a peer.
func (m *Mesh) describe(p *slotmap.Peer) (shard clusterapi.Shard) {
	st := m.statusOf(p)
	if st.report != nil {
		shard.Nodes = slices.Clone(st.report.Nodes)
	} else {
		for _, n := range p.Nodes {
			shard.Nodes = append(shard.Nodes, clusterapi.Node{Node: n})
		}
	}
	if shard.Master, shard.Epoch = st.master, st.term; st.problem() != nil || shard.MasterNode() == nil {
		shard.Fail(st.master)
	}
	return shard
}

func (m *Mesh) statusOf(p *slotmap.Peer) *linkStatus {
	if l := (*m.links.Load())[p.ID]; l != nil && l.cluster == p.Cluster {
		return l.status.Load()
	}
	return new(linkStatus)
}

// PeerAddr returns the address of a peer's last known master for a MOVED reply.
func (m *Mesh) PeerAddr(p *slotmap.Peer, secure bool) string {
	shard := m.describe(p)
	return shard.MasterNode().ClientAddr(m.cfg.Settings.Config().ClusterEndpoint, secure)
}

// MasterOf returns the connection settings for a peer's last known master.
func (m *Mesh) MasterOf(p *slotmap.Peer) *respclient.Server {
	shard := m.describe(p)
	return m.server(&shard.MasterNode().Node)
}

func (m *Mesh) server(n *slotmap.Node) *respclient.Server {
	return m.cfg.Server(Addr(n, m.cfg.Settings.Config().NodesUseTLS()))
}

// Addr returns the host:port at which shards and tools connect to a node. With TLS, it prefers the
// host name, which a certificate is more likely to cover.
func Addr(n *slotmap.Node, tls bool) string {
	host := n.Host
	if tls {
		host = cmp.Or(n.Hostname, host)
	}
	return net.JoinHostPort(host, strconv.Itoa(n.ClientPort(tls)))
}
