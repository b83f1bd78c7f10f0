package raftfsm

import (
	"context"
	"time"

	"github.com/holdfast/holdfast/store"
)

const (
	// sweepVictims is how many due keys are taken at once: the victims of two ticks, so that one is
	// committed while the other is applied.
	sweepVictims = 2 * maxVictims
	// sweepSteps is how often one sweep moves the timing wheel without finding a due key. Each time
	// takes the store's lock for a bounded time.
	sweepSteps = 64
)

// RunTicks removes due keys until ctx ends. On the master it looks for them with every beat, or
// after TickEvery without one, and proposes their removal; while there are more it goes on at once.
// On every other node it only moves the timing wheel to the present. beats may be nil; they spare
// an idle node a timer.
func (p *Proposer) RunTicks(ctx context.Context, beats <-chan struct{}) error {
	alone := time.NewTimer(p.cfg.TickEvery)
	defer alone.Stop()
	buf := make([]store.ExpiredKey, 0, sweepVictims)
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-p.due:
		case <-beats:
		case <-alone.C:
		}
		p.sweep(ctx, buf)
		alone.Reset(p.cfg.TickEvery)
	}
}

// sweep removes what is due now.
func (p *Proposer) sweep(ctx context.Context, buf []store.ExpiredKey) {
	now, st := p.cfg.FSM.Instant(), p.cfg.FSM.cfg.Store
	if p.Established() == 0 {
		for steps := 0; steps < sweepSteps && !st.Advance(now); steps++ {
		}
		return
	}
	p.relieve()
	for steps := 0; steps < sweepSteps; {
		victims, done := st.Due(buf[:0], now, sweepVictims)
		if len(victims) == 0 {
			if done {
				return
			}
			steps++
			continue
		}
		// After a refusal another node removes them, or this one later.
		if err := p.Expire(ctx, victims); err != nil || done {
			return
		}
	}
}
