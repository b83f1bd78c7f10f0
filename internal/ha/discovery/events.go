package discovery

import (
	"cmp"
	"context"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/ha/failover"
	"github.com/holdfast/holdfast/internal/ha/registry"
	"github.com/holdfast/holdfast/internal/redis/pubsub"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/sys/wake"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/sentinelapi"
	"github.com/holdfast/holdfast/store"
)

// Events publishes cluster changes on the Sentinel port. The changes come from the log, so all
// nodes see them in the same order. A node does not publish a change until its own replies to
// queries reflect that change.
type Events struct {
	settings *config.Settings
	members  *registry.Registry
	hub      *pubsub.Hub
	clock    clock.Clock
	pending  chan struct{}
	// resetDue is set if a subscriber may have looked for the master while none was known, and has
	// received no event since.
	resetDue atomic.Bool

	mu struct {
		sync.Mutex
		queue []logState // states that have not been published yet
		last  logState   // the newest state, published or not
	}

	// Owned by the Run goroutine.
	published sentinelapi.View // the view that subscribers were last told about
	// former is the address of the peer's master, while published.Passive is set.
	former sentinelapi.Addr
	// caughtUp is set once all entries committed before this node started have been applied.
	caughtUp bool
	// candidate is a new master that query replies already report but that has not been published
	// yet.
	candidate sighting
	// behindSince is when query replies began to report a master that does not appear in the local
	// log yet, or 0.
	behindSince time.Duration
}

// NewEvents returns an Events that publishes to hub.
func NewEvents(settings *config.Settings, members *registry.Registry, hub *pubsub.Hub, c clock.Clock) *Events {
	return &Events{settings: settings, members: members, hub: hub, clock: c, pending: make(chan struct{}, 1)}
}

// Notify tells Run that query replies may have changed. Call it after every role refresh.
func (e *Events) Notify() { wake.Notify(e.pending) }

// sighting records when a master first appeared in query replies.
type sighting struct {
	id string
	at time.Duration // clock.Boot time
}

// logState is the state of the cluster after a log entry.
type logState struct {
	master string // node that proposed the last establishing entry, or "" if unknown
	term   uint64 // term of that entry, or of a snapshot that includes it
	health map[string]store.Health
}

// maxQueued limits the number of states that are queued while no master is known. Dropping the
// oldest is safe because each state is complete, not a delta.
const maxQueued = 256

// LastMaster returns the node that proposed the last applied establishing entry, or "" if it is
// unknown.
func (e *Events) LastMaster() string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.mu.last.master
}

// Applied records that an entry or a snapshot has changed the system state to sys.
func (e *Events) Applied(u *raftfsm.Update, sys *store.System) {
	e.mu.Lock()
	defer e.mu.Unlock()
	next := logState{e.mu.last.master, e.mu.last.term, sys.Health}
	switch {
	case u.Restored:
		next.master, next.term = "", u.Term // identifyMaster fills in the master later
	case u.Establishing:
		next.master, next.term = u.Master, u.Term
	}
	e.mu.last = next
	if len(e.mu.queue) == maxQueued {
		e.mu.queue = slices.Delete(e.mu.queue, 0, maxQueued/2)
	}
	e.mu.queue = append(e.mu.queue, next)
}

// identifyMaster records which node is the master of term. This is needed after a snapshot restore,
// because a snapshot does not record the master, even if it covers that master's establishing
// entry.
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

func (e *Events) drain() logState {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.mu.queue = nil
	return e.mu.last
}

func (e *Events) latest() (r logState, waiting bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.mu.last, len(e.mu.queue) > 0
}

// take dequeues the states that can be published now that leader is reported as the master. States
// from earlier masters are dropped. States from later masters stay queued until those masters are
// reported.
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

// Run publishes events until ctx is canceled. src is the Source that answers queries. Notify is
// called on every heartbeat, which limits how long an event can be delayed.
func (e *Events) Run(ctx context.Context, src *Source) error {
	for wake.Wait(ctx, e.pending) {
		v := src.StableView()
		if v == nil {
			continue
		}
		// A node that is catching up may be replaying a state that ended long ago.
		if state := src.cfg.Primacy(); v.Ready && !state.Writable() {
			e.suspend(state.Peer.Addr)
			continue
		}
		if left := e.delay(v); left > 0 {
			clock.Sleep(ctx, left)
			e.Notify() // the master may have changed meanwhile
			continue
		}
		e.publish(v)
		e.publishReset(v)
	}
	return nil
}

// Greet returns the payloads of the sentinelapi.ResetChannel events for a new subscription. The
// subscriber may have missed a change of master while it was disconnected, and some libraries never
// query again without an event. If no master is known, Greet returns nil, and all subscribers
// receive an event once there is one. Call it after subscribing. It is safe for concurrent use.
func (e *Events) Greet(src *Source, tls bool) []string {
	v := src.Describe(new(src.cfg.Raft.View()))
	if !v.MasterKnown {
		e.resetDue.Store(true)
		return nil
	}
	return sentinelapi.ResetPayloads(v.ForClient(tls))
}

// publishReset makes subscribers query again after a period without a master, unless a change of
// master has already done so.
func (e *Events) publishReset(v *raftnode.View) {
	if v.Leader == "" {
		e.resetDue.Store(true)
		return
	}
	if e.published.Master != v.Leader || !e.resetDue.Load() {
		return
	}

	e.resetDue.Store(false)
	for audience, tls := range audiences {
		for _, payload := range sentinelapi.ResetPayloads(e.published.ForClient(tls)) {
			e.hub.PublishTo(audience, sentinelapi.ResetChannel, []byte(payload))
		}
	}
}

// audiences maps each class of subscribers to whether it uses TLS.
var audiences = map[pubsub.Audience]bool{pubsub.Plain: false, pubsub.TLS: true}

// suspend discards the pending events of a cluster that rejects writes, because they would lead
// clients to its master. peer is the address of the peer's master, or "".
func (e *Events) suspend(peer string) {
	e.drain()
	host, _, _ := net.SplitHostPort(peer)
	e.former, e.candidate = sentinelapi.Addr{Host: host, Port: portOf(peer)}, sighting{}
	e.published = sentinelapi.View{Passive: true, Term: e.published.Term}
}

// delay returns how much longer to wait before publishing the master in v.
func (e *Events) delay(v *raftnode.View) time.Duration {
	if known := e.published.Master; v.Leader == "" || known == "" && !e.published.Passive || known == v.Leader {
		if v.Leader != "" {
			e.candidate = sighting{} // the unpublished candidate is no longer the master
		}
		return 0
	}
	now := e.clock.Boot()
	if e.candidate.id != v.Leader {
		e.candidate = sighting{v.Leader, now}
	}
	return e.candidate.at + failover.PublishDelay - now
}

// publish publishes the changes that query replies already reflect.
func (e *Events) publish(v *raftnode.View) {
	e.identifyMaster(v.Leader, v.LeaderTerm)
	if !e.caughtUp || !v.Ready {
		e.trackStartup(v)
		return
	}
	if _, ok := e.members.Lookup(v, v.Leader); v.Leader == "" || !ok {
		return
	}
	if e.published.Passive {
		e.update(e.view(v, e.drain()))
	}
	for _, r := range e.take(v.Leader) {
		e.update(e.view(v, r))
	}
	if r, waiting := e.latest(); e.published.Master == v.Leader && !waiting && e.addressChanged(v) {
		e.update(e.view(v, r))
	}
	e.publishUnlogged(v)
}

// trackStartup follows cluster changes while this node catches up, without publishing events for
// old log entries. If the master has changed by the time the node has caught up, existing
// subscribers are notified.
func (e *Events) trackStartup(v *raftnode.View) {
	now := e.drain()
	if _, ok := e.members.Lookup(v, v.Leader); v.Leader == "" || !ok {
		return
	}
	e.caughtUp = v.Ready
	next := e.view(v, now)
	switch known := e.published.Master; {
	case known == "" && !e.published.Passive || known == v.Leader:
		e.published = next
	case v.Ready:
		next.Recorded = false
		e.update(next)
	}
}

// addressChanged reports whether a node's address differs from the published one. Query replies use
// the address that the node itself sent, and that address may arrive after the log entry is
// applied.
func (e *Events) addressChanged(v *raftnode.View) bool {
	for i := range e.published.Nodes {
		known := &e.published.Nodes[i]
		if m, ok := e.members.Lookup(v, known.ID); ok && (known.Data != m.DataAddr(e.settings.Config()) || known.Sentinel != m.SentinelAddr()) {
			return true
		}
	}
	return false
}

// publishUnlogged announces a master that this node already reports to clients but has not seen in
// its local log, either because the log is behind or because the master's first entry is in a
// snapshot. The log usually catches up quickly, so it first waits two election timeouts. It skips
// the wait if there is no health record yet, because events are not derived from the log until
// then.
func (e *Events) publishUnlogged(v *raftnode.View) {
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

// update compares the given view with the published one and publishes the differences, once for
// each master name. TLS subscribers receive the TLS ports.
func (e *Events) update(next sentinelapi.View) {
	if next.Master != e.published.Master {
		e.resetDue.Store(false) // +switch-master has the same effect
	}

	for audience, tls := range audiences {
		was, is := e.published.ForClient(tls), next.ForClient(tls)
		for _, name := range next.Names {
			messages := sentinelapi.Diff(was.For(name), is.For(name))
			if was.Passive {
				messages = sentinelapi.Takeover(e.former, is.For(name))
			}
			for _, m := range messages {
				e.hub.PublishTo(audience, m.Channel, []byte(m.Payload))
			}
		}
	}
	e.published = next
}

// view builds the view to publish. Nodes and their health come from the log. Addresses are the same
// as those in query replies.
func (e *Events) view(v *raftnode.View, r logState) sentinelapi.View {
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
