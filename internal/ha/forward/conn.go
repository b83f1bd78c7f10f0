package forward

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/sys/codec"
	"github.com/holdfast/holdfast/internal/sys/wake"
	"github.com/holdfast/holdfast/store"
)

var (
	// ErrRefused means that the request was not and will not be executed, because it was never sent
	// or the peer is not the master. It is safe to retry.
	ErrRefused = errors.New("forward: request rejected and not executed")
	// ErrUnknown means that the request was sent but no response arrived.
	ErrUnknown = errors.New("forward: no response, outcome unknown")
	// ErrUnsupported is returned for a request that only a newer release understands.
	ErrUnsupported = errors.New("the master's release does not support this request")
)

// InDoubt converts err, the result of proposing a change, into an error for the client. Any error
// other than a resp.Error becomes resp.ErrInDoubt, because the change may still be committed.
func InDoubt(err error) error {
	if coded, ok := errors.AsType[resp.Error](err); ok {
		return coded
	}
	if err != nil {
		return resp.ErrInDoubt
	}
	return nil
}

const (
	writeBuffer = 64 << 10
	// writeTimeout is how long the peer may take to read writeChunk bytes.
	writeTimeout = 5 * time.Second
	writeChunk   = 4 << 20
	// responseTimeout limits the wait for a response once the request is sent. It is longer than
	// the proposal timeout. A request that was queued for this long is refused instead of sent.
	responseTimeout = 8 * time.Second
)

// Conn sends pipelined requests to a peer over one connection, in the order in which they are
// issued. All methods are safe for concurrent use.
type Conn struct {
	conn     net.Conn
	timeouts *clock.Pausable
	wake     chan struct{}
	wg       sync.WaitGroup
	dead     atomic.Bool // set only while mu is held

	mu struct {
		sync.Mutex
		id        uint64
		queue     []*request          // not yet sent
		sent      map[uint64]*request // awaiting a response
		bytes     int                 // total size of the requests awaiting a response
		responses uint64              // number of responses received
		// writing is set if the writer has dequeued a request that may not be in the sent map yet.
		writing bool
		idle    chan struct{} // closed when no requests remain; nil unless Retire is waiting
	}
}

// request holds a request and its response. The done channel is closed once response or err is set.
type request struct {
	kind      byte
	encode    func(dst []byte) []byte
	id        uint64
	size      int           // encoded size; set before sending
	responses uint64        // value of Conn.mu.responses when the request was sent; guarded by Conn.mu
	queuedAt  time.Duration // on the timeouts clock
	sentAt    time.Duration // likewise; guarded by Conn.mu
	done      chan struct{}
	response  frame
	err       error
}

// NewConn takes ownership of conn and returns a Conn, which the caller must close. Command timeouts
// are measured on the timeouts clock, or in real time if timeouts is nil.
func NewConn(conn net.Conn, timeouts *clock.Pausable) *Conn {
	c := &Conn{conn: conn, timeouts: timeouts, wake: make(chan struct{}, 1)}
	c.mu.sent = map[uint64]*request{}
	c.wg.Go(c.write)
	c.wg.Go(c.read)
	return c
}

// Broken reports whether the connection has failed or been closed.
func (c *Conn) Broken() bool { return c.dead.Load() }

// Close closes the connection and waits for its goroutines. Requests awaiting a response fail with
// ErrUnknown, and unsent ones with ErrRefused.
func (c *Conn) Close() {
	c.fail()
	c.wg.Wait()
}

// Retire closes the connection once all requests have completed or the timeout expires.
func (c *Conn) Retire(timeout time.Duration) {
	idle := make(chan struct{})
	c.mu.Lock()
	c.mu.idle = idle
	c.checkIdleLocked()
	c.mu.Unlock()
	t := time.NewTimer(timeout)
	defer t.Stop()
	select {
	case <-idle:
	case <-t.C:
	}
	c.Close()
}

func (c *Conn) checkIdleLocked() {
	if c.mu.idle != nil && !c.mu.writing && len(c.mu.queue) == 0 && len(c.mu.sent) == 0 {
		close(c.mu.idle)
		c.mu.idle = nil
	}
}

func (c *Conn) fail() {
	c.mu.Lock()
	if c.Broken() {
		c.mu.Unlock()
		return
	}
	c.dead.Store(true)
	queue, sent := c.mu.queue, c.mu.sent
	c.mu.queue, c.mu.sent, c.mu.writing = nil, nil, false
	c.checkIdleLocked()
	c.mu.Unlock()
	_ = c.conn.Close() // nothing useful can be done with an error
	wake.Notify(c.wake)
	for _, x := range queue {
		x.end(frame{}, ErrRefused)
	}
	for _, x := range sent {
		x.end(frame{}, ErrUnknown)
	}
}

func (x *request) end(res frame, err error) {
	x.response, x.err = res, err
	close(x.done)
}

// enqueue queues a request. encode is called at most once, before the request completes.
func (c *Conn) enqueue(kind byte, encode func(dst []byte) []byte) *request {
	x := &request{kind: kind, encode: encode, queuedAt: c.timeouts.Now(), done: make(chan struct{})}
	c.mu.Lock()
	if c.Broken() {
		c.mu.Unlock()
		x.end(frame{}, ErrRefused)
		return x
	}
	c.mu.id++
	x.id = c.mu.id
	c.mu.queue = append(c.mu.queue, x)
	c.mu.Unlock()
	wake.Notify(c.wake)
	return x
}

func (c *Conn) next() *request {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.writing = len(c.mu.queue) > 0; !c.mu.writing {
		c.mu.queue = nil
		c.checkIdleLocked()
		return nil
	}
	x := c.mu.queue[0]
	c.mu.queue[0] = nil
	c.mu.queue = c.mu.queue[1:]
	return x
}

// markSent records that a request is about to be sent, so its outcome is unknown until the response
// arrives. It returns false if the connection is closed.
func (c *Conn) markSent(x *request) bool {
	now := c.timeouts.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.Broken() {
		return false
	}
	c.mu.sent[x.id] = x
	x.sentAt, x.responses = now, c.mu.responses
	c.mu.bytes += x.size
	return true
}

// overtaken reports whether x is still awaiting its response although other responses have arrived
// since it was sent. If so, the connection is healthy, and the writer no longer needs x's batch.
func (c *Conn) overtaken(x *request) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.sent[x.id] == x && c.mu.responses > x.responses
}

func (c *Conn) write() {
	defer c.fail()
	w := bufio.NewWriterSize(timeoutConn{c.conn, writeTimeout}, writeBuffer)
	var buf []byte
	for {
		x := c.next()
		if x == nil {
			if w.Flush() != nil {
				return
			}
			<-c.wake
			if c.Broken() {
				return
			}
			continue
		}
		if buf = x.encode(append(buf[:0], make([]byte, headLen)...)); !c.post(w, x, buf) {
			return
		}
		if cap(buf) > writeBuffer {
			buf = nil
		}
	}
}

// post sends the request in buf, whose first headLen bytes are reserved for the header. It returns
// false if the connection is closed. An oversized request is rejected locally, because the peer
// would close the connection and fail all other requests.
func (c *Conn) post(w *bufio.Writer, x *request, buf []byte) bool {
	x.size = len(buf) - headLen
	switch {
	case x.size > maxRequest:
		x.end(frame{}, resp.ErrRequestTooBig)
		return true
	case c.timeouts.Now()-x.queuedAt > responseTimeout:
		x.end(frame{}, ErrRefused) // the caller retries if its client is still waiting
		return true
	case !c.awaitCapacity(w, x.size), !c.markSent(x):
		x.end(frame{}, ErrRefused)
		return false
	}
	appendHead(buf[:0], x.kind, x.id, x.size)
	_, err := w.Write(buf)
	return err == nil
}

// awaitCapacity waits until the peer is ready to read a request of the given size. It returns false
// if the connection is closed. Sending the request earlier could stall the connection while a long
// request delays the responses, and a stalled connection gets closed.
func (c *Conn) awaitCapacity(w *bufio.Writer, size int) bool {
	for {
		c.mu.Lock()
		ok := hasCapacity(len(c.mu.sent), c.mu.bytes, size)
		c.mu.Unlock()
		if ok {
			return true
		}
		if w.Flush() != nil {
			return false
		}
		<-c.wake
	}
}

// timeoutConn closes a connection whose peer stops reading. The timeout applies to each chunk of a
// large frame separately.
type timeoutConn struct {
	net.Conn
	timeout time.Duration
}

// Write implements io.Writer.
func (b timeoutConn) Write(p []byte) (n int, err error) {
	t := time.AfterFunc(b.timeout, func() { _ = b.Close() }) // makes the write fail
	defer t.Stop()
	for err == nil && n < len(p) {
		t.Reset(b.timeout)
		var more int
		more, err = b.Conn.Write(p[n:min(len(p), n+writeChunk)])
		n += more
	}
	return n, err
}

func (c *Conn) read() {
	defer c.fail()
	r := bufio.NewReader(c.conn)
	for {
		f, err := readFrame(r, maxResponse)
		if err != nil {
			return
		}
		c.mu.Lock()
		x := c.mu.sent[f.id]
		delete(c.mu.sent, f.id)
		if x != nil {
			c.mu.bytes -= x.size
		}
		if c.mu.writing { // awaitCapacity may be waiting
			wake.Notify(c.wake)
		}
		c.mu.responses++
		c.checkIdleLocked()
		c.mu.Unlock()
		if x == nil {
			return // response to an unknown request
		}
		x.end(f, nil)
	}
}

// wait returns the response body. The response must be of the given kind.
func (x *request) wait(ctx context.Context, want byte) ([]byte, error) {
	switch {
	case !wake.Wait(ctx, x.done):
		return nil, ErrUnknown
	case x.err != nil:
		return nil, x.err
	case x.response.kind == want:
		return x.response.body, nil
	case x.response.kind == respRejected:
		return nil, ErrRefused
	case x.response.kind == respError:
		return nil, resp.Error(x.response.body)
	}
	return nil, ErrUnknown
}

// number sends a request whose response is a number.
func (c *Conn) number(ctx context.Context, kind byte, encode func(dst []byte) []byte) (uint64, error) {
	body, err := c.enqueue(kind, encode).wait(ctx, respNumber)
	if err != nil {
		return 0, err
	}
	n, size := binary.Uvarint(body)
	if size != len(body) || size <= 0 {
		return 0, ErrUnknown
	}
	return n, nil
}

func emptyBody(dst []byte) []byte { return dst }

// Index returns a read index: a log index that covers every reply that the master sent before the
// call. The master confirms its leadership first.
func (c *Conn) Index(ctx context.Context) (uint64, error) { return c.number(ctx, reqIndex, emptyBody) }

// Expire asks the master to commit the removal of expired keys, and returns the resulting index.
func (c *Conn) Expire(ctx context.Context, keys []store.ExpiredKey) (uint64, error) {
	return c.number(ctx, reqExpire, func(dst []byte) []byte { return appendExpiredKeys(dst, keys) })
}

// AwaitMaster waits until the peer is the established and confirmed master, and returns its term.
func (c *Conn) AwaitMaster(ctx context.Context) (term uint64, err error) {
	return c.number(ctx, reqMaster, emptyBody)
}

// Versions returns the versions of keys for WATCH, as read on a confirmed master.
func (c *Conn) Versions(ctx context.Context, db int, keys [][]byte) ([]uint64, error) {
	body, err := c.enqueue(reqVersions, func(dst []byte) []byte { return appendCall(dst, db, keys) }).wait(ctx, respNumbers)
	if err != nil {
		return nil, err
	}
	list := make([]uint64, 0, len(keys))
	d := decode(body)
	for range keys {
		list = append(list, d.Uvarint())
	}
	if !d.Done() {
		return nil, ErrUnknown
	}
	return list, nil
}

// Acked returns how many replicas have acknowledged the master's log up to index.
func (c *Conn) Acked(ctx context.Context, index uint64) (uint64, error) {
	return c.number(ctx, reqAcked, func(dst []byte) []byte { return binary.AppendUvarint(dst, index) })
}

// HandOver asks the master to start a handover. target is the successor, or "" to let the master
// choose. An error of type resp.Error is meant for the client.
func (c *Conn) HandOver(ctx context.Context, target string) error {
	_, err := c.number(ctx, reqHandover, func(dst []byte) []byte { return append(dst, target...) })
	return err
}

// Conceal asks the peer not to reveal to clients, for a short time, that it has become the master.
func (c *Conn) Conceal(ctx context.Context) error {
	_, err := c.number(ctx, reqConceal, emptyBody)
	return err
}

// Announce asks the peer to reveal to clients that it is the master.
func (c *Conn) Announce(ctx context.Context) error {
	_, err := c.number(ctx, reqAnnounce, emptyBody)
	return err
}

// HoldAnswers asks the peer to briefly delay its replies to master address queries, until it learns
// of a master in a later term.
func (c *Conn) HoldAnswers(ctx context.Context, term uint64) error {
	_, err := c.number(ctx, reqHold, func(dst []byte) []byte { return binary.AppendUvarint(dst, term) })
	return err
}

// CallMaster asks the master to execute an administrative request and returns a log index that
// covers it. This package does not interpret the request. An error of type resp.Error is meant for
// the client.
func (c *Conn) CallMaster(ctx context.Context, args ...string) (index uint64, err error) {
	return c.number(ctx, reqAdmin, func(dst []byte) []byte {
		for _, w := range args {
			dst = codec.AppendBytes(dst, w)
		}
		return dst
	})
}

// Part is the range of a batch's requests that is sent in one frame.
type Part struct {
	From, To int // requests [From, To) of the batch
	call     *request
}

// Send queues as many of b's requests as fit into one frame, starting at index from. The requests
// must not be modified until the returned Part completes.
func (c *Conn) Send(b *command.Batch, from int) *Part { return c.sendFor(nil, b, from) }

// sendFor is like Send, but also sends the client's address unless it is empty.
func (c *Conn) sendFor(client []byte, b *command.Batch, from int) *Part {
	p := &Part{From: from, To: frameEnd(b.Requests, from)}
	p.call = c.enqueue(reqUnits, func(dst []byte) []byte {
		dst = binary.AppendUvarint(dst, uint64(p.To-p.From))
		for i := p.From; i < p.To; i++ {
			dst = appendUnit(dst, &b.Requests[i])
		}
		if len(client) > 0 {
			dst = codec.AppendBytes(dst, client)
		}
		return dst
	})
	return p
}

// Wait returns the result of each request in the part, and a log index that covers them. It returns
// ErrRefused or a resp.Error if the requests were not executed and never will be. It returns
// ErrUnknown after any other failure, including a timeout.
func (p *Part) Wait(c *Conn) (index uint64, list []Result, err error) {
	body, err := c.awaitResults(p.call)
	if err == nil {
		index, list, err = parseResults(body, p.To-p.From)
	}
	if err == nil || errors.Is(err, ErrRefused) {
		return index, list, err
	}
	if _, final := errors.AsType[resp.Error](err); final {
		return 0, nil, err
	}
	if c.overtaken(p.call) {
		return 0, nil, ErrUnknown
	}
	c.fail() // the peer is unresponsive or sent a malformed response
	<-p.call.done
	if errors.Is(p.call.err, ErrRefused) {
		return 0, nil, ErrRefused // the request was never sent
	}
	return 0, nil, ErrUnknown
}

// awaitResults waits for the response to x until responseTimeout after x was sent. The time in this
// node's own queue does not count, or a backlog would break a healthy connection. If the peer is
// unresponsive, the requests ahead of x time out and close the connection.
func (c *Conn) awaitResults(x *request) ([]byte, error) {
	for left := responseTimeout; left > 0; left = c.timeLeft(x) {
		ctx, cancel := c.timeouts.WithTimeout(context.Background(), left)
		done := wake.Wait(ctx, x.done)
		cancel()
		if done {
			return x.wait(context.Background(), respResults)
		}
	}
	return nil, ErrUnknown
}

// timeLeft returns how much of responseTimeout remains for x.
func (c *Conn) timeLeft(x *request) time.Duration {
	now := c.timeouts.Now()
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.mu.sent[x.id] != x {
		return responseTimeout
	}
	return x.sentAt + responseTimeout - now
}
