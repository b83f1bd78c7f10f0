// Package psyncserver implements the master side of Redis replication (PSYNC). A replica receives a
// full copy of the data, and then each change in the form of Redis 7.0 commands. Standby Holdfast
// clusters use the same protocol. The package is independent of the Raft log and of other clients.
//
// There is no overhead until a replica connects. The store then reports each changed key with its
// new value or with the effects of an edit, and a separate goroutine encodes them as commands. The
// result is the same whether the key was changed by a command, by a script or by expiry.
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

// Config configures a Server. All fields are required.
type Config struct {
	Store *store.Store
	Log   *slog.Logger
	// Limit returns the client-output-buffer-limit for replicas.
	Limit func() config.OutputLimit
	// Version is the Redis version recorded in RDB files.
	Version string
}

// Server serves the replicas of this node. It is safe for concurrent use.
type Server struct {
	cfg Config
	run sync.WaitGroup

	mu struct {
		sync.Mutex
		closed  bool
		streams []*stream // at most one per value of fieldTTLs
	}
	copies, resumed, refused atomic.Int64
}

// New returns a Server with no replicas.
func New(cfg Config) *Server { return &Server{cfg: cfg} }

// Close stops all streams and waits for their goroutines. Pending Serve calls return.
func (u *Server) Close() {
	u.mu.Lock()
	u.mu.closed = true
	streams := u.mu.streams
	u.mu.Unlock()
	for _, s := range streams {
		s.end("the node is shutting down")
	}
	u.run.Wait()
}

// acquire returns the stream that matches a replica's field TTL support, or nil if the Server is
// closed. The caller must release the stream.
func (u *Server) acquire(fieldTTLs bool) *stream {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.mu.closed {
		return nil
	}
	for _, s := range u.mu.streams {
		s.mu.Lock()
		usable := s.fieldTTLs == fieldTTLs && !s.mu.ended
		if usable {
			s.mu.uses++
		}
		s.mu.Unlock()
		if usable {
			return s
		}
	}
	u.mu.streams = slices.DeleteFunc(u.mu.streams, func(s *stream) bool { return s.fieldTTLs == fieldTTLs })
	s := newStream(u, fieldTTLs)
	s.mu.uses = 1
	u.mu.streams = append(u.mu.streams, s)
	u.run.Go(s.run)
	return s
}

func (s *stream) release() {
	s.mu.Lock()
	s.mu.uses--
	s.mu.unused = clock.Mono()
	s.mu.Unlock()
}

// Counts holds the numbers of full syncs, accepted partial syncs and denied partial syncs.
type Counts struct{ Copies, Resumed, Refused int64 }

// Counts returns the totals since startup.
func (u *Server) Counts() Counts {
	return Counts{u.copies.Load(), u.resumed.Load(), u.refused.Load()}
}

// Status describes a replication stream and its replicas.
type Status struct {
	FieldTTLs bool // the stream carries field TTLs, for standby clusters
	ID        string
	Offset    int64  // offset of the end of the stream
	Op        uint64 // last store operation that Offset covers; see Request.Since
	Lost      bool   // some field TTLs could not be replicated
	Followers []Follower
}

// Follower describes a connected replica.
type Follower struct {
	Addr   string // remote address of the connection
	Port   string // the replica's listening port
	Online bool   // the full sync is complete
	Offset int64  // last acknowledged offset
	Lag    time.Duration
}

// Status returns the current streams. Their offsets cover all changes made before the call.
func (u *Server) Status() (list []Status) {
	u.mu.Lock()
	streams := slices.Clone(u.mu.streams)
	u.mu.Unlock()
	now := clock.Mono()
	op := u.cfg.Store.Ops() // lock-free, because a long request may hold the store's lock
	for _, s := range streams {
		offset, ok := s.settled()
		if !ok {
			continue
		}
		s.mu.Lock()
		st := Status{FieldTTLs: s.fieldTTLs, ID: s.id, Offset: offset, Op: op, Lost: s.lost.Load()}
		for _, f := range s.mu.followers {
			st.Followers = append(st.Followers, Follower{
				Addr: f.addr, Port: f.port, Online: f.online.Load(), Offset: f.acked.Load(), Lag: now - time.Duration(f.lastAck.Load()),
			})
		}
		s.mu.Unlock()
		list = append(list, st)
	}
	return list
}
