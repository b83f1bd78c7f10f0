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
	"github.com/holdfast/holdfast/store"
)

// Route is where a Relay sends the commands of clients.
type Route uint8

// The routes.
const (
	Here     Route = iota // to this node's Proposer, which refuses them unless this node is the master
	Parked                // nowhere yet: they wait while the leadership is handed over
	ToMaster              // to the master, whichever node that is
)

const (
	// masterBound is how long a command waits for a master that takes it.
	masterBound = 2 * time.Second
	// retryPause is the time between the first two attempts. It doubles up to maxRetryPause.
	retryPause    = 2 * time.Millisecond
	maxRetryPause = 16 * time.Millisecond
	// lateAfter is how long a client waits at least before it gives up: hardly any has a
	// shorter timeout.
	lateAfter = 100 * time.Millisecond
	// renewBound is how long Renew waits for answers.
	renewBound = time.Second
)

// RelayConfig is what a Relay is built of. All fields are required.
type RelayConfig struct {
	Self string // the id of this node

	// The following functions serve clients while this node is the master.
	Submit  func(b *command.Batch)
	Expire  func(ctx context.Context, victims []store.ExpiredKey) error
	Confirm func(ctx context.Context) error // that this node is the master
	Acked   func(index uint64) int64        // how many replicas have the log up to index
	// Versions are the versions of keys for WATCH.
	Versions func(ctx context.Context, db int, keys [][]byte) ([]uint64, error)

	Applied     func(ctx context.Context, index uint64) error // waits until this node's state has reached index
	Master      func() string                                 // id of the master, "" while it is unknown
	HandingOver func() bool                                   // this node hands over its leadership, or has just done so
	Dial        func(ctx context.Context, id string) (net.Conn, error)
	DialBound   time.Duration   // a master that cannot be reached within it will soon be replaced
	Timeouts    *clock.Pausable // limits the waits for a state machine; nil for real time
}

// Relay takes the commands of the data port's clients to where they are carried out. On the
// master that is the log. While the leadership is handed over they are parked. Afterwards,
// and always in replica-mode forward, they are forwarded to the master. A Relay is safe for
// concurrent use.
//
// A read is sent again if its answer does not come. Another command is sent again only if it was
// certainly not executed: because it was never sent, or because a node refused it that is not the
// master. This node answers reads from its own state, once that has reached what the master had
// applied when the read arrived.
type Relay struct {
	cfg     RelayConfig
	ctx     context.Context // ends with the Relay
	stop    context.CancelFunc
	wg      sync.WaitGroup // deliveries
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

// NewRelay returns a Relay with the route Here. Close it.
func NewRelay(cfg RelayConfig) *Relay {
	r := &Relay{cfg: cfg}
	r.ctx, r.stop = context.WithCancel(context.Background())
	r.conns.open = map[string]*Conn{}
	return r
}

// Close ends deliveries and waits for them. Later commands go to the Proposer.
func (r *Relay) Close() {
	r.stop()
	r.SetRoute(Here)
	r.mu.Lock()
	r.mu.closed = true
	r.mu.Unlock()
	r.conns.close()
	r.wg.Wait()
}

// RelayStats are counts since the start.
type RelayStats struct {
	Forwarded uint64 // batches
	Retries   uint64 // attempts after a node refused that was not the master
}

// Stats returns the counts.
func (r *Relay) Stats() RelayStats {
	return RelayStats{Forwarded: r.stats.forwarded.Load(), Retries: r.stats.retries.Load()}
}

// Route is the present route.
func (r *Relay) Route() Route {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.mu.route
}

// SetRoute changes the route. Parked commands take the new one first.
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
		if !dropped(b) {
			r.sendLocked(b)
		}
	}
}

// dropped ends a parked batch if its client has disconnected.
func dropped(b *command.Batch) bool {
	b.Start()
	d := delivery{batch: b, all: len(b.Requests)}
	return d.abandoned()
}

// Submit takes a batch on the present route.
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

// sendLocked sends a batch here or to the master. It does not wait.
func (r *Relay) sendLocked(b *command.Batch) {
	if r.mu.route == Here && !b.Elsewhere {
		r.cfg.Submit(b)
		return
	}
	b.Start()
	now := clock.Mono()
	d := delivery{relay: r, batch: b, all: len(b.Requests), until: now + masterBound, since: now, shares: b.Shares()}
	if (d.waits() || r.cfg.HandingOver()) && d.abandoned() {
		return
	}
	r.stats.forwarded.Add(1)
	if id := r.cfg.Master(); id != r.cfg.Self {
		if d.conn = r.conns.ready(id); d.conn != nil {
			d.part = d.conn.Send(b, 0) // under the lock: batches stay in order
		}
	}
	r.wg.Go(d.run)
}

// wrote records a log index that covers what has been answered.
func (r *Relay) wrote(index uint64) {
	for {
		old := r.written.Load()
		if index <= old || r.written.CompareAndSwap(old, index) {
			return
		}
	}
}

// Written is a log index that covers every command that was forwarded and answered.
func (r *Relay) Written() uint64 { return r.written.Load() }

// Acknowledged is how many replicas have the log up to index, as far as the master knows.
func (r *Relay) Acknowledged(ctx context.Context, index uint64) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, masterBound)
	defer cancel()
	conn, self := r.Reach(ctx)
	switch {
	case self: // it was not the master when the client began to wait
		return r.cfg.Acked(index), nil
	case conn == nil:
		return 0, ErrRefused
	}
	n, err := conn.Acked(ctx, index)
	return int64(n), err
}

// Versions are the versions of keys for WATCH, as the master has them.
func (r *Relay) Versions(ctx context.Context, db int, keys [][]byte) (list []uint64, err error) {
	err = r.persist(ctx, func(ctx context.Context) error {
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

// Confirm returns nil once this node's state holds everything that the master had answered
// when the call began.
func (r *Relay) Confirm(ctx context.Context) error {
	return r.cover(ctx, r.cfg.Confirm, (*Conn).Index)
}

// Expire returns nil once the removal of due keys is committed and applied here.
func (r *Relay) Expire(ctx context.Context, victims []store.ExpiredKey) error {
	here := func(ctx context.Context) error { return r.cfg.Expire(ctx, victims) }
	return r.cover(ctx, here, func(c *Conn, ctx context.Context) (uint64, error) {
		return c.Expire(ctx, victims) // it may be repeated: a key is removed once
	})
}

// cover calls here if this node is the master. Otherwise it asks the master for a log index,
// and waits until this node's state has reached it. It repeats both until one succeeds.
func (r *Relay) cover(ctx context.Context, here func(ctx context.Context) error, ask func(c *Conn, ctx context.Context) (uint64, error)) error {
	if r.Route() == Here {
		err := here(ctx)
		if err == nil || r.Route() == Here {
			return err
		}
	}
	return r.persist(ctx, func(ctx context.Context) error {
		if r.Route() != ToMaster {
			return here(ctx) // this node may be the master still, or again
		}
		conn, self := r.Reach(ctx)
		switch {
		case self:
			return here(ctx)
		case conn == nil:
			return ErrRefused
		}
		index, err := ask(conn, ctx)
		if err != nil {
			return err
		}
		return r.cfg.Applied(ctx, index)
	})
}

// Order has the master carry out an order; here does so if this node is the master. It is
// repeated while it is refused with ErrRefused. An unknown outcome is final.
func (r *Relay) Order(ctx context.Context, here func(ctx context.Context, words []string) (uint64, error), words []string) (index uint64, err error) {
	taken, cancel := context.WithTimeout(ctx, masterBound)
	defer cancel()
	for {
		conn, self := r.Reach(taken)
		switch {
		case self:
			index, err = here(ctx, words)
		case conn == nil:
			return 0, ErrRefused
		default:
			index, err = conn.Order(ctx, words...)
		}
		if !errors.Is(err, ErrRefused) || !clock.Pause(taken, retryPause) {
			return index, err
		}
	}
}

// persist repeats an attempt, which must be harmless to repeat, until it succeeds.
func (r *Relay) persist(ctx context.Context, try func(ctx context.Context) error) error {
	ctx, cancel := r.cfg.Timeouts.WithTimeout(ctx, masterBound)
	defer cancel()
	defer context.AfterFunc(r.ctx, cancel)() //nolint:contextcheck // the Relay's end ends it, too
	for {
		err := try(ctx)
		if err == nil || !clock.Pause(ctx, retryPause) {
			return err
		}
	}
}

// Reach returns a connection to the master, or self if this node is the master, or neither if
// none is found before ctx ends. It looks less and less often: without a master all clients
// may wait here, and the nodes need the processors to elect one.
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
		if !clock.Pause(ctx, wait) {
			return nil, false
		}
	}
}

// Connect returns a connection to a node, nil if there is none. The Relay owns it.
func (r *Relay) Connect(ctx context.Context, id string) *Conn {
	if conn := r.conns.ready(id); conn != nil {
		return conn
	}
	ctx, cancel := context.WithTimeout(ctx, r.cfg.DialBound)
	defer cancel()
	raw, err := r.cfg.Dial(ctx, id)
	if err != nil {
		return nil
	}
	return r.conns.keep(id, NewConn(raw, r.cfg.Timeouts))
}

// Renew replaces the connections to the other nodes, and returns when the old ones are closed. No
// command fails by this, if its answer comes within a second.
func (r *Relay) Renew() { r.conns.retire(renewBound, r.reconnect) }

// reconnect opens a connection to a node and waits until that node serves it. A master unblocks the
// clients of a node that has no connection left, so the old one must not close earlier.
func (r *Relay) reconnect(id string) {
	ctx, cancel := context.WithTimeout(r.ctx, renewBound)
	defer cancel()
	if conn := r.Connect(ctx, id); conn != nil {
		_, _ = conn.Acked(ctx, 0) // only the round trip matters
	}
}

// Disconnect closes the connection to a node that no longer answers pings, if there is one.
// What was sent on it is in doubt at once: the network would report the loss only after
// seconds, when there is another master already.
func (r *Relay) Disconnect(id string) {
	r.conns.mu.Lock()
	defer r.conns.mu.Unlock() // Close waits for what is begun before it closes conns
	if c := r.conns.open[id]; c != nil {
		delete(r.conns.open, id)
		r.wg.Go(c.Close)
	}
}
