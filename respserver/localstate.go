package respserver

import (
	"context"
	"time"

	"github.com/holdfast/holdfast/internal/frontend/topology"
	"github.com/holdfast/holdfast/store"
)

// localState gives one client's commands read access to the node's state. It is owned by the
// connection's goroutine.
type localState struct {
	srv  *Server
	lc   *lifecycle
	role topology.Role // the node's role at the start of the pipeline
	// waitDeadline is when the pipeline stops waiting for released slots or for the node to become
	// available, or 0 if it has not waited yet.
	waitDeadline time.Duration
}

// awaitReadBarrier waits until the local state includes every acknowledged write, unless the node
// allows stale reads, and reports whether it succeeded.
func (l *localState) awaitReadBarrier() bool {
	return l.allowsStaleReads() || l.catchUp()
}

// catchUp waits until the local state includes every acknowledged write, and reports whether it
// succeeded.
func (l *localState) catchUp() bool { return l.wait(l.srv.cfg.ReadBarrier.Confirm) }

// view runs the reads in fn and reports whether their results may be returned. If fn encounters
// expired keys, a later master with a slower clock could still return them. If the reads must
// be linearizable, view then commits a tick and runs fn again at the committed time, at which
// expiry is final even for keys that the tick did not remove.
func (l *localState) view(db int, linearizable bool, fn func(r *store.Reader)) bool {
	data := l.srv.cfg.Data
	expired := data.View(db, fn)
	if len(expired) == 0 || !linearizable {
		return true
	}

	expired = expired[:min(len(expired), store.ExpiredPerRead)]
	committed := l.wait(func(ctx context.Context) error { return data.Expire(ctx, expired) })
	if committed {
		data.ViewCommitted(db, fn)
	}
	return committed
}

// wait calls fn, which waits for the log or another node, and reports whether fn succeeded. If fn
// takes too long, housekeep cancels its context and the connection closes.
func (l *localState) wait(fn func(ctx context.Context) error) bool {
	l.lc.waitStart.Store(l.srv.waitTick.Load())
	err := fn(l.lc.ctx)
	l.lc.waitStart.Store(0)
	if err != nil && l.lc.ctx.Err() != nil {
		l.lc.closing = true
	}
	return err == nil
}

func (l *localState) checkMemory() error { return l.role.CheckMemory(l.srv.cfg.CheckMemory) }

// confirmedRole returns the node's role within its cluster. The node counts as master only if
// leadership is confirmed during the call. Otherwise it counts as a replica with no master.
func (l *localState) confirmedRole() topology.Role {
	if l.srv.cfg.Roles == nil {
		return topology.Role{}
	}
	r := l.srv.cfg.Roles.Role()
	if r.Master && !l.wait(l.srv.cfg.Confirm.Confirm) {
		return topology.Role{Loading: r.Loading}
	}
	if r.MasterExpired(l.srv.cfg.Clock.Boot()) {
		r.MasterHost, r.MasterPort, r.MasterTLSPort, r.MasterCluster, r.LinkUp = "", 0, 0, topology.Endpoint{}, false
	}
	return r
}
