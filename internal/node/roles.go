package node

import (
	"context"
	"slices"

	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/consensus/roster"
	"github.com/holdfast/holdfast/internal/ha/failover"
	"github.com/holdfast/holdfast/internal/sys/wake"
)

func (s *servers) newFailover() (*failover.Controller, *failover.Handovers, *failover.MemberSync) {
	timeouts := &s.requests.Timeouts
	controller := failover.NewController(failover.ControllerConfig{
		Roles: s.roles, Raft: s.raft, Gate: s.proposer, Clients: s.data, Timeouts: timeouts, Log: s.log,
		SetRoute: s.relay.SetRoute, GateClosed: s.waits.Deposed, Stop: s.stopper.fail,
		Drain:       func() { wake.Notify(s.demoted) },
		ClusterTime: s.fsm.Now, AwaitTime: s.wallClocks.Await, SeedUsers: s.seed,
	})
	handovers := failover.NewHandovers(failover.HandoverConfig{
		Roles: s.roles, Raft: s.raft, Proposer: s.proposer, Relay: s.relay, Clients: s.data,
		Delays: s.latency, Timeouts: timeouts, Log: s.log,
	})
	return controller, handovers, failover.NewMemberSync(failover.MemberSyncConfig{
		Roles: s.roles, Handovers: handovers, Proposer: s.proposer, Timeouts: timeouts, Log: s.log,
		View: s.raft.View, Level: s.fsm.Level, LastMaster: s.events.LastMaster,
	})
}

func (n *Node) watchRoles() {
	n.roles.Subscribe(n.closeStaleConns, n.reapOnPeerLoss, n.status.Refresh, func(_, cur *failover.State) {
		n.requests.SetRemote(slices.ContainsFunc(cur.View.Peers, func(p raftnode.PeerView) bool {
			return p.Contact && p.Busy
		}))
		n.settingsCheck.Compare(&cur.View)
		n.discovery.Notify()
		n.events.Notify()
		n.reconciler.Refresh(&cur.View, n.roles.Role().Loading)
		n.importer.Refresh()
		n.mesh.Refresh()
		if n.backups != nil {
			n.backups.Refresh()
		}
	})
	n.roles.OnTick(func() {
		n.registrar.Refresh()
		if n.state.WaiterCount() > 0 || n.state.Subscriptions() != nil {
			wake.Notify(n.reapDue)
		}
	})
}

// runRoles runs the failover controller. Once the controller stops, requests on other nodes are no
// longer tracked, so runRoles resumes any timeouts that were paused for them.
func (n *Node) runRoles(ctx context.Context) error {
	defer n.requests.SetRemote(false)
	return n.controller.Run(ctx)
}

// drainReplicaClients disconnects the clients that consider this node a replica whenever the node
// starts to report itself as master.
func (n *Node) drainReplicaClients(ctx context.Context) error {
	for wake.Wait(ctx, n.promoted) {
		limited, cancel := context.WithTimeout(ctx, n.settings.Config().HandoverHold)
		n.data.DrainReplicaClients(limited, failover.IdleThreshold)
		cancel()
	}
	return nil
}

// drainMasterClients disconnects the clients that consider this node the master whenever the node
// has lost that role.
func (n *Node) drainMasterClients(ctx context.Context) error {
	for wake.Wait(ctx, n.demoted) {
		n.handovers.DrainClients(ctx)
	}
	return nil
}

// closeStaleConns closes the connections that this node can no longer serve correctly. It checks on
// every refresh, because clients may connect or enable tracking at any time.
func (n *Node) closeStaleConns(prev, cur *failover.State) {
	if cur.Master() && !prev.Master() {
		wake.Notify(n.promoted)
	}
	for i := range cur.View.Peers {
		if p := &cur.View.Peers[i]; !p.Contact {
			n.relay.Disconnect(p.ID)
		}
	}

	// A replica that is cut off sends no invalidations. "replica-mode redis" accepts stale caches,
	// but not if they may hold sessions.
	needsFreshCaches := n.roles.Forwards() || len(n.state.Policies()) > 0
	if needsFreshCaches && n.tracked.Watching() && cur.CutOff(n.clock.Boot(), n.masterTimeout()) {
		n.data.CloseCaching()
	}

	switch had, has := prev.View.Quorum, cur.View.Quorum; {
	case has && !had:
		n.log.Info("quorum reached")
		n.outage.CloseClients() // make these clients reconnect to the full Sentinel server
	case had && !has:
		n.log.Warn("quorum lost; disconnecting Sentinel clients so that they try another node")
	}
	if !cur.View.Quorum {
		n.sentinel.CloseClients()
	}
}

// peerAddrs returns the Raft addresses of the other members.
func (n *Node) peerAddrs() (addrs []string) {
	v := n.raft.View()
	for i := range v.Peers {
		p := &v.Peers[i]
		if _, member := roster.Find(v.Members, p.ID); member || len(v.Members) == 0 {
			addrs = append(addrs, p.Addr)
		}
	}
	return addrs
}

// masterID returns the node to forward commands to, or "" if it is unknown.
func (n *Node) masterID() string {
	v := n.raft.View()
	return n.roles.State().ForwardTarget(v.Leader, v.Term)
}
