package forward

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/sys/wake"
	"github.com/holdfast/holdfast/store"
)

// Route is the destination to which a Relay sends client commands.
type Route uint8

// Possible routes.
const (
	Here     Route = iota // submit to the local Proposer, which accepts commands only on the master
	Parked                // hold commands until the route changes
	ToMaster              // forward to the current master
)

const (
	// retryPause is the initial delay between attempts. It doubles up to maxRetryPause.
	retryPause    = 2 * time.Millisecond
	maxRetryPause = 16 * time.Millisecond
	// lateAfter is the shortest client timeout that the Relay expects. Few clients give up sooner.
	lateAfter = 100 * time.Millisecond
	// renewTimeout is how long Renew waits for outstanding responses.
	renewTimeout = time.Second
)

// RelayConfig configures a Relay. All fields except Timeouts are required.
type RelayConfig struct {
	Self string // this node's ID

	// The following functions serve clients while this node is the master.
	Submit  func(b *command.Batch) // see raftfsm.Proposer.Submit
	Execute func(b *command.Batch) // see Executor.Submit
	Expire  func(ctx context.Context, keys []store.ExpiredKey) error
	Confirm func(ctx context.Context) error // confirms that this node is the master
	Acked   func(index uint64) int64        // counts the replicas that have the log up to index
	// Versions returns the versions of keys for WATCH.
	Versions func(ctx context.Context, db int, keys [][]byte) ([]uint64, error)

	// Applied waits until index is applied locally.
	Applied func(ctx context.Context, index uint64) error
	// Level returns the cluster's apply level. Nil means level 1.
	Level func() int
	// Master returns the master's ID, or "" if unknown.
	Master func() string
	// Isolated reports whether this node is cut off from the majority, so that waiting for a master
	// would only keep clients from trying another node.
	Isolated    func() bool
	Dial        func(ctx context.Context, id string) (net.Conn, error)
	DialTimeout time.Duration // short, because an unreachable master is soon replaced
	MasterWait  time.Duration // how long a command waits for a master to accept it
	// Timeouts is the clock for timeouts that depend on an FSM's progress; nil means real time.
	Timeouts *clock.Pausable
}

// Relay routes the commands that clients send to the data port. On the master they go to the log,
// and during a handover they are parked. Any other node forwards them to the master. A Relay is
// safe for concurrent use.
//
// A forwarded read is retried if no response arrives. Other commands are retried only if they are
// known not to have been executed: either they were never sent, or they were rejected by a node
// that is not the master. Local reads are served once this node has applied everything that the
// master had applied when the read arrived.
type Relay struct {
	cfg     RelayConfig
	ctx     context.Context // canceled by Close
	stop    context.CancelFunc
	wg      sync.WaitGroup // running deliveries
	running atomic.Int64   // number of running deliveries
	written atomic.Uint64
	stats   struct{ forwarded, retries atomic.Uint64 }

	mu struct {
		sync.RWMutex
		route  Route
		parked []*command.Batch
		closed bool
	}
	conns conns
}

// NewRelay returns a Relay that initially submits commands locally. The caller must close it.
func NewRelay(cfg RelayConfig) *Relay {
	r := &Relay{cfg: cfg}
	r.ctx, r.stop = context.WithCancel(context.Background())
	r.conns.open = map[string]*Conn{}
	r.conns.dialing = map[string]chan struct{}{}
	return r
}

// Close cancels the running deliveries and waits for them to finish. Later commands go to the local
// Proposer.
func (r *Relay) Close() {
	r.stop()
	r.SetRoute(Here)
	r.mu.Lock()
	r.mu.closed = true
	r.mu.Unlock()
	r.conns.close()
	r.wg.Wait()
}

// RelayStats holds counters since startup.
type RelayStats struct {
	Forwarded uint64 // batches forwarded
	Retries   uint64 // retries because the peer was not the master
}

// Stats returns the Relay's counters.
func (r *Relay) Stats() RelayStats {
	return RelayStats{Forwarded: r.stats.forwarded.Load(), Retries: r.stats.retries.Load()}
}

// Route returns the current route.
func (r *Relay) Route() Route {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.mu.route
}

// SetRoute changes the route. Parked commands are sent on the new route before any others.
func (r *Relay) SetRoute(to Route) {
	if r.Route() == to {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.closed {
		return
	}
	r.mu.route = to
	if to == Parked {
		return
	}
	parked := r.mu.parked
	r.mu.parked = nil
	for _, b := range parked {
		if !dropIfAbandoned(b) {
			r.sendLocked(b)
		}
	}
}

// dropIfAbandoned completes the parked batch b if its client has disconnected, and reports whether
// it did so.
func dropIfAbandoned(b *command.Batch) bool {
	b.Start()
	d := delivery{batch: b, total: len(b.Requests)}
	return d.abandoned()
}

// Submit sends a batch on the current route.
func (r *Relay) Submit(b *command.Batch) {
	r.mu.RLock()
	if r.mu.route != Parked {
		r.sendLocked(b)
		r.mu.RUnlock()
		return
	}
	r.mu.RUnlock()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.route != Parked {
		r.sendLocked(b)
		return
	}
	r.mu.parked = append(r.mu.parked, b)
}

// sendLocked submits a batch locally or forwards it to the master, without blocking.
func (r *Relay) sendLocked(b *command.Batch) {
	if r.mu.route == Here && !b.Resubmitted || r.mu.closed {
		r.cfg.Submit(b)
		return
	}
	b.Start()
	now := clock.Mono()
	d := delivery{relay: r, batch: b, total: len(b.Requests), until: now + r.cfg.MasterWait, since: now, awaitsApply: b.Caching || b.ChangesShared()}
	if r.cfg.Level != nil && r.cfg.Level() >= 2 {
		d.client = b.Client
	}
	if d.mayBeAbandoned() && d.abandoned() {
		return
	}
	r.stats.forwarded.Add(1)
	if id := r.cfg.Master(); id != r.cfg.Self {
		if d.conn = r.conns.get(id); d.conn != nil {
			d.part = d.conn.sendFor(d.client, b, 0) // sent under the lock to keep batches in order
		}
	}

	r.running.Add(1)
	r.wg.Go(func() {
		defer r.running.Add(-1)
		d.run()
	})
}

// Busy reports whether any forwarded command has yet to complete. Parked commands do not count.
func (r *Relay) Busy() bool { return r.running.Load() > 0 }

// wrote advances the index returned by Relay.Written.
func (r *Relay) wrote(index uint64) {
	for {
		old := r.written.Load()
		if index <= old || r.written.CompareAndSwap(old, index) {
			return
		}
	}
}

// Written returns a log index that covers every forwarded command that has completed.
func (r *Relay) Written() uint64 { return r.written.Load() }

// Acknowledged returns the master's count of the replicas that have the log up to index.
func (r *Relay) Acknowledged(ctx context.Context, index uint64) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, r.cfg.MasterWait)
	defer cancel()
	conn, self := r.Reach(ctx)
	switch {
	case self: // this node became the master after the client started waiting
		return r.cfg.Acked(index), nil
	case conn == nil:
		return 0, ErrRefused
	}
	n, err := conn.Acked(ctx, index)
	return int64(n), err
}

// Versions returns the master's versions of keys, for WATCH.
func (r *Relay) Versions(ctx context.Context, db int, keys [][]byte) (list []uint64, err error) {
	err = r.retry(ctx, func(ctx context.Context) error {
		conn, self := r.Reach(ctx)
		switch {
		case self:
			list, err = r.cfg.Versions(ctx, db, keys)
		case conn == nil:
			err = ErrRefused
		default:
			list, err = conn.Versions(ctx, db, keys)
		}
		return err
	})
	return list, err
}

// Confirm returns nil once the local state includes every write that the master had acknowledged
// before the call.
func (r *Relay) Confirm(ctx context.Context) error {
	return r.syncWithMaster(ctx, r.cfg.Confirm, (*Conn).Index)
}

// Expire returns nil once the removal of the expired keys is committed and applied locally.
func (r *Relay) Expire(ctx context.Context, keys []store.ExpiredKey) error {
	local := func(ctx context.Context) error { return r.cfg.Expire(ctx, keys) }
	return r.syncWithMaster(ctx, local, func(c *Conn, ctx context.Context) (uint64, error) {
		return c.Expire(ctx, keys) // safe to retry, because removal is idempotent
	})
}

// syncWithMaster calls local if this node is the master. Otherwise it calls remote to get a log
// index from the master, and waits until that index is applied locally. It retries until
// MasterWait elapses.
func (r *Relay) syncWithMaster(ctx context.Context, local func(ctx context.Context) error, remote func(c *Conn, ctx context.Context) (uint64, error)) error {
	if r.Route() == Here && local(ctx) == nil {
		return nil
	}

	return r.retry(ctx, func(ctx context.Context) error {
		conn, self := r.Reach(ctx)
		switch {
		case self:
			return local(ctx)
		case conn == nil:
			return ErrRefused
		}
		index, err := remote(conn, ctx)
		if err != nil {
			return err
		}
		return r.cfg.Applied(ctx, index)
	})
}

// CallMaster executes an administrative request on the master. If this node is the master, it calls
// the local function. It retries after ErrRefused, but not if the outcome is unknown.
func (r *Relay) CallMaster(ctx context.Context, local func(ctx context.Context, args []string) (uint64, error), args []string) (index uint64, err error) {
	findCtx, cancel := context.WithTimeout(ctx, r.cfg.MasterWait)
	defer cancel()
	for {
		conn, self := r.Reach(findCtx)
		switch {
		case self:
			index, err = local(ctx, args)
		case conn == nil:
			return 0, ErrRefused
		default:
			index, err = conn.CallMaster(ctx, args...)
		}
		if !errors.Is(err, ErrRefused) || !clock.Sleep(findCtx, retryPause) {
			return index, err
		}
	}
}

// retry calls try until it succeeds, MasterWait elapses or the node is isolated. try must be
// idempotent.
func (r *Relay) retry(ctx context.Context, try func(ctx context.Context) error) error {
	ctx, cancel := r.cfg.Timeouts.WithTimeout(ctx, r.cfg.MasterWait)
	defer cancel()
	defer context.AfterFunc(r.ctx, cancel)() //nolint:contextcheck // also canceled by Close
	for {
		err := try(ctx)
		if err == nil || r.cfg.Isolated() || !clock.Sleep(ctx, retryPause) {
			return err
		}
	}
}

// Reach returns a connection to the master. If this node is the master, it returns nil and true. If
// ctx is done first or the node is isolated, it returns nil and false. It polls with backoff,
// because during an outage every client may be waiting here, and the election needs the CPU.
func (r *Relay) Reach(ctx context.Context) (conn *Conn, self bool) {
	for wait := retryPause; ; wait = min(2*wait, maxRetryPause) {
		switch id := r.cfg.Master(); id {
		case "":
		case r.cfg.Self:
			return nil, true
		default:
			if conn := r.Connect(ctx, id); conn != nil {
				return conn, false
			}
		}
		if !clock.Sleep(ctx, wait) || r.cfg.Isolated() {
			return nil, false
		}
	}
}

// Connect returns a connection to a peer, or nil if dialing fails. The Relay owns the connection.
// Concurrent calls share one attempt, because after a failover every client needs the new master at
// once, and a handshake for each would overrun its Raft port.
func (r *Relay) Connect(ctx context.Context, id string) *Conn {
	if conn := r.conns.get(id); conn != nil || ctx.Err() != nil {
		return conn
	}

	// The attempt outlives ctx, because the caller that starts it may be about to time out.
	done := r.conns.dialOnce(id, func() { //nolint:contextcheck // see above
		limited, cancel := context.WithTimeout(r.ctx, r.cfg.DialTimeout)
		defer cancel()
		if raw, err := r.cfg.Dial(limited, id); err == nil {
			r.conns.add(id, NewConn(raw, r.cfg.Timeouts))
		}
	})
	if done != nil {
		wake.Wait(ctx, done)
	}
	return r.conns.get(id)
}

// Renew replaces all peer connections and returns once the old ones are closed. Commands in flight
// are unaffected if their responses arrive within a second.
func (r *Relay) Renew() { r.conns.retire(renewTimeout, r.reconnect) }

// reconnect opens a connection to a peer and waits for a first response on it. The old connection
// must stay open until then, because the master cancels a node's blocked commands when the node's
// last connection closes.
func (r *Relay) reconnect(id string) {
	ctx, cancel := context.WithTimeout(r.ctx, renewTimeout)
	defer cancel()
	if conn := r.Connect(ctx, id); conn != nil {
		_, _ = conn.Acked(ctx, 0) // only the round trip matters
	}
}

// Disconnect closes the connection to a peer that has stopped responding to pings, so that
// in-flight requests are marked as in doubt immediately. TCP would take seconds to detect the
// failure, long after a new master has been elected.
func (r *Relay) Disconnect(id string) {
	r.conns.mu.Lock()
	defer r.conns.mu.Unlock() // the lock ensures that wg.Go happens before Close waits
	if c := r.conns.open[id]; c != nil {
		delete(r.conns.open, id)
		r.wg.Go(c.Close)
	}
}
