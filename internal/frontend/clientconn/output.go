package clientconn

import (
	"bytes"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/sys/wake"
)

// ErrOutputLimit means that a client's pending output exceeds its hard limit.
var ErrOutputLimit = errors.New("client-output-buffer-limit exceeded")

// OutputLimit holds the client-output-buffer-limit settings of one client class.
type OutputLimit = config.OutputLimit

// TickPeriod is the length of a server tick, the unit in which connection timeouts are counted.
const TickPeriod = 100 * time.Millisecond

// Ticks converts d to ticks, rounding up.
func Ticks(d time.Duration) int64 { return int64((d + TickPeriod - 1) / TickPeriod) }

// Buffer sizes, in bytes.
const (
	FlushThreshold  = 256 << 10          // buffer size at which the caller should flush mid-pipeline
	maxPooledBuffer = 2 * FlushThreshold // largest buffer that is reused
	writeChunk      = 256 << 10          // bytes that a slow reader must consume to count as progress
	MaxPending      = 128 << 20          // Flush should block once a client has this many bytes pending
	// maxInlineWrite is the largest write that Flush performs inline on a socket that supports only
	// blocking writes.
	maxInlineWrite = 16 << 10
	MinPending     = 64 << 10 // pending bytes allowed per client regardless of the pool's budget
)

// Output sends the replies of a connection. The caller appends to Buf; Flush writes as much as it
// can without blocking and hands the rest to a writer goroutine. The connection can therefore keep
// reading, which matters because clients may send a long pipeline before they read any reply. Flush
// blocks once too much output is pending.
//
// The caller must serialize access to Buf, Unsent, Borrow and Flush.
type Output struct {
	sock *Socket
	Buf  []byte
	// Unsent is the memory held by replies that are built but not yet encoded.
	Unsent   int64
	borrowed *[]byte // the element of buffers that Buf came from, if any

	inlineWrite atomic.Bool  // Flush is in a write that may block
	writing     atomic.Bool  // the writer goroutine is running
	pending     Account      // total size of the queued buffers, including the one being written
	stalled     Account      // memory held while Flush is blocked; otherwise 0
	progress    atomic.Int64 // tick of the last write progress
	// overSoftSince is the tick at which the pending output exceeded the soft limit, or 0 if it is
	// within the limit.
	overSoftSince atomic.Int64
	progressed    chan struct{} // signaled when the writer makes progress or fails
	pool          *Pool

	mu struct {
		sync.Mutex
		queue []queued
		err   error
	}
}

// queued is a buffer that awaits the writer. As in Redis, all of it counts as pending until its
// last byte is written, because it stays in memory until then.
type queued struct {
	buf    []byte
	from   int  // offset of the first byte to write
	shared bool // buf is a value that is sent without a copy
}

// Pool holds the counters and the memory budget shared by all of a server's Outputs.
type Pool struct {
	tick    *atomic.Int64 // the server's current tick
	pending atomic.Int64  // bytes queued for slow readers
	sent    atomic.Int64  // bytes written
	stalled atomic.Int64  // memory held by connections blocked in Flush
	budget  int64         // limit in bytes, applied separately to pending bytes and stalled memory
	evict   func()        // called when stalled memory exceeds the budget
}

// NewPool returns a Pool that reads the time from tick. The budget applies separately to pending
// bytes and to the memory held by stalled Outputs; evict is called when the latter exceeds the
// budget.
func NewPool(tick *atomic.Int64, budget int64, evict func()) *Pool {
	return &Pool{tick: tick, budget: budget, evict: evict}
}

// Pending returns the number of bytes queued for slow readers.
func (p *Pool) Pending() int64 { return p.pending.Load() }

// Stalled returns the memory held by connections that are blocked in Flush.
func (p *Pool) Stalled() int64 { return p.stalled.Load() }

// Sent returns the number of bytes written since the last ResetSent.
func (p *Pool) Sent() int64 { return p.sent.Load() }

// ResetSent resets the count of written bytes.
func (p *Pool) ResetSent() { p.sent.Store(0) }

// Account tracks one client's share of a server-wide total.
type Account struct {
	own atomic.Int64
	sum *atomic.Int64
}

// Init binds the account to the total that it contributes to.
func (a *Account) Init(sum *atomic.Int64) { a.sum = sum }

// Load returns the client's share.
func (a *Account) Load() int64 { return a.own.Load() }

func (a *Account) add(n int64) (own, sum int64) { return a.own.Add(n), a.sum.Add(n) }

// Set sets the client's share to n and returns the change.
func (a *Account) Set(n int64) (grown int64) {
	grown = n - a.own.Swap(n)
	a.sum.Add(grown)
	return grown
}

// Init prepares o to write to sock within the limits of pool.
func (o *Output) Init(sock *Socket, pool *Pool) {
	o.sock, o.pool = sock, pool
	o.pending.sum, o.stalled.sum = &pool.pending, &pool.stalled
}

// buffers holds empty reply buffers. A connection needs one only between encoding and flushing, so
// a few buffers serve any number of connections.
var buffers = sync.Pool{New: func() any { return new([]byte) }}

// Borrow sets Buf to a shared buffer if Buf is nil. Call it before appending to Buf. The next Flush
// returns the buffer, so the caller must not keep a reference to it. Flush never reuses a Buf that
// was not borrowed.
func (o *Output) Borrow() {
	if o.Buf == nil {
		o.borrowed, _ = buffers.Get().(*[]byte)
		o.Buf = *o.borrowed
	}
}

// release sets Buf to nil and makes a borrowed buffer available to other connections.
func (o *Output) release() {
	if o.borrowed != nil && cap(o.Buf) <= maxPooledBuffer {
		*o.borrowed = o.Buf[:0]
		buffers.Put(o.borrowed)
	}
	o.Buf, o.borrowed = nil, nil
}

// detach sets Buf to nil and returns it for writing from the given offset. Pending output is
// accounted for by length, so it must not keep a borrowed buffer of a much larger capacity alive.
func (o *Output) detach(from int) queued {
	q := queued{buf: o.Buf, from: from, shared: o.borrowed == nil}
	if rest := o.Buf[from:]; !q.shared && len(rest) < cap(o.Buf)/2 {
		q = queued{buf: bytes.Clone(rest)}
	} else {
		o.borrowed = nil
	}
	o.release()
	return q
}

// Flush sends Buf and sets it to nil. It returns ErrOutputLimit if the pending output exceeds
// limit.Hard. It blocks while more than maxPending bytes are pending.
func (o *Output) Flush(limit OutputLimit, maxPending int64) error {
	if len(o.Buf) == 0 {
		o.release()
		return nil
	}
	if o.writing.Load() {
		return o.enqueue(o.detach(0), limit, maxPending)
	}
	n, err := o.sendNow()
	if err != nil {
		return err
	}
	o.pool.sent.Add(int64(n))
	if n < len(o.Buf) || o.sock.hasBuffered() {
		return o.enqueue(o.detach(n), limit, maxPending)
	}
	o.release()
	return nil
}

// sendNow writes as much of Buf as it can without blocking for long and returns the number of bytes
// written.
func (o *Output) sendNow() (n int, err error) {
	switch {
	case o.sock.canTryWrite():
		return o.sock.tryWrite(o.Buf)
	case len(o.Buf) > maxInlineWrite:
		return 0, nil
	}
	o.progress.Store(o.pool.tick.Load())
	o.inlineWrite.Store(true)
	defer o.inlineWrite.Store(false)
	return o.sock.Write(o.Buf)
}

// enqueue hands q to the writer goroutine and blocks while too much output is pending.
func (o *Output) enqueue(q queued, limit OutputLimit, maxPending int64) error {
	// If a reply owns a large value, Unsent already counts it.
	n, held := int64(len(q.buf)), int64(min(cap(q.buf), maxPooledBuffer))+o.Unsent
	if q.shared {
		held = MinPending + o.Unsent
	}
	o.mu.Lock()
	if err := o.mu.err; err != nil {
		o.mu.Unlock()
		return err
	}
	o.mu.queue = append(o.mu.queue, q)
	waiting, total := o.pending.add(n)
	if !o.writing.Load() {
		o.overSoftSince.Store(0)
		o.progress.Store(o.pool.tick.Load())
		if o.progressed == nil {
			o.progressed = make(chan struct{}, 1)
		}
		o.writing.Store(true) // must be set last, because observers may wait on the channel
		go o.write()
	}
	o.mu.Unlock()
	if limit.Hard > 0 && waiting > limit.Hard {
		return ErrOutputLimit
	}
	if !o.isFull(waiting, total, maxPending) {
		return nil
	}
	return o.stall(held, maxPending)
}

// isFull reports whether Flush must block. own is the number of bytes pending for this client, and
// total is the number pending for all clients.
func (o *Output) isFull(own, total, maxPending int64) bool {
	return own > maxPending || total > o.pool.budget && own > MinPending
}

// stall blocks until the client has read enough of its output. held is the memory that the
// connection retains in the meantime; it is not covered by the budget for pending bytes.
func (o *Output) stall(held, maxPending int64) error {
	o.stalled.Set(held)
	defer o.stalled.Set(0)
	if o.pool.stalled.Load() > o.pool.budget {
		o.pool.evict()
	}
	for {
		<-o.progressed
		// Read the count first, because abandon sets the error before it clears the count.
		own, total := o.pending.add(0)
		if err := o.err(); err != nil || !o.isFull(own, total, maxPending) {
			return err
		}
	}
}

// Queued returns the number and total size of the queued buffers. It is safe for concurrent use.
func (o *Output) Queued() (buffers int, bytes int64) {
	bytes = o.pending.Load()
	if bytes == 0 {
		return 0, 0
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.mu.queue) + 1, bytes // +1 for the buffer being written
}

// Pending returns the number of queued bytes.
func (o *Output) Pending() int64 { return o.pending.Load() }

// Stalled returns the memory that the connection holds while blocked in Flush, and 0 otherwise.
func (o *Output) Stalled() int64 { return o.stalled.Load() }

// ReleaseStalled stops charging the stalled memory to the pool. Call it when evicting a client.
func (o *Output) ReleaseStalled() { o.stalled.Set(0) }

// LastProgress returns the tick at which a blocking write last started or made progress.
func (o *Output) LastProgress() int64 { return o.progress.Load() }

func (o *Output) err() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.mu.err
}

func (o *Output) write() {
	for {
		o.mu.Lock()
		if len(o.mu.queue) == 0 {
			o.mu.queue = nil
			o.writing.Store(false)
			o.mu.Unlock()
			o.signal()
			return
		}
		q := o.mu.queue[0]
		o.mu.queue[0] = queued{}
		o.mu.queue = o.mu.queue[1:]
		o.mu.Unlock()
		if err := o.writeBuffer(q.buf[q.from:]); err != nil {
			o.abandon(err)
			return
		}
		o.pending.add(-int64(len(q.buf)))
		o.signal()
	}
}

// writeBuffer writes one queued buffer. An empty buffer only flushes the socket.
func (o *Output) writeBuffer(buf []byte) error {
	for {
		n, err := o.sock.Write(buf[:min(len(buf), writeChunk)])
		o.pool.sent.Add(int64(n))
		o.progress.Store(o.pool.tick.Load())
		o.signal() // the pool may be within its budget again
		if buf = buf[n:]; err != nil || len(buf) == 0 {
			return err
		}
	}
}

// abandon drops the queue. It leaves o.writing set so that the next Flush calls enqueue, which
// returns the error.
func (o *Output) abandon(err error) {
	o.mu.Lock()
	o.mu.err = err
	o.mu.queue = nil
	o.mu.Unlock()
	o.pending.Set(0)
	o.signal()
}

func (o *Output) signal() { wake.Notify(o.progressed) }

// Drain waits until nothing is pending, the connection fails or the timeout expires. Drain may
// consume a wakeup meant for a blocked Flush, so it sends another before returning.
func (o *Output) Drain(timeout time.Duration) {
	if !o.writing.Load() {
		return
	}
	defer o.signal()
	t := time.NewTimer(timeout)
	defer t.Stop()
	for o.writing.Load() && o.err() == nil {
		select {
		case <-o.progressed:
		case <-t.C:
			return
		}
	}
}

// Busy reports whether output is waiting for the client to read.
func (o *Output) Busy() bool { return o.writing.Load() || o.inlineWrite.Load() }

// TooSlow reports whether writing has made no progress for the given number of ticks, or whether
// the pending output has exceeded the soft limit for too long.
func (o *Output) TooSlow(tick int64, l OutputLimit, timeout int64) bool {
	if tick-o.progress.Load() > timeout {
		return true
	}
	if l.Soft == 0 || o.pending.Load() <= l.Soft {
		o.overSoftSince.Store(0)
		return false
	}
	if o.overSoftSince.CompareAndSwap(0, tick) {
		return false
	}
	return tick-o.overSoftSince.Load() > Ticks(l.SoftFor)
}
