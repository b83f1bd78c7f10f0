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

// host holds what the components of a node share: configuration, logging, goroutine tracking and
// cancellation. It is safe for concurrent use.
type host struct {
	cfg     Config
	log     *slog.Logger
	hclog   hclog.Logger     // logger for hashicorp/raft
	limited *loglimit.Logger // rate-limited logger for repeated messages
	hooks   hooks

	refreshWanted chan struct{} // signals that a view update is needed
	pingTick      wake.Signal   // broadcast every pingInterval
	ctx           context.Context
	stop          context.CancelCauseFunc // cancels ctx; only the first cause is recorded
	// wg tracks the node's goroutines, including connection handlers.
	wg sync.WaitGroup
	// unfinished counts the components that have not finished shutting down.
	unfinished atomic.Int32

	raftStopped chan struct{} // closed when Raft has shut down

	learnedAddr atomic.Pointer[string] // this node's address as learned from connections
}

func newHost(cfg Config) *host {
	h := &host{cfg: cfg, log: cfg.Logger, hclog: loglimit.Raft(cfg.Logger), limited: loglimit.New(cfg.Logger), refreshWanted: make(chan struct{}, 1)}
	h.raftStopped = make(chan struct{})
	h.ctx, h.stop = context.WithCancelCause(context.Background())
	return h
}

// contactWindow returns how long a peer's response counts as current: two election timeouts.
func (h *host) contactWindow() time.Duration { return 2 * h.cfg.ElectionTimeout }

func (h *host) pingInterval() time.Duration { return h.cfg.ElectionTimeout / 3 }

func (h *host) refreshView() { wake.Notify(h.refreshWanted) }

// fail stops the node if err is not nil. Only the first error is recorded.
func (h *host) fail(err error) {
	if err == nil || h.ctx.Err() != nil {
		return
	}
	h.log.Error("stopping the node", "err", err)
	h.stop(err)
}

// cause returns the error that stopped the node, or nil after a requested stop.
func (h *host) cause() error {
	if err := context.Cause(h.ctx); !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

// background runs f in a goroutine and calls done with its result, or with an error if the timeout
// expires or the node stops first. The goroutine leaks if f never returns.
func (h *host) background(timeout time.Duration, f func() error, done func(error)) {
	result := make(chan error, 1)
	go func() { result <- f() }()
	h.wg.Go(func() {
		t := time.NewTimer(timeout)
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

// shutdownTimeout is how long a component may take to stop. A hung disk can block one forever.
const shutdownTimeout = 5 * time.Second

// awaitStop runs f and waits up to shutdownTimeout for it, or longer while a script is running.
func (h *host) awaitStop(what string, f func()) error {
	done := make(chan struct{})
	h.unfinished.Add(1)
	go func() { // leaks if f hangs
		defer close(done)
		defer h.unfinished.Add(-1)
		f()
	}()
	t := time.NewTimer(shutdownTimeout)
	defer t.Stop()
	for {
		select {
		case <-done:
			return nil
		case <-t.C:
		}
		if !h.cfg.ScriptRunning() {
			return fmt.Errorf("%s did not stop within %v", what, shutdownTimeout)
		}
		t.Reset(shutdownTimeout)
	}
}

var errClosed = errors.New("the node has stopped")
