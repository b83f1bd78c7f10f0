package node

import (
	"context"
	"slices"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/ha/discovery"
	"github.com/holdfast/holdfast/internal/ha/failover"
	"github.com/holdfast/holdfast/internal/ha/membership"
	"github.com/holdfast/holdfast/internal/ha/users"
	"github.com/holdfast/holdfast/internal/sys/wake"
)

func (n *Node) openUsers(table *command.Table, configured users.Configured) {
	for _, warning := range users.Warnings(n.settings.Config()) {
		n.log.Warn(warning)
	}
	n.users = users.New(users.Config{
		Configured: configured, Settings: n.settings, Table: table, Store: n.state, FSM: n.fsm,
		Proposer: n.proposer, Timeouts: &n.scripts.Timeouts, Log: n.log,
		Loading: func() bool { return n.roles.Role().Loading },
		CallMaster: func(ctx context.Context, args []string) (uint64, error) {
			return n.callMaster(ctx, append([]string{requestUsers}, args...)...)
		},
	})
}

func (n *Node) openDiscovery() {
	n.discovery = discovery.NewSource(discovery.Config{
		Settings: n.settings, Clock: n.clock, Members: n.members, Options: n.options, Raft: n.raft,
		State: n.roles.State, Applied: n.fsm.Applied, Primacy: n.state.Primacy,
		Failover: func() error { return n.handovers.SentinelFailover() },
	})
	n.cluster.Source = n.discovery
}

func (n *Node) openFailover() {
	timeouts := &n.scripts.Timeouts
	n.controller = failover.NewController(failover.ControllerConfig{
		Roles: n.roles, Raft: n.raft, Gate: n.proposer, Clients: n.data, Timeouts: timeouts, Log: n.log,
		SetRoute: n.relay.SetRoute, GateClosed: n.waits.Deposed, Stop: n.stopper.fail,
		ClusterTime: n.fsm.Now, AwaitTime: n.wallClocks.Await, SeedUsers: n.users.Seed,
	})
	n.handovers = failover.NewHandovers(failover.HandoverConfig{
		Roles: n.roles, Raft: n.raft, Proposer: n.proposer, Relay: n.relay, Clients: n.data,
		Delays: n.latency, Timeouts: timeouts, Log: n.log,
	})
	n.roles.Subscribe(n.closeStaleConns, n.reapOnPeerLoss, n.status.Refresh, func(_, cur *failover.State) {
		n.scripts.SetRemote(slices.ContainsFunc(cur.View.Peers, func(p raftnode.PeerView) bool {
			return p.Contact && p.Script
		}))
		n.settingsCheck.Compare(&cur.View)
		n.discovery.Notify()
		n.events.Notify()
		n.users.Notify()
		n.importer.Refresh()
		n.backups.Refresh()
	})
	n.roles.OnTick(func() {
		if n.state.WaiterCount() > 0 {
			wake.Notify(n.reapDue)
		}
	})
	n.memberSync = failover.NewMemberSync(failover.MemberSyncConfig{
		Roles: n.roles, Handovers: n.handovers, Proposer: n.proposer, Timeouts: timeouts, Log: n.log,
		View: n.raft.View, Level: n.fsm.Level, LastMaster: n.events.LastMaster,
	})
}

func (n *Node) openMembership() {
	n.membership = membership.New(membership.Config{
		Settings: n.settings, Raft: n.raft, FSM: n.fsm, Members: n.members, Roles: n.roles,
		Handovers: n.handovers, Log: n.log, CallMaster: n.requestMemberChange,
		Advice:          func() string { return n.status.Cluster(context.Background()).Verdict.Advice },
		MismatchedUsers: n.users.Mismatched, MismatchedPolicies: n.users.MismatchedPolicies,
	})
}

// runRoles runs the failover controller. Once the controller stops, scripts on other nodes are no
// longer tracked, so runRoles resumes any timeouts that were paused for them.
func (n *Node) runRoles(ctx context.Context) error {
	defer n.scripts.SetRemote(false)
	return n.controller.Run(ctx)
}

// closeStaleConns closes the connections that this node can no longer serve correctly. It checks on
// every refresh, because clients may connect or enable tracking at any time.
func (n *Node) closeStaleConns(prev, cur *failover.State) {
	for i := range cur.View.Peers {
		if p := &cur.View.Peers[i]; !p.Contact {
			n.relay.Disconnect(p.ID)
		}
	}
	if n.roles.Forwards() && n.tracked.Watching() && cur.CutOff(n.clock.Boot(), n.masterTimeout()) {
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

// masterID returns the node to forward commands to, or "" if it is unknown.
func (n *Node) masterID() string {
	v := n.raft.View()
	return n.roles.State().ForwardTarget(v.Leader, v.Term)
}
