// Package node builds the components of a node, connects them, and starts and stops them in order.
// To embed a node, applications should use the root package rather than this one.
//
// A node is built in stages: base, replica, services, servers and Node. Each stage embeds the
// previous one and is complete when its constructor returns. A component that calls into a later
// stage does so through the constructor's "later" parameter, which is the Node under construction.
// No component makes such a call before the node runs.
package node

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/consensus/bootstrap"
	"github.com/holdfast/holdfast/internal/frontend/adminapi"
	"github.com/holdfast/holdfast/internal/ha/discovery"
	"github.com/holdfast/holdfast/internal/ha/failover"
	"github.com/holdfast/holdfast/internal/ha/membership"
	"github.com/holdfast/holdfast/internal/ops/monitor"
	"github.com/holdfast/holdfast/internal/sharding/migrator"
	"github.com/holdfast/holdfast/store/primacy"
	"github.com/holdfast/holdfast/store/slotmap"
)

// Node holds all components of a running node. It is not used outside this package.
type Node struct {
	*servers

	controller *failover.Controller
	handovers  *failover.Handovers
	memberSync *failover.MemberSync
	membership *membership.Manager
	status     *monitor.Monitor
	http       HTTPServer // nil without Extensions.HTTP

	// The command table refers to these two fields.
	admin   adminapi.Config
	cluster discovery.ClusterSource // topology for Redis Cluster clients

	primacy    *primacy.State // the last state seen by followPrimacy
	slotMap    *slotmap.State // the last state seen by Applied
	rewriteMu  sync.Mutex     // held while configuration files are written
	settingsMu sync.Mutex     // held while replicated settings change

	fileCheck atomic.Pointer[fileCheck] // nil unless watchFiles has found a config file
}

// serve runs the node until ctx is canceled or a component fails, and then closes it. It returns a
// RestartError if the node is to join a cluster with an empty data directory.
func (n *Node) serve(ctx context.Context) error {
	err, closeErr := n.run(ctx), n.close()
	switch next := n.stopper.next.Load(); {
	case closeErr != nil:
	case errors.Is(err, bootstrap.ErrRejoin):
		return n.rejoin()
	case next != nil && err == nil:
		return n.restart(next)
	}
	return errors.Join(err, closeErr)
}

// open builds the components and opens the listeners, but does not start serving. On failure, it
// leaves nothing open.
func open(cfg *Config) (_ *Node, err error) {
	defer func() {
		if err != nil {
			cfg.CloseListeners()
		}
	}()
	n := new(Node)
	b, err := newBase(cfg, n)
	if err != nil {
		return nil, err
	}
	r, err := openReplica(b, cfg, n)
	if err != nil {
		b.state.Close()
		return nil, err
	}
	s, err := openServices(r, cfg, n)
	if err != nil {
		return nil, errors.Join(err, r.close())
	}
	top, err := newServers(s, n)
	if err == nil {
		err = n.assemble(top, cfg.Extensions)
	}
	if err != nil {
		return nil, errors.Join(err, s.close())
	}
	return n, nil
}

// assemble builds the last stage, which changes roles and reports on all other components.
func (n *Node) assemble(s *servers, ext Extensions) error {
	controller, handovers, memberSync := s.newFailover()
	status := s.newMonitor(handovers, n)
	manager := membership.New(membership.Config{
		Settings: s.settings, Raft: s.raft, FSM: s.fsm, Members: s.members, Roles: s.roles,
		Handovers: handovers, Log: s.log, RemoveOnMaster: n.requestRemoval,
		Ready:           status.IsReady,
		Advice:          func() string { return status.Cluster(context.Background()).Verdict.Advice },
		ConfigDiffering: s.reconciler.Differing,
	})
	var http HTTPServer
	if ext.HTTP != nil {
		http = ext.HTTP(status, s.audit)
	}
	*n = Node{
		servers: s, controller: controller, handovers: handovers, memberSync: memberSync,
		membership: manager, status: status, http: http,
		cluster: discovery.ClusterSource{Source: s.discovery, Extend: s.mesh.Extend},
		admin: adminapi.Config{
			Members: manager, Digests: s.digests, Backup: s.backups,
			Importer: s.importer, Peer: s.importer, Standby: s.importer,
			Failover: handovers.Failover, StatusJSON: status.JSON, Skip: s.crashLoop.SkipRequest,
		},
	}
	n.watchRoles()
	n.watchSettings()
	return status.ServePeers()
}

func (n *Node) watchSettings() {
	n.settings.OnSubmit(n.submitSettings)
	n.settings.OnChange(n.tuneServers)
	n.settings.OnChange(n.certs.Reload)
	tuneFrequency := func(c *config.Config) { n.state.SetLFUParams(c.LFULogFactor, c.LFUDecayTime) }
	n.settings.OnChange(tuneFrequency)
	tuneFrequency(n.settings.Config())
	n.settings.OnChange(func(*config.Config) { n.advertiser.Notify() })
}

// run runs the components until ctx is canceled, SHUTDOWN is received, or a component fails. A
// master then hands over to another node. The client-facing servers stop first, so that their last
// commands can still commit.
func (n *Node) run(ctx context.Context) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	trail := newGroup(context.WithoutCancel(ctx), stop) // stops last, so that it misses no event
	trail.start("audit trail", n.audit.Run)
	inner := newGroup(context.WithoutCancel(ctx), stop)
	n.startComponents(inner)
	outer := newGroup(context.WithoutCancel(ctx), stop)
	for _, l := range n.servedListeners() {
		outer.start(l.name, func(ctx context.Context) error { return l.serve(ctx, l.Listener) })
	}

	<-ctx.Done()
	n.log.Info("stopping")
	n.status.BeginShutdown()
	endHurry := n.raft.Compactor().Hurry()
	defer endHurry()

	// A failed node may hold corrupt data and must neither save nor serve it.
	if !inner.failed() && !n.stopper.noSave.Load() {
		n.snapshotBeforeShutdown(context.WithoutCancel(ctx))
	}
	if !inner.failed() && !n.stopper.now.Load() {
		n.handovers.BeforeShutdown() //nolint:contextcheck // runs after ctx is canceled, with its own timeouts
	}
	err := outer.wait()
	n.upstream.Close()
	n.handovers.Close()
	n.relay.Close() //nolint:contextcheck // the relay cancels its own context
	return errors.Join(err, inner.wait(), trail.wait())
}

// shutdownSnapshotTimeout leaves time for a handover within Docker's ten-second grace period.
const shutdownSnapshotTimeout = 4 * time.Second

// snapshotBeforeShutdown spares the next startup a long replay. The node is still serving, so the
// snapshot adds no downtime. A failure is harmless, because the log has every write.
func (n *Node) snapshotBeforeShutdown(ctx context.Context) {
	if n.settings.Config().Ephemeral || !n.raft.Compactor().ShortensRestart(shutdownSnapshotTimeout) {
		return
	}
	if n.digests.Stats().Differs { // replaying the log repairs corrupt memory
		return
	}

	ctx, cancel := context.WithTimeout(ctx, shutdownSnapshotTimeout)
	defer cancel()
	if err := n.raft.Snapshot(ctx); err != nil {
		n.log.Info("shutting down without a snapshot", "reason", err)
	}
}

// startComponents starts every long-lived goroutine except the listeners and the audit trail.
func (n *Node) startComponents(g *group) {
	g.start("raft", n.raft.Run)
	g.start("dns", n.peerNames.Run)
	g.start("fatal requests", n.crashLoop.Run)
	g.start("proposer", n.proposer.Run)
	g.start("messages", n.messages.Run)
	g.start("subscriptions", n.registrar.Run)
	g.start("ticks", func(ctx context.Context) error { return n.proposer.RunTicks(ctx, n.tickDue) })
	g.start("establish", n.controller.RunEstablisher)
	g.start("roles", n.runRoles)
	g.start("promotions", n.drainReplicaClients)
	g.start("demotions", n.drainMasterClients)
	g.start("member sync", n.memberSync.Run)
	g.start("waiters", n.reapWaiters)
	g.start("configuration", n.reconciler.Run)
	g.start("config files", n.watchFiles)
	g.start("scripts", n.precompileScripts)
	g.start("imports", n.importer.Run)
	g.start("shard links", n.mesh.Run)
	g.start("slot migrations", (&migrator.Migrator{Store: n.state, Mesh: n.mesh, Cluster: clusterHost{n}, Log: n.log}).Run)
	if n.backups != nil {
		g.start("backups", n.backups.Run)
	}
	g.start("advertiser", n.advertiser.Run)
	g.start("events", func(ctx context.Context) error { return n.events.Run(ctx, n.discovery) })
	g.start("status", n.status.Run)
	g.start("wall clocks", func(ctx context.Context) error { return n.wallClocks.Run(ctx, n.roles.IsMaster) })
	g.start("digests", n.digests.Run)
	g.start("memory", n.memory.Run)
	g.start("stopping", n.stopper.wait)
	for port, k := range n.certs.All() {
		g.start(port+" port certificates", k.Run)
	}
}
