package respserver

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/sys/wake"
)

// errOutputLimit closes a client for which too much waits.
var errOutputLimit = errors.New("client-output-buffer-limit exceeded")

const (
	keptOutput    = 16 << 10  // the largest reply buffer an idle connection keeps
	flushAt       = 256 << 10 // replies of one pipeline are sent in pieces of about this size
	writeChunk    = 256 << 10 // bytes after which a slow reader counts as alive
	pendingMax    = 128 << 20 // bytes for one slow reader after which its commands wait
	directWrite   = 16 << 10  // what is sent at once if the socket cannot say what it has room for
	pendingAlways = 64 << 10  // what may wait for any client, whatever the server's budget
)

// output sends the replies of a connection. They are gathered in buf; flush sends what the client
// takes without waiting, and leaves the rest to a goroutine. So the connection still reads:
// clients may send a long pipeline before they read the first reply. Once too much waits, flush
// waits too.
//
// buf and flush belong to the goroutine that holds the client's turn.
type output struct {
	sock *socket
	buf  []byte
	// unsent is the memory of the replies that the connection has built and not yet encoded.
	unsent int64

	direct   atomic.Bool   // the connection's own goroutine is in a write that may wait
	writing  atomic.Bool   // the writing goroutine runs
	pending  account       // bytes that it has not written
	stalled  account       // the memory that the connection holds while flush waits; otherwise 0
	progress atomic.Int64  // the server's tick when it last wrote a chunk
	over     atomic.Int64  // the tick since which pending is above the soft limit, 0 if it is not
	room     chan struct{} // holds one token after it wrote something or failed
	all      *outputs

	mu struct {
		sync.Mutex
		queue [][]byte
		err   error
	}
}

// outputs is what the outputs of a server share.
type outputs struct {
	tick    *atomic.Int64 // the server's
	pending atomic.Int64  // bytes that wait for slow readers
	sent    atomic.Int64  // bytes written
	stalled atomic.Int64  // memory of the connections whose flush waits
	budget  int64         // of pending, and of stalled
	evict   func()        // called when stalled exceeds the budget
}

// account is one client's part of a sum over all clients.
type account struct {
	own atomic.Int64
	sum *atomic.Int64
}

// add changes the client's part by n and returns it with the sum.
func (a *account) add(n int64) (own, sum int64) { return a.own.Add(n), a.sum.Add(n) }

// set returns by how much the client's part has grown.
func (a *account) set(n int64) (grown int64) {
	grown = n - a.own.Swap(n)
	a.sum.Add(grown)
	return grown
}

func (o *output) init(sock *socket, all *outputs) {
	o.sock, o.all = sock, all
	o.pending.sum, o.stalled.sum = &all.pending, &all.stalled
}

// flush sends what was gathered, and keeps the buffer only if it is small. limit is that of the
// client's class; most is how much may be pending before flush waits.
func (o *output) flush(limit OutputLimit, most int64) error {
	if len(o.buf) == 0 {
		return nil
	}
	if o.writing.Load() {
		return o.enqueue(limit, most)
	}
	n, err := o.sendNow()
	if err != nil {
		return err
	}
	o.all.sent.Add(int64(n))
	if n < len(o.buf) || o.sock.Held() {
		o.buf = o.buf[n:]
		return o.enqueue(limit, most)
	}
	if o.buf = o.buf[:0]; cap(o.buf) > keptOutput {
		o.buf = nil
	}
	return nil
}

// sendNow returns how many bytes of buf it could write without a long wait.
func (o *output) sendNow() (n int, err error) {
	switch {
	case o.sock.patient():
		return o.sock.TryWrite(o.buf)
	case len(o.buf) > directWrite:
		return 0, nil
	}
	o.progress.Store(o.all.tick.Load())
	o.direct.Store(true)
	defer o.direct.Store(false)
	return o.sock.Write(o.buf)
}

// enqueue hands the buffer to the writing goroutine and waits while too much is pending.
func (o *output) enqueue(limit OutputLimit, most int64) error {
	// A larger buffer is a value that is passed without a copy. If a reply owns it, unsent has it.
	n, held := int64(len(o.buf)), int64(min(cap(o.buf), 2*flushAt))+o.unsent
	o.mu.Lock()
	if err := o.mu.err; err != nil {
		o.mu.Unlock()
		return err
	}
	o.mu.queue = append(o.mu.queue, o.buf)
	o.buf = nil
	waiting, total := o.pending.add(n)
	if !o.writing.Load() {
		o.over.Store(0)
		o.progress.Store(o.all.tick.Load())
		if o.room == nil {
			o.room = make(chan struct{}, 1)
		}
		o.writing.Store(true) // last: who sees it may wait for room
		go o.write()
	}
	o.mu.Unlock()
	if limit.Hard > 0 && waiting > limit.Hard {
		return errOutputLimit
	}
	if !o.full(waiting, total, most) {
		return nil
	}
	return o.stall(held, most)
}

// full reports whether flush must wait, given the bytes pending for this client and for all.
func (o *output) full(own, total, most int64) bool {
	return own > most || total > o.all.budget && own > pendingAlways
}

// stall waits until the client has read enough. held is the memory that the connection keeps
// meanwhile and that the budget of pending bytes therefore does not limit.
func (o *output) stall(held, most int64) error {
	o.stalled.set(held)
	defer o.stalled.set(0)
	if o.all.stalled.Load() > o.all.budget {
		o.all.evict()
	}
	for {
		<-o.room
		own, total := o.pending.add(0) // before the error: abandon sets that first, then frees the bytes
		if err := o.err(); err != nil || !o.full(own, total, most) {
			return err
		}
	}
}

// waiting is what the writing goroutine has not written, in pieces and bytes. It is safe for
// concurrent use.
func (o *output) waiting() (pieces int, bytes int64) {
	bytes = o.pending.own.Load()
	if bytes == 0 {
		return 0, 0
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.mu.queue) + 1, bytes // one of them is being written
}

func (o *output) err() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.mu.err
}

// write sends the queue until it is empty or the connection ends.
func (o *output) write() {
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
func (o *output) writePiece(piece []byte) error {
	for {
		n, err := o.sock.Write(piece[:min(len(piece), writeChunk)])
		o.pending.add(int64(-n))
		o.all.sent.Add(int64(n))
		o.progress.Store(o.all.tick.Load())
		o.signal()
		if piece = piece[n:]; err != nil || len(piece) == 0 {
			return err
		}
	}
}

// abandon drops what waits. writing stays set, so that the next flush calls enqueue, which returns
// the error.
func (o *output) abandon(err error) {
	o.mu.Lock()
	o.mu.err = err
	o.mu.queue = nil
	o.mu.Unlock()
	o.pending.set(0)
	o.signal()
}

func (o *output) signal() { wake.Notify(o.room) }

// drained waits until nothing is pending, the connection has failed, or closeBound is over. A flush
// that waits at the same time takes tokens from room too, so the last one is passed on.
func (o *output) drained() {
	if !o.writing.Load() {
		return
	}
	defer o.signal()
	t := time.NewTimer(closeBound)
	defer t.Stop()
	for o.writing.Load() && o.err() == nil {
		select {
		case <-o.room:
		case <-t.C:
			return
		}
	}
}

// busy reports whether something waits for the client to read.
func (o *output) busy() bool { return o.writing.Load() || o.direct.Load() }

// slow reports whether writing has made no progress for bound ticks, or more than the soft limit
// has been pending for too long.
func (o *output) slow(tick int64, l OutputLimit, bound int64) bool {
	if tick-o.progress.Load() > bound {
		return true
	}
	if l.Soft == 0 || o.pending.own.Load() <= l.Soft {
		o.over.Store(0)
		return false
	}
	if o.over.CompareAndSwap(0, tick) {
		return false
	}
	return tick-o.over.Load() > ticks(l.SoftFor)
}
