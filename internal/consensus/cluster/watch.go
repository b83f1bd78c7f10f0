package cluster

import (
	"context"
	"log/slog"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
)

// fastPingFactor is the factor by which the ping rate increases while the leader is unknown.
const fastPingFactor = 12

// watch keeps the View up to date, refreshing it on request and at every ping interval. It also
// sends pings and starts probe rounds when there have been no recent Confirm calls.
func (n *Node) watch(ctx context.Context) {
	tick := time.NewTicker(n.pingInterval())
	defer tick.Stop()
	fast, fastPings := time.NewTimer(time.Hour), false
	fast.Stop()
	defer fast.Stop()
	for {
		ticked := false
		select {
		case <-ctx.Done():
			return
		case <-n.refreshWanted:
		case <-tick.C:
			ticked = true
			n.pingTick.Broadcast()
			n.onPingTick(ctx)
		case <-fast.C:
			n.probes.ping()
			fast.Reset(n.pingInterval() / fastPingFactor)
		}
		n.stalled.Store(n.roster.diskHangs())
		n.delivery.watch(clock.Mono())
		if r := n.raftNode(); r != nil {
			n.roster.refresh(r)
			n.bootstrap.watchRemoval(r.CommitIndex(), clock.Mono())
		}
		n.probes.syncLinks(ctx)
		n.views.publish()
		n.confirm.refresh(n.cfg.Clock.Boot(), n.cfg.ElectionTimeout/2)
		if wants := n.views.awaitingLeader(); wants != fastPings {
			if fastPings = wants; wants {
				fast.Reset(n.pingInterval() / fastPingFactor)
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
	r := n.raftNode()
	if r == nil {
		return
	}
	n.probes.ping()
	n.election.resetIfLed(r)
	for _, p := range n.roster.others() {
		p.link.closeIfSilent(int(max(4*n.contactWindow(), 2*time.Second) / n.pingInterval()))
	}
	n.membership.watchProgress(r, n.cfg.Clock.Boot())
	n.compaction.maybeSnapshot(r)
	n.membership.watchAddresses(r)
	n.rotation.watch(ctx)
}

// warnSlow warns that the disk is too slow for the election timeout. Heartbeats wait for appends,
// so a few slow appends in a row make this node appear to be down.
func (n *Node) warnSlow(took time.Duration) {
	n.limited.Log("slow", slog.LevelWarn, "log appends are too slow for the election timeout; use a faster disk or raise election-timeout",
		"dir", n.cfg.Dir, "took", took, "election_timeout", n.cfg.ElectionTimeout)
}
