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

// stream has the changes of the store in commands, from the first server that has followed until some
// time after the last one. The state machine only adds changes to a queue; a goroutine makes the
// commands.
type stream struct {
	up    *Upstream
	lives bool   // see Request
	id    string // 40 hex digits
	over  chan struct{}
	more  chan struct{} // holds a hint that something is queued
	grown wake.Signal   // rung when the backlog has grown

	mu struct {
		sync.Mutex
		queue     []queued
		waiting   int64 // about the memory of queue, in bytes
		ended     bool  // over is closed
		uses      int   // calls of Serve
		unused    time.Duration
		followers []*follower
		backlog   backlog
	}
	lost atomic.Bool // see lose

	writer writer // belongs to the goroutine of run, like the next two
	out    []byte
	pinged time.Duration
}

var _ store.Journal = (*stream)(nil)

// queued are changes that belong together, or a mark.
type queued struct {
	changes []store.Change
	mark    func(offset int64) // is called with the place in the stream, while mu is held
}

const (
	changeBytes = 256       // of memory, about, for a change without its value
	treeBytes   = 4 << 10   // of it for a large collection, of which a small part has changed
	maxWaiting  = 256 << 20 // bytes of changes that may wait for the goroutine
	keepBacklog = 16 << 20  // bytes that a server may have missed when it comes back
	keepStream  = time.Minute
	pingEvery   = 10 * time.Second
	lookEvery   = time.Second
)

func newStream(up *Upstream, lives bool) *stream {
	s := &stream{up: up, lives: lives, id: randomHex(), over: make(chan struct{}), more: make(chan struct{}, 1)}
	s.writer = writer{db: -1, lives: lives, marker: []byte(randomHex())}
	up.cfg.Store.View(0, 0, func(r *store.Reader) { // no other seed comes while there are keys
		sys := r.System()
		s.writer.seed = sys.ValueSeed()
	})
	s.mu.backlog.end = 1 // no server can have been there
	return s
}

func randomHex() string {
	var b [20]byte
	_, _ = rand.Read(b[:]) // it never fails
	return hex.EncodeToString(b[:])
}

// Changed is called by the store.
func (s *stream) Changed(changes []store.Change) {
	size := int64(0)
	for i := range changes {
		c := &changes[i]
		size += changeBytes + int64(len(c.Text)) + held(c)
	}
	s.add(queued{changes: changes}, size)
}

// held is about the memory that a change keeps from being freed. The store needs the value after it anyway, and
// APPEND leaves the value before it where it was.
func held(c *store.Change) int64 {
	was, is := c.Before.Value.Bytes(), c.After.Value.Bytes()
	if len(was) > 0 && len(is) > 0 && &was[0] == &is[0] {
		return 0
	}
	return weight(&c.Before.Value)
}

// weight is about the memory of a value that a small change of it replaces.
func weight(v *store.Value) int64 {
	if n := len(v.Bytes()); n > 0 || v.Len() == 0 {
		return int64(n)
	}
	return treeBytes
}

// Lost is called by the store.
func (s *stream) Lost() { s.end("a snapshot has replaced the state") }

func (s *stream) add(q queued, size int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.ended {
		return
	}
	s.mu.queue = append(s.mu.queue, q)
	if s.mu.waiting += size; s.mu.waiting > maxWaiting {
		s.endLocked("changes come faster than commands can be made of them")
		return
	}
	wake.Notify(s.more)
}

// end ends the stream. The servers then ask for all keys again.
func (s *stream) end(reason string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.endLocked(reason)
}

func (s *stream) endLocked(reason string) {
	if s.mu.ended {
		return
	}
	s.mu.ended, s.mu.queue, s.mu.backlog.pieces = true, nil, nil
	close(s.over)
	for _, f := range s.mu.followers {
		f.stop()
	}
	if len(s.mu.followers) > 0 {
		s.up.cfg.Log.Warn("the stream for replicas of Redis ends, and they will copy all keys anew", "reason", reason)
	}
}

// run makes commands of the queue until the stream ends.
func (s *stream) run() {
	defer s.forget()
	look := time.NewTicker(lookEvery)
	defer look.Stop()
	for {
		select {
		case <-s.over:
			return
		case <-s.more:
			s.encode()
		case <-look.C:
			s.look(clock.Mono())
		}
	}
}

// forget frees the memory of a stream that has ended.
func (s *stream) forget() {
	s.up.cfg.Store.EndRecord(s)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.backlog.pieces = nil
}

// encode makes commands of what is queued.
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
		s.out = s.writer.group(s.out, q.changes)
		queue[i] = queued{} // free the values
		if len(s.out) >= pieceSize {
			s.flush()
		}
	}
	s.flush()
	if s.writer.lost {
		s.lose()
	}
}

// lose notes that a field has a deadline that the servers do not know.
func (s *stream) lose() {
	if !s.lost.Swap(true) {
		s.up.cfg.Log.Warn("replicas of Redis do not get the deadlines of hash fields: Redis has these from 7.4 on")
	}
}

// flush adds the commands to the backlog.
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
	if s.out = s.out[:0]; cap(s.out) > 2*pieceSize {
		s.out = nil
	}
	s.grown.Broadcast()
}

// look closes servers that are too slow, and ends the stream if nobody needs it.
func (s *stream) look(now time.Duration) {
	limit := s.up.cfg.Limit()
	s.mu.Lock()
	end := s.mu.backlog.end
	unused := s.mu.uses == 0 && now-s.mu.unused > keepStream
	followers := slices.Clone(s.mu.followers)
	for _, f := range followers {
		if !f.slow(end-f.at, limit, now) {
			continue
		}
		s.up.cfg.Log.Warn("closing a replica of Redis that is too far behind: see client-output-buffer-limit", "addr", f.addr, "bytes", end-f.at)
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

// next are bytes for a server behind those that it has got.
func (s *stream) next(f *follower, got int) []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	f.at += int64(got)
	return s.mu.backlog.from(f.at)
}

// settled is the end of the stream when everything is in it that has changed before the call, or false
// if the stream ends.
func (s *stream) settled() (offset int64, ok bool) {
	at := make(chan int64, 1)
	s.add(queued{mark: func(offset int64) { at <- offset }}, 0)
	select {
	case offset = <-at:
		return offset, true
	case <-s.over:
		return 0, false
	}
}
