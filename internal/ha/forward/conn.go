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
	// ErrRefused says that nothing was done and nothing will be: the question was never sent, or
	// the other node is not the master. It may be repeated.
	ErrRefused = errors.New("forward: refused, nothing was done")
	// ErrUnknown says that the question was sent and no answer came.
	ErrUnknown = errors.New("forward: no answer, the outcome is unknown")
)

const (
	writeBuffer = 64 << 10
	// writeBound is how long the other node may take to read writePiece bytes.
	writeBound = 5 * time.Second
	writePiece = 4 << 20
	// answerBound is how long an answer may take. It is longer than the bound of a proposal.
	answerBound = 8 * time.Second
)

// Conn sends questions to another node over one connection, in the order in which they are asked,
// and without waiting for answers in between. All methods are safe for concurrent use.
type Conn struct {
	conn     net.Conn
	timeouts *clock.Pausable
	wake     chan struct{}
	wg       sync.WaitGroup
	dead     atomic.Bool

	mu struct {
		sync.Mutex
		closed  bool
		id      uint64
		queue   []*question          // not sent
		sent    map[uint64]*question // not answered
		bytes   int                  // of the questions in sent
		answers uint64               // so far
		writing bool                 // a question has left the queue and may not be among the sent ones yet
		settled chan struct{}        // closed when no question is left; nil unless Retire waits for that
	}
}

// question is a question and its answer. done is closed when answer or err is there.
type question struct {
	kind    byte
	encode  func(dst []byte) []byte
	id      uint64
	size    int    // encoded; set before it is sent
	answers uint64 // of the Conn when it was sent; guarded by its lock
	done    chan struct{}
	answer  frame
	err     error
}

// NewConn takes conn over. Close it. timeouts is the clock that limits the wait for the results of
// commands; nil for real time.
func NewConn(conn net.Conn, timeouts *clock.Pausable) *Conn {
	c := &Conn{conn: conn, timeouts: timeouts, wake: make(chan struct{}, 1)}
	c.mu.sent = map[uint64]*question{}
	c.wg.Go(c.write)
	c.wg.Go(c.read)
	return c
}

// Broken reports whether the connection has ended.
func (c *Conn) Broken() bool { return c.dead.Load() }

// Close ends the connection and waits for its goroutines. Questions that were sent and not answered
// end with ErrUnknown, questions that were not sent with ErrRefused.
func (c *Conn) Close() {
	c.fail()
	c.wg.Wait()
}

// Retire closes the connection when all questions are answered, after bound at the latest.
func (c *Conn) Retire(bound time.Duration) {
	settled := make(chan struct{})
	c.mu.Lock()
	c.mu.settled = settled
	c.settleLocked()
	c.mu.Unlock()
	t := time.NewTimer(bound)
	defer t.Stop()
	select {
	case <-settled:
	case <-t.C:
	}
	c.Close()
}

// settleLocked notifies Retire if no question is left.
func (c *Conn) settleLocked() {
	if c.mu.settled != nil && !c.mu.writing && len(c.mu.queue) == 0 && len(c.mu.sent) == 0 {
		close(c.mu.settled)
		c.mu.settled = nil
	}
}

// fail ends the connection and all its questions.
func (c *Conn) fail() {
	c.mu.Lock()
	if c.mu.closed {
		c.mu.Unlock()
		return
	}
	c.mu.closed = true
	c.dead.Store(true)
	queue, sent := c.mu.queue, c.mu.sent
	c.mu.queue, c.mu.sent, c.mu.writing = nil, nil, false
	c.settleLocked()
	c.mu.Unlock()
	_ = c.conn.Close() // an error changes nothing
	wake.Notify(c.wake)
	for _, x := range queue {
		x.end(frame{}, ErrRefused)
	}
	for _, x := range sent {
		x.end(frame{}, ErrUnknown)
	}
}

func (x *question) end(answer frame, err error) {
	x.answer, x.err = answer, err
	close(x.done)
}

// ask queues a question; encode is called at most once, before it has ended.
func (c *Conn) ask(kind byte, encode func(dst []byte) []byte) *question {
	x := &question{kind: kind, encode: encode, done: make(chan struct{})}
	c.mu.Lock()
	if c.mu.closed {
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

// next is the question to send, nil if there is none.
func (c *Conn) next() *question {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.writing = len(c.mu.queue) > 0; !c.mu.writing {
		c.mu.queue = nil
		c.settleLocked()
		return nil
	}
	x := c.mu.queue[0]
	c.mu.queue[0] = nil
	c.mu.queue = c.mu.queue[1:]
	return x
}

// sending records that a question is about to be sent: its outcome is unknown until it is answered.
// It returns false if the connection is closed.
func (c *Conn) sending(x *question) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.closed {
		return false
	}
	c.mu.sent[x.id], x.answers = x, c.mu.answers
	c.mu.bytes += x.size
	return true
}

// overtaken reports whether the question was sent and is not answered, while questions have been
// answered since: the connection works. The requests in the question are no longer read.
func (c *Conn) overtaken(x *question) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.sent[x.id] == x && c.mu.answers > x.answers
}

// write sends questions until the connection ends.
func (c *Conn) write() {
	defer c.fail()
	w := bufio.NewWriterSize(bounded{c.conn, writeBound}, writeBuffer)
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

// post sends an encoded question, which has room for its head in front. It returns false if the
// connection has ended. A question that is too large is refused here: the other node would close
// the connection, and with it end all other questions.
func (c *Conn) post(w *bufio.Writer, x *question, buf []byte) bool {
	x.size = len(buf) - headLen
	switch {
	case x.size > maxQuestion:
		x.end(frame{}, resp.ErrRequestTooBig)
		return true
	case !c.awaitRoom(w, x.size), !c.sending(x):
		x.end(frame{}, ErrRefused)
		return false
	}
	appendHead(buf[:0], x.kind, x.id, x.size)
	_, err := w.Write(buf)
	return err == nil
}

// awaitRoom waits until the other node will read a question of size bytes. Sending it earlier would
// stall the connection while a long script delays the answers, and a stalled connection is closed.
// It returns false if the connection has ended.
func (c *Conn) awaitRoom(w *bufio.Writer, size int) bool {
	for {
		c.mu.Lock()
		room := hasRoom(len(c.mu.sent), c.mu.bytes, size)
		c.mu.Unlock()
		if room {
			return true
		}
		if w.Flush() != nil {
			return false
		}
		<-c.wake
	}
}

// bounded closes a connection whose other end does not read. Each piece of a large frame has the
// bound for itself.
type bounded struct {
	net.Conn
	bound time.Duration
}

// Write writes p.
func (b bounded) Write(p []byte) (n int, err error) {
	t := time.AfterFunc(b.bound, func() { _ = b.Close() }) // the write fails then
	defer t.Stop()
	for err == nil && n < len(p) {
		t.Reset(b.bound)
		var more int
		more, err = b.Conn.Write(p[n:min(len(p), n+writePiece)])
		n += more
	}
	return n, err
}

// read takes answers until the connection ends.
func (c *Conn) read() {
	defer c.fail()
	r := bufio.NewReader(c.conn)
	for {
		f, err := readFrame(r, maxAnswer)
		if err != nil {
			return
		}
		c.mu.Lock()
		x := c.mu.sent[f.id]
		delete(c.mu.sent, f.id)
		if x != nil {
			c.mu.bytes -= x.size
		}
		if c.mu.writing { // awaitRoom may be waiting
			wake.Notify(c.wake)
		}
		c.mu.answers++
		c.settleLocked()
		c.mu.Unlock()
		if x == nil {
			return // there was no such question
		}
		x.end(f, nil)
	}
}

// wait returns the body of the answer, which must be of the wanted kind.
func (x *question) wait(ctx context.Context, want byte) ([]byte, error) {
	select {
	case <-x.done:
	case <-ctx.Done():
		return nil, ErrUnknown
	}
	switch {
	case x.err != nil:
		return nil, x.err
	case x.answer.kind == want:
		return x.answer.body, nil
	case x.answer.kind == answerRefused:
		return nil, ErrRefused
	case x.answer.kind == answerError:
		return nil, resp.Error(x.answer.body)
	}
	return nil, ErrUnknown
}

// number asks a question that is answered by a number.
func (c *Conn) number(ctx context.Context, kind byte, encode func(dst []byte) []byte) (uint64, error) {
	body, err := c.ask(kind, encode).wait(ctx, answerNumber)
	if err != nil {
		return 0, err
	}
	n, size := binary.Uvarint(body)
	if size != len(body) || size <= 0 {
		return 0, ErrUnknown
	}
	return n, nil
}

func nothing(dst []byte) []byte { return dst }

// Index returns a log index that covers everything that the master had answered when the call
// began. The master has confirmed that it is the master.
func (c *Conn) Index(ctx context.Context) (uint64, error) { return c.number(ctx, askIndex, nothing) }

// Expire has the master commit the removal of due keys, and returns the log index that its state
// has reached then.
func (c *Conn) Expire(ctx context.Context, victims []store.ExpiredKey) (uint64, error) {
	return c.number(ctx, askExpire, func(dst []byte) []byte { return appendVictims(dst, victims) })
}

// AwaitMaster returns the term of the other node once that is the established and confirmed
// master.
func (c *Conn) AwaitMaster(ctx context.Context) (term uint64, err error) {
	return c.number(ctx, askMaster, nothing)
}

// Versions returns the versions of keys for WATCH, as the confirmed master has them.
func (c *Conn) Versions(ctx context.Context, db int, keys [][]byte) ([]uint64, error) {
	body, err := c.ask(askVersions, func(dst []byte) []byte { return appendCall(dst, db, keys) }).wait(ctx, answerNumbers)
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
	return c.number(ctx, askAcked, func(dst []byte) []byte { return binary.AppendUvarint(dst, index) })
}

// HandOver has the master begin to hand over its leadership, to the target if that is not empty. An
// error of type resp.Error is meant for the client.
func (c *Conn) HandOver(ctx context.Context, target string) error {
	_, err := c.number(ctx, askHandover, func(dst []byte) []byte { return append(dst, target...) })
	return err
}

// Conceal has the other node conceal for a while that it is the master, once it is.
func (c *Conn) Conceal(ctx context.Context) error {
	_, err := c.number(ctx, askConceal, nothing)
	return err
}

// Announce has the other node announce that it is the master.
func (c *Conn) Announce(ctx context.Context) error {
	_, err := c.number(ctx, askAnnounce, nothing)
	return err
}

// HoldAnswers has the other node hold its answers about the master, for a moment, until it knows
// one of a later term.
func (c *Conn) HoldAnswers(ctx context.Context, term uint64) error {
	_, err := c.number(ctx, askHold, func(dst []byte) []byte { return binary.AppendUvarint(dst, term) })
	return err
}

// Order has the master carry out an order, which this package does not interpret, and returns a log
// index that covers it. An error of type resp.Error is meant for the client.
func (c *Conn) Order(ctx context.Context, words ...string) (index uint64, err error) {
	return c.number(ctx, askOrder, func(dst []byte) []byte {
		for _, w := range words {
			dst = codec.AppendBytes(dst, w)
		}
		return dst
	})
}

// Part is the requests of a batch that are sent in one frame.
type Part struct {
	From, To int // requests [From, To) of the batch
	call     *question
}

// Send queues the requests of b from number from on, as many as one frame takes. It reads them
// until the part has ended.
func (c *Conn) Send(b *command.Batch, from int) *Part {
	p := &Part{From: from, To: cut(b.Requests, from)}
	p.call = c.ask(askUnits, func(dst []byte) []byte {
		dst = binary.AppendUvarint(dst, uint64(p.To-p.From))
		for i := p.From; i < p.To; i++ {
			dst = appendUnit(dst, &b.Requests[i])
		}
		return dst
	})
	return p
}

// Wait returns how each request of the part has ended, and the log index that the master's state
// had reached by then. If none of them was or will be executed, the error is ErrRefused or of type
// resp.Error; otherwise it is ErrUnknown. The time to wait is bounded.
func (p *Part) Wait(c *Conn) (index uint64, list []Ending, err error) {
	ctx, cancel := c.timeouts.WithTimeout(context.Background(), answerBound)
	defer cancel()
	body, err := p.call.wait(ctx, answerEndings)
	if err == nil {
		index, list, err = parseEndings(body, p.To-p.From)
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
	c.fail() // the other node does not read or answer, or its answer is malformed
	<-p.call.done
	if errors.Is(p.call.err, ErrRefused) {
		return 0, nil, ErrRefused // it had not been sent
	}
	return 0, nil, ErrUnknown
}
