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
	"github.com/holdfast/holdfast/internal/sys/wake"
)

// CapaFieldTTLs is the REPLCONF capa value that announces support for hash field TTLs.
const CapaFieldTTLs = "holdfast-lives"

// Request holds the arguments of a replica's REPLCONF and PSYNC (or SYNC) commands.
type Request struct {
	Addr string // remote address, for logs and INFO
	Port string // listening port, if announced
	// ID and Offset request a partial sync: the replication ID and the first missing byte. An empty
	// ID requests a full sync.
	ID        string
	Offset    int64
	Plain     bool // the replica sent SYNC, so it expects no +FULLRESYNC and sends no ongoing ACKs
	Marked    bool // the replica supports EOF-marked RDB transfer
	FieldTTLs bool // the replica supports hash field TTLs
	// Since is the last operation that a standby cluster has applied. If a partial sync is
	// impossible, only the keys changed after that operation are sent. Zero requests all keys.
	Since uint64
	Clock int64 // the standby's cluster time in ms, sent along with Since; see expiryMargin
	// If Once is set, the replica wants only an RDB file and no replication stream. If Functions is
	// also set, the file contains only function libraries.
	Once, Functions bool
}

// follower is a replica attached to a stream.
type follower struct {
	addr      string
	port      string
	stop      func() // closes the connection
	at        int64  // offset sent so far; guarded by the stream's mu
	overSince time.Duration
	online    atomic.Bool
	acked     atomic.Int64
	lastAck   atomic.Int64  // clock.Mono time of the last acknowledgment
	ready     chan struct{} // signaled after an acknowledgment
}

// idleTimeout is how long a replica may go without reading or writing.
const idleTimeout = time.Minute

// errNoMark is returned to replicas older than Redis 4.0, which need the RDB size in advance.
var errNoMark = resp.Error("ERR replication requires REPLCONF capa eof; use a replica running Redis 4.0 or later")

// Conn is a replica's connection. Close must be idempotent and safe to call concurrently.
type Conn interface {
	io.ReadWriter
	Close()
}

// errUnloaded is returned when a full sync is aborted because it would be missing keys. The replica
// then retries.
var errUnloaded = errors.New("this node is installing a snapshot")

// Serve replicates to conn until the connection fails or ctx is canceled. If the error is a
// resp.Error, it has already been sent to the replica.
func (u *Server) Serve(ctx context.Context, conn Conn, r *Request) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(ctx, conn.Close)()
	if !r.Marked {
		_, err := conn.Write(resp.Err(errNoMark).Append(nil, 2))
		return errors.Join(errNoMark, err)
	}
	watch := &idleConn{conn, time.AfterFunc(idleTimeout, cancel)}
	defer watch.timer.Stop()
	if r.Once {
		return u.sendFile(watch, r)
	}
	s := u.acquire(r.FieldTTLs)
	if s == nil {
		return context.Canceled
	}
	defer s.release()
	f := &follower{addr: r.Addr, port: r.Port, stop: cancel, ready: make(chan struct{}, 1)}
	defer s.leave(f)
	if s.resume(f, r) {
		u.resumed.Add(1)
		u.cfg.Log.Info("partial resynchronization accepted", "addr", r.Addr)
		if _, err := fmt.Fprintf(watch, "+CONTINUE %s\r\n", s.id); err != nil {
			return err
		}
	} else {
		if r.ID != "" {
			u.refused.Add(1)
		}
		if err := u.fullSync(watch, s, f, r); err != nil {
			return err
		}
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		f.readAcks(watch, cancel)
	}()
	defer func() { conn.Close(); <-done }()
	out := io.Writer(conn)
	if r.Plain {
		out = watch // a SYNC replica sends no ACKs, so successful writes must reset the idle timer
	}
	return s.send(ctx, out, f)
}

func (u *Server) sendFile(watch *idleConn, r *Request) error {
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
	u.cfg.Log.Info("RDB transfer finished", "addr", r.Addr, "err", err)
	return err
}

// resume attaches f at the requested offset. It returns false if the backlog lacks that offset.
func (s *stream) resume(f *follower, r *Request) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	at := r.Offset - 1
	if s.mu.ended || r.ID != s.id || at < s.mu.backlog.start() || at > s.mu.backlog.end {
		return false
	}
	f.at = at
	f.online.Store(true)
	f.ack(at)
	s.mu.followers = append(s.mu.followers, f)
	return true
}

func (s *stream) leave(f *follower) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.followers = slices.DeleteFunc(s.mu.followers, func(other *follower) bool { return other == f })
}

// fullSync sends a frozen view and attaches f to the stream at that view's offset.
func (u *Server) fullSync(to *idleConn, s *stream, f *follower, r *Request) error {
	begun := make(chan int64, 1)
	view := u.cfg.Store.StartJournal(s, func() {
		s.add(queued{mark: func(offset int64) {
			s.writer.db = -1 // a new replica has no database selected
			f.at = offset
			s.mu.followers = append(s.mu.followers, f)
			begun <- offset
		}}, 0)
	})
	defer view.Release()
	select { // ignore ctx, so that the deferred leave cannot run before f is attached
	case <-s.done:
		u.cfg.Store.StopJournal(s) // the stream's goroutine may already have exited
		return context.Canceled
	case offset := <-begun:
		if view.Unloaded() {
			return errUnloaded
		}
		u.copies.Add(1)
		f.ack(offset)
		part := ""
		if sys := view.System(); r.Since > sys.Ops { // the standby is ahead of this node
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
		s.warnLostTTLs()
	}
	u.cfg.Log.Info("full resynchronization finished", "addr", r.Addr, "took", clock.Mono()-began, "incremental", r.Since > 0)
	return nil
}

// send streams changes to the replica. After a full sync it first waits for an acknowledgment,
// because the replica recognizes the EOF mark only if no other data follows it.
func (s *stream) send(ctx context.Context, to io.Writer, f *follower) error {
	if !f.online.Load() && !wake.Wait(ctx, f.ready) {
		return ctx.Err()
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
		if !wake.Wait(ctx, grown) {
			return ctx.Err()
		}
	}
}

func (f *follower) readAcks(from *idleConn, ended func()) {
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
				f.ack(offset)
				wake.Notify(f.ready)
			}
		}
	}
}

func (f *follower) ack(offset int64) {
	f.acked.Store(offset)
	f.lastAck.Store(int64(clock.Mono()))
}

// slow reports whether the replica exceeds its output buffer limit. Call it about once a second.
func (f *follower) slow(waiting int64, limit config.OutputLimit, now time.Duration) bool {
	if limit.Soft == 0 || waiting <= limit.Soft {
		f.overSince = 0
	} else if f.overSince == 0 {
		f.overSince = now
	}
	return limit.Hard > 0 && waiting > limit.Hard || f.overSince != 0 && now-f.overSince > limit.SoftFor
}

// idleConn is a connection wrapper whose timer fires after idleTimeout without I/O.
type idleConn struct {
	io.ReadWriter
	timer *time.Timer
}

func (w *idleConn) Read(p []byte) (int, error) {
	n, err := w.ReadWriter.Read(p)
	w.timer.Reset(idleTimeout)
	return n, err
}

// Write writes in chunks so that the idle timer is reset as long as a slow replica makes progress.
func (w *idleConn) Write(p []byte) (n int, err error) {
	for n < len(p) && err == nil {
		var m int
		m, err = w.ReadWriter.Write(p[n:min(len(p), n+chunkSize)])
		n += m
		w.timer.Reset(idleTimeout)
	}
	return n, err
}
