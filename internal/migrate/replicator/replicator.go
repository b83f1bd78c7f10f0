// Package replicator copies the data of a cluster's peer, which is a Redis deployment or a primary
// cluster, and keeps the copy up to date. It knows nothing about cutovers or promotions. See
// docs/adr/0045-import.md.
package replicator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/ha/mastership"
	"github.com/holdfast/holdfast/internal/migrate/psyncclient"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/redis/respclient"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/sys/wake"
	"github.com/holdfast/holdfast/store"
	"github.com/holdfast/holdfast/store/primacy"
)

// Config holds the dependencies of a Replicator. All fields are required.
type Config struct {
	Store    *store.Store
	Table    *command.Table
	Settings *config.Settings
	Log      Log
	Memory   Memory
	// Server returns the credentials and dialer with which to connect to a source server.
	Server func(addr string) *respclient.Server
	// Verify checks that c, which is connected to the peer's address, leads to the peer's master.
	// It is called before each sync or scan pass and before each advance of CompleteUntil. An error
	// ends the session and is reported by Problem.
	Verify func(ctx context.Context, c *respclient.Client) error
	Clock  clock.Clock
	Logger *slog.Logger
}

// Log is the replicated log and the state that it produces.
type Log interface {
	// IsMaster reports whether this node is the master.
	IsMaster() bool
	// Term returns the current Raft term.
	Term() uint64
	// Submit proposes a batch. The batch is done when its outcome is known.
	Submit(b *command.Batch)
	// Now returns the current cluster time in milliseconds.
	Now() int64
	// View calls fn with read access to a database.
	View(db int, fn func(r *store.Reader))
}

// Memory reports the node's memory limits.
type Memory interface {
	// Budget returns how many bytes a single request may use.
	Budget() int64
	// Refusal returns an error while the node is too low on memory to accept more data.
	Refusal() error
}

// Replicator replicates from the peer while this node is the master. Each write is committed
// together with its stream offset, so a new master resumes where the previous one stopped. A
// Replicator is safe for concurrent use.
type Replicator struct {
	cfg     Config
	wake    chan struct{} // makes Run start a session without further delay
	running sync.Mutex    // held for the duration of a session
	writing sync.Mutex    // serializes changes to the import record

	cache        *scanCache   // guarded by running
	progress     atomic.Int64 // grows whenever keys are scanned or written
	passDuration atomic.Int64

	mu struct {
		sync.Mutex
		status
	}
}

// status is the part of a Replicator's state that is guarded by its mutex.
type status struct {
	target   target
	cancel   context.CancelFunc // ends the latest session; nil before the first one
	paused   int                // number of Pause calls that have not been resumed
	problem  error
	applied  psyncclient.Position // zero unless a session is streaming
	lastPass error                // outcome of the last scan pass; errInterrupted until one ends
}

// target describes what a session replicates. The session ends when any field changes. The zero
// target means that there is nothing to replicate.
type target struct {
	kind primacy.Kind
	addr string
	term uint64
	// generation identifies an import record across its updates, because replacing the record adds
	// store.ImportVersionGap to its version. If updates alone add as much, the session reconnects.
	generation uint64
}

const (
	retryDelay = 500 * time.Millisecond
	// maxRetryDelay limits the exponential backoff between full syncs, which are expensive for the
	// source.
	maxRetryDelay = 30 * time.Second
	pollInterval  = 5 * time.Millisecond // how often a waiter checks a session's progress
	// stallTimeout is how long the final scan pass may make no progress. No client can write
	// meanwhile.
	stallTimeout = 15 * time.Second
)

var (
	errConnecting  = errors.New("the connection to the source is not established yet")
	errInactive    = errors.New("this node is not replicating")
	errInterrupted = errors.New("replication was interrupted")
	errOtherStream = errors.New("this cluster is not following the source's current replication stream")
)

// New returns a Replicator, which is idle until Run is called.
func New(cfg Config) *Replicator { return &Replicator{cfg: cfg, wake: make(chan struct{}, 1)} }

// Run replicates from the peer's address whenever this node is the master, the cluster is
// replicating and replication has not halted. It returns nil when ctx is canceled.
func (r *Replicator) Run(ctx context.Context) error {
	for delay := retryDelay; ctx.Err() == nil; {
		r.runSession(ctx)
		if record := r.cfg.Store.Import(); record == nil || !record.Copying {
			delay = retryDelay
		}
		select {
		case <-ctx.Done():
		case <-time.After(delay):
			delay = min(2*delay, maxRetryDelay)
		case <-r.wake:
			delay = retryDelay
		}
	}
	return nil
}

// Refresh must be called on every heartbeat and after every primacy state change. If the node's
// role, the peer's address or the import has changed, it restarts replication. It does not block.
func (r *Replicator) Refresh() {
	r.setStatus(func(st *status) {
		if t, _ := r.currentTarget(); t != st.target {
			st.target, st.problem = t, errConnecting
			r.interrupt(st)
		}
	})
}

// currentTarget returns what this node should replicate, or the zero target and the reason.
func (r *Replicator) currentTarget() (target, error) {
	switch state, record := r.cfg.Store.Primacy(), r.cfg.Store.Import(); {
	case !state.Replicating() || record == nil:
		return target{}, errInactive
	case record.Halted != "":
		return target{}, errors.New(record.Halted)
	case !r.cfg.Log.IsMaster():
		return target{}, errInactive
	default:
		return target{state.Peer.Kind, state.Peer.Addr, r.cfg.Log.Term(), record.Version / store.ImportVersionGap}, nil
	}
}

// interrupt ends the current session, if any, and makes Run start the next one immediately. The
// interrupted session can no longer change the status.
func (r *Replicator) interrupt(st *status) {
	if st.cancel != nil {
		st.cancel()
	}
	st.applied, st.lastPass = psyncclient.Position{}, errInterrupted
	wake.Notify(r.wake)
}

func (r *Replicator) status() status {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.status
}

func (r *Replicator) setStatus(fn func(st *status)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	fn(&r.mu.status)
}

// Problem returns why there is no working session, or nil if there is one.
func (r *Replicator) Problem() error {
	r.Refresh()
	_, inactive := r.currentTarget()
	return cmp.Or(inactive, r.status().problem)
}

// PassDuration estimates how long a scan pass takes, rounded up to whole seconds.
func (r *Replicator) PassDuration() time.Duration {
	return time.Duration(r.passDuration.Load()).Truncate(time.Second) + time.Second
}

// Pause ends the session, waits for the steps in flight, and suspends replication until resume is
// called. cleanup deletes the staged keys. It must be committed with any change that stops
// replication, even after a Drain, because another sync or scan pass may have started since. The
// keys then reflect only whole commands and transactions of a streaming source, unless the import
// record says Copying. Pause completes even if ctx is canceled.
func (r *Replicator) Pause(ctx context.Context) (cleanup []command.Effect, resume func()) {
	r.setStatus(func(st *status) {
		st.paused++
		r.interrupt(st)
	})
	r.running.Lock()
	defer r.running.Unlock()
	// Advancing the version invalidates any step whose outcome is unknown. If the update fails,
	// this node cannot commit the caller's change either.
	_ = r.Update(context.WithoutCancel(ctx), func(*store.Import) error { return nil })
	return r.deleteStaged(), sync.OnceFunc(func() {
		r.setStatus(func(st *status) { st.paused-- })
		wake.Notify(r.wake)
	})
}

// Drain waits until this cluster has every write that the source acknowledged before the call. It
// fails if ctx ends, replication halts or this node stops replicating. The error includes the
// result of Problem.
//
// For a streaming source, c must be connected to the source's master. For other sources, c is
// ignored, and Drain runs a new scan pass, which fails if it makes no progress for 15 seconds.
func (r *Replicator) Drain(ctx context.Context, c *respclient.Client) (err error) {
	r.Refresh()
	if kind := r.status().target.kind; kind.Streams() {
		err = r.drainStream(ctx, c, kind)
	} else {
		err = r.drainScan(ctx)
	}
	if err == nil {
		return nil
	}
	if problem := r.Problem(); problem != nil && problem.Error() != err.Error() {
		err = fmt.Errorf("%w (%w)", problem, err)
	}
	return fmt.Errorf("this cluster did not catch up with its source: %w", err)
}

// drainStream calls catchUp until a session is following the source's current stream.
func (r *Replicator) drainStream(ctx context.Context, c *respclient.Client, kind primacy.Kind) error {
	const reconnectPoll = 50 * time.Millisecond // each attempt queries the source
	wake.Notify(r.wake)                         // skip the backoff
	for {
		_, err := r.catchUp(ctx, c)
		// A fenced cluster does not report itself as a master, and has no stream until a session
		// starts.
		noStream := kind == primacy.Holdfast && errors.Is(err, psyncclient.ErrNoMaster)
		if !noStream && !errors.Is(err, errOtherStream) {
			return err
		}
		if err := r.sleep(ctx, reconnectPoll); err != nil {
			return err
		}
	}
}

// catchUp waits until the stream has been applied up to its current end, and returns that position.
func (r *Replicator) catchUp(ctx context.Context, c *respclient.Client) (psyncclient.Position, error) {
	end, err := psyncclient.End(ctx, c)
	for ; err == nil; err = r.sleep(ctx, pollInterval) {
		switch applied := r.status().applied; {
		case applied.History == "" || applied.History != end.History:
			return end, errOtherStream
		case applied.Offset >= end.Offset:
			return end, nil
		}
	}
	return end, err
}

// drainScan restarts the session and waits for the outcome of its first pass.
func (r *Replicator) drainScan(ctx context.Context) error {
	r.setStatus(r.interrupt)
	progress, advanced := r.progress.Load(), r.cfg.Clock.Boot()
	for {
		if err := r.sleep(ctx, pollInterval); err != nil {
			return err
		}
		switch outcome, now := r.status().lastPass, r.cfg.Clock.Boot(); {
		case !errors.Is(outcome, errInterrupted):
			return outcome
		case r.progress.Load() != progress:
			progress, advanced = r.progress.Load(), now
		case now-advanced > stallTimeout:
			r.setStatus(r.interrupt)
			return fmt.Errorf("the final scan made no progress for %v", stallTimeout)
		}
	}
}

// sleep waits for d, and fails if ctx has ended or this node is not replicating.
func (r *Replicator) sleep(ctx context.Context, d time.Duration) error {
	clock.Sleep(ctx, d)
	_, inactive := r.currentTarget()
	return cmp.Or(inactive, ctx.Err())
}

// Update commits the changes that fn makes to a copy of the import record, atomically with the
// effects. It fails unless the cluster is replicating.
func (r *Replicator) Update(ctx context.Context, fn func(next *store.Import) error, effects ...command.Effect) error {
	r.writing.Lock()
	defer r.writing.Unlock()
	record := r.cfg.Store.Import()
	if record == nil || !r.cfg.Store.Primacy().Replicating() {
		return errInactive
	}
	next := *record
	if err := fn(&next); err != nil {
		return err
	}
	return r.Submit(ctx, command.ImportUpdate(record.Version, &next, effects...))
}

// Submit commits internal operations and returns the first failure, which wraps the operation's
// resp.Error. Once the operations have been proposed, Submit waits for their outcome even if ctx is
// canceled, so that later operations cannot be interleaved with them.
func (r *Replicator) Submit(ctx context.Context, ops ...[][]byte) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	b := command.NewBatch()
	for _, args := range ops {
		spec := r.cfg.Table.ByName(string(args[0]))
		b.Requests = append(b.Requests, command.Request{Call: command.Call{Spec: spec, Args: args}})
	}
	r.cfg.Log.Submit(b)
	<-b.Done()
	for i := range b.Requests {
		req := &b.Requests[i]
		if !req.Reply.IsError() {
			continue
		}
		switch err := resp.Error(req.Reply.Bytes()); {
		case err == resp.ErrImportChanged, err == resp.ErrDeferred, req.Outcome == command.InDoubt:
			return err
		case err == resp.ErrReadOnly && req.Outcome == command.Rejected:
			return fmt.Errorf("%w: %w", mastership.ErrNotMaster, err)
		default:
			return haltError{err}
		}
	}
	return nil
}
