package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/wake"
	"github.com/holdfast/holdfast/respserver"
)

// stopping is how a node is stopped from within: by SHUTDOWN, or because it cannot go on.
type stopping struct {
	log    *slog.Logger
	save   func(ctx context.Context) error // makes a snapshot
	failed chan error
	asked  chan struct{}
	now    atomic.Bool                   // SHUTDOWN NOW: without a handover
	next   atomic.Pointer[config.Config] // with which REPLICAOF has the node start anew; nil if it has not
}

func newStopping(log *slog.Logger) *stopping {
	return &stopping{log: log, failed: make(chan error, 1), asked: make(chan struct{}, 1)}
}

// errState is why a node stops whose state machine cannot go on.
var errState = errors.New("the state machine cannot go on")

// fail stops the node.
func (s *stopping) fail(err error) {
	select {
	case s.failed <- fmt.Errorf("%w: %w", errState, err):
	default: // it is stopping already
	}
}

// wait returns when the node has to stop, with the reason if it cannot go on.
func (s *stopping) wait(ctx context.Context) error {
	select {
	case err := <-s.failed:
		return err
	case <-s.asked:
		if next := s.next.Load(); next != nil {
			s.log.Info("REPLICAOF received: starting anew", "replicaof", next.ReplicaOf)
			return nil
		}
		s.log.Info("SHUTDOWN received")
		return nil
	case <-ctx.Done():
		return nil
	}
}

// restart stops the node, which then starts with other directives.
func (s *stopping) restart(next *config.Config) {
	s.next.Store(next)
	wake.Notify(s.asked)
}

// saveBound bounds the snapshot of SHUTDOWN SAVE.
const saveBound = 5 * time.Minute

// shutdown is SHUTDOWN: the node stops as after SIGTERM. It makes a snapshot only if it is
// asked to: the log holds everything.
func (s *stopping) shutdown(mode respserver.ShutdownMode) error {
	if mode.Abort {
		return resp.ErrNoShutdown
	}
	if mode.Save {
		ctx, cancel := context.WithTimeout(context.Background(), saveBound)
		defer cancel()
		if err := s.save(ctx); err != nil && !mode.Force {
			s.log.Error("SHUTDOWN SAVE cannot make a snapshot", "err", err)
			return resp.ErrShutdown
		}
	}
	s.now.Store(mode.Now)
	wake.Notify(s.asked)
	return nil
}
