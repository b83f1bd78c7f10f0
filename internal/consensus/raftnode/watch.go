package raftnode

import (
	"context"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/probe"
	"github.com/holdfast/holdfast/internal/consensus/roster"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// fastPingFactor is the factor by which the ping rate increases while the leader is unknown.
const fastPingFactor = 12

// watch keeps the View up to date, refreshing it on request and at every ping interval. It also
// sends pings and starts probe rounds when there have been no recent Confirm calls.
func (n *Node) watch(ctx context.Context) {
	tick := time.NewTicker(n.host.PingInterval())
	defer tick.Stop()
	fast, fastPings := time.NewTimer(time.Hour), false
	fast.Stop()
	defer fast.Stop()
	links := map[*roster.Peer]context.CancelFunc{}
	for {
		ticked := false
		select {
		case <-ctx.Done():
			return
		case <-n.host.RefreshWanted:
		case <-tick.C:
			ticked = true
			n.host.PingTick.Broadcast()
			n.onPingTick(ctx)
		case <-fast.C:
			n.prober.PingAll()
			fast.Reset(n.host.PingInterval() / fastPingFactor)
		}
		n.host.SetStalled(n.roster.DiskHangs())
		n.delivery.Watch(clock.Mono())
		if r := n.host.Raft(); r != nil {
			n.roster.Refresh(r)
			n.bootstrap.WatchRemoval(r.CommitIndex(), clock.Mono())
			n.syncLinks(ctx, links)
		}
		n.views.publish()
		n.confirm.Refresh(n.cfg.Clock.Boot(), n.cfg.ElectionTimeout/2)
		if wants := n.views.awaitingLeader(); wants != fastPings {
			if fastPings = wants; wants {
				fast.Reset(n.host.PingInterval() / fastPingFactor)
			} else {
				fast.Stop()
			}
		}
		if ticked && n.cfg.Observe.Tick != nil {
			n.cfg.Observe.Tick()
		}
	}
}

func (n *Node) onPingTick(ctx context.Context) {
	r := n.host.Raft()
	if r == nil {
		return
	}
	n.prober.PingAll()
	n.election.ResetIfLed(r)
	n.prober.CloseSilent()
	n.membership.WatchProgress(r)
	n.compaction.MaybeSnapshot(r)
	n.membership.WatchAddresses(r)
	n.rotation.Watch(ctx)

	// A leader stops serving when a ping shows a higher term. Raft would never learn of that term
	// if the peer stopped before responding to an append.
	if term, leads := n.host.ElectedTerm(); leads && n.host.HighestTerm() > term {
		n.trans.AdoptTerm(n.host.HighestTerm())
	}
}

// connected is called whenever the link to p comes up.
func (n *Node) connected(p *roster.Peer) {
	n.confirm.Connected(p)
	n.lineage.RequestSurvey()
}

// syncLinks starts the goroutines for new peers and stops those of removed peers. The links map
// holds the function that stops each peer's goroutines.
func (n *Node) syncLinks(ctx context.Context, links map[*roster.Peer]context.CancelFunc) {
	for p, stop := range links {
		if n.roster.Peer(p.ID) != p {
			stop()
			delete(links, p)
		}
	}
	for _, p := range n.roster.Others() {
		if links[p] != nil {
			continue
		}
		alive, stop := context.WithCancel(ctx)
		links[p] = stop
		n.host.Tasks.Go(func() {
			defer stop()
			n.prober.Run(alive, p, &probe.Events{
				DialFailed: n.joins.DialFailed, Connected: n.connected, Term: n.confirm.HandleTerm,
				Stable: n.views.stable, MasterTime: n.cfg.Observe.MasterTime, PeerTime: n.cfg.Observe.PeerTime,
			})
		})
		n.host.Tasks.Go(func() { n.trans.SendCommits(alive, p) })
	}
}
