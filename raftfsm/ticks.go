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
	// maxTickInterval is the longest time between two checks for expired keys.
	maxTickInterval = 100 * time.Millisecond
)

// RunTicks removes expired keys until ctx is done. It checks for them whenever it receives from
// beats, and at least once per maxTickInterval. The master proposes removals until no expired keys
// remain; other nodes do nothing. The beats channel may be nil, but sharing the caller's ticker
// means that an idle node wakes up less often. RunTicks also drives the background work of session
// policies, and the removal of migrated keys.
func (p *Proposer) RunTicks(ctx context.Context, beats <-chan struct{}) error {
	timer := time.NewTimer(maxTickInterval)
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
		for p.expireCycle(ctx, buf); p.maintain(ctx); {
			p.expireCycle(ctx, buf)
		}
		timer.Reset(maxTickInterval)
	}
}

func (p *Proposer) expireCycle(ctx context.Context, buf []store.ExpiredKey) {
	if p.Established() == 0 {
		return
	}
	p.requestEviction()
	for now := p.cfg.FSM.Now(); ; {
		expired := p.cfg.FSM.cfg.Store.Expired(buf[:0], now, expireBatch)
		// After an error, a later cycle or another master removes the keys.
		if len(expired) == 0 || p.Expire(ctx, expired) != nil {
			return
		}
	}
}

// maintain executes a step of background work if one is due, and reports whether it did.
func (p *Proposer) maintain(ctx context.Context) bool {
	f := p.cfg.FSM
	return p.Established() != 0 && f.cfg.Store.MaintenanceDue(f.Now()) && p.put(ctx, []byte{byte(unitMaintenance)}) == nil
}

// ExpireAll removes all keys that have expired, and waits until their removal is applied locally.
// It returns ErrRefused if there are such keys and this node is not the master.
func (p *Proposer) ExpireAll(ctx context.Context) error {
	now := p.cfg.FSM.Now()
	for ctx.Err() == nil {
		expired := p.cfg.FSM.cfg.Store.Expired(nil, now, expireBatch)
		if len(expired) == 0 {
			return nil
		}
		if err := p.Expire(ctx, expired); err != nil {
			return err
		}
	}
	return ctx.Err()
}
