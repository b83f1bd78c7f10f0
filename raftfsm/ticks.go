package raftfsm

import (
	"context"
	"time"

	"github.com/holdfast/holdfast/store"
)

const (
	// expireBatch is the number of expired keys collected at a time: two ticks' worth, so that one
	// tick is committed while the other is applied.
	sweepVictims = 2 * maxVictims
	// maxWheelSteps limits how often one cycle advances the timing wheel without finding an expired
	// key. Each step holds the store lock for a bounded time.
	sweepSteps = 64
)

// RunTicks removes expired keys until ctx is done. It checks on every beat, or after TickEvery
// without one. The master proposes removals until no expired keys remain; other nodes only advance
// the timing wheel. beats, which may be nil, saves an idle node a separate timer wakeup.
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

// expireCycle removes the keys that have expired by now.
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
		// After an error, a later cycle or another master removes the keys.
		if err := p.Expire(ctx, victims); err != nil || done {
			return
		}
	}
}
