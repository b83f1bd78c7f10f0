package raftfsm

import (
	"cmp"
	"context"
	crand "crypto/rand"
	"encoding/binary"
	"errors"
	"log/slog"
	"math/rand/v2"
	"slices"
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

// Applier is the part of Raft that the Proposer uses.
type Applier interface {
	// Apply submits an entry, waiting at most timeout to enqueue it; see raft.Raft.Apply.
	Apply(cmd []byte, timeout time.Duration) raft.ApplyFuture
}

// Limits on the size and number of entries in flight.
const (
	maxRequests = 1024      // client requests per entry, including inline reads
	maxBytes    = 512 << 10 // encoded bytes per entry; a larger request is sent alone
	maxTickKeys = 512       // keys removed per tick
	maxOps      = 64        // operations per entry, excluding ticks
	maxOpBytes  = 128 << 10 // bytes of operations per entry; a larger operation is sent alone
	maxInFlight = 2         // entries in flight; allowing more would only make entries smaller

	// hardMaxBytes is the largest entry that the log store can read back. It is a safety net:
	// callers reject requests above the lower max-entry-bytes limit before they call Submit.
	hardMaxBytes = 61 << 20
)

// The stages of a write on the master.
const (
	// StageQueue lasts from the submission of an entry's oldest request until Raft gets the entry.
	StageQueue = "queue"
	// StageReplication lasts until the entry is committed and all earlier entries are applied.
	StageReplication = "replication"
	// StageApply lasts until the entry's last request has completed.
	StageApply = "apply"
)

// ProposerConfig configures a Proposer. FSM, Applier and Log are required.
type ProposerConfig struct {
	FSM     *FSM
	Applier Applier
	Log     *slog.Logger
	NodeID  string
	// Timeout is the time after which a proposal is considered in doubt, since Raft's futures may
	// never resolve. The default is 5 s.
	Timeout time.Duration
	// ResolveTimeout is how long requests in flight wait for their outcome after leadership is
	// lost; see Proposer.StepDown. If it is zero, they are in doubt immediately.
	ResolveTimeout time.Duration
	// Timeouts is the clock that measures both timeouts; nil means real time.
	Timeouts *clock.Pausable
	// Alone, if set, reports whether this node is the only one that can become the master. In that
	// case, proposals never time out, no matter how slow the disk is.
	Alone func() bool
	// ClusterID, Settings and HashSeed form the initial system state of a new cluster. ClusterID is
	// not called until this node becomes the master, which happens after bootstrap. A zero HashSeed
	// is replaced by a random one.
	ClusterID func() string
	HashSeed  [2]uint64
	Settings  store.Settings
	// Incarnation, if not nil, returns the value for store.System.Incarnation.
	Incarnation func() string
	// Sharded makes a new or restored cluster serve no slots until it has joined a deployment.
	Sharded bool
	// Standby makes a new cluster start fenced; see primacy.Created.
	Standby bool
	// Restarted, if set, reports whether the establishing entry ends an outage of the whole
	// cluster; see primacy.Restarted. It must not block.
	Restarted func() bool
	// Health, if set, returns this node's view of the health of all nodes, for the establishing
	// entry. It must not block.
	Health func() map[string]store.Health
	// Short, if set, reports whether memory or disk space is low. If either is low, scripts may not
	// add data. If memory is low, no client command may add data. The function must be cheap.
	Short   func() (memory, disk bool)
	Samples func() int // returns maxmemory-samples; default 5
	// Observe, if set, receives the time that each entry with client requests spent in StageQueue,
	// StageReplication and StageApply. It runs on the FSM goroutine and must return quickly.
	Observe func(stage string, took time.Duration)
}

// Proposer turns submitted requests into log entries and is the only caller of Raft's Apply. A
// single goroutine (Run) combines all queued work into one entry and proposes it, with at most two
// entries in flight. All methods are safe for concurrent use.
//
// The entries in flight never contain requests from the same batch. If a batch does not fit into
// one entry, the remainder waits until the first part is applied, and is rejected if the first part
// fails. A request therefore never executes after an earlier one from the same connection was
// rejected.
type Proposer struct {
	cfg       ProposerConfig
	process   uint64        // random ID that identifies this process in proposals
	wake      chan struct{} // wakes Run
	expireNow chan struct{} // wakes RunTicks when the gate opens or a read sees an expired key
	stats     proposerStats
	evictor   *store.Evictor   // owned by Run
	eviction  evictionProgress // owned by Run

	mu struct {
		sync.Mutex
		open      bool   // the gate is open: client requests are accepted
		closed    bool   // Run has returned
		epoch     uint64 // incremented whenever the gate closes
		term      uint64 // term in which the gate last opened
		seq       uint64
		queue     partQueue
		batching  batching
		ticks     []*op
		ops       []*op // operations other than ticks
		establish *op   // establishing entry waiting to be sent
		inFlight  []*proposal
		pause     *pause // nil unless paused

		unresolved []*proposal // proposals that were in flight at a StepDown

		requestsFirst bool // the last entry had no space for the next request
		heavyNext     bool // the next entry is filled from the heavy parts
		turns         turns

		evict       bool // send an entry to evict keys even if nothing is queued
		evictBehind bool // requests must wait for eviction to catch up
	}
}

// NewProposer returns the Proposer for cfg.FSM. An FSM can have only one.
func NewProposer(cfg ProposerConfig) *Proposer {
	cfg.Timeout = cmp.Or(cfg.Timeout, 5*time.Second)
	if cfg.Alone == nil {
		cfg.Alone = func() bool { return false }
	}
	cfg.HashSeed = cmp.Or(cfg.HashSeed, [2]uint64{random64(), random64()})
	if cfg.Samples == nil {
		cfg.Samples = func() int { return defaultSamples }
	}
	p := &Proposer{cfg: cfg, process: random64(), wake: make(chan struct{}, 1), expireNow: make(chan struct{}, 1)}
	p.mu.batching.awaited = map[int64]bool{}
	p.evictor = store.NewEvictor(cfg.FSM.cfg.Store, random64())
	fl := cfg.FSM.proposals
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

// Submit queues the requests of b, which must not be empty, without waiting for Raft. Each request
// is completed exactly once, with one of these outcomes:
//   - Replied, if it was executed.
//   - Rejected, if this node is not the established master, or loses leadership and knows that the
//     request will never be committed. The reply is then resp.ErrReadOnly.
//   - InDoubt, if this node cannot find out in time whether the request was committed.
func (p *Proposer) Submit(b *command.Batch) {
	b.Start()
	all := part{batch: b, to: len(b.Requests), total: len(b.Requests)}
	size, largest := all.measure()
	if err := p.admit(b, largest); err != nil {
		p.stats.rejected.Add(uint64(all.to))
		all.end(command.Rejected, resp.Err(err))
		return
	}
	if all.throttled() {
		all.end(command.Rejected, throttledReply)
		return
	}
	p.mu.Lock()
	if !p.acceptsLocked() {
		p.mu.Unlock()
		p.reject(all)
		return
	}
	p.mu.queue.push(all, size)
	delete(p.mu.batching.awaited, b.Origin)
	ready := p.readyLocked()
	p.mu.Unlock()
	if ready {
		p.notify()
	}
}

// admit returns an error if b can never be proposed. An entry that the log cannot store or the FSM
// cannot apply would stop every node.
func (p *Proposer) admit(b *command.Batch, largest int) error {
	if largest > hardMaxBytes {
		return resp.ErrEntryTooBig
	}
	tooNew := func(c *command.Call) bool { return c.Spec.Level > p.cfg.FSM.Level() }
	for i := range b.Requests {
		r := &b.Requests[i]
		if tooNew(&r.Call) || r.Exec != nil && r.Any(tooNew) {
			return resp.ErrLevel
		}
		if r.Any(p.isUnknown) {
			p.cfg.Log.Error("rejected a command that cannot be replicated", "cmd", r.Spec.FullName())
			return resp.ErrInternal
		}
	}
	return nil
}

// isUnknown reports whether the command is unknown to the local FSM. A command that the local FSM
// knows is also known to every other node's FSM.
func (p *Proposer) isUnknown(c *command.Call) bool {
	return !isApplicable(c.Spec) || p.cfg.FSM.cfg.Lookup(c.Spec.FullName()) != c.Spec
}

// Run proposes entries until ctx is done. It then rejects queued work, marks in-flight proposals as
// in doubt and closes the gate permanently.
func (p *Proposer) Run(ctx context.Context) error {
	for {
		if next := p.next(); next != nil {
			p.propose(ctx, next)
			continue
		}
		if !wake.Wait(ctx, p.wake) {
			p.mu.Lock()
			p.mu.closed = true
			p.mu.Unlock()
			p.StepDown()
			p.Abandon()
			return nil
		}
	}
}

func (p *Proposer) notify() { wake.Notify(p.wake) }

func (p *Proposer) readyLocked() bool {
	switch {
	case len(p.mu.inFlight) >= maxInFlight:
		return false
	case p.mu.establish != nil:
		return true
	case !p.mu.open:
		return false
	}
	if len(p.mu.ops)+len(p.mu.ticks) > 0 {
		return true
	}
	if p.mu.evict && p.mu.pause == nil {
		if len(p.mu.inFlight) == 0 {
			return true
		}
		if p.mu.evictBehind {
			return false
		}
	}
	return !p.awaitsTurnLocked() && p.mu.batching.ready(&p.mu.queue, len(p.mu.inFlight))
}

// next builds a proposal from the queued work. It returns nil if nothing can be sent now.
func (p *Proposer) next() *proposal {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.readyLocked() {
		p.checkDrainedLocked()
		return nil
	}
	f := &proposal{epoch: p.mu.epoch}
	if p.mu.establish != nil {
		f.ops = []*op{p.mu.establish}
		p.mu.establish = nil
	} else {
		p.fillLocked(f)
		f.hasRequests = len(f.parts) > 0
		p.mu.batching.stop()
	}
	p.mu.seq++
	f.id = proposalID{process: p.process, seq: p.mu.seq}
	p.mu.inFlight = append(p.mu.inFlight, f)
	return f
}

// propose hands a proposal to Raft and starts a goroutine that waits for the result.
func (p *Proposer) propose(ctx context.Context, f *proposal) {
	p.dropDisconnected(f)
	p.dropThrottled(f)
	keys := p.evict(f)
	if len(f.ops)+len(f.parts)+len(keys) == 0 {
		p.mu.Lock()
		p.removeLocked(f)
		p.mu.Unlock()
		return
	}
	data := p.encode(f, keys)
	p.cfg.FSM.proposals.add(f)
	if !p.launch(f) {
		p.cfg.FSM.proposals.remove(f)
		p.end(f, command.Rejected)
		return
	}
	p.stats.entries.Add(1)
	p.stats.bytes.Add(uint64(len(data)))
	wait := p.cfg.Timeout / 2
	if p.cfg.Alone() {
		wait = 0 // no enqueue timeout
	}
	future := p.cfg.Applier.Apply(data, wait)
	go p.await(ctx, f, future)
}

// encode returns the log entry for f, including the eviction of the given keys. Raft takes
// ownership of the result.
func (p *Proposer) encode(f *proposal, keys []store.EvictedKey) []byte {
	h := entryHeader{level: p.levelOf(f.ops), proposal: f.id, seed: rand.Uint64()} //nolint:gosec // need not be unpredictable
	h.memory = p.cfg.FSM.cfg.Store.MemoryBudget()
	if f.establishes() {
		h.timestamp = p.cfg.FSM.time.establishingTime(p.cfg.FSM.clocks())
	} else {
		h.timestamp = p.cfg.FSM.time.now()
	}
	if p.cfg.Short != nil {
		h.noMemory, h.noDisk = p.cfg.Short()
	}
	var ops []byte
	ops, f.opUnits = p.encodeOps(f.ops)
	if len(keys) > 0 {
		ops = appendEviction(ops, keys)
		f.opUnits++
	}
	units, size := f.opUnits, maxHeaderSize+len(ops)
	f.eachUnit(func(r *command.Request, _ byte) {
		units++
		size += unitSize(r)
		h.addUsers(r)
	})
	for _, name := range h.users {
		size += codec.BytesLen(len(name))
	}
	data := appendHeader(make([]byte, 0, size), h, units)
	data = append(data, ops...)
	f.eachUnit(func(r *command.Request, flags byte) {
		at := len(data)
		data = appendRequest(data, r, &h)
		data[at] |= flags
	})
	return data
}

// levelOf returns the apply level for an entry containing ops. This is the cluster's level unless
// one of the operations raises it.
func (p *Proposer) levelOf(ops []*op) uint64 {
	level := p.cfg.FSM.level.Load()
	for _, x := range ops {
		level = max(level, x.level)
	}
	return level
}

// eachUnit calls fn, in order, for each request that is logged as a unit, with its kind's flags.
func (f *proposal) eachUnit(fn func(r *command.Request, flags byte)) {
	for _, t := range f.parts {
		var flags byte
		for i := t.from; i < t.to; i++ {
			r := &t.batch.Requests[i]
			if r.Exec != nil || r.Spec.Do.Route != command.RouteRead {
				fn(r, flags)
			} else if r.Spec.Group == "string" {
				flags = unitAfterRead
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

// encodeOps encodes the operations, merging all ticks into one unit.
func (p *Proposer) encodeOps(ops []*op) (data []byte, units int) {
	var expired []store.ExpiredKey
	for _, x := range ops {
		switch x.kind {
		case unitTick:
			expired = append(expired, x.keys...)
			continue
		case unitEstablish:
			e := establishment{
				node: p.cfg.NodeID, clusterID: p.cfg.ClusterID(), hashSeed: p.cfg.HashSeed, settings: p.cfg.Settings,
				standby: p.cfg.Standby, restarted: p.cfg.Restarted != nil && p.cfg.Restarted(), sharded: p.cfg.Sharded,
			}
			if p.cfg.Incarnation != nil {
				e.incarnation = p.cfg.Incarnation()
			}
			data = appendEstablish(data, e)
			if p.cfg.Health != nil {
				data = appendHealth(append(data, byte(unitHealth)), p.cfg.Health())
				units++
			}
		default:
			data = append(data, x.unit...)
		}
		units++
	}
	if len(expired) > 0 {
		data = appendTick(data, expired)
		units++
		p.stats.ticks.Add(1)
	}
	return data, units
}

// launch marks f as sent and starts its timeout. It returns false if the gate has closed.
func (p *Proposer) launch(f *proposal) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if f.epoch != p.mu.epoch {
		p.removeLocked(f)
		return false
	}
	f.sched.sent, f.sched.sentAt = true, clock.Mono()
	f.sched.timer = p.cfg.Timeouts.AfterFunc(p.cfg.Timeout, func() { p.onTimeout(f) })
	return true
}

// onTimeout abandons f, unless no other node could become the master anyway.
func (p *Proposer) onTimeout(f *proposal) {
	if p.cfg.Alone() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if f.state.Load() == flightOpen {
			f.sched.timer.Reset(p.cfg.Timeout)
		}
		return
	}
	p.stats.timeouts.Add(1)
	if f.abandon() {
		f.timedOut = true
		p.retire(f, command.InDoubt)
	}
}

func (p *Proposer) removeLocked(f *proposal) {
	same := func(x *proposal) bool { return x == f }
	p.mu.inFlight = slices.DeleteFunc(p.mu.inFlight, same)
	p.mu.unresolved = slices.DeleteFunc(p.mu.unresolved, same)
}

// await waits for Raft's result and fails f if the FSM did not apply it. If Raft never resolves the
// future, this goroutine outlives Run.
func (p *Proposer) await(ctx context.Context, f *proposal, future raft.ApplyFuture) {
	err := future.Error()
	if err == nil {
		// Normally the FSM has already completed the proposal. If not, the FSM has halted or did
		// not recognize the entry.
		if p.fail(f, command.InDoubt) {
			p.closeGate(f.epoch)
		}
		return
	}

	outcome := outcomeOf(err, future.Index())
	if errors.Is(err, raft.ErrLeadershipLost) && future.Index() != 0 && p.resolvable(f) {
		p.closeGate(f.epoch)
		outcome = p.resolve(ctx, future.Index())
	}

	p.fail(f, outcome)
	if !errors.Is(err, raft.ErrEnqueueTimeout) && !errors.Is(err, raft.ErrLeadershipTransferInProgress) {
		p.closeGate(f.epoch)
	}
}

// outcomeOf classifies an error from Raft's Apply. index is the future's index, which is nonzero
// once Raft has started storing the entry. An unexpected error leaves the entry in doubt.
func outcomeOf(err error, index uint64) command.Outcome {
	switch {
	case errors.Is(err, raft.ErrNotLeader),
		errors.Is(err, raft.ErrEnqueueTimeout),
		errors.Is(err, raft.ErrLeadershipTransferInProgress),
		errors.Is(err, raft.ErrRaftShutdown) && index == 0:
		return command.Rejected
	default:
		return command.InDoubt
	}
}

// fail abandons f with outcome o. It returns false if f was already claimed or abandoned.
func (p *Proposer) fail(f *proposal, o command.Outcome) bool {
	if !f.abandon() {
		return false
	}
	p.retire(f, o)
	return true
}

// retire stops tracking an abandoned proposal and completes it.
func (p *Proposer) retire(f *proposal, o command.Outcome) {
	p.cfg.FSM.proposals.remove(f)
	p.mu.Lock()
	p.removeLocked(f)
	f.sched.timer.Stop()
	p.mu.Unlock()
	p.end(f, o)
	p.notify()
}

// end completes an abandoned proposal with outcome o, which is Rejected or InDoubt, and rejects the
// remainder of its batches.
func (p *Proposer) end(f *proposal, o command.Outcome) {
	reply, err, count := resp.Err(resp.ErrReadOnly), ErrRefused, &p.stats.rejected
	if o == command.InDoubt {
		reply, err, count = resp.Err(resp.ErrInDoubt), ErrUnknown, &p.stats.inDoubt
	}
	if f.timedOut {
		reply = resp.Err(resp.ErrCommitTimeout)
	}
	count.Add(uint64(f.requests()))
	for i := range f.parts {
		f.parts[i].end(o, reply)
	}
	for _, x := range f.ops {
		x.done <- err
	}
	for i := range f.parts {
		p.reject(f.parts[i].rest())
	}
}

func (p *Proposer) reject(t part) {
	if t.from < t.to {
		p.stats.rejected.Add(uint64(t.to - t.from))
		t.end(command.Rejected, resp.Err(resp.ErrReadOnly))
	}
}

// claimed is called by the FSM before it applies a proposal.
func (p *Proposer) claimed(f *proposal) {
	p.mu.Lock()
	defer p.mu.Unlock()

	// This is the last chance to inspect the batches, which are reused once they complete.
	f.sched.expected, f.sched.claimedAt = p.mu.queue.senders, clock.Mono()
	for i := range f.parts {
		t := &f.parts[i]
		if t.to < t.total {
			f.sched.expected++ // the remainder
			continue
		}

		_, next := t.senders()
		f.sched.expected += next
		if t.batch.Backlog.HasWrite.Load() {
			p.mu.batching.awaited[t.batch.Origin] = true
		}
	}
}

// applied is called by the FSM after it has applied a proposal and completed its requests.
func (p *Proposer) applied(f *proposal) {
	p.stats.requests.Add(uint64(f.requests()))
	defer p.observe(f, clock.Mono())
	p.mu.Lock()
	f.sched.timer.Stop()
	p.removeLocked(f)
	if len(p.mu.inFlight) == 0 && len(f.parts) > 0 {
		p.mu.batching.linger(f.sched.expected, clock.Mono()-f.sched.sentAt, p.notify)
	}
	open := p.mu.open && f.epoch == p.mu.epoch
	var rejected, deferred []part
	waiting := 0 // number of parts that did not run at all and go back to the head of the queue
	for i := range f.parts {
		rest := f.parts[i].rest()
		if rest.from == rest.to {
			continue
		}
		if !open {
			rejected = append(rejected, rest)
			continue
		}
		if rest.held > command.MaxBatchReplyBytes {
			deferred = append(deferred, rest)
			continue
		}
		size, _ := rest.measure()
		if rest.limit == 0 && f.parts[i].truncated {
			p.mu.queue.insert(waiting, rest, size)
			waiting++
			continue
		}
		p.mu.queue.push(rest, size)
	}
	p.giveTurnLocked(f)
	hasWork := p.readyLocked() || p.mu.pause != nil // Run also ends a pause's wait
	p.mu.Unlock()
	for _, t := range rejected {
		p.reject(t)
	}
	for _, t := range deferred {
		t.end(command.Rejected, resp.Err(resp.ErrDeferred))
	}
	for _, x := range f.ops {
		x.done <- nil
	}
	if f.sawExpired {
		wake.Notify(p.expireNow)
	}
	if hasWork {
		p.notify()
	}
}

// observe reports the stage durations of a proposal applied at the given time (clock.Mono). It
// needs no lock, because the scheduling state of an applied proposal no longer changes.
func (p *Proposer) observe(f *proposal, appliedAt time.Duration) {
	if p.cfg.Observe == nil || len(f.parts) == 0 {
		return
	}
	p.cfg.Observe(StageQueue, f.sched.sentAt-f.parts[0].queuedAt)
	p.cfg.Observe(StageReplication, f.sched.claimedAt-f.sched.sentAt)
	p.cfg.Observe(StageApply, appliedAt-f.sched.claimedAt)
}

// ProposerStats holds cumulative counters and the current load.
type ProposerStats struct {
	Entries, Bytes    uint64 // entries proposed, and their total size
	Requests          uint64 // client requests applied
	Rejected, InDoubt uint64 // client requests that were rejected or left in doubt
	Timeouts          uint64 // proposals that Raft did not resolve in time
	Ticks             uint64 // ticks proposed
	Queued, InFlight  int    // batches queued, entries in flight
}

type proposerStats struct {
	entries, bytes, requests, rejected, inDoubt, timeouts, ticks atomic.Uint64
}

// Stats returns the Proposer's statistics.
func (p *Proposer) Stats() ProposerStats {
	p.mu.Lock()
	queued, inFlight := len(p.mu.queue.parts), len(p.mu.inFlight)
	p.mu.Unlock()
	return ProposerStats{
		Entries:  p.stats.entries.Load(),
		Bytes:    p.stats.bytes.Load(),
		Requests: p.stats.requests.Load(),
		Rejected: p.stats.rejected.Load(),
		InDoubt:  p.stats.inDoubt.Load(),
		Timeouts: p.stats.timeouts.Load(),
		Ticks:    p.stats.ticks.Load(),
		Queued:   queued,
		InFlight: inFlight,
	}
}
