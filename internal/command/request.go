package command

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// Outcome is how a request ended.
type Outcome uint8

// The endings of a request. One of them, other than Pending, is set before Batch.Done delivers.
const (
	Pending Outcome = iota // on its way
	Replied                // Reply holds the answer of the command
	Refused                // not executed, and never will be; Reply holds the error
	InDoubt                // may or may not have been executed; Reply holds resp.ErrInDoubt
	// Waiting is the ending of a request with a Wait that has found nothing. The call waits in the
	// replicated state, and this node learns there how that ends.
	Waiting
)

// Request is one unit on its way through the log: a command of route Write or Replicated, an EXEC,
// or a read that runs beside the entry of the requests around it.
//
// The submitter lends Args, Exec and what they point to until the batch is done, and must not
// change them before. If it stops waiting earlier, it must not use their memory again.
type Request struct {
	Call       // of an EXEC: EXEC itself
	Exec *Exec // not nil only for an EXEC
	// Wait lets a command wait that can, under this name. It is zero for all others. Such a request is
	// alone in its batch.
	Wait store.WaitID
	// Cached says that the client keeps what scripts of the request read, and wants to hear of changes.
	Cached bool

	Reply   resp.Value // the answer, once Outcome says there is one
	Outcome Outcome
	// Ran is how long the command has run on this node, 0 if it was too quick to be measured. For a
	// transaction it leaves out what Exec.Ran has.
	Ran time.Duration
}

// MayWait reports whether the request has a Wait.
func (r *Request) MayWait() bool { return r.Wait != store.WaitID{} }

// Any reports whether does holds for the call, or for one of those of an EXEC.
func (r *Request) Any(does func(c *Call) bool) bool {
	if r.Exec == nil {
		return does(&r.Call)
	}
	for i := range r.Exec.Queue {
		if does(&r.Exec.Queue[i]) {
			return true
		}
	}
	return false
}

// Heavy reports whether the arguments show that a request may hold up others for some milliseconds.
// A read beside an entry does not.
func (r *Request) Heavy() bool {
	if r.Exec == nil {
		return r.Spec.Do.Route != RouteRead && r.Spec.Do.Heavy != nil && r.Spec.Do.Heavy(r.Args)
	}
	return slices.ContainsFunc(r.Exec.Queue, func(q Call) bool {
		// Only the master runs a read-only script, so its work cannot end the entry.
		readScript := q.RunsScript() && q.Spec.Do.Route == RouteRead
		return readScript || q.Spec.Do.Heavy != nil && q.Spec.Do.Heavy(q.Args)
	})
}

// MaxHeld is how much memory, in bytes, the replies of a batch may hold before its remaining
// requests are refused with resp.ErrPutOff. The connection submits those again after it has sent
// the replies.
const MaxHeld = 16 << 20

// Batch is what one connection submits at once: the writes of a pipeline and the reads between
// them, in order. A Batch has one submitter at a time, who may reuse it after Done delivered.
type Batch struct {
	Requests []Request
	// Abandoned, if not nil, reports whether the client has ended its connection: then a batch that
	// must wait need not be carried out. Once true, it stays true. It is safe for concurrent use
	// until the batch is done, and belongs to the submitter, like Requests.
	Abandoned func() bool
	// Origin is the connection on this node that submits the batch, 0 for none.
	Origin int64
	// Elsewhere says that this node is a replica that serves reads only. The batch, which changes
	// users, goes to the master.
	Elsewhere bool

	left atomic.Int32
	done chan struct{}
}

// NewBatch returns an empty batch.
func NewBatch() *Batch { return &Batch{done: make(chan struct{}, 1)} }

// Reset empties the batch for reuse. It must not be on its way.
func (b *Batch) Reset() {
	clear(b.Requests)
	b.Requests = b.Requests[:0]
}

// Shares reports whether a request changes what the nodes share beside the keys, such as users. Scripts
// cannot.
func (b *Batch) Shares() bool {
	shares := func(c *Call) bool { return c.Spec.Do.Route == RouteReplicated && c.Spec.Do.Script == nil }
	return slices.ContainsFunc(b.Requests, func(r Request) bool { return r.Any(shares) })
}

// Start marks the batch as submitted. The Submitter calls it once, before the first request can
// end.
func (b *Batch) Start() { b.left.Store(int32(len(b.Requests))) }

// End ends request i. Each request is ended exactly once. Several goroutines may end different
// ones. The last ending delivers Done.
func (b *Batch) End(i int, o Outcome, reply resp.Value) {
	b.Requests[i].Reply, b.Requests[i].Outcome = reply, o
	if b.left.Add(-1) == 0 {
		b.done <- struct{}{}
	}
}

// Done delivers once when every request of the batch has ended.
func (b *Batch) Done() <-chan struct{} { return b.done }
