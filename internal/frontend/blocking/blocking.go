// Package blocking wakes the blocked commands of a node's clients, and makes reads wait for pending
// deletions. It knows nothing about connections.
package blocking

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/store"
)

// Waiters tracks blocking commands, such as BLPOP, sent by this node's clients. The log determines
// how each write completes, and the local state machine reports the result to Waiters. For blocking
// reads to be woken, Waiters must also be one of the state machine's watchers. It is safe for
// concurrent use.
type Waiters struct {
	cfg       Config
	reading   atomic.Bool  // mu.reads is not empty
	readBytes atomic.Int64 // estimated memory of the blocked reads that exceed store.WaiterAllowance

	mu struct {
		sync.Mutex
		last uint64 // most recently assigned Seq
		open map[store.WaitID]*Waiter
		// reads holds the blocked reads, which have no ID.
		reads map[databaseKey]waiterSet
	}
}

// Config configures Waiters. Both functions are required.
type Config struct {
	// Process returns the random, nonzero ID of this process.
	Process func() uint64
	// End cancels a waiter through the log. The waiter may already have completed. If End fails,
	// the waiter may still be blocked.
	End func(ctx context.Context, id store.WaitID) error
	// Timeouts is the clock for the cancellation timeout. Nil means real time.
	Timeouts *clock.Pausable
}

// New returns an empty set of waiters.
func New(cfg Config) *Waiters {
	w := &Waiters{cfg: cfg}
	w.mu.open = map[store.WaitID]*Waiter{}
	return w
}

// Waiter is one blocked command.
type Waiter struct {
	ID      store.WaitID // zero for a read
	Result  chan Result  // buffered; receives exactly one result
	wake    func()       // called after the result is sent
	blocked bool         // known to be blocked; guarded by Waiters.mu
	stop    func()       // stops the cancellation attempts; nil if none is in progress
}

// Result is the result of a blocking command. The outcome is Replied, InDoubt or Rejected.
// Rejected means that the command has not consumed an element and never will.
type Result struct {
	Outcome command.Outcome
	Reply   resp.Value
}

// Register adds a waiter for a write that is about to be submitted. wake is called once the result
// has been sent.
func (w *Waiters) Register(wake func()) *Waiter {
	process := w.cfg.Process()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.last++
	x := &Waiter{ID: store.WaitID{Process: process, Seq: w.mu.last}, Result: make(chan Result, 1), wake: wake}
	w.mu.open[x.ID] = x
	return x
}

// Unregister removes x, whether or not it has completed.
func (w *Waiters) Unregister(x *Waiter) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.mu.open, x.ID)
}

// Ended is called by the state machine when a waiter completes, regardless of which node owns it.
func (w *Waiters) Ended(id store.WaitID, o command.Outcome, reply resp.Value) {
	w.mu.Lock()
	x := w.mu.open[id]
	delete(w.mu.open, id)
	w.mu.Unlock()
	if x != nil {
		x.complete(Result{o, reply})
	}
}

// Lost marks all waiters as in doubt and wakes all blocked reads. It is called when the node has
// skipped part of the log.
func (w *Waiters) Lost() {
	w.failInDoubt(func(*Waiter) bool { return true })
	w.Changed(0, []store.Event{{Class: store.ClassFlushed}})
}

// Deposed marks the blocked waiters as in doubt. It is called when the node stops being master.
// Waiters that are still being submitted may reach the next master.
func (w *Waiters) Deposed() { w.failInDoubt(func(x *Waiter) bool { return x.blocked }) }

func (w *Waiters) failInDoubt(which func(x *Waiter) bool) {
	var lost []*Waiter
	w.mu.Lock()
	for id, x := range w.mu.open {
		if which(x) {
			lost = append(lost, x)
			delete(w.mu.open, id)
		}
	}
	w.mu.Unlock()
	for _, x := range lost {
		x.complete(Result{Outcome: command.InDoubt})
	}
}

// Has reports whether the given waiter belongs to a local client and has not completed yet.
func (w *Waiters) Has(id store.WaitID) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.mu.open[id] != nil
}

// MarkBlocked records that the log has blocked x.
func (w *Waiters) MarkBlocked(x *Waiter) {
	w.mu.Lock()
	defer w.mu.Unlock()
	x.blocked = true
}

// complete delivers the result. It must be called once, after x has been unregistered.
func (x *Waiter) complete(e Result) {
	x.Result <- e
	x.wake()
	if x.stop != nil {
		x.stop()
	}
}

// Cancel cancels a waiter through the log, retrying until it succeeds, the waiter completes or
// CancelTimeout expires.
func (w *Waiters) Cancel(x *Waiter) {
	ctx, cancel := w.cfg.Timeouts.WithTimeout(context.Background(), CancelTimeout)
	defer cancel()
	w.mu.Lock()
	if w.mu.open[x.ID] != nil {
		x.stop = cancel
	}
	w.mu.Unlock()
	for ctx.Err() == nil && w.cfg.End(ctx, x.ID) != nil {
		clock.Sleep(ctx, cancelRetryInterval)
	}
}

// CancelTimeout limits how long the cancellation of a waiter may take.
const CancelTimeout = 2 * time.Second

const cancelRetryInterval = 20 * time.Millisecond

// A blocking read, such as XREAD with BLOCK, consumes nothing, so it is not part of the replicated
// state. The node repeats the read whenever one of its keys changes, which also works on replicas.

// Read is the state of one blocking read. It is not safe for concurrent use.
type Read struct {
	Wait command.Wait
	keys []databaseKey // set by Admit
	// retry is the call to repeat. Its Spec is nil until the first attempt has found no data.
	retry command.Call
}

type databaseKey struct {
	db  int
	key string
}

type waiterSet map[*Waiter]struct{}

// Watching reports whether any reads are blocked. It costs a single atomic load.
func (w *Waiters) Watching() bool { return w.reading.Load() }

// Changed wakes the reads that are blocked on the keys in events. It stops watching those keys, so
// that a burst of changes wakes each read only once.
func (w *Waiters) Changed(_ int64, events []store.Event) {
	var woken []waiterSet
	w.mu.Lock()
	for i := range events {
		key := databaseKey{events[i].DB, events[i].Key}
		if events[i].Class == store.ClassFlushed {
			woken = slices.AppendSeq(woken, maps.Values(w.mu.reads))
			w.mu.reads = nil
		} else if set := w.mu.reads[key]; set != nil && events[i].Class != store.ClassGroup {
			woken = append(woken, set)
			delete(w.mu.reads, key)
		}
	}
	w.reading.Store(len(w.mu.reads) > 0)
	w.mu.Unlock()
	for _, set := range woken {
		for x := range set {
			select {
			case x.Result <- Result{}:
				x.wake()
			default: // another key has already woken the read
			}
		}
	}
}

// Watch returns a waiter that receives a result when one of r's keys next changes. The caller must
// pass it to Unwatch. A read may have many keys, so the lock is taken for one key at a time.
func (w *Waiters) Watch(r *Read, wake func()) *Waiter {
	x := &Waiter{Result: make(chan Result, 1), wake: wake}
	for _, key := range r.keys {
		w.mu.Lock()
		if w.mu.reads == nil {
			w.mu.reads = map[databaseKey]waiterSet{}
		}
		if w.mu.reads[key] == nil {
			w.mu.reads[key] = waiterSet{}
		}
		w.mu.reads[key][x] = struct{}{}
		w.reading.Store(true)
		w.mu.Unlock()
	}
	return x
}

// Unwatch undoes Watch.
func (w *Waiters) Unwatch(r *Read, x *Waiter) {
	for _, key := range r.keys {
		w.mu.Lock()
		if delete(w.mu.reads[key], x); len(w.mu.reads[key]) == 0 {
			delete(w.mu.reads, key)
		}
		w.reading.Store(len(w.mu.reads) > 0)
		w.mu.Unlock()
	}
}

// Admit reports whether there is enough memory for call c to block as read r. If so, the memory is
// reserved. In either case, the caller must call release when the read has ended.
func (w *Waiters) Admit(c *command.Call, r *Read) (release func(), ok bool) {
	const keyOverhead = 300 // bytes
	size := int64(keyOverhead * len(r.Wait.Keys))
	for _, arg := range c.Args {
		size += int64(len(arg))
	}
	if size <= store.WaiterAllowance {
		size = 0
	}
	if ok = w.readBytes.Add(size) <= store.MaxWaiterBytes || size == 0; ok {
		r.keys = make([]databaseKey, len(r.Wait.Keys))
		for i, key := range r.Wait.Keys {
			r.keys[i] = databaseKey{c.DB, string(key)}
		}
	}
	return func() { w.readBytes.Add(-size) }, ok
}

// Attempt executes the read. The reply is a null array if the read should keep waiting.
func (b *Read) Attempt(c *command.Call, r *store.Reader, o command.Observer) resp.Value {
	if b.retry.Spec == nil {
		reply := c.Read(r, o)
		if reply.Kind() == resp.KindNullArray {
			b.retry = *c
			b.retry.Args = b.Wait.Resume(r)
		}
		return reply
	}
	reply := b.retry.Read(r, o)
	if len(b.Wait.Keys) == 1 && reply.IsError() && resp.Error(reply.Bytes()) == resp.ErrWrongType {
		return resp.NullArray // as in Redis, wait until the key has the right type again
	}
	return reply
}
