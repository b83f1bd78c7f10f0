package command

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// Outcome is the result of a request.
type Outcome uint8

// Request outcomes. Every request has an outcome other than Pending by the time Batch.Done fires.
const (
	Pending  Outcome = iota // in flight
	Replied                 // executed; Reply holds the command's reply
	Rejected                // not executed and never will be; Reply holds the error
	InDoubt                 // may or may not have been executed; Reply holds resp.ErrInDoubt
	// Waiting means that a blocking request found no data and has been registered as a waiter in
	// the replicated state. This node learns the final result by applying later log entries.
	Waiting
)

// Request is one unit submitted to the log: a command routed as RouteWrite or RouteReplicated, an
// EXEC, or a read that is executed inline between such requests.
//
// The submitter must not modify Args, Exec or the memory they reference until the batch is done. A
// submitter that stops waiting before then must never reuse that memory.
type Request struct {
	Call       // for a transaction, the EXEC command itself
	Exec *Exec // set only for a transaction
	// Wait, if nonzero, allows a blocking command to become a waiter with this ID. Such a request
	// must be alone in its batch.
	Wait store.WaitID
	// Tracked is set if the client uses client-side caching and therefore needs invalidation
	// messages for the keys that the request's scripts read.
	Tracked bool

	Reply   resp.Value // valid once Outcome is set
	Outcome Outcome
	// Duration is the execution time on this node, or 0 if it was too short to measure. For a
	// transaction it excludes the times in Exec.Durations.
	Duration time.Duration
}

// MayWait reports whether the request may block.
func (r *Request) MayWait() bool { return r.Wait != store.WaitID{} }

// Any reports whether pred holds for the call or, for a transaction, for any queued call.
func (r *Request) Any(pred func(c *Call) bool) bool {
	if r.Exec == nil {
		return pred(&r.Call)
	}
	for i := range r.Exec.Queue {
		if pred(&r.Exec.Queue[i]) {
			return true
		}
	}
	return false
}

// Heavy predicts from the arguments whether the request may delay other requests by milliseconds.
// An inline read is never heavy.
func (r *Request) Heavy() bool {
	if r.Exec == nil {
		return r.Spec.Do.Route != RouteRead && r.Spec.Do.Heavy != nil && r.Spec.Do.Heavy(r.Args)
	}
	return r.Any(func(q *Call) bool { return q.Spec.Do.Heavy != nil && q.Spec.Do.Heavy(q.Args) })
}

// MaxBatchReplyBytes limits the memory held by a batch's replies. Once the limit is reached, the
// remaining requests are rejected. The connection resubmits them after sending the replies.
const MaxBatchReplyBytes = 16 << 20

// Batch is a sequence of requests that one connection submits together: a pipeline's writes and the
// reads between them. A batch has one submitter at a time and may be reused after Done fires.
type Batch struct {
	Requests []Request
	// Abandoned, if not nil, reports whether the client has disconnected, in which case a delayed
	// batch need not be executed. Once it has returned true, it keeps returning true. It must be
	// safe for concurrent use until the batch is done. Like Requests, it is owned by the submitter.
	Abandoned func() bool
	// Origin is the ID of the local connection that submitted the batch, or 0 if there is none.
	Origin int64
	// Client is the address under which the audit trail lists the commands that the batch's scripts
	// call. It may be empty if there are no scripts, and is never modified.
	Client []byte
	// Resubmitted is set if the local Proposer has rejected the requests, so that they must wait
	// for the next master.
	Resubmitted bool
	// ExpectsMaster is set if the client considers this node the master. When such a client learns
	// of another master, it may disconnect and send the same commands there.
	ExpectsMaster bool
	// Caching is set if the client caches keys, and so must not receive the reply to a forwarded
	// write before this node can send the invalidations.
	Caching bool
	// OnDone, if not nil, is called just before Done fires, on any goroutine. It must not block.
	OnDone func()
	// Backlog describes what the client has sent after the batch.
	Backlog Backlog

	left atomic.Int32
	done chan struct{}
}

// Backlog helps the Proposer predict a connection's next writes. It affects only how requests are
// grouped into entries. The submitter may update it while the batch is in flight.
type Backlog struct {
	Shared   atomic.Bool  // the client sends commands without waiting for earlier replies
	Commands atomic.Int32 // number of waiting writes, and of reads ahead of the first one
	HasWrite atomic.Bool  // one of them is a write, so another batch will follow at once
}

// NewBatch returns an empty batch.
func NewBatch() *Batch { return &Batch{done: make(chan struct{}, 1)} }

// Reset empties the batch for reuse. The batch must not be in flight.
func (b *Batch) Reset() {
	clear(b.Requests)
	b.Requests, b.Backlog = b.Requests[:0], Backlog{}
}

// ChangesShared reports whether any request changes replicated state other than keys, such as
// users. Scripts never change such state.
func (b *Batch) ChangesShared() bool {
	shares := func(c *Call) bool { return c.Spec.Do.Route == RouteReplicated && c.Spec.Do.Script == nil }
	return slices.ContainsFunc(b.Requests, func(r Request) bool { return r.Any(shares) })
}

// Start marks the batch as submitted. It must be called once, before any request can complete.
func (b *Batch) Start() { b.left.Store(int32(len(b.Requests))) }

// Complete sets the outcome of request i. It must be called exactly once per request and may be
// called concurrently for different requests. The last call fires Done.
func (b *Batch) Complete(i int, o Outcome, reply resp.Value) {
	b.Requests[i].Reply, b.Requests[i].Outcome = reply, o
	if b.left.Add(-1) != 0 {
		return
	}

	if b.OnDone != nil {
		b.OnDone()
	}
	b.done <- struct{}{}
}

// Done returns a channel that receives one value when all requests have completed.
func (b *Batch) Done() <-chan struct{} { return b.done }
