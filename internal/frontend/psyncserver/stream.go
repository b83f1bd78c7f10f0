package psyncserver

import (
	"crypto/rand"
	"encoding/hex"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/sys/wake"
	"github.com/holdfast/holdfast/store"
)

// stream is a replication stream. It is created when the first replica syncs and is closed after
// keepStream has elapsed without any replica. The state machine only enqueues changes; the stream's
// own goroutine translates them into commands.
type stream struct {
	server    *Server
	fieldTTLs bool   // see Request
	id        string // 40 hex digits
	done      chan struct{}
	more      chan struct{} // signaled when something is enqueued
	grown     wake.Signal   // broadcast when the backlog grows

	mu struct {
		sync.Mutex
		queue     []queued
		waiting   int64 // approximate memory of the queue, in bytes
		ended     bool  // the done channel is closed
		uses      int   // active Serve calls
		unused    time.Duration
		followers []*follower
		backlog   backlog
	}
	lost atomic.Bool // see warnLostTTLs

	writer *writer // this field and the next two are owned by the stream's goroutine
	out    []byte
	pinged time.Duration
}

var _ store.Journal = (*stream)(nil)

// queued is either an atomic group of changes or a mark.
type queued struct {
	changes []store.Change
	mark    func(offset int64) // called with the stream offset, while mu is held
}

const (
	maxWaiting    = 256 << 20 // limit on the memory of untranslated changes, in bytes
	keepBacklog   = 16 << 20  // bytes retained for partial resynchronization
	keepStream    = time.Minute
	pingEvery     = 10 * time.Second
	maintainEvery = time.Second
)

func newStream(up *Server, fieldTTLs bool) *stream {
	s := &stream{server: up, fieldTTLs: fieldTTLs, id: randomHex(), done: make(chan struct{}), more: make(chan struct{}, 1)}
	s.writer = newWriter(fieldTTLs)
	s.mu.backlog.end = 1 // so that offset 0 never matches
	return s
}

func randomHex() string {
	var b [20]byte
	_, _ = rand.Read(b[:]) // never fails
	return hex.EncodeToString(b[:])
}

func (s *stream) Changed(changes []store.Change) {
	size := int64(0)
	for i := range changes {
		size += changes[i].Memory()
	}
	s.add(queued{changes: changes}, size)
}

func (s *stream) Lost() { s.end("a snapshot was installed") }

func (s *stream) add(q queued, size int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.ended {
		return
	}
	s.mu.queue = append(s.mu.queue, q)
	if s.mu.waiting += size; s.mu.waiting > maxWaiting {
		s.endLocked("too many changes were queued for replication")
		return
	}
	wake.Notify(s.more)
}

// end closes the stream, which forces its replicas into a full sync.
func (s *stream) end(reason string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.endLocked(reason)
}

func (s *stream) endLocked(reason string) {
	if s.mu.ended {
		return
	}
	s.mu.ended, s.mu.queue, s.mu.backlog.chunks = true, nil, nil
	close(s.done)
	for _, f := range s.mu.followers {
		f.stop()
	}
	if len(s.mu.followers) > 0 {
		s.server.cfg.Log.Warn("replication stream closed; Redis replicas need a full resynchronization", "reason", reason)
	}
}

func (s *stream) run() {
	defer s.forget()
	ticker := time.NewTicker(maintainEvery)
	defer ticker.Stop()
	for {
		select {
		case <-s.done:
			return
		case <-s.more:
			s.encode()
		case <-ticker.C:
			s.maintain(clock.Mono())
		}
	}
}

// forget stops journaling and frees the backlog of a closed stream.
func (s *stream) forget() {
	s.server.cfg.Store.StopJournal(s)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.backlog.chunks = nil
}

func (s *stream) encode() {
	s.mu.Lock()
	queue := s.mu.queue
	s.mu.queue, s.mu.waiting = nil, 0
	s.mu.Unlock()
	for i := range queue {
		q := &queue[i]
		if q.mark != nil {
			s.flush()
			s.mu.Lock()
			q.mark(s.mu.backlog.end)
			s.mu.Unlock()
			continue
		}
		if s.out = s.writer.group(s.out, q.changes); s.writer.tooLarge {
			s.out = nil
			s.end("a change is too large to send as commands")
			return
		}
		queue[i] = queued{} // release the values
		if len(s.out) >= chunkSize {
			s.flush()
		}
	}
	s.flush()
	if s.writer.lost {
		s.warnLostTTLs()
	}
}

// warnLostTTLs records that a field TTL could not be replicated and logs a warning the first time.
func (s *stream) warnLostTTLs() {
	if !s.lost.Swap(true) {
		s.server.cfg.Log.Warn("hash field TTLs are not replicated to Redis replicas because the stream is limited to Redis 7.0 commands")
	}
}

func (s *stream) flush() {
	if len(s.out) == 0 {
		return
	}
	s.mu.Lock()
	b := &s.mu.backlog
	b.append(s.out)
	keep := b.end - keepBacklog
	for _, f := range s.mu.followers {
		keep = min(keep, f.at)
	}
	b.trim(keep)
	s.mu.Unlock()
	if s.out = s.out[:0]; cap(s.out) > 2*chunkSize {
		s.out = nil
	}
	s.grown.Broadcast()
}

// maintain disconnects slow replicas, sends pings, and closes the stream when it is unused.
func (s *stream) maintain(now time.Duration) {
	limit := s.server.cfg.Limit()
	s.mu.Lock()
	end := s.mu.backlog.end
	unused := s.mu.uses == 0 && now-s.mu.unused > keepStream
	followers := slices.Clone(s.mu.followers)
	for _, f := range followers {
		if !f.slow(end-f.at, limit, now) {
			continue
		}
		s.server.cfg.Log.Warn("disconnecting a Redis replica that exceeded client-output-buffer-limit", "addr", f.addr, "bytes", end-f.at)
		f.stop()
	}
	s.mu.Unlock()
	if unused {
		s.end("")
		return
	}
	if len(followers) > 0 && now-s.pinged >= pingEvery {
		s.pinged = now
		s.out = resp.AppendRequest(s.out, "PING")
		s.flush()
	}
}

// next advances f past the bytes that were just sent, and returns the next bytes to send.
func (s *stream) next(f *follower, sent int) []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	f.at += int64(sent)
	return s.mu.backlog.from(f.at)
}

// settled returns the stream offset that covers all changes made before the call. ok is false if
// the stream was closed.
func (s *stream) settled() (offset int64, ok bool) {
	at := make(chan int64, 1)
	s.add(queued{mark: func(offset int64) { at <- offset }}, 0)
	select {
	case offset = <-at:
		return offset, true
	case <-s.done:
		return 0, false
	}
}
