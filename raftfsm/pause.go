package raftfsm

import (
	"context"

	"github.com/holdfast/holdfast/internal/sys/wake"
)

// pause represents a period during which the Proposer rejects new work even though its gate is
// open.
type pause struct {
	drained chan struct{} // closed when nothing is queued or in flight, or the pause ends
	closed  bool
}

// Pause makes the Proposer reject all new work, including ticks. It returns nil once all earlier
// work has been applied, so that the log no longer grows. It returns an error if the gate is or
// becomes closed, or if ctx is done. The pause ends when Resume is called or the gate closes.
func (p *Proposer) Pause(ctx context.Context) error {
	x := &pause{drained: make(chan struct{})}
	p.mu.Lock()
	if !p.acceptsLocked() {
		p.mu.Unlock()
		return ErrRefused
	}
	p.mu.pause = x
	p.mu.Unlock()
	p.notify()
	if !wake.Wait(ctx, x.drained) {
		return ctx.Err()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.pause != x {
		return ErrRefused
	}
	return nil
}

// Resume makes the Proposer accept requests again, if its gate is still open.
func (p *Proposer) Resume() {
	p.mu.Lock()
	p.resumeLocked()
	p.mu.Unlock()
	p.notify()
}

func (p *Proposer) resumeLocked() {
	if x := p.mu.pause; x != nil {
		x.end()
		p.mu.pause = nil
	}
}

func (x *pause) end() {
	if !x.closed {
		x.closed = true
		close(x.drained)
	}
}

func (p *Proposer) acceptsLocked() bool { return p.mu.open && p.mu.pause == nil }

// checkDrainedLocked unblocks Pause if no work remains.
func (p *Proposer) checkDrainedLocked() {
	left := len(p.mu.inFlight) + len(p.mu.queue.parts) + len(p.mu.ops) + len(p.mu.ticks)
	if p.mu.pause != nil && left == 0 {
		p.mu.pause.end()
	}
}
