// Package psyncserver lets servers of Redis follow this node as their master: they get all keys, and then
// each change in commands of Redis 7.0. Holdfast clusters follow another one in the same way. The package
// knows neither the log nor other clients.
//
// While nobody follows, it costs nothing. Otherwise the store reports each change with the values before
// and after it, which share most of their memory. What differs between them becomes commands, on another
// goroutine than that of the state machine. So it does not matter which command, script or deadline has
// changed a key.
package psyncserver

import (
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/store"
)

// Config is what an Upstream is built of. All fields must be set.
type Config struct {
	Store *store.Store
	Log   *slog.Logger
	// Limit is client-output-buffer-limit of replicas.
	Limit func() config.OutputLimit
	// Version is what files say as the version of Redis.
	Version string
}

// Upstream serves the servers that follow this node. It is safe for concurrent use.
type Upstream struct {
	cfg Config
	run sync.WaitGroup

	mu struct {
		sync.Mutex
		closed  bool
		streams []*stream // at most one for each value of lives
	}
	copies, resumed, refused atomic.Int64
}

// New returns an Upstream that nobody follows.
func New(cfg Config) *Upstream { return &Upstream{cfg: cfg} }

// Close ends all streams, and waits until nothing runs any more for them. Serve returns then.
func (u *Upstream) Close() {
	u.mu.Lock()
	u.mu.closed = true
	streams := u.mu.streams
	u.mu.Unlock()
	for _, s := range streams {
		s.end("the node stops")
	}
	u.run.Wait()
}

// use is the stream for servers that know deadlines of fields, or do not. The caller calls unuse. It is
// nil when the Upstream is closed.
func (u *Upstream) use(lives bool) *stream {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.mu.closed {
		return nil
	}
	for _, s := range u.mu.streams {
		s.mu.Lock()
		usable := s.lives == lives && !s.mu.ended
		if usable {
			s.mu.uses++
		}
		s.mu.Unlock()
		if usable {
			return s
		}
	}
	u.mu.streams = slices.DeleteFunc(u.mu.streams, func(s *stream) bool { return s.lives == lives })
	s := newStream(u, lives)
	s.mu.uses = 1
	u.mu.streams = append(u.mu.streams, s)
	u.run.Go(s.run)
	return s
}

func (s *stream) unuse() {
	s.mu.Lock()
	s.mu.uses--
	s.mu.unused = clock.Mono()
	s.mu.Unlock()
}

// Counts are figures since the start: how many servers got all keys, went on where they were, or could
// not although they wanted to.
type Counts struct{ Copies, Resumed, Refused int64 }

// Counts returns the figures.
func (u *Upstream) Counts() Counts {
	return Counts{u.copies.Load(), u.resumed.Load(), u.refused.Load()}
}

// Status is a stream with those that follow it.
type Status struct {
	Lives     bool // it is for Holdfast clusters; otherwise for Redis
	ID        string
	Offset    int64  // its end
	Op        uint64 // all changes up to this operation are before Offset: see Request.Since
	Backlog   int64  // bytes of memory
	Lost      bool   // some deadlines of fields could not be passed on
	Followers []Follower
}

// Follower is a server that follows.
type Follower struct {
	Addr   string // from which it has connected
	Port   string // at which it serves
	Online bool   // it has all keys
	Offset int64  // that it has acknowledged
	Lag    time.Duration
}

// Status returns the present streams. Their offsets cover everything that has changed before the call.
func (u *Upstream) Status() (list []Status) {
	u.mu.Lock()
	streams := slices.Clone(u.mu.streams)
	u.mu.Unlock()
	now := clock.Mono()
	op := u.cfg.Store.Ops() // without the lock, which a long script may hold
	for _, s := range streams {
		offset, ok := s.settled()
		if !ok {
			continue
		}
		s.mu.Lock()
		st := Status{Lives: s.lives, ID: s.id, Offset: offset, Op: op, Backlog: s.mu.backlog.end - s.mu.backlog.start(), Lost: s.lost.Load()}
		for _, f := range s.mu.followers {
			st.Followers = append(st.Followers, Follower{
				Addr: f.addr, Port: f.port, Online: f.online.Load(), Offset: f.acked.Load(), Lag: now - time.Duration(f.heard.Load()),
			})
		}
		s.mu.Unlock()
		list = append(list, st)
	}
	return list
}
