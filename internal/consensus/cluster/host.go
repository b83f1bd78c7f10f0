package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast/holdfast/internal/consensus/loglimit"
	"github.com/holdfast/holdfast/internal/sys/wake"
)

// host is what the parts of a node share: the configuration, the log, the goroutines, and the way
// to stop the node. It is safe for concurrent use.
type host struct {
	cfg     Config
	log     *slog.Logger
	hclog   hclog.Logger     // for raft and its stores
	limited *loglimit.Logger // for messages that repeat
	hooks   hooks

	hint chan struct{} // holds a request for a new view
	beat wake.Signal   // rung every pingEvery
	ctx  context.Context
	stop context.CancelCauseFunc // the first cause is why the node stops
	wg   sync.WaitGroup          // goroutines of the node and of its connections
	left atomic.Int32            // what Run did not wait for any longer and has not ended

	seenAt atomic.Pointer[string] // this node's address as connections show it; see announced
}

func newHost(cfg Config) *host {
	h := &host{cfg: cfg, log: cfg.Logger, hclog: loglimit.Raft(cfg.Logger), limited: loglimit.New(cfg.Logger), hint: make(chan struct{}, 1)}
	h.ctx, h.stop = context.WithCancelCause(context.Background())
	return h
}

// window is for how long an answer says something about the present: two election timeouts.
func (h *host) window() time.Duration { return 2 * h.cfg.ElectionTimeout }

// pingEvery is the time between two pings.
func (h *host) pingEvery() time.Duration { return h.cfg.ElectionTimeout / 3 }

func (h *host) look() { wake.Notify(h.hint) }

// fail stops the node because of err, if it is not nil. The first error counts.
func (h *host) fail(err error) {
	if err == nil || h.ctx.Err() != nil {
		return
	}
	h.log.Error("the node stops", "err", err)
	h.stop(err)
}

// cause is why the node has stopped; nil if it was asked to.
func (h *host) cause() error {
	if err := context.Cause(h.ctx); !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

// background runs f in a goroutine and then calls done with its error, or with another one after
// bound or when the node stops. A future of raft may never resolve; the goroutine that waits for it
// stays then.
func (h *host) background(bound time.Duration, f func() error, done func(error)) {
	result := make(chan error, 1)
	go func() { result <- f() }() // ends with f
	h.wg.Go(func() {
		t := time.NewTimer(bound)
		defer t.Stop()
		select {
		case err := <-result:
			done(err)
		case <-t.C:
			done(context.DeadlineExceeded)
		case <-h.ctx.Done():
			done(errClosed)
		}
	})
}

// shutdownBound is how long a part may take to stop. A hanging disk can keep it for ever.
const shutdownBound = 5 * time.Second

// within waits for f, but no longer than shutdownBound, unless a script is still running.
func (h *host) within(what string, f func()) error {
	done := make(chan struct{})
	h.left.Add(1)
	go func() { // ends with f; if that hangs, with the process
		defer close(done)
		defer h.left.Add(-1)
		f()
	}()
	t := time.NewTimer(shutdownBound)
	defer t.Stop()
	for {
		select {
		case <-done:
			return nil
		case <-t.C:
		}
		if !h.cfg.ScriptRunning() {
			return fmt.Errorf("%s did not end within %v", what, shutdownBound)
		}
		t.Reset(shutdownBound)
	}
}

// errClosed is why an operation on a stopped node fails.
var errClosed = errors.New("the node has stopped")
