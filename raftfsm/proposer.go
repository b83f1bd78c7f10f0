package raftfsm

import (
	"cmp"
	"context"
	crand "crypto/rand"
	"encoding/binary"
	"errors"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/sys/codec"
	"github.com/holdfast/holdfast/internal/sys/wake"
	"github.com/holdfast/holdfast/store"
)

// Applier is what the Proposer needs of raft.
type Applier interface {
	// Apply hands an entry to raft; see raft.Raft.Apply. timeout bounds the wait until raft takes
	// it.
	Apply(cmd []byte, timeout time.Duration) raft.ApplyFuture
}

// Limits of one entry, and of entries on their way.
const (
	maxRequests = 1024      // client requests in one entry, with the reads beside it
	maxBytes    = 512 << 10 // encoded size; a bigger request travels alone
	maxVictims  = 512       // keys one tick removes
	maxOps      = 64        // operations of the server itself in one entry, ticks left out
	maxOpBytes  = 128 << 10 // their encoded size beside requests; a bigger one travels alone
	maxFlying   = 2         // more would make batches smaller, not commits faster

	// mostBytes is the size that no entry may exceed: the log store cannot read larger ones.
	// Requests above max-entry-bytes, which is smaller, should have been refused before they were
	// submitted.
	mostBytes = 61 << 20
)

// ProposerConfig is what a Proposer is built of. FSM, Applier and Log must be set.
type ProposerConfig struct {
	FSM     *FSM
	Applier Applier
	Log     *slog.Logger
	NodeID  string
	// Timeout is how long a proposal may take. Then its outcome is unknown: raft's futures may
	// never resolve. 5 s if zero.
	Timeout time.Duration
	// Timeouts is the clock on which Timeout is measured; nil for real time.
	Timeouts *clock.Pausable
	// Throttled, if set, reports whether a call must not run yet. Its batch is then refused with
	// resp.ErrScriptThrottled, as far as it has not run. It must be cheap.
	Throttled func(c *command.Call) bool
	// Alone, if set, reports whether no other node can become master. Then a proposal has no time
	// limit: it waits for as long as the disk takes.
	Alone func() bool
	// ClusterID, Settings and HashSeed are the first system state of a new cluster. ClusterID is
	// called when this node becomes master: the cluster was formed by then. HashSeed is random if
	// it is zero.
	ClusterID func() string
	HashSeed  [2]uint64
	Settings  store.Settings
	// Health, if set, is the health of all nodes as this one sees it when it becomes master. The
	// establishing entry records it. It must not block.
	Health func() map[string]store.Health
	// Short, if set, reports whether memory or disk space is short. Then scripts must not add data.
	// If memory is short, no other command of a client may either. It must be cheap.
	Short     func() (memory, disk bool)
	TickEvery time.Duration // how long RunTicks waits at most; 100 ms if zero
	Samples   func() int    // maxmemory-samples; 5 if it is nil
}

// Proposer makes log entries of what connections submit. Only it calls raft's Apply. One goroutine
// (Run) takes all that is waiting and proposes it as one entry. At most two entries are on their
// way. All methods are safe for concurrent use.
//
// Two entries on their way never contain requests of the same batch. If a batch does not fit into
// an entry, its rest waits until the first part was applied, and is refused if that was not. So no
// request overtakes an earlier one of the same connection that is refused.
type Proposer struct {
	cfg     ProposerConfig
	process uint64        // random; names this process in proposals
	wake    chan struct{} // a hint for Run
	due     chan struct{} // keys may be due, since the gate was opened or a read has met one; for RunTicks
	stats   proposerStats
	evictor *store.Evictor // of Run
	shrinks shrinking      // of Run

	mu struct {
		sync.Mutex
		open     bool   // established: client requests are taken
		closed   bool   // Run has ended
		era      uint64 // counts openings and closings of the gate
		term     uint64 // of the last opening
		seq      uint64
		queue    partQueue
		batching batching
		ticks    []*op
		ops      []*op // members and settings
		first    *op   // the establishing entry waiting to be sent
		flying   []*proposal
		pause    *pause // nil unless nothing more is taken

		requestsFirst bool // the last entry had no room for the request that was next
		heavyNext     bool // it is the turn of the requests that are much work
		turns         turns

		evict  bool // an entry is due even if all it does is to evict keys
		behind bool // evict, and requests wait for that
	}
}

// NewProposer returns the Proposer for an FSM, which can have only one.
func NewProposer(cfg ProposerConfig) *Proposer {
	cfg.Timeout = cmp.Or(cfg.Timeout, 5*time.Second)
	if cfg.Alone == nil {
		cfg.Alone = func() bool { return false }
	}
	cfg.TickEvery = cmp.Or(cfg.TickEvery, 100*time.Millisecond)
	cfg.HashSeed = cmp.Or(cfg.HashSeed, [2]uint64{random64(), random64()})
	if cfg.Samples == nil {
		cfg.Samples = func() int { return defaultSamples }
	}
	p := &Proposer{cfg: cfg, process: random64(), wake: make(chan struct{}, 1), due: make(chan struct{}, 1)}
	p.evictor = store.NewEvictor(cfg.FSM.cfg.Store, random64())
	fl := cfg.FSM.flights
	fl.mu.Lock()
	fl.applied, fl.opened, fl.claimed = p.applied, p.opened, p.claimed
	fl.mu.Unlock()
	return p
}

func random64() uint64 {
	var b [8]byte
	_, _ = crand.Read(b[:]) // never fails
	return binary.LittleEndian.Uint64(b[:])
}

// Submit takes the requests of b, which must not be empty, and ends each of them exactly once:
// Replied; Refused, if this node is not established as master or its leadership ended before the
// request was sent; InDoubt, if it ended after that. Submit does not wait for raft.
func (p *Proposer) Submit(b *command.Batch) {
	b.Start()
	all := part{batch: b, to: len(b.Requests), all: len(b.Requests)}
	size, largest := all.measure()
	if err := p.admit(b, largest); err != nil {
		p.stats.refused.Add(uint64(all.to))
		all.end(command.Refused, resp.Err(err))
		return
	}
	if p.throttled(&all) {
		all.end(command.Refused, throttledReply)
		return
	}
	p.mu.Lock()
	if !p.takesLocked() {
		p.mu.Unlock()
		p.refuse(all)
		return
	}
	p.mu.queue.push(all, size)
	ready := p.readyLocked()
	p.mu.Unlock()
	if ready {
		p.hint()
	}
}

// admit returns why a batch can never be proposed. An entry that no log store can hold, or that no
// state machine can apply, would stop every node.
func (p *Proposer) admit(b *command.Batch, largest int) error {
	if largest > mostBytes {
		return resp.ErrEntryTooBig
	}
	for i := range b.Requests {
		r := &b.Requests[i]
		known, level := r.Exec != nil || p.knows(r.Spec), r.Spec.Level
		if r.Exec != nil {
			for k := range r.Exec.Queue {
				spec := r.Exec.Queue[k].Spec
				known, level = known && p.knows(spec), max(level, spec.Level)
			}
		}
		if level > p.cfg.FSM.Level() {
			return resp.ErrLevel
		}
		if !known {
			p.cfg.Log.Error("refused a command that cannot be replicated", "cmd", r.Spec.FullName())
			return resp.ErrInternal
		}
	}
	return nil
}

// knows reports whether the FSM, and so that of every node, finds the command.
func (p *Proposer) knows(spec *command.Spec) bool {
	return runs(spec) && p.cfg.FSM.cfg.Lookup(spec.FullName()) == spec
}

// Run proposes until ctx ends. Then what is waiting is refused, what is on its way is in doubt, and
// nothing is taken any more.
func (p *Proposer) Run(ctx context.Context) error {
	for {
		next := p.next()
		if next != nil {
			p.propose(next)
			continue
		}
		select {
		case <-p.wake:
		case <-ctx.Done():
			p.mu.Lock()
			p.mu.closed = true
			p.mu.Unlock()
			p.StepDown()
			return nil
		}
	}
}

// hint wakes Run. Several hints may wake it once.
func (p *Proposer) hint() { wake.Notify(p.wake) }

// readyLocked reports whether something is waiting that can be sent now.
func (p *Proposer) readyLocked() bool {
	switch {
	case len(p.mu.flying) >= maxFlying:
		return false
	case p.mu.first != nil:
		return true
	case !p.mu.open:
		return false
	}
	if len(p.mu.ops)+len(p.mu.ticks) > 0 {
		return true
	}
	if p.mu.evict && p.mu.pause == nil {
		if len(p.mu.flying) == 0 {
			return true
		}
		if p.mu.behind {
			return false
		}
	}
	return !p.awaitsTurnLocked() && p.mu.batching.ready(&p.mu.queue, len(p.mu.flying))
}

// next makes a proposal of what is waiting. It returns nil if nothing can be sent now.
func (p *Proposer) next() *proposal {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.readyLocked() {
		p.restLocked()
		return nil
	}
	f := &proposal{era: p.mu.era}
	if p.mu.first != nil {
		f.ops = []*op{p.mu.first}
		p.mu.first = nil
	} else {
		p.fillLocked(f)
		f.hasRequests = len(f.parts) > 0
		p.mu.batching.end()
	}
	p.mu.seq++
	f.id = proposalID{process: p.process, seq: p.mu.seq}
	p.mu.flying = append(p.mu.flying, f)
	return f
}

// propose hands a proposal to raft, and starts a goroutine that waits for its ending.
func (p *Proposer) propose(f *proposal) {
	p.dropGone(f)
	p.dropThrottled(f)
	keys := p.evict(f)
	if len(f.ops)+len(f.parts)+len(keys) == 0 {
		p.mu.Lock()
		p.removeLocked(f)
		p.mu.Unlock()
		return
	}
	data := p.encode(f, keys)
	p.cfg.FSM.flights.add(f)
	if !p.launch(f) {
		p.cfg.FSM.flights.remove(f)
		p.end(f, command.Refused)
		return
	}
	p.stats.entries.Add(1)
	p.stats.bytes.Add(uint64(len(data)))
	wait := p.cfg.Timeout / 2
	if p.cfg.Alone() {
		wait = 0 // until raft takes it
	}
	future := p.cfg.Applier.Apply(data, wait)
	go p.await(f, future)
}

// encode makes the entry of a proposal, which evicts keys. The slice belongs to raft afterwards.
func (p *Proposer) encode(f *proposal, keys []store.EvictedKey) []byte {
	h := entryHead{level: p.levelOf(f.ops), proposal: f.id, seed: rand.Uint64()} //nolint:gosec // it need not be unpredictable
	if f.establishes() {
		h.stamp = p.cfg.FSM.time.first(p.cfg.FSM.clocks())
	} else {
		h.stamp = p.cfg.FSM.time.instant()
	}
	if p.cfg.Short != nil {
		h.noMemory, h.noDisk = p.cfg.Short()
	}
	var own []byte
	own, f.opUnits = p.encodeOps(f.ops)
	if len(keys) > 0 {
		own = appendEviction(own, keys)
		f.opUnits++
	}
	units, size := f.opUnits, headSize+len(own)
	f.eachUnit(func(r *command.Request) {
		units++
		size += unitSize(r)
		h.addUsers(r)
	})
	for _, name := range h.users {
		size += codec.BytesLen(len(name))
	}
	data := appendHead(make([]byte, 0, size), h, units)
	data = append(data, own...)
	f.eachUnit(func(r *command.Request) { data = appendRequest(data, r, &h) })
	return data
}

// levelOf is the level of an entry with these operations: that of the cluster, or a higher one that
// the operations begin.
func (p *Proposer) levelOf(ops []*op) uint64 {
	level := p.cfg.FSM.level.Load()
	for _, x := range ops {
		level = max(level, x.level)
	}
	return level
}

// eachUnit calls fn with the requests that have a unit in the entry, in order.
func (f *proposal) eachUnit(fn func(r *command.Request)) {
	for _, t := range f.parts {
		for i := t.from; i < t.to; i++ {
			r := &t.batch.Requests[i]
			if r.Exec != nil || r.Spec.Do.Route != command.RouteRead {
				fn(r)
			}
		}
	}
}

func (f *proposal) requests() (n int) {
	for _, t := range f.parts {
		n += t.to - t.from
	}
	return n
}

// encodeOps encodes the server's own operations, all ticks as one.
func (p *Proposer) encodeOps(ops []*op) (data []byte, units int) {
	var victims []store.ExpiredKey
	for _, x := range ops {
		switch x.kind {
		case unitTick:
			victims = append(victims, x.victims...)
			continue
		case unitEstablish:
			data = appendEstablish(data, establishment{
				node: p.cfg.NodeID, clusterID: p.cfg.ClusterID(), hashSeed: p.cfg.HashSeed, settings: p.cfg.Settings,
			})
			if p.cfg.Health != nil {
				data = appendHealth(append(data, byte(unitHealth)), p.cfg.Health())
				units++
			}
		default:
			data = append(data, x.unit...)
		}
		units++
	}
	if len(victims) > 0 {
		data = appendTick(data, victims)
		units++
		p.stats.ticks.Add(1)
	}
	return data, units
}

// launch marks the proposal as sent and starts its time limit. It reports false if the gate was
// shut since the proposal was made.
func (p *Proposer) launch(f *proposal) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if f.era != p.mu.era {
		p.removeLocked(f)
		return false
	}
	f.sent, f.since = true, clock.Mono()
	f.timer = p.cfg.Timeouts.AfterFunc(p.cfg.Timeout, func() { p.overdue(f) })
	return true
}

// overdue gives up a proposal whose time is over, unless no other node could become master anyway.
func (p *Proposer) overdue(f *proposal) {
	if p.cfg.Alone() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if f.state.Load() == flightOpen {
			f.timer.Reset(p.cfg.Timeout)
		}
		return
	}
	p.stats.timeouts.Add(1)
	if f.give() {
		f.late = true
		p.ended(f, command.InDoubt)
	}
}

// removeLocked removes the proposal from those on their way.
func (p *Proposer) removeLocked(f *proposal) {
	for i, x := range p.mu.flying {
		if x == f {
			p.mu.flying = append(p.mu.flying[:i], p.mu.flying[i+1:]...)
			return
		}
	}
}

// await ends a proposal that the FSM does not apply. It outlives Run if raft never resolves the
// future.
func (p *Proposer) await(f *proposal, future raft.ApplyFuture) {
	err := future.Error()
	if err == nil {
		// The FSM has applied the entry and ended the proposal, unless it has stopped or did not
		// know it.
		if p.fail(f, command.InDoubt) {
			p.shut(f.era)
		}
		return
	}
	p.fail(f, endingOf(err, future.Index()))
	if !errors.Is(err, raft.ErrEnqueueTimeout) && !errors.Is(err, raft.ErrLeadershipTransferInProgress) {
		p.shut(f.era)
	}
}

// endingOf is what an error of raft's Apply says about the entry. index is that of the future: raft
// has given one to every entry that it has begun to store. After an unexpected error the outcome is
// unknown.
func endingOf(err error, index uint64) command.Outcome {
	switch {
	case errors.Is(err, raft.ErrNotLeader),
		errors.Is(err, raft.ErrEnqueueTimeout),
		errors.Is(err, raft.ErrLeadershipTransferInProgress),
		errors.Is(err, raft.ErrRaftShutdown) && index == 0:
		return command.Refused
	default:
		return command.InDoubt
	}
}

// fail ends a proposal that was not applied, and reports whether it did. Somebody else may have
// ended it before.
func (p *Proposer) fail(f *proposal, o command.Outcome) bool {
	if !f.give() {
		return false
	}
	p.ended(f, o)
	return true
}

// ended removes a proposal that was given up from those on their way, and ends it.
func (p *Proposer) ended(f *proposal, o command.Outcome) {
	p.cfg.FSM.flights.remove(f)
	p.mu.Lock()
	p.removeLocked(f)
	f.timer.Stop()
	p.mu.Unlock()
	p.end(f, o)
	p.hint()
}

// end ends a proposal that was given up, and refuses what was to follow it.
func (p *Proposer) end(f *proposal, o command.Outcome) {
	if o == command.InDoubt {
		p.stats.inDoubt.Add(uint64(f.requests()))
	} else {
		p.stats.refused.Add(uint64(f.requests()))
	}
	f.end(o)
	for i := range f.parts {
		p.refuse(f.parts[i].rest())
	}
}

func (p *Proposer) refuse(t part) {
	if t.from < t.to {
		p.stats.refused.Add(uint64(t.to - t.from))
		t.end(command.Refused, endingReply(command.Refused))
	}
}

// claimed is called by the FSM before it applies a proposal.
func (p *Proposer) claimed(f *proposal) {
	p.mu.Lock()
	f.beside, f.claimedAt = len(p.mu.queue.parts), clock.Mono()
	p.mu.Unlock()
}

// applied is called by the FSM after it has applied a proposal and ended its requests.
func (p *Proposer) applied(f *proposal) {
	p.stats.requests.Add(uint64(f.requests()))
	p.mu.Lock()
	f.timer.Stop()
	p.removeLocked(f)
	if len(p.mu.flying) == 0 && len(f.parts) > 0 {
		p.mu.batching.begin(len(f.parts)+f.beside, clock.Mono()-f.since, p.hint)
	}
	open := p.mu.open && f.era == p.mu.era
	var refused, putOff []part
	waiting := 0 // parts of which nothing was carried out; they go before all that came later
	for i := range f.parts {
		rest := f.parts[i].rest()
		if rest.from == rest.to {
			continue
		}
		if !open {
			refused = append(refused, rest)
			continue
		}
		if rest.held > command.MaxHeld {
			putOff = append(putOff, rest)
			continue
		}
		size, _ := rest.measure()
		if rest.most == 0 && f.parts[i].stopped {
			p.mu.queue.insert(waiting, rest, size)
			waiting++
			continue
		}
		p.mu.queue.push(rest, size)
	}
	p.giveTurnLocked(f)
	p.mu.Unlock()
	for _, t := range refused {
		p.refuse(t)
	}
	for _, t := range putOff {
		t.end(command.Refused, resp.Err(resp.ErrPutOff))
	}
	for _, x := range f.ops {
		x.done <- nil
	}
	if f.due {
		wake.Notify(p.due)
	}
	p.hint()
}

// ProposerStats are counts since the start, and the present load.
type ProposerStats struct {
	Entries, Bytes   uint64 // proposed
	Requests         uint64 // client requests applied
	Refused, InDoubt uint64 // client requests that ended that way
	Timeouts         uint64 // proposals raft did not resolve in time
	Ticks            uint64 // proposed
	Queued, Flying   int    // batches waiting, entries on their way
}

type proposerStats struct {
	entries, bytes, requests, refused, inDoubt, timeouts, ticks atomic.Uint64
}

// Stats returns the counts.
func (p *Proposer) Stats() ProposerStats {
	p.mu.Lock()
	queued, flying := len(p.mu.queue.parts), len(p.mu.flying)
	p.mu.Unlock()
	return ProposerStats{
		Entries:  p.stats.entries.Load(),
		Bytes:    p.stats.bytes.Load(),
		Requests: p.stats.requests.Load(),
		Refused:  p.stats.refused.Load(),
		InDoubt:  p.stats.inDoubt.Load(),
		Timeouts: p.stats.timeouts.Load(),
		Ticks:    p.stats.ticks.Load(),
		Queued:   queued,
		Flying:   flying,
	}
}
