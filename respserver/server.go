package respserver

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/frontend/activity"
	"github.com/holdfast/holdfast/internal/frontend/clientapi"
	"github.com/holdfast/holdfast/internal/frontend/clientconn"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/redis/tracking"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/sys/wake"
)

// stopTimeout is how long a stopping server waits for in-flight commands.
const stopTimeout = 2 * time.Second

// Server serves one command table on any number of listeners. It is safe for concurrent use.
type Server struct {
	cfg       Config
	table     *table
	runtime   atomic.Pointer[RuntimeConfig]
	tick      atomic.Int64 // advanced by housekeep
	waitTick  atomic.Int64 // like tick, but driven by the Config.Timeouts clock
	outputs   *clientconn.Pool
	limits    sharedLimits
	tracking  *tracking.Table
	pause     clientapi.Gate
	activity  *activity.Registry
	apis      apis
	lastStats atomic.Pointer[clientStats] // see clientStats

	tasks struct {
		conns   sync.WaitGroup // connection and delivery goroutines
		jobs    sync.WaitGroup // housekeeping
		arrived chan struct{}  // wakes housekeep when a client connects
		lastID  atomic.Int64   // most recently assigned client ID
	}
	stopping atomic.Bool // new connections are closed; see DrainAll

	mu struct {
		sync.Mutex
		clients map[int64]*client
		serving int // number of active Serve calls
		// ending is non-nil while the server is stopping, and is closed once it has stopped.
		ending chan struct{}
		// serveCtx is canceled when the last Serve call begins shutting down.
		serveCtx context.Context
		// cancelJobs is called after cancelServe, once all connections have closed.
		cancelServe, cancelJobs context.CancelFunc
	}
}

// New returns a server that is ready for Serve.
func New(cfg Config) *Server {
	s := &Server{cfg: cfg.withDefaults()}
	s.activity = activity.New(cfg.Table, s.cfg.Latency, s.cfg.Clock)
	s.table, s.apis = newTable(cfg.Table, s.activity, cfg.Renamed), newAPIs(s)
	s.mu.clients = make(map[int64]*client)
	s.tasks.arrived = make(chan struct{}, 1)
	s.outputs = clientconn.NewPool(&s.tick, s.cfg.PendingBudget, s.evictStalled)
	if s.tracking = s.cfg.Tracking; s.tracking == nil {
		s.tracking = tracking.New(tracking.Limits{})
	}
	s.tick.Store(1)
	s.waitTick.Store(1)
	s.Reconfigure(cfg.Runtime)
	return s
}

// Reconfigure replaces the runtime parameters. As in Redis, authenticated connections stay
// authenticated when the password changes.
func (s *Server) Reconfigure(t RuntimeConfig) {
	t = t.withDefaults()
	s.activity.Configure(t.Diagnostics) // first, because a new runtime makes clients reread it
	s.apis.acl.Log.SetMaxLen(t.ACLLogMaxLen)
	s.runtime.Store(&t)
	limit := min(maxTrackingBytes, s.cfg.PendingBudget)
	s.tracking.SetLimits(tracking.Limits{
		Keys: t.TrackingKeys, TableBytes: limit, QueueBytes: cmp.Or(t.PubSubOutput.Hard, clientconn.MaxPending), TotalBytes: limit,
	})
}

func (s *Server) runtimeConfig() *RuntimeConfig { return s.runtime.Load() }

// Serve accepts connections until ctx is canceled or the listener fails. It then closes the
// listener and the connections, letting in-flight commands finish first. It returns nil if ctx was
// canceled.
func (s *Server) Serve(ctx context.Context, ln net.Listener) error { return s.serve(ctx, ln, false) }

// ServeCluster is like Serve, but for Redis Cluster clients. It requires Config.Shard.
func (s *Server) ServeCluster(ctx context.Context, ln net.Listener) error {
	return s.serve(ctx, ln, true)
}

func (s *Server) serve(ctx context.Context, ln net.Listener, cluster bool) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s.enter(ctx)
	defer s.leave()
	stop := context.AfterFunc(ctx, func() { _ = ln.Close() }) // unblocks Accept
	defer stop()

	err := s.accept(ctx, ln, cluster)
	if ctx.Err() != nil {
		err = nil
	}
	_ = ln.Close() // may already be closed
	return err
}

// enter registers a Serve call. The first call waits for any previous shutdown to complete and then
// starts housekeeping.
func (s *Server) enter(ctx context.Context) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.mu.ending != nil {
		ending := s.mu.ending
		s.mu.Unlock()
		<-ending
		s.mu.Lock()
	}
	s.mu.serving++
	if s.mu.serving > 1 {
		return
	}
	jobs, cancelJobs := context.WithCancel(context.WithoutCancel(ctx))
	s.mu.cancelJobs = cancelJobs
	s.mu.serveCtx, s.mu.cancelServe = context.WithCancel(jobs)
	s.tasks.jobs.Go(func() { s.housekeep(jobs) })
}

// serveContext returns a context that is canceled when the last Serve call ends.
func (s *Server) serveContext() context.Context {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.serveCtx
}

// leave unregisters a Serve call. The last call to leave closes all connections and waits for them
// to finish.
func (s *Server) leave() {
	s.mu.Lock()
	s.mu.serving--
	if s.mu.serving > 0 {
		s.mu.Unlock()
		return
	}
	cancelServe, cancelJobs, ending := s.mu.cancelServe, s.mu.cancelJobs, make(chan struct{})
	s.mu.ending = ending
	s.mu.Unlock()
	cancelServe()
	s.CloseClients()
	t := s.cfg.Timeouts.AfterFunc(stopTimeout, func() {
		for _, c := range s.clients() {
			c.lc.close()
		}
	})
	defer t.Stop()
	s.tasks.conns.Wait()
	cancelJobs()
	s.tasks.jobs.Wait()
	s.mu.Lock()
	s.mu.ending = nil
	s.mu.Unlock()
	close(ending)
}

// Accept can fail temporarily, for example on descriptor exhaustion or an aborted connection, so
// the server retries with exponential backoff.
const (
	minAcceptBackoff = 5 * time.Millisecond
	maxAcceptBackoff = time.Second
)

func (s *Server) accept(ctx context.Context, ln net.Listener, cluster bool) error {
	pause := minAcceptBackoff
	for {
		conn, err := ln.Accept()
		if err == nil {
			pause = minAcceptBackoff
			s.admit(ctx, clientconn.NewSocket(conn), cluster)
			continue
		}
		if errors.Is(err, net.ErrClosed) {
			return err
		}
		s.cfg.Log.Warn("accept failed", "err", err, "pause", pause)
		if !clock.Sleep(ctx, pause) {
			return nil
		}
		pause = min(2*pause, maxAcceptBackoff)
	}
}

func (s *Server) admit(ctx context.Context, sock *clientconn.Socket, cluster bool) {
	s.activity.Count.Received.Add(1)
	if rejection := s.checkAdmission(sock); rejection != nil {
		s.activity.Count.Rejected.Add(1)
		// The write does not block because the socket buffer is empty.
		_, _ = sock.Write(resp.Err(rejection).Append(nil, 2))
		sock.Close()
		return
	}
	if s.stopping.Load() {
		sock.Close()
		return
	}
	s.tasks.conns.Go(s.newClient(ctx, sock, cluster).start)
}

func (s *Server) checkAdmission(sock *clientconn.Socket) error {
	t := s.runtimeConfig()
	s.mu.Lock()
	full := len(s.mu.clients) >= t.MaxClients
	s.mu.Unlock()
	switch {
	case full && !s.evictIdle():
		return resp.ErrMaxClients
	case t.Protected && isPasswordless(s.users()) && !sock.IsLocal():
		return resp.ErrProtected
	}
	return nil
}

// newClient creates and registers a client. The client's goroutine unregisters it.
func (s *Server) newClient(ctx context.Context, sock *clientconn.Socket, cluster bool) *client {
	c := &client{srv: s, sock: sock, id: s.tasks.lastID.Add(1), cluster: cluster}
	c.record = s.activity.Recorder(c.id, c, sock)
	c.pushes = pushes{srv: s, id: c.id, lc: &c.lc, info: &c.info, replies: &c.replies}
	c.state = localState{srv: s, lc: &c.lc}
	c.loadRole()
	c.lc.sawReplica.Store(servesAsReplica(&c.state.role))
	c.lc.init(context.WithoutCancel(ctx), sock, s.tick.Load())
	c.out.Init(sock, s.outputs)
	c.replies = replyWriter{srv: s, lc: &c.lc, info: &c.info, id: c.id, out: &c.out}
	c.in = input{srv: s, sock: sock, lc: &c.lc, info: &c.info}
	c.in.requests.Init(&s.limits.requests)
	c.in.rd = resp.NewReader(&c.in, resp.Limits{})
	c.seg = segment{srv: s, id: c.id, state: &c.state, track: &c.sess.track}
	c.seg.cursor.view, c.in.interrupt = c.seg.run, sock.Interrupt
	c.reset()
	s.mu.Lock()
	s.mu.clients[c.id] = c
	s.mu.Unlock()
	wake.Notify(s.tasks.arrived)
	return c
}

func (s *Server) unregister(c *client) {
	s.mu.Lock()
	delete(s.mu.clients, c.id)
	s.mu.Unlock()
}

func (s *Server) client(id int64) *client {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.clients[id]
}

func (s *Server) clients() []*client { return s.appendClients(nil) }

func (s *Server) appendClients(dst []*client) []*client {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.AppendSeq(slices.Grow(dst, len(s.mu.clients)), maps.Values(s.mu.clients))
}

// CloseClients closes all connections. Idle connections are closed immediately, and busy ones after
// their in-flight commands are answered. Input that arrives later is never executed. CloseClients
// does not block.
func (s *Server) CloseClients() {
	s.closeIf(func(*client) bool { return true })
}

func (s *Server) closeIf(match func(c *client) bool) {
	for _, c := range s.clients() {
		if match(c) {
			c.lc.closeAfterReply()
		}
	}
}

// quietTicks is how long a server keeps ticking after its last client leaves, so that the rates in
// INFO decay to 0.
const quietTicks = 2 * activity.RatePoints

// housekeep enforces the timeouts of all connections. It sleeps while no client is connected.
func (s *Server) housekeep(ctx context.Context) {
	t := time.NewTicker(clientconn.TickPeriod)
	defer t.Stop()
	var all []*client
	known := s.users()
	counted := s.cfg.Timeouts.Now() // clock reading already accounted for in waitTick
	for quiet := 0; ; quiet++ {
		if quiet > quietTicks {
			t.Stop()
			if !wake.Wait(ctx, s.tasks.arrived) {
				return
			}
			t.Reset(clientconn.TickPeriod)
		}
		if !wake.Wait(ctx, t.C) {
			return
		}
		tick := s.tick.Add(1)
		if now := s.cfg.Timeouts.Now(); now-counted >= clientconn.TickPeriod {
			s.waitTick.Add(1)
			counted = now - (now-counted)%clientconn.TickPeriod
		}
		runtime := s.runtimeConfig()
		s.activity.Sample(tick, s.outputs.Sent())
		all = s.appendClients(all[:0])
		if len(all) > 0 {
			quiet = 0
		}
		s.markReplicaClients(all)
		for _, c := range all {
			s.enforceTimeouts(c, tick, runtime)
			c.parkIfIdle(tick)
		}
		clear(all)
		if users := s.users(); users != known {
			s.closeRevoked(users)
			known = users
		}
	}
}

func (s *Server) enforceTimeouts(c *client, tick int64, t *RuntimeConfig) {
	waited := c.lc.waitingFor(s.waitTick.Load())
	if waited > clientconn.Ticks(s.cfg.CommandTimeout) && !s.cfg.Roles.Role().Alone {
		s.cfg.Log.Warn("abandoning command: timed out waiting for the Raft log or the cluster", "client", c.id)
		c.lc.cancel()
		c.sock.Interrupt() // see readAhead
	}
	if c.lc.is(stateBlocked) && !c.lc.asleep.Load() && c.sock.HungUp() {
		c.lc.unblock(wakeDisconnected)
	}
	idle := clientconn.Ticks(t.Timeout)
	if idle > 0 && !c.info.isListening() && c.lc.idleFor(tick) > idle && c.out.LastProgress() < tick-idle {
		c.lc.closeAfterReply()
	}
	timeout := s.cfg.WriteTimeout
	if c.lc.is(stateClosing) {
		timeout = min(timeout, closeTimeout)
	}
	// Skip closed connections whose goroutine has not exited yet, to avoid counting them twice.
	if !c.lc.is(stateClosed) && c.out.Busy() && c.out.TooSlow(tick, c.replies.limit(), clientconn.Ticks(timeout)) {
		s.cfg.Log.Info("closing client: it is not reading its replies fast enough", "client", c.id)
		c.replies.closeSlow()
	}
}
