package respserver

import (
	"context"
	"math"
	"time"

	"github.com/holdfast/holdfast/internal/frontend/clientconn"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// When this node hands over its mastership, its clients must connect to the new master. To lose no
// command, this node closes a connection right after a reply. Most clients wait for a reply before
// they send the next command, so none is under way then.

// retirePolls is how often Retired checks the connections within its quiet time.
const retirePolls = 4

// Retire begins to send clients away. From now on a connection is closed as soon as all its commands
// are answered. It stays open while it has a transaction or watched keys, and after a command about
// the connection itself. New connections are accepted and left waiting. Clients of Redis Cluster are
// served as before if they can stay: see Leave.
func (s *Server) Retire() {
	s.mu.Lock()
	s.mu.hold = true
	s.mu.Unlock()
	s.drain.retiring.Store(true)
}

// Retired closes connections that have been idle for quiet. It returns true when none is left, or
// false when ctx ends. Connections that wait since Retire do not count, nor do those whose command
// changes the membership: that waits for the end of the handover. seen is an earlier result of
// IdleTimes, or nil.
func (s *Server) Retired(ctx context.Context, quiet time.Duration, seen IdleTimes) bool {
	for {
		var left int
		if seen, left = s.closeIdle(seen, quiet); left == 0 {
			return true
		}
		if !clock.Pause(ctx, quiet/retirePolls) {
			return false
		}
	}
}

// ledOn is how long a client of Redis Cluster sends nothing once it uses another master. Most learn
// of that one a moment after the first MOVED, and send more commands here until then.
const ledOn = 300 * time.Millisecond

// Leave sends away the clients of Redis Cluster that Retire has left, because this node stops. MOVED
// answers their commands. A connection that has sent some, and then none for a moment, is closed.
// Leave returns when all are gone, or when ctx ends.
func (s *Server) Leave(ctx context.Context) {
	seen := s.IdleTimes()
	for c, t := range seen {
		t.since = math.MaxInt64 // it does not know the new master
		seen[c] = t
	}
	s.drain.leaving.Store(true)
	s.drain.retiring.Store(true)
	s.Retired(ctx, ledOn, seen)
}

// IdleTimes are since when each connection has been idle.
type IdleTimes map[*client]idleTime

type idleTime struct {
	pipelines int64 // that the connection had begun; if there are more now, it was not idle
	since     time.Duration
}

// IdleTimes returns a first result for Retired: each connection counts as idle from now on, until it
// begins a pipeline.
func (s *Server) IdleTimes() IdleTimes {
	seen, at := make(IdleTimes), now()
	for _, c := range s.clients() {
		seen[c] = idleTime{c.life.pipelines.Load(), at}
	}
	return seen
}

// closeIdle closes the connections that have been idle for long enough. It returns those to look at
// again, and how many there are beside those that change the membership. A connection with unsent
// replies is not idle: closing it would make the client repeat the command.
func (s *Server) closeIdle(seen IdleTimes, quiet time.Duration) (next IdleTimes, left int) {
	next = make(IdleTimes)
	at := now()
	for _, c := range s.clients() {
		if c.stays() && (!s.drain.leaving.Load() || c.card.follows.Load() != nil) {
			continue
		}
		if !c.card.changes.Load() {
			left++
		}
		before, known := seen[c]
		pipelines := c.life.pipelines.Load()
		switch {
		case c.life.asleep.Load(): // it waits for elements, perhaps for ever; nothing is taken for it
			next[c] = idleTime{pipelines, at}
			c.life.closeAfterReply()
		case !known || pipelines != before.pipelines || c.life.is(stateBusy) || c.card.engaged() || c.out.Busy():
			next[c] = idleTime{pipelines, at}
		case at-before.since < quiet || c.sock.Arrived():
			next[c] = before
		default:
			c.life.wakeToClose()
		}
	}
	return next, left
}

// retires reports whether the connection must be closed behind the replies that are about to be
// sent.
func (c *client) retires() bool {
	return c.srv.drain.retiring.Load() && !c.stays() && !c.card.engaged() && !c.card.introduces() && c.in.rd.Buffered() == 0 && !c.sock.Unread()
}

// Release closes the connections that wait since Retire. Nothing that they have sent was carried
// out. Later ones are served.
func (s *Server) Release() {
	s.mu.Lock()
	held := s.mu.held
	s.mu.hold, s.mu.held = false, nil
	s.mu.Unlock()
	for _, sock := range held {
		s.tasks.conns.Go(func() {
			if sock.CloseWrite() {
				s.linger(sock)
			}
			sock.Close()
		})
	}
}

// Stay ends what Retire has begun.
func (s *Server) Stay() {
	s.drain.retiring.Store(false)
	s.Release()
}

// holdBack keeps a new connection waiting, if Retire was called; otherwise it returns false.
func (s *Server) holdBack(sock *clientconn.Socket) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.hold {
		s.mu.held = append(s.mu.held, sock)
	}
	return s.mu.hold
}

// linger drops what the client still sends after CloseWrite, until it has seen the end, but for no
// longer than closeBound or than the server serves. A connection that is closed with bytes unread
// is reset, and the client might get an error in place of the last reply.
func (s *Server) linger(sock *clientconn.Socket) {
	s.mu.Lock()
	serves := s.mu.serves
	s.mu.Unlock()
	defer context.AfterFunc(serves, sock.Close)()
	defer time.AfterFunc(closeBound, sock.Close).Stop()
	sock.Discard() // Close ends it
}
