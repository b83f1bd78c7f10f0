package respserver

import (
	"context"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/frontend/clientconn"
	"github.com/holdfast/holdfast/internal/frontend/topology"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// Some libraries look for the master again only when their connection closes, so a node disconnects
// its clients after a role change. To avoid losing commands, it drains the connections: it closes
// each one in the same packet as a reply, or once it has been idle for a quiet period. Most clients
// wait for a reply before they send the next command, so no command is in flight at that point.

const drainPolls = 4

// DrainEagerClients drains the connections that must be gone before a new master is announced. It
// returns when none is left or ctx is canceled. seen is an earlier result of IdleTimes, or nil.
//
// go-redis closes its connections as soon as it learns of a new master, even those in use, and does
// not retry the transactions that this interrupts. It is the only library that needs this
// treatment, which would make Jedis fail commands. Holdfast's own links to other clusters leave
// early too.
func (s *Server) DrainEagerClients(ctx context.Context, quiet time.Duration, seen IdleTimes) {
	s.awaitClosed(ctx, quiet, seen, func(c *client) bool {
		eager := strings.HasPrefix(c.info.attrs().libName, "go-redis") || c.info.survivesFence()
		return eager && !c.survivesStepDown()
	})
}

// DrainMasterClients drains the connections of clients that still consider this replica the master.
// It first gives them the grace period to leave on their own. Connections that are still open when
// ctx is canceled are closed after their in-flight commands.
func (s *Server) DrainMasterClients(ctx context.Context, grace, quiet time.Duration) {
	seen, until := s.IdleTimes(), now()+grace
	for now() < until && ctx.Err() == nil && slices.ContainsFunc(s.clients(), (*client).missedDemotion) {
		clock.Sleep(ctx, quiet/drainPolls)
	}
	s.drain(ctx, quiet, seen, (*client).missedDemotion)
}

// missedDemotion reports whether the client considers this node the master, although it no longer
// is, and has no other way to find out.
func (c *client) missedDemotion() bool {
	role := c.srv.cfg.Roles.Role()
	return c.lc.sawMaster.Load() && !role.Master && !role.HandingOver && !c.survivesStepDown()
}

// CloseMasterOnly is like CloseClients for the connections that a deposed master cannot serve by
// forwarding: caching clients, which may have missed invalidations, and links to other clusters.
func (s *Server) CloseMasterOnly() {
	s.CloseCaching()
	s.closeIf(func(c *client) bool { return c.info.survivesFence() && !c.survivesStepDown() })
}

// CloseWaiting is like CloseClients for the clients that would otherwise wait on an isolated node:
// those that consider it the master and, if it forwards commands, subscribers and blocked clients.
func (s *Server) CloseWaiting() {
	forwards := s.cfg.Roles.Role().Forward
	s.closeIf(func(c *client) bool {
		waiting := c.info.subscribed() || c.lc.is(stateBlocked) && c.info.psync.Load() == nil
		return c.missedDemotion() || forwards && waiting
	})
}

// DrainAll stops serving new connections and drains those of all applications. Call it before the
// server stops. It returns when none is left or ctx is canceled.
func (s *Server) DrainAll(ctx context.Context, quiet time.Duration) {
	s.stopping.Store(true)
	s.awaitClosed(ctx, quiet, nil, func(c *client) bool { return !c.info.survivesFence() })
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
	s.drain(ctx, quiet, seen, (*client).missedPromotion)
}

// drain is like awaitClosed, but finally closes the remaining connections after their in-flight
// commands.
func (s *Server) drain(ctx context.Context, quiet time.Duration, seen IdleTimes, match func(*client) bool) {
	s.awaitClosed(ctx, quiet, seen, match)
	for _, c := range s.clients() {
		if match(c) {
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

// awaitClosed drains the matching connections until none is left or ctx is canceled. It does not
// wait for a connection that is running a membership change, which itself waits for the handover.
func (s *Server) awaitClosed(ctx context.Context, quiet time.Duration, seen IdleTimes, match func(*client) bool) {
	for {
		var left int
		seen, left = s.closeIdle(seen, quiet, match)
		if left == 0 || !clock.Sleep(ctx, quiet/drainPolls) {
			return
		}
	}
}

// clusterQuietPeriod is the idle time after which a Redis Cluster client is assumed to have
// switched to the new master. Most clients switch shortly after the first MOVED and keep sending
// commands until then.
const clusterQuietPeriod = 300 * time.Millisecond

// DrainClusterClients drains the Redis Cluster clients after a handover. Call it
// before the node stops. Commands are answered with MOVED, and a connection is closed once it has
// sent a command and then gone idle. The call returns when all connections are closed or ctx is
// canceled.
func (s *Server) DrainClusterClients(ctx context.Context) {
	seen := s.IdleTimes()
	for c, t := range seen {
		t.since = math.MaxInt64 // the client has not been redirected yet
		seen[c] = t
	}
	s.awaitClosed(ctx, clusterQuietPeriod, seen, func(c *client) bool { return c.cluster && !c.info.survivesFence() })
}

// IdleTimes records when each connection became idle.
type IdleTimes map[*client]idleTime

type idleTime struct {
	pipelines int64 // pipelines started so far; an increase means the connection was active
	since     time.Duration
}

// IdleTimes returns a baseline for a drain. Each connection counts as idle from the time of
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
		c.lc.draining.Store(true)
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

// shouldDrain reports whether the connection must close once its pending replies are sent. It never
// closes inside MULTI, because a library that reconnects would run the remaining commands on their
// own.
func (c *client) shouldDrain() bool {
	if c.refused {
		return c.tx == nil
	}

	draining := c.lc.draining.Load() && (!c.survivesStepDown() || c.srv.stopping.Load()) || c.missedPromotion()
	return draining && !c.info.inTransaction() && !c.info.inHandshake() && c.in.rd.Buffered() == 0 && !c.sock.HasUnread()
}

// linger discards input after CloseWrite until the client disconnects, LingerTimeout expires or the
// server stops. Closing a socket with unread data resets the connection, which could make the
// client lose the last reply.
func (s *Server) linger(sock *clientconn.Socket) {
	defer context.AfterFunc(s.serveContext(), sock.Close)()
	defer time.AfterFunc(s.cfg.LingerTimeout, sock.Close).Stop()
	sock.Discard() // returns once the socket is closed
}
