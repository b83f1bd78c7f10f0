package raftfsm

import (
	"context"
	"fmt"
	"slices"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/sys/wake"
	"github.com/holdfast/holdfast/store"
)

// Establish proposes this node's establishing entry for term. It returns nil once the entry has
// been applied locally in that term, which opens the gate: the Proposer then accepts requests. On
// error the gate stays closed. Establish does nothing if the gate is already open for term.
func (p *Proposer) Establish(ctx context.Context, term uint64) error {
	if p.Established() == term {
		return nil
	}
	p.StepDown() // discard anything left over from an earlier term

	x := newOp(unitEstablish)
	x.term = term
	p.mu.Lock()
	if p.mu.closed || p.mu.establish != nil {
		p.mu.Unlock()
		return ErrRefused
	}
	p.mu.establish = x
	epoch := p.mu.epoch
	p.mu.Unlock()
	p.notify()

	if err := wake.Result(ctx, x.done); err != nil {
		p.closeGate(epoch)
		return err
	}
	if p.Established() != term {
		return fmt.Errorf("establishing term %d: %w", term, ErrRefused)
	}
	return nil
}

// opened is called by the FSM after it applies this process's establishing entry for term. It opens
// the gate unless the gate was closed after the entry was proposed.
func (p *Proposer) opened(f *proposal, term uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if f.epoch != p.mu.epoch || p.mu.closed || len(f.ops) == 0 || f.ops[0].term != term {
		return
	}
	p.mu.open, p.mu.term = true, term
	p.cfg.FSM.time.leading.Store(true)
	wake.Notify(p.expireNow)
}

// StepDown closes the gate immediately and rejects the queued requests. The next Establish reopens
// the gate.
//
// Requests that were handed to Raft are decided by the next leader's log: they are executed if it
// contains their entry, and rejected if it does not. They are in doubt only if this node has not
// found out after ProposerConfig.ResolveTimeout, or when Abandon is called.
func (p *Proposer) StepDown() {
	p.mu.Lock()
	left := p.closeGateLocked()
	var inFlight []*proposal
	for _, f := range p.mu.inFlight {
		switch {
		case !f.sched.sent: // Run will notice the new epoch and reject the proposal
			inFlight = append(inFlight, f)
		case p.resolvable(f):
			p.mu.unresolved = append(p.mu.unresolved, f)
			f.sched.timer.Stop()
			f.sched.timer = p.cfg.Timeouts.AfterFunc(p.cfg.ResolveTimeout, func() { p.fail(f, command.InDoubt) })
		case f.abandon():
			f.sched.timer.Stop()
			left.inFlight = append(left.inFlight, f)
		}
	}
	p.mu.inFlight = inFlight
	p.mu.Unlock()

	p.failLeftovers(left)
}

// Abandon marks the requests that StepDown left unresolved as in doubt. Call it when this node
// cannot expect to hear from the next leader.
func (p *Proposer) Abandon() {
	p.mu.Lock()
	unresolved := slices.Clone(p.mu.unresolved)
	p.mu.Unlock()

	for _, f := range unresolved {
		p.fail(f, command.InDoubt)
	}
}

// resolvable reports whether f waits for the next leader's log after leadership is lost. Internal
// operations do not, because their callers can safely repeat them.
func (p *Proposer) resolvable(f *proposal) bool { return f.hasRequests && p.cfg.ResolveTimeout > 0 }

// resolve returns the outcome of a proposal that Raft appended at index before it lost leadership.
// The result applies only if the FSM has not claimed the proposal in the meantime.
func (p *Proposer) resolve(ctx context.Context, index uint64) command.Outcome {
	ctx, cancel := p.cfg.Timeouts.WithTimeout(ctx, p.cfg.ResolveTimeout)
	defer cancel()

	// A snapshot does not record which entries it contains.
	if p.cfg.FSM.WaitApplied(ctx, index) != nil || p.cfg.FSM.restored.Load() >= index {
		return command.InDoubt
	}

	// Raft never moves an entry to another index, and a different entry is committed at this one.
	return command.Rejected
}

// closeGate closes the gate and rejects queued requests. It does nothing if epoch is no longer
// current. In-flight proposals are left for Raft to resolve.
func (p *Proposer) closeGate(epoch uint64) {
	p.mu.Lock()
	var left leftovers
	if p.mu.epoch == epoch {
		left = p.closeGateLocked()
	}
	p.mu.Unlock()
	p.failLeftovers(left)
}

// leftovers holds the requests and operations to fail after the gate closes.
type leftovers struct {
	queue    []queued
	ops      []*op
	inFlight []*proposal // already abandoned
}

// closeGateLocked closes the gate and returns everything that was queued.
func (p *Proposer) closeGateLocked() leftovers {
	p.mu.open, p.mu.evict, p.mu.evictBehind = false, false, false
	p.mu.turns = turns{}
	p.mu.epoch++
	p.resumeLocked()
	p.cfg.FSM.time.leading.Store(false)
	left := leftovers{queue: p.mu.queue.parts, ops: append(p.mu.ticks, p.mu.ops...)}
	if p.mu.establish != nil {
		left.ops = append(left.ops, p.mu.establish)
	}
	p.mu.queue, p.mu.ticks, p.mu.ops, p.mu.establish = partQueue{}, nil, nil, nil
	return left
}

// failLeftovers rejects queued work and marks in-flight proposals as in doubt.
func (p *Proposer) failLeftovers(left leftovers) {
	for _, q := range left.queue {
		p.reject(q.part)
	}
	for _, x := range left.ops {
		x.done <- ErrRefused
	}
	for _, f := range left.inFlight {
		p.cfg.FSM.proposals.remove(f)
		p.end(f, command.InDoubt)
	}
}

// Expire commits the removal of keys, at most 512 per entry, and returns nil once the removal is
// applied locally. Concurrent calls share entries. A key is removed only if its expire time has
// passed and has not been changed. If the removals are expensive, some of the keys may remain.
func (p *Proposer) Expire(ctx context.Context, keys []store.ExpiredKey) error {
	return p.execute(ctx, &p.mu.ticks, newTicks(keys)...)
}

// execute appends ops to queue, which is guarded by p.mu, and waits until they are applied locally.
func (p *Proposer) execute(ctx context.Context, queue *[]*op, ops ...*op) error {
	p.mu.Lock()
	if !p.acceptsLocked() {
		p.mu.Unlock()
		return ErrRefused
	}
	*queue = append(*queue, ops...)
	p.mu.Unlock()
	p.notify()
	for _, x := range ops {
		if err := wake.Result(ctx, x.done); err != nil {
			return err
		}
	}
	return nil
}

// PutMember stores a node's member record and waits until the change is applied locally.
func (p *Proposer) PutMember(ctx context.Context, m store.Member) error {
	return p.put(ctx, appendMember([]byte{byte(unitMember)}, m))
}

// PutSettings replaces the replicated settings, except for the database count, and waits until the
// change is applied locally. The settings must be valid.
func (p *Proposer) PutSettings(ctx context.Context, s store.Settings) error {
	return p.put(ctx, appendSettings([]byte{byte(unitSettings)}, s))
}

// PutHealth records the health of all nodes and waits until the change is applied locally.
func (p *Proposer) PutHealth(ctx context.Context, health map[string]store.Health) error {
	return p.put(ctx, appendHealth([]byte{byte(unitHealth)}, health))
}

// RaiseLevel raises the cluster's apply level and waits until the change is applied locally. A node
// that does not support the new level stops before applying the entry.
func (p *Proposer) RaiseLevel(ctx context.Context, level int) error {
	if level > Level || level <= p.cfg.FSM.Level() {
		return fmt.Errorf("apply level %d is not between %d and %d", level, p.cfg.FSM.Level()+1, Level)
	}
	x := newOp(unitLevel)
	x.unit, x.level = []byte{byte(unitLevel)}, uint64(level)
	x.size = len(x.unit)
	return p.execute(ctx, &p.mu.ops, x)
}

func (p *Proposer) put(ctx context.Context, unit []byte) error {
	x := newOp(unitKind(unit[0]))
	x.unit, x.size = unit, len(unit)
	return p.execute(ctx, &p.mu.ops, x)
}

// Established returns the term for which the gate is open, or 0 if it is closed.
func (p *Proposer) Established() uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.mu.open {
		return 0
	}
	return p.mu.term
}
