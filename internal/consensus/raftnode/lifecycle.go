package raftnode

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/bootstrap"
	"github.com/holdfast/holdfast/internal/consensus/host"
	"github.com/holdfast/holdfast/internal/consensus/lineage"
)

type lifecycle struct {
	mu      sync.Mutex
	running chan struct{} // closed when Run has returned; nil before Run
	closed  bool
	err     error // result of Close

	unfinished atomic.Int32 // number of components that have not finished shutting down
}

// Run runs the node until ctx is canceled or a fatal error occurs. It may be called only once.
func (n *Node) Run(ctx context.Context) error {
	n.lifecycle.mu.Lock()
	if n.lifecycle.closed || n.lifecycle.running != nil {
		n.lifecycle.mu.Unlock()
		return host.ErrStopped
	}
	n.lifecycle.running = make(chan struct{})
	n.lifecycle.mu.Unlock()
	defer close(n.lifecycle.running)

	stop := context.AfterFunc(ctx, func() { n.host.Stop(nil) })
	defer stop()
	n.start()
	<-n.host.Ctx.Done()
	err := n.shutdown()
	if err == nil {
		close(n.host.RaftStopped)
	}

	cause := n.host.Cause()
	if errors.Is(cause, bootstrap.ErrRejoin) && len(n.lineage.Conflicts()) > 0 {
		cause = lineage.ErrLostWrites // rejoining would discard the data
	}
	return errors.Join(cause, err)
}

func (n *Node) start() {
	n.host.Hooks.Watch(n.host, n.cfg.Dir, n.cfg.Flip)
	n.host.Tasks.Go(func() { n.net.Endpoint.Serve(n.host.Ctx) })
	n.host.Tasks.Go(func() { n.watch(n.host.Ctx) })
	n.host.Tasks.Go(func() { n.store.Secrets.CheckConfigured(n.host.Ctx) })
	n.host.Tasks.Go(func() { n.space.Run(n.host.Ctx, n.host.RefreshView, n.compaction.Reclaim) })
	if !n.net.Closed() {
		n.host.Tasks.Go(func() { n.lineage.RunSurveys(n.host.Ctx, n.maybeTakeOver) })
		n.host.Tasks.Go(func() { n.lineage.RunSaves(n.host.Ctx) })
	}
	n.host.Tasks.Go(func() {
		err := n.bootstrap.Run(n.host.Ctx)
		if err == nil {
			err = n.startRaft()
		}
		n.host.Fail(err)
	})
}

func (n *Node) shutdown() error {
	stopRaft := func() error {
		r := n.host.Raft()
		if r == nil {
			return nil
		}
		return n.awaitStop("raft", func() { _ = r.Shutdown().Error() }) // Shutdown never fails
	}

	// Raft waits for its snapshot and its RPCs, so interrupt them first. An RPC to an unresponsive
	// peer could otherwise outlast shutdownTimeout.
	n.store.Snapshots.Stop()
	n.net.Endpoint.Close()
	err := stopRaft()

	n.confirm.Close()
	err = errors.Join(err, n.awaitStop("startup or a peer connection", n.host.Tasks.Wait))
	// Raft may have started in the meantime.
	err = errors.Join(err, stopRaft())
	// Ignore the write error here, because Run reports it.
	return errors.Join(err, n.awaitStop("the log writer", func() { _ = n.store.Logs.Await(math.MaxUint64) }))
}

// shutdownTimeout is how long a component may take to stop. A hung disk can block one forever.
const shutdownTimeout = 5 * time.Second

// awaitStop runs f and waits up to shutdownTimeout for it, or longer while the node is busy.
func (n *Node) awaitStop(what string, f func()) error {
	done := make(chan struct{})
	n.lifecycle.unfinished.Add(1)
	go func() { // leaks if f hangs
		defer close(done)
		defer n.lifecycle.unfinished.Add(-1)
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
		if !n.cfg.Busy() {
			return fmt.Errorf("%s did not stop within %v", what, shutdownTimeout)
		}
		t.Reset(shutdownTimeout)
	}
}

// Close stops the node, waits for Run to return and releases the data directory. If a file
// operation is still hung, Close leaves the files open, returns an error and may be called again.
func (n *Node) Close() error {
	n.host.Stop(nil)
	n.lifecycle.mu.Lock() // held throughout, so that Run cannot start
	defer n.lifecycle.mu.Unlock()
	running := n.lifecycle.running
	if running != nil {
		<-running
	}
	if n.lifecycle.closed {
		return n.lifecycle.err
	}
	if n.lifecycle.unfinished.Load() > 0 || n.store.Logs.Outstanding() > 0 {
		return errors.New("the node has not fully stopped; its files remain open")
	}
	n.lifecycle.closed = true
	if running == nil {
		n.net.Endpoint.Close()
	}
	n.confirm.Close()
	n.lifecycle.err = n.store.Close()
	return n.lifecycle.err
}
