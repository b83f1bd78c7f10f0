// Package discovery tells clients where the master is. It presents the cluster through the Sentinel
// and Redis Cluster protocols and publishes Sentinel events. It never changes a node's role.
package discovery

import (
	"context"
	"slices"
	"time"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/frontend/infoapi"
	"github.com/holdfast/holdfast/internal/ha/failover"
	"github.com/holdfast/holdfast/internal/ha/registry"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/sys/wake"
	"github.com/holdfast/holdfast/sentinelapi"
	"github.com/holdfast/holdfast/store/primacy"
)

// Cluster is the part of the Raft node that a Source uses.
type Cluster interface {
	View() raftnode.View
	Confirm(ctx context.Context) error
}

// Config holds the dependencies of a Source.
type Config struct {
	Settings *config.Settings
	Clock    clock.Clock
	Members  *registry.Registry
	Options  *Options
	Raft     Cluster

	State    func() *failover.State // the node's current role
	Applied  func() uint64          // the last applied log index
	Ready    func() bool            // whether this node is ready
	Failover func() error           // implements SENTINEL FAILOVER
	// Primacy returns the cluster's primacy state. No master is reported unless it is writable.
	Primacy func() *primacy.State
}

// Source provides the cluster state that the Sentinel port reports. It is safe for concurrent use.
type Source struct {
	cfg       Config
	refreshed wake.Signal
}

var _ sentinelapi.Source = (*Source)(nil)

// NewSource returns a Source.
func NewSource(cfg Config) *Source { return &Source{cfg: cfg} }

// Notify wakes the queries that are waiting for a master. Call it after every role refresh.
func (s *Source) Notify() { s.refreshed.Broadcast() }

// StableView returns the cluster view used to answer queries, or nil if the master is about to
// change.
func (s *Source) StableView() *raftnode.View {
	v := &s.cfg.State().View
	if s.cfg.Raft.View().Leader != v.Leader {
		return nil
	}
	return v
}

// Info returns the Sentinel port's INFO data, which has only the Sentinel section.
func (s *Source) Info() infoapi.Info {
	return infoapi.Info{Sentinel: func(tls bool) string {
		v := s.View()
		return sentinelapi.InfoSection(v.ForClient(tls))
	}}
}

func (s *Source) masterTimeout() time.Duration { return s.cfg.Settings.Config().MasterTimeout() }

// View returns the current view. If this node is the leader, a quorum must confirm its leadership
// after the call starts. Without that confirmation, the view has no master.
func (s *Source) View() sentinelapi.View {
	v := s.confirmedView()
	return s.Describe(&v)
}

func (s *Source) confirmedView() raftnode.View {
	v := s.awaitView()
	if v.Leader == v.Self && v.Leader != "" {
		ctx, cancel := context.WithTimeout(context.Background(), s.masterTimeout())
		defer cancel()
		if s.cfg.Raft.Confirm(ctx) != nil {
			v.Leader = ""
		}
	}
	return v
}

// Failover asks the master to hand over to another node.
func (s *Source) Failover() error { return s.cfg.Failover() }

// maxWait returns the longest time that a query waits while no master is known. A normal election
// takes less time than this.
func (s *Source) maxWait() time.Duration { return 2 * s.masterTimeout() }

// awaitView returns the cluster view, waiting briefly if a new master is expected. Without the
// wait, clients would retry or give up, or would be sent to a master that is about to disconnect
// them.
func (s *Source) awaitView() raftnode.View {
	last := s.cfg.Clock.Boot() + s.maxWait()
	for {
		refreshed := s.refreshed.Next()
		v, now := s.cfg.Raft.View(), s.cfg.Clock.Boot()
		left := min(s.waitUntil(&v, now), last) - now
		if left <= 0 {
			return v
		}
		t := time.NewTimer(left)
		select {
		case <-refreshed:
		case <-t.C:
		}
		t.Stop()
	}
}

// waitUntil returns the clock.Boot time until which a query should wait for a better view than v,
// or 0 if there is no reason to wait. A node without a quorum does not wait, because other nodes
// may have newer information.
func (s *Source) waitUntil(v *raftnode.View, now time.Duration) time.Duration {
	state := s.cfg.State()
	switch held := state.Held; {
	case v.LeaderTerm <= held.Term && now < held.Until:
		return held.Until
	case v.Leader != "":
		return 0
	case state.HandingOver():
		return now + s.masterTimeout()
	case !v.Quorum:
		return 0
	case state.MasterlessSince != 0:
		return state.MasterlessSince + s.maxWait()
	}
	return now + s.maxWait() // the role has not been refreshed since the master was lost
}

// Describe converts a cluster view to the Sentinel representation.
func (s *Source) Describe(v *raftnode.View) sentinelapi.View {
	cfg := s.cfg.Settings.Config()
	view := sentinelapi.View{
		Name:            cfg.MasterNames[0],
		Names:           cfg.MasterNames,
		Term:            v.Term,
		Self:            v.Self,
		Master:          v.Leader,
		MasterKnown:     v.Leader != "",
		Quorum:          len(v.Voters)/2 + 1,
		DownAfter:       s.masterTimeout().Milliseconds(),
		FailoverTimeout: failover.Timeout.Milliseconds(),
		Election:        cfg.ElectionTimeout.Milliseconds(),
		Options:         s.cfg.Options.all(),
	}
	if last := s.cfg.State(); !view.MasterKnown && last.LastMaster != "" {
		view.Master, view.MasterGone = last.LastMaster, (s.cfg.Clock.Boot() - last.LastReported).Milliseconds()
	}
	if !s.cfg.Primacy().Writable() {
		view.Master, view.MasterKnown, view.Passive = "", false, true
	}
	for _, id := range v.Voters {
		if m, ok := s.cfg.Members.Lookup(v, id); ok { // skip nodes whose address is not known yet
			view.Nodes = append(view.Nodes, s.describeNode(v, m))
		}
	}
	if !slices.ContainsFunc(view.Nodes, func(m sentinelapi.Node) bool { return m.ID == view.Master }) {
		view.MasterKnown = false // the master's address is not known yet
	}
	return view
}

func (s *Source) describeNode(v *raftnode.View, m registry.Entry) sentinelapi.Node {
	node := sentinelapi.Node{
		ID:       m.ID,
		RunID:    m.RunID,
		Data:     m.DataAddr(s.cfg.Settings.Config()),
		Sentinel: m.SentinelAddr(),
		RoleFor:  v.Local.TermAge.Milliseconds(),
		Offset:   int64(s.cfg.Applied()),
		LinkUp:   v.Leader != "",
		Priority: s.cfg.Members.Priority(v, m.ID),
	}
	if m.ID == v.Self {
		node.Syncing = !s.cfg.Ready()
		return node
	}

	node.Syncing = !s.cfg.Members.PeerReady(v, m.ID)
	if p := v.Peer(m.ID); p != nil {
		node.Contact = p.Age.Milliseconds()
		node.Offset = int64(p.Applied)
		node.Down, node.Disconnected = !p.Contact, !p.Linked
		if node.Down {
			node.DownFor = max(0, (p.Age - s.masterTimeout()).Milliseconds())
			node.LinkUp, node.LinkDown = false, p.Age.Milliseconds()
		}
	}
	if v.Leader != "" && v.Leader != m.ID {
		s.reconcileHealth(&node)
	}
	return node
}

// reconcileHealth makes a replica's reported state consistent with the published events. A replica
// is reported as down for as long as the master records it as down. Once the master records it as
// up, it is reported as up for a short grace period. After that, it is reported as up only if this
// node can reach it.
func (s *Source) reconcileHealth(node *sentinelapi.Node) {
	h, ok := s.cfg.Members.Health()[node.ID]
	if !ok || h.Down == node.Down {
		return
	}
	age := s.cfg.Members.HealthAge(node.ID)
	switch {
	case h.Down && !node.Down:
		node.Down, node.DownFor = true, age.Milliseconds()
		node.LinkUp, node.LinkDown = false, age.Milliseconds()
	case !h.Down && age < s.masterTimeout():
		node.Down, node.Disconnected, node.DownFor = false, false, 0
		node.LinkUp, node.LinkDown = true, 0
	}
}
