package cluster

import (
	"context"
	"log/slog"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
)

// fastPingFactor multiplies the ping rate while the leader is unknown.
const hurry = 12

// watch keeps the View up to date, refreshing it on request and at every ping interval. It also
// sends the pings, and confirms leadership while no caller does.
func (n *Node) watch(ctx context.Context) {
	tick := time.NewTicker(n.pingEvery())
	defer tick.Stop()
	soon, hurrying := time.NewTimer(time.Hour), false
	soon.Stop()
	defer soon.Stop()
	for {
		passed := false
		select {
		case <-ctx.Done():
			return
		case <-n.hint:
		case <-tick.C:
			passed = true
			n.beat.Broadcast()
			n.eachBeat(ctx)
		case <-soon.C:
			n.probes.ping()
			soon.Reset(n.pingEvery() / hurry)
		}
		n.stalled.Store(n.roster.diskHangs())
		n.delivery.watch(clock.Mono())
		if r := n.raftNode(); r != nil {
			n.roster.refresh(r)
			n.form.watchRemoval(r.CommitIndex(), clock.Mono())
		}
		n.probes.keep(ctx)
		n.views.publish()
		n.confirm.refresh(n.cfg.Clock.Boot(), n.cfg.ElectionTimeout/2)
		if wants := n.views.unsettled(); wants != hurrying {
			if hurrying = wants; wants {
				soon.Reset(n.pingEvery() / hurry)
			} else {
				soon.Stop()
			}
		}
		if passed && n.cfg.Observe.Beat != nil {
			n.cfg.Observe.Beat()
		}
	}
}

func (n *Node) eachBeat(ctx context.Context) {
	r := n.raftNode()
	if r == nil {
		return
	}
	n.probes.ping()
	n.election.resetIfLed(r)
	for _, p := range n.roster.others() {
		p.link.stale(int(max(4*n.window(), 2*time.Second) / n.pingEvery()))
	}
	n.membership.watchProgress(r, n.cfg.Clock.Boot())
	n.compaction.consider(r)
	n.membership.watchAddresses(r)
	n.change.watch(ctx)
}

// warnSlow warns that the disk is too slow for the election timeout. Heartbeats wait for appends,
// so a few slow appends in a row make this node appear to be down.
func (n *Node) warnSlow(took time.Duration) {
	n.limited.Log("slow", slog.LevelWarn, "log appends are slow for this election timeout; use a faster disk or raise election-timeout",
		"dir", n.cfg.Dir, "took", took, "election_timeout", n.cfg.ElectionTimeout)
}
