package node

import (
	"context"
	"slices"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/cluster"
	"github.com/holdfast/holdfast/internal/ha/registry"
	"github.com/holdfast/holdfast/sentinelapi"
)

// failoverTimeout is how long a failover takes at most, as Sentinel clients see it: the bound
// that is promised for a crash.
const failoverTimeout = 2 * time.Second

// sentinelSource is the cluster as the Sentinel port of this node shows it.
type sentinelSource struct{ n *Node }

var _ sentinelapi.Source = sentinelSource{}

// View is the present view. If this node is the master, a majority has confirmed that after
// the call began. If none does, the view has no master.
func (s sentinelSource) View() sentinelapi.View {
	v := s.confirmed()
	return s.show(&v)
}

// confirmed is the View of the cluster that View shows.
func (s sentinelSource) confirmed() cluster.View {
	v := s.await()
	if v.Leader == v.Self && v.Leader != "" {
		ctx, cancel := context.WithTimeout(context.Background(), s.n.masterBound())
		defer cancel()
		if s.n.raft.Confirm(ctx) != nil {
			v.Leader = ""
		}
	}
	return v
}

// Failover has the master hand over to another node.
func (s sentinelSource) Failover() error { return s.n.handovers.anywhere() }

// patience is how long a question for the master waits while none is known. An election takes
// less time if all goes well.
func (s sentinelSource) patience() time.Duration { return 2 * s.n.masterBound() }

// await is the present View of the cluster, or a better one if it can be expected in a moment.
// Clients without an answer would ask again and again, or give up. Clients that are sent to a
// master that hands over would be sent away again.
func (s sentinelSource) await() cluster.View {
	n := s.n
	last := n.clock.Boot() + s.patience()
	for {
		turned := n.roles.turned.Next()
		v, now := n.raft.View(), n.clock.Boot()
		left := min(s.betterUntil(&v, now), last) - now
		if left <= 0 {
			return v
		}
		t := time.NewTimer(left)
		select {
		case <-turned:
		case <-t.C:
		}
		t.Stop()
	}
}

// betterUntil is the instant, by clock.Boot, until which a better view than v can be
// expected, 0 if v is good. Without a majority none can be: other nodes may know more.
func (s sentinelSource) betterUntil(v *cluster.View, now time.Duration) time.Duration {
	state := s.n.roles.shown.Load()
	switch held := state.Held; {
	case v.LeaderTerm <= held.Term && now < held.Until:
		return held.Until
	case v.Leader != "":
		return 0
	case state.HandingOver():
		return now + s.n.masterBound()
	case !v.Quorum:
		return 0
	case state.MasterlessSince != 0:
		return state.MasterlessSince + s.patience()
	}
	return now + s.patience() // nobody has looked since the master was lost
}

// show shows a View of the cluster as Sentinel shows its masters.
func (s sentinelSource) show(v *cluster.View) sentinelapi.View {
	n, cfg := s.n, s.n.settings.Config()
	view := sentinelapi.View{
		Name:            cfg.MasterNames[0],
		Names:           cfg.MasterNames,
		Term:            v.Term,
		Self:            v.Self,
		Master:          v.Leader,
		MasterKnown:     v.Leader != "",
		Quorum:          len(v.Voters)/2 + 1,
		DownAfter:       n.masterBound().Milliseconds(),
		FailoverTimeout: failoverTimeout.Milliseconds(),
		Election:        cfg.ElectionTimeout.Milliseconds(),
		Options:         n.options.all(),
	}
	if last := n.roles.shown.Load(); !view.MasterKnown && last.LastMaster != "" {
		view.Master, view.MasterGone = last.LastMaster, (n.clock.Boot() - last.LastNamed).Milliseconds()
	}
	for _, id := range v.Voters {
		if m, ok := n.members.Lookup(v, id); ok { // otherwise it has not reported yet where it serves clients
			view.Nodes = append(view.Nodes, s.node(v, m))
		}
	}
	if !slices.ContainsFunc(view.Nodes, func(m sentinelapi.Node) bool { return m.ID == view.Master }) {
		view.MasterKnown = false // its address is not known yet
	}
	return view
}

// node shows one member.
func (s sentinelSource) node(v *cluster.View, m registry.Entry) sentinelapi.Node {
	n := s.n
	node := sentinelapi.Node{
		ID:       m.ID,
		RunID:    m.RunID,
		Data:     m.DataAddr(n.settings.Config()),
		Sentinel: m.SentinelAddr(),
		RoleFor:  v.TermAge.Milliseconds(),
		Offset:   int64(n.fsm.Applied()),
		LinkUp:   v.Leader != "",
		Priority: n.members.Priority(v, m.ID),
	}
	if m.ID == v.Self {
		return node
	}
	if p := v.Peer(m.ID); p != nil {
		node.Contact = p.Age.Milliseconds()
		node.Offset = int64(p.Applied)
		node.Down, node.Cut = !p.Contact, !p.Linked
		if node.Down {
			node.DownFor = max(0, (p.Age - n.masterBound()).Milliseconds())
			node.LinkUp, node.LinkDown = false, p.Age.Milliseconds()
		}
	}
	if v.Leader != "" && v.Leader != m.ID {
		s.agree(&node)
	}
	return node
}

// agree makes what this node sees of a replica agree with the events that subscribers get. A
// replica is down as long as the master says so. If the master says that it is up again, this
// node believes that for a moment, and then must be in contact with it as well.
func (s sentinelSource) agree(node *sentinelapi.Node) {
	h, ok := s.n.members.Health()[node.ID]
	if !ok || h.Down == node.Down {
		return
	}
	since := s.n.events.since(node.ID)
	switch {
	case h.Down && !node.Down:
		node.Down, node.DownFor = true, since.Milliseconds()
		node.LinkUp, node.LinkDown = false, since.Milliseconds()
	case !h.Down && since < s.n.masterBound():
		node.Down, node.Cut, node.DownFor = false, false, 0
		node.LinkUp, node.LinkDown = true, 0
	}
}
