// Package host holds the state that all components of a Raft node share: the node's
// identity, timeouts, lifetime and Raft role.
package host

import (
	"context"
	"errors"
	"log/slog"
	"reflect"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/loglimit"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/sys/wake"
)

// Config describes the local node.
type Config struct {
	ID              string
	ElectionTimeout time.Duration
	Ephemeral       bool // the node keeps its state in memory
	Clock           clock.Clock
	Log             *slog.Logger
	Established     func() uint64 // returns the term of the last establishing entry applied
}

// Host is the local node as its components see it. It is safe for concurrent use.
type Host struct {
	Config
	Limited *loglimit.Logger // rate-limited logger for repeated messages
	Hooks   Hooks

	Ctx   context.Context         // canceled when the node stops
	Stop  context.CancelCauseFunc // cancels Ctx; only the first cause is recorded
	Tasks sync.WaitGroup          // the node's goroutines, including connection handlers

	RaftStopped   chan struct{} // closed when Raft has shut down
	RefreshWanted chan struct{} // signaled by RefreshView
	PingTick      wake.Signal   // broadcast every PingInterval

	role role
}

// New returns the host of a node whose Raft instance has not started yet.
func New(cfg Config) *Host {
	h := &Host{Config: cfg, Limited: loglimit.New(cfg.Log), RaftStopped: make(chan struct{}), RefreshWanted: make(chan struct{}, 1)}
	h.Ctx, h.Stop = context.WithCancelCause(context.Background())
	return h
}

// ContactWindow returns how long a peer's response counts as current: two election timeouts.
func (h *Host) ContactWindow() time.Duration { return 2 * h.ElectionTimeout }

// PingInterval returns the interval of pings and other periodic work.
func (h *Host) PingInterval() time.Duration { return h.ElectionTimeout / 3 }

// RefreshView requests an update of the node's view of the cluster. It does not block.
func (h *Host) RefreshView() { wake.Notify(h.RefreshWanted) }

// Fail stops the node if err is not nil. Only the first error is recorded.
func (h *Host) Fail(err error) {
	if err == nil || h.Ctx.Err() != nil {
		return
	}
	h.Log.Error("stopping the node", "err", err)
	h.Stop(err)
}

// Cause returns the error that stopped the node, or nil after a requested stop.
func (h *Host) Cause() error {
	if err := context.Cause(h.Ctx); !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

// Background runs f in a goroutine and calls done with its result, or with an error if the timeout
// expires or the node stops first. The goroutine leaks if f never returns.
func (h *Host) Background(timeout time.Duration, f func() error, done func(error)) {
	result := make(chan error, 1)
	go func() { result <- f() }()
	h.Tasks.Go(func() {
		t := time.NewTimer(timeout)
		defer t.Stop()
		select {
		case err := <-result:
			done(err)
		case <-t.C:
			done(context.DeadlineExceeded)
		case <-h.Ctx.Done():
			done(ErrStopped)
		}
	})
}

// FailOnStop returns f, modified so that it fails once Raft has shut down. It must be called before
// f.Error.
//
// Raft never resolves the future of an entry that is queued, or committed but not yet applied, at
// shutdown, so the waiting goroutine would outlive the node. Raft's futures have an exported
// ShutdownCh field for this purpose, but Raft rarely sets it, and their types are unexported.
func (h *Host) FailOnStop(f raft.Future) raft.Future {
	if v := reflect.Indirect(reflect.ValueOf(f)); v.Kind() == reflect.Struct {
		stopped := reflect.ValueOf(h.RaftStopped)
		if field := v.FieldByName("ShutdownCh"); field.CanSet() && field.Type() == stopped.Type() {
			field.Set(stopped)
		}
	}
	return f
}

// ErrStopped is returned for operations on a node that has stopped.
var ErrStopped = errors.New("the node has stopped")
