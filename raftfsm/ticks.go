package raftfsm

import (
	"context"
	"time"

	"github.com/holdfast/holdfast/store"
)

const (
	// expireBatch is the number of expired keys collected at a time: two ticks' worth, so that one
	// tick is committed while the other is applied.
	expireBatch = 2 * maxTickKeys
	// maxWheelSteps limits how many times a cycle may advance the timing wheel without finding an
	// expired key. Each step holds the store lock for a bounded time.
	maxWheelSteps = 64
)

// RunTicks removes expired keys until ctx is done. It checks for them whenever it receives from
// beats, and at least once per TickEvery. The master proposes removals until no expired keys
// remain; other nodes only advance the timing wheel. The beats channel may be nil, but sharing the
// caller's ticker means that an idle node wakes up less often.
func (p *Proposer) RunTicks(ctx context.Context, beats <-chan struct{}) error {
	timer := time.NewTimer(p.cfg.TickEvery)
	defer timer.Stop()
	buf := make([]store.ExpiredKey, 0, expireBatch)
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-p.expireNow:
		case <-beats:
		case <-timer.C:
		}
		p.expireCycle(ctx, buf)
		timer.Reset(p.cfg.TickEvery)
	}
}

func (p *Proposer) expireCycle(ctx context.Context, buf []store.ExpiredKey) {
	now, st := p.cfg.FSM.Now(), p.cfg.FSM.cfg.Store
	if p.Established() == 0 {
		for steps := 0; steps < maxWheelSteps && !st.Advance(now); steps++ {
		}
		return
	}
	p.requestEviction()
	for steps := 0; steps < maxWheelSteps; {
		expired, done := st.Expired(buf[:0], now, expireBatch)
		if len(expired) == 0 {
			if done {
				return
			}
			steps++
			continue
		}
		// After an error, a later cycle or another master removes the keys.
		if err := p.Expire(ctx, expired); err != nil || done {
			return
		}
	}
}

// ExpireAll removes all keys that have expired, and waits until their removal is applied locally.
// It returns ErrRefused if there are such keys and this node is not the master.
func (p *Proposer) ExpireAll(ctx context.Context) error {
	now := p.cfg.FSM.Now()
	for ctx.Err() == nil {
		expired, done := p.cfg.FSM.cfg.Store.Expired(nil, now, expireBatch)
		if len(expired) == 0 && done {
			return nil
		}
		if err := p.Expire(ctx, expired); err != nil {
			return err
		}
	}
	return ctx.Err()
}
