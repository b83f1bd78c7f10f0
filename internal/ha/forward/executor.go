package forward

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/frontend/blocking"
	"github.com/holdfast/holdfast/internal/frontend/topology"
	"github.com/holdfast/holdfast/internal/ha/mastership"
	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/sys/crash"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/store"
)

// ExecutorConfig holds the dependencies of an Executor.
type ExecutorConfig struct {
	FSM      *raftfsm.FSM
	Proposer *raftfsm.Proposer
	Removals *blocking.Removals // shared with this node's own clients
	Timeouts *clock.Pausable
	Log      *slog.Logger

	Confirm     func(ctx context.Context) error // confirms this node's leadership
	Role        func() topology.Role
	ServingTerm func() uint64          // 0 unless this node is the master
	NoMemory    func() error           // non-nil if writes that add data must be rejected
	Paused      func(writes bool) bool // reports whether CLIENT PAUSE holds back writes or reads
	Denied      func(origin int64, c *command.Call, why acl.Denial, object []byte)
}

// Executor runs forwarded commands on the master. It never uses the Relay, so no command is
// forwarded twice.
type Executor struct{ cfg ExecutorConfig }

var _ Master = (*Executor)(nil)

// NewExecutor returns an Executor.
func NewExecutor(cfg ExecutorConfig) *Executor { return &Executor{cfg} }

// Submit proposes a batch. The Proposer rejects it if this node is not the master. Read-only
// batches bypass the log. If memory or disk space is low, the affected writes are rejected
// individually, as they are for local clients.
func (e *Executor) Submit(b *command.Batch) {
	writes := slices.ContainsFunc(b.Requests, isLogged)
	if e.cfg.Paused(writes) {
		// The sender retries as it does during an election. Holding the batch here instead would
		// leave it in doubt once the sender's timeout expires.
		b.Start()
		for i := range len(b.Requests) {
			b.Complete(i, command.Rejected, resp.Err(resp.ErrReadOnly))
		}
		return
	}

	role := e.cfg.Role()
	rejected := make([]error, len(b.Requests))
	for i := range b.Requests {
		r := &b.Requests[i]
		rejected[i] = role.CheckCapacity(e.cfg.NoMemory, r)
		if rejected[i] != nil && r.Exec != nil {
			rejected[i] = resp.ExecAborted(rejected[i])
		}
	}
	if !slices.ContainsFunc(rejected, func(err error) bool { return err != nil }) {
		e.execute(b, writes)
		return
	}
	b.Start()
	go e.executeAccepted(b, rejected) // bounded by the confirmation and proposal timeouts
}

// isLogged reports whether r must go through the log. Otherwise it only reads.
func isLogged(r command.Request) bool {
	return r.Any(func(c *command.Call) bool { return c.Spec.Do.Route != command.RouteRead })
}

// execute starts b, where writes tells whether any of its requests is logged. The confirmation and
// proposal timeouts bound its goroutines.
func (e *Executor) execute(b *command.Batch, writes bool) {
	notRenewal := func(r command.Request) bool { return !r.MayRenew() }
	switch {
	case !writes:
		b.Start()
		go e.read(b)
	case e.cfg.FSM.SkipsRenewals() && !slices.ContainsFunc(b.Requests, notRenewal):
		go e.renew(b)
	default:
		e.propose(b)
	}
}

func (e *Executor) propose(b *command.Batch) {
	var removal *blocking.Removal
	for i := range b.Requests {
		removal = e.cfg.Removals.Add(removal, &b.Requests[i])
	}
	if removal != nil {
		b.OnDone = func() { e.cfg.Removals.Release(removal) }
	}
	e.cfg.Proposer.Submit(b)
}

// renew answers a batch of renewals like reads if their policies skip them all, and otherwise
// proposes it.
func (e *Executor) renew(b *command.Batch) {
	replies := make([]resp.Value, len(b.Requests))
	skipAll := func() (skipped bool) {
		e.cfg.FSM.View(0, func(r *store.Reader) {
			skipped = true
			for i := 0; skipped && i < len(replies); i++ {
				replies[i], skipped = b.Requests[i].SkipRenewal(r)
			}
		})
		return skipped
	}

	// The first attempt only keeps a real write from waiting for a confirmation.
	if !skipAll() || !e.awaitReadable(b) || !skipAll() {
		e.propose(b)
		return
	}

	e.cfg.FSM.CountSkippedRenewals(len(replies))
	b.Start()
	for i, reply := range replies {
		b.Complete(i, command.Replied, reply)
	}
}

// executeAccepted completes a started batch, executing only the requests that were not rejected.
func (e *Executor) executeAccepted(b *command.Batch, rejected []error) {
	rest := command.NewBatch()
	rest.Abandoned, rest.Client = b.Abandoned, b.Client
	for i, err := range rejected {
		if err == nil {
			rest.Requests = append(rest.Requests, b.Requests[i])
		}
	}
	if len(rest.Requests) > 0 {
		e.execute(rest, slices.ContainsFunc(rest.Requests, isLogged))
		<-rest.Done()
	}
	executed := rest.Requests
	for i, err := range rejected {
		if err != nil {
			b.Complete(i, command.Rejected, resp.Err(err))
			continue
		}
		b.Complete(i, executed[0].Outcome, executed[0].Reply)
		executed = executed[1:]
	}
}

// awaitReadable waits for earlier removals of the keys in b, and then reports whether this node is
// still the master.
func (e *Executor) awaitReadable(b *command.Batch) bool {
	ctx, cancel := e.cfg.Timeouts.WithTimeout(context.Background(), confirmTimeout)
	defer cancel()

	if b.Origin == 0 { // a local client could be waiting for a removal in its own backlog
		e.cfg.Removals.Await(ctx, nil, len(b.Requests), func(i int) command.Request { return b.Requests[i] })
	}
	return e.cfg.Confirm(ctx) == nil
}

// read serves a read-only batch after confirming leadership.
func (e *Executor) read(b *command.Batch) {
	// Once a read is rejected, so are the rest, because they must not overtake it.
	var rejection error
	if !e.awaitReadable(b) {
		rejection = resp.ErrReadOnly
	}

	reads := reader{Executor: e, abandoned: b.Abandoned}
	for i := range len(b.Requests) {
		var reply resp.Value
		if rejection == nil {
			reply, rejection = reads.execute(&b.Requests[i])
		}
		if rejection == nil {
			rejection = reads.charge(reply)
		}

		if rejection != nil {
			b.Complete(i, command.Rejected, resp.Err(rejection))
		} else {
			b.Complete(i, command.Replied, reply)
		}
	}
}

// reader executes the reads of one forwarded request.
type reader struct {
	*Executor
	abandoned func() bool // see command.Batch; may be nil
	ticked    bool        // a tick has been committed since the request arrived
	replied   int64       // size of the replies so far, in bytes
}

// maxReadBytes limits the replies to one request's reads. Both nodes buffer a forwarded reply in
// full, and it delays all clients that share the link, whereas a local reply is streamed.
const maxReadBytes = 128 << 10

// charge counts a reply. It returns the error with which to reject the read if the reply does not
// fit.
func (e *reader) charge(reply resp.Value) error {
	// Below level 2, the sender may run release 0.1.0, which would pass ErrReadLocally to its
	// client.
	if e.cfg.FSM.Level() < 2 {
		if e.replied > command.MaxBatchReplyBytes {
			return resp.ErrDeferred
		}
		e.replied += reply.Memory()
		return nil
	}

	e.replied += reply.Size(valueBytes, maxReadBytes)
	if e.replied > maxReadBytes {
		return resp.ErrReadLocally
	}
	return nil
}

// execute returns the reply to q, or the error with which to reject q. After resp.ErrReadOnly, the
// sender retries on the current master if its client is still waiting.
func (e *reader) execute(q *command.Request) (reply resp.Value, rejection error) {
	// An expensive read waits for other clients' reads, and the sender may give up meanwhile.
	wanted := func() bool {
		if e.abandoned != nil && e.abandoned() {
			rejection = resp.ErrReadOnly
		}
		return rejection == nil
	}

	var freeze bool
	err := e.view(context.Background(), q.DB, func(r *store.Reader) { // proposals time out on their own
		skip, throttled := q.ThrottleRead(reply)
		switch {
		case throttled:
			rejection = resp.ErrScriptThrottled
		case skip, !r.IsTrial() && !wanted():
		case q.Exec != nil:
			reply = q.Exec.Read(r, e.Executor)
		case q.WantsFrozen(r):
			freeze = true
		default:
			reply = q.Read(r, e.Executor)
		}
	})
	if err != nil {
		return resp.None, resp.ErrReadOnly
	}

	if freeze {
		e.cfg.FSM.ViewFrozen(func(frozen *store.Frozen) {
			if wanted() {
				reply = q.ReadFrozen(frozen, e.Executor)
			}
		})
	}
	return reply, rejection
}

// view runs fn. If fn finds expired keys, view commits a tick and runs fn again at the committed
// time, at which expiry is final. Later calls use that time too, so a pipeline waits only once.
func (e *reader) view(ctx context.Context, db int, fn func(*store.Reader)) error {
	if !e.ticked {
		expired := e.cfg.FSM.View(db, fn)
		if len(expired) == 0 {
			return nil
		}

		expired = expired[:min(len(expired), store.ExpiredPerRead)]
		if err := e.cfg.Proposer.Expire(ctx, expired); err != nil {
			return err
		}
		e.ticked = true
	}

	e.cfg.FSM.ViewCommitted(db, fn)
	return nil
}

// Panicked logs the location of a panic in a forwarded read.
func (e *Executor) Panicked(c *command.Call) {
	e.cfg.Log.Error("forwarded read panicked", "cmd", c.Spec.FullName(), "location", crash.Location())
}

// Ran does nothing, because the client's node records the command statistics.
func (e *Executor) Ran(*command.Exec, int, int64) {}

// Called does nothing, for the same reason as Ran.
func (e *Executor) Called(*command.Call, resp.Value, int64) {}

// Denied records an ACL denial inside a forwarded script. Only this node sees such a denial.
func (e *Executor) Denied(c *command.Call, why acl.Denial, object []byte) {
	e.cfg.Denied(0, c, why, object)
}

// Applied implements command.Observer. Only reads execute here, so it is never called.
func (*Executor) Applied(*command.Call, []store.Event) {}

// Versions returns the keys' versions, for WATCH.
func (e *Executor) Versions(ctx context.Context, db int, keys [][]byte) (list []uint64, err error) {
	if err := e.cfg.Confirm(ctx); err != nil {
		return nil, err
	}
	reads := reader{Executor: e}
	err = reads.view(ctx, db, func(r *store.Reader) { list = r.Versions(keys) })
	return list, err
}

// Index returns the read index. It reads the index first, and then confirms with a quorum that this
// node is still the master.
func (e *Executor) Index(ctx context.Context) (uint64, error) {
	return readIndex(e.cfg.ServingTerm, e.cfg.FSM.RepliedIndex, func() error { return e.cfg.Confirm(ctx) })
}

// readIndex returns the index reported by replied, provided that leadership is confirmed and the
// serving term stays the same. An index from an earlier term could miss writes acknowledged by
// another master.
func readIndex(serving, replied func() uint64, confirm func() error) (uint64, error) {
	term := serving()
	index := replied()
	if err := confirm(); err != nil {
		return 0, err
	}
	if serving() != term {
		return 0, mastership.ErrNotMaster
	}
	return index, nil
}

// Expire commits the removal of expired keys.
func (e *Executor) Expire(ctx context.Context, expired []store.ExpiredKey) (uint64, error) {
	if len(expired) == 0 {
		return e.cfg.FSM.RepliedIndex(), nil
	}
	err := e.cfg.Proposer.Expire(ctx, expired)
	return e.cfg.FSM.RepliedIndex(), err
}

// Await waits until this node is the confirmed master.
func (e *Executor) Await(ctx context.Context) (uint64, error) {
	for {
		if term := e.cfg.ServingTerm(); term != 0 && e.cfg.Confirm(ctx) == nil {
			return term, nil
		}
		if !clock.Sleep(ctx, awaitPollInterval) {
			return 0, mastership.ErrNotMaster
		}
	}
}

const (
	awaitPollInterval = time.Millisecond // short, because a handover is waiting
	confirmTimeout    = 2 * time.Second
)
