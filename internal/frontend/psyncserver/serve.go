package psyncserver

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/redis/decimal"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// CapaLives is what a server says after REPLCONF capa if it knows deadlines of hash fields. Holdfast does.
const CapaLives = "holdfast-lives"

// Request is what a server asks for with PSYNC or SYNC, and with REPLCONF before.
type Request struct {
	Addr string // from which the server has connected, for operators
	Port string // at which it serves, if it has said so
	// ID and Offset are where it wants to go on: the identity of a stream, and the number of the first
	// byte that it lacks. ID is empty if it wants all keys.
	ID     string
	Offset int64
	Plain  bool // it has sent SYNC: the keys come without a line before them, and it acknowledges nothing but these
	Marked bool // it finds the end of the keys by a mark
	Lives  bool // it knows deadlines of hash fields
	// Since: it has all changes up to this operation, and needs no more than what has changed since, if it
	// cannot go on. 0 if it needs all keys. Only Holdfast says so.
	Since uint64
	Clock int64 // the time of the cluster that follows, ms, with Since; see soon
	// Once: it wants a file, and no changes. Functions: only libraries of functions are in the file.
	Once, Functions bool
}

// follower is a server that follows a stream.
type follower struct {
	addr   string
	port   string
	stop   func() // closes the connection
	at     int64  // what it has got of the stream; guarded by the stream's mu
	over   time.Duration
	online atomic.Bool
	acked  atomic.Int64
	heard  atomic.Int64  // clock.Mono of its last sign of life
	ready  chan struct{} // holds a hint after an acknowledgement
}

// silence is how long a server may neither read nor say anything.
const silence = time.Minute

// errNoMark refuses servers of Redis before 4.0. For them the keys would have to be counted in advance.
var errNoMark = resp.Error("ERR this node sends its keys to replicas that have announced REPLCONF capa eof, as Redis does since 4.0")

// Conn is a connection. Close may be called again, and beside other calls.
type Conn interface {
	io.ReadWriter
	Close()
}

// errUnloaded ends a connection whose full sync would lack the keys. The replica retries.
var errUnloaded = errors.New("this node is installing a snapshot")

// Serve serves a server on its connection until that ends or ctx does. An error of type resp.Error was
// sent there.
func (u *Upstream) Serve(ctx context.Context, conn Conn, r *Request) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(ctx, conn.Close)()
	if !r.Marked {
		_, err := conn.Write(resp.Err(errNoMark).Append(nil, 2))
		return errors.Join(errNoMark, err)
	}
	watch := newWatch(conn, cancel)
	defer watch.end()
	if r.Once {
		return u.sendFile(watch, r)
	}
	s := u.use(r.Lives)
	if s == nil {
		return context.Canceled
	}
	defer s.unuse()
	f := &follower{addr: r.Addr, port: r.Port, stop: cancel, ready: make(chan struct{}, 1)}
	defer s.leave(f)
	if s.resume(f, r) {
		u.resumed.Add(1)
		u.cfg.Log.Info("a replica of Redis goes on where it was", "addr", r.Addr)
		if _, err := fmt.Fprintf(watch, "+CONTINUE %s\r\n", s.id); err != nil {
			return err
		}
	} else {
		if r.ID != "" {
			u.refused.Add(1)
		}
		if err := u.copy(watch, s, f, r); err != nil {
			return err
		}
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		f.listen(watch, cancel)
	}()
	defer func() { conn.Close(); <-done }()
	out := io.Writer(conn)
	if r.Plain {
		out = watch // it says nothing, so what it reads is the only sign of life
	}
	return s.send(ctx, out, f)
}

// sendFile sends all keys once, without the changes that follow.
func (u *Upstream) sendFile(watch *watch, r *Request) error {
	view := u.cfg.Store.Freeze()
	defer view.Release()
	if view.Unloaded() {
		return errUnloaded
	}
	if !r.Plain {
		if _, err := fmt.Fprintf(watch, "+FULLRESYNC %s 0\r\n", randomHex()); err != nil {
			return err
		}
	}
	_, err := u.sendAll(watch, view, r)
	u.cfg.Log.Info("sent all keys as a file", "addr", r.Addr, "err", err)
	return err
}

// resume has a server go on where it was, if that is still in the backlog.
func (s *stream) resume(f *follower, r *Request) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	at := r.Offset - 1
	if s.mu.ended || r.ID != s.id || at < s.mu.backlog.start() || at > s.mu.backlog.end {
		return false
	}
	f.at = at
	f.online.Store(true)
	f.hear(at)
	s.mu.followers = append(s.mu.followers, f)
	return true
}

func (s *stream) leave(f *follower) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.followers = slices.DeleteFunc(s.mu.followers, func(other *follower) bool { return other == f })
}

// copy sends all keys. From then on the server gets what has changed since they were frozen.
func (u *Upstream) copy(to *watch, s *stream, f *follower, r *Request) error {
	begun := make(chan int64, 1)
	view := u.cfg.Store.Record(s, func() {
		s.add(queued{mark: func(offset int64) {
			s.writer.db = -1 // the server has selected none
			f.at = offset
			s.mu.followers = append(s.mu.followers, f)
			begun <- offset
		}}, 0)
	})
	defer view.Release()
	select { // also if ctx has ended: f leaves only after it has come
	case <-s.over:
		u.cfg.Store.EndRecord(s) // run may have ended before
		return context.Canceled
	case offset := <-begun:
		if view.Unloaded() {
			return errUnloaded
		}
		u.copies.Add(1)
		f.hear(offset)
		part := ""
		if sys := view.System(); r.Since > sys.Ops { // this node lacks some of it
			r.Since = 0
		} else if r.Since > 0 {
			part = " CHANGES"
		}
		if !r.Plain {
			if _, err := fmt.Fprintf(to, "+FULLRESYNC %s %d%s\r\n", s.id, offset, part); err != nil {
				return err
			}
		}
	}
	began := clock.Mono()
	lost, err := u.sendAll(to, view, r)
	if err != nil {
		return err
	}
	if lost {
		s.lose()
	}
	u.cfg.Log.Info("a replica of Redis has got all keys", "addr", r.Addr, "took", clock.Mono()-began, "only changes", r.Since > 0)
	return nil
}

// send sends the stream. A server that has got all keys first acknowledges them: it looks for their end
// in all that has arrived.
func (s *stream) send(ctx context.Context, to io.Writer, f *follower) error {
	if !f.online.Load() {
		select {
		case <-f.ready:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	f.online.Store(true)
	for sent := 0; ; {
		grown := s.grown.Next()
		if b := s.next(f, sent); len(b) > 0 {
			n, err := to.Write(b)
			if err != nil {
				return err
			}
			sent = n
			continue
		}
		sent = 0
		select {
		case <-grown:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// listen reads what the server acknowledges until the connection ends.
func (f *follower) listen(from *watch, ended func()) {
	defer ended()
	in := resp.NewReader(from, resp.Limits{MaxBulk: 1 << 10, MaxArgs: 1 << 4, MaxQuery: 64 << 10})
	for {
		commands, err := in.ReadPipeline()
		if err != nil {
			return
		}
		for i := range commands {
			args := commands[i].Args
			if len(args) < 3 || !strings.EqualFold(string(args[0]), "REPLCONF") || !strings.EqualFold(string(args[1]), "ACK") {
				continue
			}
			if offset, ok := decimal.Parse(args[2]); ok {
				f.hear(offset)
				select {
				case f.ready <- struct{}{}:
				default:
				}
			}
		}
	}
}

// hear notes that the server has acknowledged everything before an offset.
func (f *follower) hear(offset int64) {
	f.acked.Store(offset)
	f.heard.Store(int64(clock.Mono()))
}

// slow reports whether too much waits for the server. It is called about once a second.
func (f *follower) slow(waiting int64, limit config.OutputLimit, now time.Duration) bool {
	if limit.Soft == 0 || waiting <= limit.Soft {
		f.over = 0
	} else if f.over == 0 {
		f.over = now
	}
	return limit.Hard > 0 && waiting > limit.Hard || f.over != 0 && now-f.over > limit.SoftFor
}

// watch is a connection that ends if nothing happens on it for too long.
type watch struct {
	io.ReadWriter
	silent *time.Timer
}

func newWatch(conn io.ReadWriter, end func()) *watch {
	return &watch{conn, time.AfterFunc(silence, end)}
}

func (w *watch) Read(p []byte) (int, error) {
	n, err := w.ReadWriter.Read(p)
	w.silent.Reset(silence)
	return n, err
}

// Write writes in pieces, so that a slow server that reads shows signs of life.
func (w *watch) Write(p []byte) (n int, err error) {
	for n < len(p) && err == nil {
		var m int
		m, err = w.ReadWriter.Write(p[n:min(len(p), n+pieceSize)])
		n += m
		w.silent.Reset(silence)
	}
	return n, err
}

func (w *watch) end() { w.silent.Stop() }
