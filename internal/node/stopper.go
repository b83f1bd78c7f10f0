package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/frontend/nodeapi"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/wake"
)

// stopper stops a node from within, on SHUTDOWN, REPLICAOF or a fatal error.
type stopper struct {
	log       *slog.Logger
	save      func(ctx context.Context) error // takes a snapshot
	failed    chan error
	requested chan struct{}
	now       atomic.Bool                   // set by SHUTDOWN NOW, which skips the handover
	noSave    atomic.Bool                   // skips the snapshot at shutdown
	next      atomic.Pointer[config.Config] // configuration to restart with after REPLICAOF, or nil
}

func newStopper(log *slog.Logger, save func(context.Context) error) *stopper {
	return &stopper{log: log, save: save, failed: make(chan error, 1), requested: make(chan struct{}, 1)}
}

var errState = errors.New("fatal state machine error")

func (s *stopper) fail(err error) {
	select {
	case s.failed <- fmt.Errorf("%w: %w", errState, err):
	default: // an earlier error is already pending
	}
}

// wait blocks until the node must stop. It returns an error only if the cause is a failure.
func (s *stopper) wait(ctx context.Context) error {
	select {
	case err := <-s.failed:
		return err
	case <-s.requested:
		if next := s.next.Load(); next != nil {
			s.log.Info("REPLICAOF received: restarting", "replicaof", next.ReplicaOf)
			return nil
		}
		s.log.Info("SHUTDOWN received")
		return nil
	case <-ctx.Done():
		return nil
	}
}

func (s *stopper) restart(next *config.Config) {
	s.next.Store(next)
	s.noSave.Store(true)
	wake.Notify(s.requested)
}

const saveTimeout = 5 * time.Minute

// shutdown implements SHUTDOWN, which acts like SIGTERM. SAVE forces a snapshot and NOSAVE prevents
// one. No data is lost either way, because the log holds it all.
func (s *stopper) shutdown(mode nodeapi.ShutdownMode) error {
	if mode.Abort {
		return resp.ErrNoShutdown
	}
	if mode.Save {
		ctx, cancel := context.WithTimeout(context.Background(), saveTimeout)
		defer cancel()
		if err := s.save(ctx); err != nil && !mode.Force {
			s.log.Error("SHUTDOWN SAVE failed to take a snapshot", "err", err)
			return resp.ErrShutdown
		}
	}
	s.now.Store(mode.Now)
	s.noSave.Store(mode.NoSave || mode.Now)
	wake.Notify(s.requested)
	return nil
}
