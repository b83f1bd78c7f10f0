package clientconn

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/sys/wake"
)

// ErrOutputLimit closes a client for which too much waits.
var ErrOutputLimit = errors.New("client-output-buffer-limit exceeded")

// OutputLimit is one class of client-output-buffer-limit.
type OutputLimit = config.OutputLimit

// TickPeriod is the resolution of connection timeouts, which are counted in ticks of the server.
const TickPeriod = 100 * time.Millisecond

// Ticks converts d to ticks, rounding up.
func Ticks(d time.Duration) int64 { return int64((d + TickPeriod - 1) / TickPeriod) }

const (
	keptOutput     = 16 << 10  // the largest reply buffer an idle connection keeps
	FlushThreshold = 256 << 10 // replies of one pipeline are sent in pieces of about this size
	writeChunk     = 256 << 10 // bytes after which a slow reader counts as alive
	MaxPending     = 128 << 20 // bytes for one slow reader after which its commands wait
	directWrite    = 16 << 10  // what is sent at once if the socket cannot say what it has room for
	MinPending     = 64 << 10  // what may wait for any client, whatever the server's budget
)

// Output sends the replies of a connection. They are gathered in buf; flush sends what the client
// takes without waiting, and leaves the rest to a goroutine. So the connection still reads:
// clients may send a long pipeline before they read the first reply. Once too much waits, flush
// waits too.
//
// Buf and flush belong to the goroutine that holds the client's turn.
type Output struct {
	sock *Socket
	Buf  []byte
	// unsent is the memory of the replies that the connection has built and not yet encoded.
	Unsent int64

	direct   atomic.Bool   // the connection's own goroutine is in a write that may wait
	writing  atomic.Bool   // the writing goroutine runs
	pending  Account       // bytes that it has not written
	stalled  Account       // the memory that the connection holds while flush waits; otherwise 0
	progress atomic.Int64  // the server's tick when it last wrote a chunk
	over     atomic.Int64  // the tick since which pending is above the soft limit, 0 if it is not
	room     chan struct{} // holds one token after it wrote something or failed
	pool     *Pool

	mu struct {
		sync.Mutex
		queue [][]byte
		err   error
	}
}

// Pool is what the outputs of a server share.
type Pool struct {
	tick    *atomic.Int64 // the server's
	pending atomic.Int64  // bytes that wait for slow readers
	sent    atomic.Int64  // bytes written
	stalled atomic.Int64  // memory of the connections whose flush waits
	budget  int64         // of pending, and of stalled
	evict   func()        // called when stalled exceeds the budget
}

// NewPool returns a Pool that reads the current tick from tick. The budget applies separately to
// pending bytes and to the memory of stalled outputs. When the latter exceeds it, evict is called.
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

// Account is one client's part of a sum over all clients.
type Account struct {
	own atomic.Int64
	sum *atomic.Int64
}

// Init binds the account to the total that it contributes to.
func (a *Account) Init(sum *atomic.Int64) { a.sum = sum }

// Load returns the client's share.
func (a *Account) Load() int64 { return a.own.Load() }

// add changes the client's part by n and returns it with the sum.
func (a *Account) add(n int64) (own, sum int64) { return a.own.Add(n), a.sum.Add(n) }

// Set returns by how much the client's part has grown.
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

// Flush sends what was gathered, and keeps the buffer only if it is small. limit is that of the
// client's class; most is how much may be pending before flush waits.
func (o *Output) Flush(limit OutputLimit, most int64) error {
	if len(o.Buf) == 0 {
		return nil
	}
	if o.writing.Load() {
		return o.enqueue(limit, most)
	}
	n, err := o.sendNow()
	if err != nil {
		return err
	}
	o.pool.sent.Add(int64(n))
	if n < len(o.Buf) || o.sock.held() {
		o.Buf = o.Buf[n:]
		return o.enqueue(limit, most)
	}
	if o.Buf = o.Buf[:0]; cap(o.Buf) > keptOutput {
		o.Buf = nil
	}
	return nil
}

// sendNow returns how many bytes of buf it could write without a long wait.
func (o *Output) sendNow() (n int, err error) {
	switch {
	case o.sock.patient():
		return o.sock.tryWrite(o.Buf)
	case len(o.Buf) > directWrite:
		return 0, nil
	}
	o.progress.Store(o.pool.tick.Load())
	o.direct.Store(true)
	defer o.direct.Store(false)
	return o.sock.Write(o.Buf)
}

// enqueue hands the buffer to the writing goroutine and waits while too much is pending.
func (o *Output) enqueue(limit OutputLimit, most int64) error {
	// A larger buffer is a value that is passed without a copy. If a reply owns it, unsent has it.
	n, held := int64(len(o.Buf)), int64(min(cap(o.Buf), 2*FlushThreshold))+o.Unsent
	o.mu.Lock()
	if err := o.mu.err; err != nil {
		o.mu.Unlock()
		return err
	}
	o.mu.queue = append(o.mu.queue, o.Buf)
	o.Buf = nil
	waiting, total := o.pending.add(n)
	if !o.writing.Load() {
		o.over.Store(0)
		o.progress.Store(o.pool.tick.Load())
		if o.room == nil {
			o.room = make(chan struct{}, 1)
		}
		o.writing.Store(true) // last: who sees it may wait for room
		go o.write()
	}
	o.mu.Unlock()
	if limit.Hard > 0 && waiting > limit.Hard {
		return ErrOutputLimit
	}
	if !o.full(waiting, total, most) {
		return nil
	}
	return o.stall(held, most)
}

// full reports whether flush must wait, given the bytes pending for this client and for all.
func (o *Output) full(own, total, most int64) bool {
	return own > most || total > o.pool.budget && own > MinPending
}

// stall waits until the client has read enough. held is the memory that the connection keeps
// meanwhile and that the budget of pending bytes therefore does not limit.
func (o *Output) stall(held, most int64) error {
	o.stalled.Set(held)
	defer o.stalled.Set(0)
	if o.pool.stalled.Load() > o.pool.budget {
		o.pool.evict()
	}
	for {
		<-o.room
		own, total := o.pending.add(0) // before the error: abandon sets that first, then frees the bytes
		if err := o.err(); err != nil || !o.full(own, total, most) {
			return err
		}
	}
}

// Queued is what the writing goroutine has not written, in pieces and bytes. It is safe for
// concurrent use.
func (o *Output) Queued() (pieces int, bytes int64) {
	bytes = o.pending.Load()
	if bytes == 0 {
		return 0, 0
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.mu.queue) + 1, bytes // one of them is being written
}

// Pending returns the number of queued bytes.
func (o *Output) Pending() int64 { return o.pending.Load() }

// Stalled returns the memory that the connection holds while blocked in Flush, and 0 otherwise.
func (o *Output) Stalled() int64 { return o.stalled.Load() }

// ReleaseStalled stops charging that memory to the pool. Call it when evicting the connection.
func (o *Output) ReleaseStalled() { o.stalled.Set(0) }

// LastProgress returns the tick at which a blocking write last started or made progress.
func (o *Output) LastProgress() int64 { return o.progress.Load() }

func (o *Output) err() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.mu.err
}

// write sends the queue until it is empty or the connection ends.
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
		piece := o.mu.queue[0]
		o.mu.queue[0] = nil
		o.mu.queue = o.mu.queue[1:]
		o.mu.Unlock()
		if err := o.writePiece(piece); err != nil {
			o.abandon(err)
			return
		}
	}
}

// writePiece writes a piece, which is empty if only the socket holds something.
func (o *Output) writePiece(piece []byte) error {
	for {
		n, err := o.sock.Write(piece[:min(len(piece), writeChunk)])
		o.pending.add(int64(-n))
		o.pool.sent.Add(int64(n))
		o.progress.Store(o.pool.tick.Load())
		o.signal()
		if piece = piece[n:]; err != nil || len(piece) == 0 {
			return err
		}
	}
}

// abandon drops what waits. writing stays set, so that the next flush calls enqueue, which returns
// the error.
func (o *Output) abandon(err error) {
	o.mu.Lock()
	o.mu.err = err
	o.mu.queue = nil
	o.mu.Unlock()
	o.pending.Set(0)
	o.signal()
}

func (o *Output) signal() { wake.Notify(o.room) }

// Drain waits until nothing is pending, the connection has failed, or closeBound is over. A flush
// that waits at the same time takes tokens from room too, so the last one is passed on.
func (o *Output) Drain(timeout time.Duration) {
	if !o.writing.Load() {
		return
	}
	defer o.signal()
	t := time.NewTimer(timeout)
	defer t.Stop()
	for o.writing.Load() && o.err() == nil {
		select {
		case <-o.room:
		case <-t.C:
			return
		}
	}
}

// Busy reports whether something waits for the client to read.
func (o *Output) Busy() bool { return o.writing.Load() || o.direct.Load() }

// TooSlow reports whether writing has made no progress for bound ticks, or more than the soft limit
// has been pending for too long.
func (o *Output) TooSlow(tick int64, l OutputLimit, bound int64) bool {
	if tick-o.progress.Load() > bound {
		return true
	}
	if l.Soft == 0 || o.pending.Load() <= l.Soft {
		o.over.Store(0)
		return false
	}
	if o.over.CompareAndSwap(0, tick) {
		return false
	}
	return tick-o.over.Load() > Ticks(l.SoftFor)
}
