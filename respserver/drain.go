package respserver

import (
	"context"
	"math"
	"time"

	"github.com/holdfast/holdfast/internal/frontend/clientconn"
	"github.com/holdfast/holdfast/internal/frontend/topology"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// During a handover, clients must reconnect to the new master. To avoid losing commands, the node
// closes each connection right after a reply. Most clients wait for a reply before they send the
// next command, so no command is in flight at that point. A promoted replica disconnects its
// clients in the same way.

const drainPolls = 4

// StartDrain starts draining connections. A connection is closed as soon as all its commands are
// answered, unless it has an open transaction or watched keys, or has just sent a handshake command
// such as AUTH. New connections are accepted and put on hold. Redis Cluster clients are still
// served where possible; see DrainClusterClients.
func (s *Server) StartDrain() {
	s.mu.Lock()
	s.mu.hold = true
	s.mu.Unlock()
	s.drain.active.Store(true)
}

// WaitDrained closes connections that have been idle for the quiet period. It returns true once all
// connections are closed, or false if ctx is canceled. It does not wait for held connections, or
// for connections running a membership change, which itself waits for the handover. seen is an
// earlier result of IdleTimes, or nil.
func (s *Server) WaitDrained(ctx context.Context, quiet time.Duration, seen IdleTimes) bool {
	return s.awaitClosed(ctx, quiet, seen, func(c *client) bool {
		return !c.survivesStepDown() || s.drain.clusterClients.Load() && c.info.psync.Load() == nil && !c.info.managesPeer.Load()
	})
}

// DrainReplicaClients drains the connections of clients that still consider this master a replica.
// Call it after a promotion. Sentinel disconnects such clients too, and libraries that cache a
// server's role depend on it. Connections that are still open when ctx is canceled are closed after
// their in-flight commands.
func (s *Server) DrainReplicaClients(ctx context.Context, quiet time.Duration) {
	seen := s.IdleTimes()
	for c, t := range seen {
		if c.lc.idleFor(s.tick.Load()) > 1 { // close it before the new master is announced
			seen[c] = idleTime{t.pipelines, t.since - quiet}
		}
	}
	if s.awaitClosed(ctx, quiet, seen, (*client).missedPromotion) {
		return
	}
	for _, c := range s.clients() {
		if c.missedPromotion() {
			c.lc.closeLingering()
		}
	}
}

// servesAsReplica reports whether a node with this role treats all clients as a Redis replica does.
// A forwarding replica differs from a master only for those clients that ask for its role.
func servesAsReplica(r *topology.Role) bool { return r.LinkUp && !r.ActsAsMaster() }

// markReplicaClients sets sawReplica for the clients that connected while this replica knew of no
// master.
func (s *Server) markReplicaClients(all []*client) {
	if s.cfg.Roles == nil {
		return
	}
	if role := s.cfg.Roles.Role(); servesAsReplica(&role) {
		for _, c := range all {
			c.lc.sawReplica.Store(true)
		}
	}
}

// missedPromotion reports whether the client considers this node a replica, although the node now
// reports itself as master. Redis Cluster clients are exempt, because they follow redirections.
func (c *client) missedPromotion() bool {
	return c.lc.sawReplica.Load() && !c.cluster && c.srv.cfg.Roles != nil &&
		c.srv.cfg.Roles.Role().Master && c.srv.primacy().Writable() && !c.info.survivesFence()
}

// awaitClosed closes the matching connections as they become idle. It returns true once none is
// left, or false if ctx is canceled.
func (s *Server) awaitClosed(ctx context.Context, quiet time.Duration, seen IdleTimes, match func(*client) bool) bool {
	for {
		var left int
		if seen, left = s.closeIdle(seen, quiet, match); left == 0 {
			return true
		}
		if !clock.Sleep(ctx, quiet/drainPolls) {
			return false
		}
	}
}

// clusterQuietPeriod is the idle time after which a Redis Cluster client is assumed to have
// switched to the new master. Most clients switch shortly after the first MOVED and keep sending
// commands until then.
const clusterQuietPeriod = 300 * time.Millisecond

// DrainClusterClients drains the Redis Cluster clients that StartDrain leaves connected. Call it
// before the node stops. Commands are answered with MOVED, and a connection is closed once it has
// sent a command and then gone idle. The call returns when all connections are closed or ctx is
// canceled.
func (s *Server) DrainClusterClients(ctx context.Context) {
	seen := s.IdleTimes()
	for c, t := range seen {
		t.since = math.MaxInt64 // the client has not been redirected yet
		seen[c] = t
	}
	s.drain.clusterClients.Store(true)
	s.drain.active.Store(true)
	s.WaitDrained(ctx, clusterQuietPeriod, seen)
}

// IdleTimes records when each connection became idle.
type IdleTimes map[*client]idleTime

type idleTime struct {
	pipelines int64 // pipelines started so far; an increase means the connection was active
	since     time.Duration
}

// IdleTimes returns a baseline for WaitDrained. Each connection counts as idle from the time of
// this call until it starts a pipeline.
func (s *Server) IdleTimes() IdleTimes {
	seen, at := make(IdleTimes), now()
	for _, c := range s.clients() {
		seen[c] = idleTime{c.lc.pipelines.Load(), at}
	}
	return seen
}

// closeIdle closes the matching connections that have been idle for long enough. It returns the
// connections to check again and the number of connections that the drain is still waiting for. A
// connection with unsent replies does not count as idle, because closing it would make the client
// repeat the command.
func (s *Server) closeIdle(seen IdleTimes, quiet time.Duration, match func(*client) bool) (next IdleTimes, left int) {
	next = make(IdleTimes)
	at := now()
	for _, c := range s.clients() {
		if !match(c) {
			continue
		}
		if !c.info.changingMembers.Load() {
			left++
		}
		before, known := seen[c]
		pipelines := c.lc.pipelines.Load()
		switch {
		// A blocked command could wait forever. It has not popped an element yet, so nothing is
		// lost.
		case c.lc.asleep.Load():
			next[c] = idleTime{pipelines, at}
			c.lc.closeAfterReply()
		case !known || pipelines != before.pipelines || c.lc.is(stateBusy) || c.info.inTransaction() || c.out.Busy():
			next[c] = idleTime{pipelines, at}
		case at-quiet < before.since || c.sock.Readable():
			next[c] = before
		default:
			c.lc.closeGracefully()
		}
	}
	return next, left
}

// shouldDrain reports whether the connection must close once its pending replies are sent.
func (c *client) shouldDrain() bool {
	draining := c.srv.drain.active.Load() && !c.survivesStepDown() || c.missedPromotion()
	return draining && !c.info.inTransaction() && !c.info.inHandshake() && c.in.rd.Buffered() == 0 && !c.sock.HasUnread()
}

// CloseHeld closes the connections held since StartDrain without executing any of their commands.
// Later connections are served normally.
func (s *Server) CloseHeld() {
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

// StopDrain undoes StartDrain.
func (s *Server) StopDrain() {
	s.drain.active.Store(false)
	s.CloseHeld()
}

// holdIfDraining puts a new connection on hold during a drain. It returns false if there is no
// drain.
func (s *Server) holdIfDraining(sock *clientconn.Socket) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.hold {
		s.mu.held = append(s.mu.held, sock)
	}
	return s.mu.hold
}

// linger discards input after CloseWrite until the client disconnects, LingerTimeout expires or the
// server stops. Closing a socket with unread data resets the connection, which could make the
// client lose the last reply.
func (s *Server) linger(sock *clientconn.Socket) {
	defer context.AfterFunc(s.serveContext(), sock.Close)()
	defer time.AfterFunc(s.cfg.LingerTimeout, sock.Close).Stop()
	sock.Discard() // returns once the socket is closed
}
