package raftfsm

import (
	"context"
	"fmt"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/sys/wake"
	"github.com/holdfast/holdfast/store"
)

// Establish proposes the establishing entry of this node as leader of term. It returns nil
// once the entry has been applied here as an entry of that term: from then on the gate is open
// and the Proposer takes requests. Any other result leaves the gate shut. If the gate is open
// for the term already, nothing is proposed.
func (p *Proposer) Establish(ctx context.Context, term uint64) error {
	if p.Established() == term {
		return nil
	}
	p.StepDown() // an earlier term may have left something behind

	x := newOp(unitEstablish)
	x.term = term
	p.mu.Lock()
	if p.mu.closed || p.mu.first != nil {
		p.mu.Unlock()
		return ErrRefused
	}
	p.mu.first = x
	era := p.mu.era
	p.mu.Unlock()
	p.hint()

	if err := p.wait(ctx, x); err != nil {
		p.shut(era)
		return err
	}
	if p.Established() != term {
		return fmt.Errorf("establishing term %d: %w", term, ErrRefused)
	}
	return nil
}

// opened is called by the FSM when it has applied an establishing entry of this process, in
// the given term. It opens the gate unless that was shut since the entry was proposed.
func (p *Proposer) opened(f *proposal, term uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if f.era != p.mu.era || p.mu.closed || len(f.ops) == 0 || f.ops[0].term != term {
		return
	}
	p.mu.open, p.mu.term = true, term
	p.cfg.FSM.time.leading.Store(true)
	wake.Notify(p.due)
}

// StepDown shuts the gate at once. Requests that wait are refused. Those that raft has, and
// that are not being applied, are in doubt. The next Establish opens the gate.
func (p *Proposer) StepDown() {
	p.mu.Lock()
	left := p.shutLocked()
	var flying []*proposal
	for _, f := range p.mu.flying {
		switch {
		case !f.sent: // Run notices before it sends it
			flying = append(flying, f)
		case f.give():
			f.timer.Stop()
			left.flying = append(left.flying, f)
		}
	}
	p.mu.flying = flying
	p.mu.Unlock()
	p.endLeftovers(left)
}

// shut shuts the gate if it has not been shut since era, and refuses requests that wait. Those
// that raft has end as raft says.
func (p *Proposer) shut(era uint64) {
	p.mu.Lock()
	var left leftovers
	if p.mu.era == era {
		left = p.shutLocked()
	}
	p.mu.Unlock()
	p.endLeftovers(left)
}

// leftovers are what must be ended when the gate is shut.
type leftovers struct {
	queue  []queued
	ops    []*op
	flying []*proposal // given up
}

// shutLocked shuts the gate and returns what waited for it.
func (p *Proposer) shutLocked() leftovers {
	p.mu.open, p.mu.evict, p.mu.behind = false, false, false
	p.mu.turns = turns{}
	p.mu.era++
	p.resumeLocked()
	p.cfg.FSM.time.leading.Store(false)
	left := leftovers{queue: p.mu.queue.parts, ops: append(p.mu.ticks, p.mu.ops...)}
	if p.mu.first != nil {
		left.ops = append(left.ops, p.mu.first)
	}
	p.mu.queue, p.mu.ticks, p.mu.ops, p.mu.first = partQueue{}, nil, nil, nil
	return left
}

// endLeftovers refuses what has waited. What raft has is in doubt.
func (p *Proposer) endLeftovers(left leftovers) {
	for _, q := range left.queue {
		p.refuse(q.part)
	}
	for _, x := range left.ops {
		x.done <- ErrRefused
	}
	for _, f := range left.flying {
		p.cfg.FSM.flights.remove(f)
		p.end(f, command.InDoubt)
	}
}

// Expire commits the removal of the victims, at most 512 in one entry, and returns nil once it
// is applied here. Victims of several calls share entries. A victim whose deadline has
// changed, or that is not due yet, stays.
func (p *Proposer) Expire(ctx context.Context, victims []store.ExpiredKey) error {
	ops := ticksOf(victims)
	p.mu.Lock()
	if !p.takesLocked() {
		p.mu.Unlock()
		return ErrRefused
	}
	p.mu.ticks = append(p.mu.ticks, ops...)
	p.mu.Unlock()
	p.hint()
	for _, x := range ops {
		if err := p.wait(ctx, x); err != nil {
			return err
		}
	}
	return nil
}

// PutMember records m for the node m.ID, and returns nil once that is applied here.
func (p *Proposer) PutMember(ctx context.Context, m store.Member) error {
	return p.put(ctx, appendMember([]byte{byte(unitMember)}, m))
}

// PutSettings changes the replicated settings, all but the number of databases, and returns
// nil once that is applied here. They must be valid.
func (p *Proposer) PutSettings(ctx context.Context, s store.Settings) error {
	return p.put(ctx, appendSettings([]byte{byte(unitSettings)}, s))
}

// PutHealth records the health of all nodes, and returns nil once that is applied here.
func (p *Proposer) PutHealth(ctx context.Context, health map[string]store.Health) error {
	return p.put(ctx, appendHealth([]byte{byte(unitHealth)}, health))
}

// RaiseLevel raises the cluster's apply level, and returns nil once that is applied here. Every
// node must know the level: one that does not stops before it applies the entry.
func (p *Proposer) RaiseLevel(ctx context.Context, level int) error {
	if level > Level || level <= p.cfg.FSM.Level() {
		return fmt.Errorf("apply level %d is not between %d and %d", level, p.cfg.FSM.Level()+1, Level)
	}
	x := newOp(unitLevel)
	x.unit, x.level = []byte{byte(unitLevel)}, uint64(level)
	return p.carryOut(ctx, x)
}

// put has an encoded unit applied.
func (p *Proposer) put(ctx context.Context, unit []byte) error {
	x := newOp(unitKind(unit[0]))
	x.unit = unit
	return p.carryOut(ctx, x)
}

// carryOut has an encoded operation applied.
func (p *Proposer) carryOut(ctx context.Context, x *op) error {
	x.size = len(x.unit)
	p.mu.Lock()
	if !p.takesLocked() {
		p.mu.Unlock()
		return ErrRefused
	}
	p.mu.ops = append(p.mu.ops, x)
	p.mu.Unlock()
	p.hint()
	return p.wait(ctx, x)
}

func (p *Proposer) wait(ctx context.Context, x *op) error {
	select {
	case err := <-x.done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Established is the term for which the gate is open, 0 while it is shut.
func (p *Proposer) Established() uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.mu.open {
		return 0
	}
	return p.mu.term
}
