package discovery

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/consensus/cluster"
	"github.com/holdfast/holdfast/internal/ha/registry"
	"github.com/holdfast/holdfast/internal/redis/pubsub"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/sys/wake"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/sentinelapi"
	"github.com/holdfast/holdfast/store"
)

// events publishes on the Sentinel port how the cluster changes. The log holds the changes, in
// one order for all nodes. Each node publishes a change once its own replies show it.
type Events struct {
	settings *config.Settings
	members  *registry.Registry
	hub      *pubsub.Hub
	clock    clock.Clock
	pending  chan struct{} // replies may show something new

	mu struct {
		sync.Mutex
		queue []logState // not published yet
		last  logState   // the newest, published or not
	}

	// The rest belongs to the goroutine of run.
	published   sentinelapi.View // what subscribers know; the zero View at first
	caughtUp    bool             // the log holds nothing more from before this node's start
	candidate   sighting         // the master that replies show and subscribers do not know, and since when
	behindSince time.Duration    // since when the log lacks the master that replies show; 0 if it does not
}

// NewEvents returns an Events that publishes to hub.
func NewEvents(settings *config.Settings, members *registry.Registry, hub *pubsub.Hub, c clock.Clock) *Events {
	return &Events{settings: settings, members: members, hub: hub, clock: c, pending: make(chan struct{}, 1)}
}

// Notify tells Run that replies may have changed. Call it after every role refresh.
func (e *Events) Notify() { wake.Notify(e.pending) }

// sighting is a master that replies show, and since when.
type sighting struct {
	id string
	at time.Duration // clock.Boot
}

// report is the cluster after an entry of the log.
type logState struct {
	master string // whose establishing entry was the last one, "" if that is not known
	term   uint64 // of that entry, or of a snapshot that holds it
	health map[string]store.Health
}

// maxReports bounds the reports that wait while no master can be named. Dropping the oldest loses
// no state: a report says how things are, not how they have changed.
const maxQueued = 256

// master is the node whose establishing entry was the last one, "" if that is not known.
func (e *Events) LastMaster() string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.mu.last.master
}

// applied records an entry that has changed the system state to sys, or a snapshot that has
// replaced it.
func (e *Events) Applied(u *raftfsm.Update, sys *store.System) {
	e.mu.Lock()
	defer e.mu.Unlock()
	next := logState{e.mu.last.master, e.mu.last.term, sys.Health}
	switch {
	case u.Restored:
		next.master, next.term = "", u.Term // see recognize
	case u.Establishing:
		next.master, next.term = u.Master, u.Term
	}
	e.mu.last = next
	if len(e.mu.queue) == maxQueued {
		e.mu.queue = slices.Delete(e.mu.queue, 0, maxQueued/2)
	}
	e.mu.queue = append(e.mu.queue, next)
}

// recognize fills in who is master of a term. A snapshot does not say it, although it may hold
// the establishing entry of the present master.
func (e *Events) identifyMaster(master string, term uint64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if master == "" || e.mu.last.master != "" || e.mu.last.term != term {
		return
	}
	e.mu.last.master = master
	for i := range e.mu.queue {
		if r := &e.mu.queue[i]; r.master == "" && r.term == term {
			r.master = master
		}
	}
}

// skip drops all waiting reports and returns the newest.
func (e *Events) drain() logState {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.mu.queue = nil
	return e.mu.last
}

// latest returns the newest report, and whether reports are waiting.
func (e *Events) latest() (r logState, waiting bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.mu.last, len(e.mu.queue) > 0
}

// take returns the reports to publish while replies name leader as master, in order. It drops
// those of earlier masters. Those of later ones wait until replies name them.
func (e *Events) take(leader string) []logState {
	e.mu.Lock()
	defer e.mu.Unlock()
	from, to := 0, 0
	for i := range e.mu.queue {
		if e.mu.queue[i].master == leader {
			if i > to {
				from = i
			}
			to = i + 1
		}
	}
	list := slices.Clone(e.mu.queue[from:to])
	e.mu.queue = slices.Delete(e.mu.queue, 0, to)
	return list
}

// run publishes events until ctx ends. roles.run hints after each look at the cluster, which it
// does with every beat: no event waits for longer than that.
func (e *Events) Run(ctx context.Context, view func() *cluster.View) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-e.pending:
		}
		v := view()
		if v == nil {
			continue
		}
		if left := e.delay(v); left > 0 {
			clock.Pause(ctx, left)
			e.Notify() // it may be another master by then
			continue
		}
		e.publish(v)
	}
}

// lead is for how long replies show a new master before it is published. A client that asks for
// the master and subscribes as well must get the reply first: ioredis with failoverDetector
// stops for good if it receives the event while it asks. It asks 50 ms after its connection has
// ended, which in a handover is just before replies show the new master.
const publishDelay = 100 * time.Millisecond

// delay is for how long the master in v must not be published yet.
func (e *Events) delay(v *cluster.View) time.Duration {
	if known := e.published.Master; v.Leader == "" || known == "" || known == v.Leader {
		if v.Leader != "" {
			e.candidate = sighting{} // a master in between is not shown any more
		}
		return 0
	}
	now := e.clock.Boot()
	if e.candidate.id != v.Leader {
		e.candidate = sighting{v.Leader, now}
	}
	return e.candidate.at + publishDelay - now
}

// publish publishes what has changed and replies show.
func (e *Events) publish(v *cluster.View) {
	e.identifyMaster(v.Leader, v.LeaderTerm)
	if !e.caughtUp || !v.Ready {
		e.trackStartup(v)
		return
	}
	if _, ok := e.members.Lookup(v, v.Leader); v.Leader == "" || !ok {
		return
	}
	for _, r := range e.take(v.Leader) {
		e.update(e.view(v, r))
	}
	if r, waiting := e.latest(); e.published.Master == v.Leader && !waiting && e.addressChanged(v) {
		e.update(e.view(v, r))
	}
	e.publishUnlogged(v)
}

// begin records the cluster while this node catches up, and publishes nothing: what it reads in
// the log happened before. If the master has changed by the time it has caught up, subscribers
// from before learn that.
func (e *Events) trackStartup(v *cluster.View) {
	now := e.drain()
	if _, ok := e.members.Lookup(v, v.Leader); v.Leader == "" || !ok {
		return
	}
	e.caughtUp = v.Ready
	next := e.view(v, now)
	switch known := e.published.Master; {
	case known == "" || known == v.Leader:
		e.published = next
	case v.Ready:
		next.Recorded = false
		e.update(next)
	}
}

// moved reports whether a node has another address than subscribers know. Replies show the
// address that the node itself has sent, which may arrive after the one in the log.
func (e *Events) addressChanged(v *cluster.View) bool {
	for i := range e.published.Nodes {
		known := &e.published.Nodes[i]
		if m, ok := e.members.Lookup(v, known.ID); ok && (known.Data != m.DataAddr(e.settings.Config()) || known.Sentinel != m.SentinelAddr()) {
			return true
		}
	}
	return false
}

// catchUp publishes a master that replies show and the log does not: this node's log is behind,
// or the establishing entry is part of a snapshot. It waits for two election timeouts, as the log
// is usually only a moment late; but not before masters record health, when events do not follow
// the log.
func (e *Events) publishUnlogged(v *cluster.View) {
	if e.published.Master == v.Leader {
		e.behindSince = 0
		return
	}
	now := e.clock.Boot()
	e.behindSince = cmp.Or(e.behindSince, now)
	health := e.members.Health()
	if len(health) > 0 && now-e.behindSince < 2*e.settings.Config().ElectionTimeout {
		return
	}
	e.behindSince = 0
	next := e.view(v, logState{v.Leader, v.Term, health})
	next.Recorded = false
	e.update(next)
}

// update publishes the differences between next and what subscribers know, under each name of
// the master. Those that use TLS learn their own ports.
func (e *Events) update(next sentinelapi.View) {
	for audience, tls := range map[pubsub.Audience]bool{pubsub.Plain: false, pubsub.Secure: true} {
		was, is := e.published.ForClient(tls), next.ForClient(tls)
		for _, name := range next.Names {
			for _, m := range sentinelapi.Diff(was.For(name), is.For(name)) {
				e.hub.PublishTo(audience, m.Channel, []byte(m.Payload))
			}
		}
	}
	e.published = next
}

// view is the cluster as it is published: the nodes and their health as in the log, at the
// addresses that replies show.
func (e *Events) view(v *cluster.View, r logState) sentinelapi.View {
	view := sentinelapi.View{
		Names: e.settings.Config().MasterNames, Term: max(r.term, e.published.Term), Self: v.Self,
		Master: v.Leader, MasterKnown: true, Recorded: len(r.health) > 0, Quorum: len(v.Voters)/2 + 1,
	}
	ids := v.Voters
	if view.Recorded {
		ids = slices.Sorted(maps.Keys(r.health))
	}
	for _, id := range ids {
		m, ok := e.members.Lookup(v, id)
		if !ok {
			continue
		}
		h := r.health[id]
		view.Nodes = append(view.Nodes, sentinelapi.Node{
			ID: id, RunID: m.RunID, Down: h.Down, Deposed: h.Deposed, Process: h.Process,
			Data: m.DataAddr(e.settings.Config()), Sentinel: m.SentinelAddr(),
		})
	}
	return view
}
