package failover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/ha/forward"
	"github.com/holdfast/holdfast/internal/ha/mastership"
	"github.com/holdfast/holdfast/internal/redis/latency"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/respserver"
)

const (
	// IdleThreshold is how long a client must be idle before it is disconnected by a drain that
	// delays other clients.
	IdleThreshold = 20 * time.Millisecond
	// PublishDelay is the time between the first reply that reports a new master and the
	// corresponding Sentinel event. A client that both queries and subscribes must receive the
	// reply first, because ioredis with failoverDetector hangs forever if the event arrives during
	// its query. ioredis sends that query 50 ms after a disconnect.
	PublishDelay = 100 * time.Millisecond
	// reactionTime is how long a library may take to close its connections after that event.
	reactionTime = 100 * time.Millisecond
	// settleTimeout limits the time spent determining the master after a failed handover.
	// AwaitTransferEnd has its own, shorter timeout.
	settleTimeout = 10 * time.Second
)

// ErrNoSuccessor means that no node is eligible to become master.
var ErrNoSuccessor = errors.New("no other node can take over as master")

// handover is the old master's state during one planned failover. Package mastership decides which
// step comes next.
type handover struct {
	parent *Handovers
	to     string
	moved  chan<- error

	release  func()               // allows membership changes again
	conn     *forward.Conn        // connection to the successor
	term     uint64               // the term in which this node is master
	idle     respserver.IdleTimes // client idle times before commands were parked
	pausedAt time.Duration        // clock.Mono time at which commands were parked
	err      error
}

// HandOver performs a handover. It returns nil once another node is master and has been announced
// to clients. After an error, this node may still be the master. ctx bounds the wait for
// the successor's election. The moved channel, which must be nil or buffered, receives the outcome
// as soon as the new master is known.
func (s *Handovers) HandOver(ctx context.Context, to mastership.Begin, moved chan<- error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	state, err := s.roles.Report(BeginEvent{to, cancel})
	if err != nil {
		return err
	}
	return s.Drive(ctx, state, moved)
}

// Drive executes the remaining steps of the handover described by state. It reports the outcome as
// HandOver does.
func (s *Handovers) Drive(ctx context.Context, state mastership.State, moved chan<- error) error {
	h := &handover{parent: s, to: state.Handover.To, moved: moved, release: func() {}}
	defer func() { h.release() }()
	for state.Handover.Step != mastership.NoHandover {
		step := state.Handover.Step
		if step == mastership.Pausing { // clients are blocked from here on
			limited, cancel := s.cfg.Timeouts.WithTimeout(ctx, s.settings.Config().HandoverHold+s.roles.masterTimeout())
			defer cancel()
			ctx = limited
		}
		var err error
		if state, err = s.roles.Report(h.runStep(ctx, step)); err != nil {
			return err
		}
		if h.err == nil && step < mastership.Electing && state.Handover.Step != step+1 {
			h.err = cmp.Or(ctx.Err(), mastership.ErrNotMaster) // aborted, or leadership was lost
		}
	}
	switch {
	case h.err == nil:
		s.completed.Add(1)
	case h.pausedAt != 0:
		s.failed.Add(1)
	}
	return h.err
}

func (h *handover) runStep(ctx context.Context, step mastership.Step) mastership.Done {
	s := h.parent
	var done mastership.Done
	var err error
	switch step {
	case mastership.NoHandover:
	case mastership.Preparing:
		err = h.prepare(ctx)
	case mastership.Pausing:
		s.cfg.Log.Info(s.roles.State().Self+" is handing over to "+h.to, "term", h.term)
		h.pausedAt = clock.Mono()
		err = s.cfg.Proposer.Pause(ctx)
	case mastership.Electing:
		done.Term, err = h.elect(ctx)
	case mastership.Settling:
		done.Result = h.settle() //nolint:contextcheck // ctx may be canceled
	case mastership.Moving:
		s.cfg.Delays.Record(latency.EventHandover, clock.Mono()-h.pausedAt)
		h.moveEagerClients(context.WithoutCancel(ctx))
	case mastership.Announcing:
		h.announce(context.WithoutCancel(ctx))
	}
	if err != nil {
		h.err, done.Result = err, mastership.Failed
	}
	return done
}

// prepare waits until the successor is ready, has applied the log and is responsive. It blocks
// membership changes until the handover is complete.
func (h *handover) prepare(ctx context.Context) error {
	s := h.parent
	for !s.ready(h.to) {
		if !s.roles.IsMaster() {
			return mastership.ErrNotMaster
		}
		if !clock.Sleep(ctx, pollInterval) {
			return fmt.Errorf("%s is not ready: %w", h.to, ctx.Err())
		}
	}

	release, err := s.cfg.Raft.Membership().Hold(ctx)
	if err != nil {
		return err
	}
	h.release = release
	if err := s.cfg.Raft.AwaitFollower(ctx, h.to); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, s.roles.masterTimeout())
	defer cancel()
	if h.conn = s.cfg.Relay.Connect(ctx, h.to); h.conn == nil {
		return fmt.Errorf("%w: %s is unreachable", ErrNoSuccessor, h.to)
	}
	if _, err := h.conn.Acked(ctx, 0); err != nil {
		return fmt.Errorf("%w: %s is not responding", ErrNoSuccessor, h.to)
	}
	h.idle, h.term = s.cfg.Clients.IdleTimes(), s.cfg.Raft.View().Term
	return nil
}

// elect transfers leadership and waits until the successor is master. Meanwhile, the other nodes
// continue to report this node as master.
func (h *handover) elect(ctx context.Context) (term uint64, err error) {
	s := h.parent
	if err := h.conceal(ctx); err != nil {
		return 0, err
	}
	s.cfg.Raft.StayVisible()
	if err = s.cfg.Raft.Transfer(ctx, h.to); err == nil {
		term, err = h.awaitMaster(ctx)
	}
	if err != nil {
		// If this fails, the successor announces itself after a short timeout.
		_ = h.conn.Announce(ctx)
		s.cfg.Raft.EndStayVisible()
	}
	return term, err
}

// conceal tells the successor not to report itself as master yet and confirms that this node is
// still the leader. The timeout is short because client commands are blocked.
func (h *handover) conceal(ctx context.Context) error {
	s := h.parent
	ctx, cancel := context.WithTimeout(ctx, s.roles.masterTimeout()/2)
	defer cancel()
	if err := h.conn.Conceal(ctx); err != nil {
		return fmt.Errorf("%w: %s is not responding", ErrNoSuccessor, h.to)
	}
	return s.cfg.Raft.Probe(ctx)
}

// awaitMaster waits until the successor reports that it is master. It returns an error if this node
// or a third node wins the election instead.
func (h *handover) awaitMaster(ctx context.Context) (term uint64, err error) {
	s := h.parent
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	done := make(chan struct{})
	s.wg.Go(func() { // this goroutine exits when ctx is canceled
		defer close(done)
		term, err = h.conn.AwaitMaster(ctx)
	})
	poll := time.NewTicker(IdleThreshold)
	defer poll.Stop()
	for {
		select {
		case <-done:
			if err != nil {
				err = fmt.Errorf("%s did not become master: %w", h.to, err)
			}
			return term, err
		case <-poll.C:
		}
		v := s.cfg.Raft.View()
		if v.IsLeader && v.Term > h.term || v.LeaderTerm > h.term && v.Leader != "" && v.Leader != h.to {
			cancel()
			<-done
			return 0, fmt.Errorf("a node other than %s became master", h.to)
		}
	}
}

// settle determines whether this node is still the master after a failed handover. It is the master
// only if a quorum confirms its leadership and Raft accepts entries again.
func (h *handover) settle() mastership.Result {
	s := h.parent
	s.cfg.Log.Warn("handover failed", "to", h.to, "err", h.err)
	ctx, cancel := context.WithTimeout(context.Background(), settleTimeout)
	defer cancel()
	err := s.cfg.Raft.AwaitTransferEnd(ctx)
	if err == nil {
		err = s.cfg.Raft.Probe(ctx)
	}
	s.cfg.Proposer.Resume() // commands are accepted again only if this node is still the leader
	switch {
	case errors.Is(err, raftnode.ErrStuck):
		h.notify(err)
		return mastership.Stuck
	case err != nil:
		h.notify(fmt.Errorf("the handover failed and this node lost leadership: %w", h.err))
		return mastership.Failed
	}
	s.cfg.Log.Info("handover failed; this node is still the master")
	h.notify(fmt.Errorf("the handover failed and this node is still the master: %w", h.err))
	return mastership.OK
}

func (h *handover) notify(err error) {
	if h.moved != nil {
		h.moved <- err
	}
}

// moveEagerClients disconnects the clients that must not have a command in flight when they learn
// of the new master; see respserver.Server.DrainEagerClients. Master address queries are delayed
// meanwhile, but never beyond the time for which a former master may still be reported as master.
func (h *handover) moveEagerClients(ctx context.Context) {
	s := h.parent
	if h.err == nil {
		s.cfg.Log.Info(s.roles.State().Self+" handed over to "+h.to, "took", clock.Mono()-h.pausedAt)
		h.notify(nil)
		h.holdAnswers(ctx)
	}

	ctx, cancel := context.WithTimeout(ctx, s.roles.masterTimeout()/2)
	defer cancel()
	s.cfg.Clients.DrainEagerClients(ctx, IdleThreshold, h.idle)
}

// holdAnswers tells the peers to delay their replies to master address queries. Disconnected
// clients query immediately, and some libraries retry only once, so they must not be directed back
// to this node. If a peer is not reached in time, it briefly keeps reporting this node as master.
func (h *handover) holdAnswers(ctx context.Context) {
	s := h.parent
	// This timeout expires before the successor stops concealing its role.
	ctx, cancel := context.WithTimeout(ctx, s.roles.masterTimeout()/4)
	defer cancel()
	var wg sync.WaitGroup
	v := s.cfg.Raft.View()
	for i := range v.Peers {
		if p := &v.Peers[i]; p.Contact {
			wg.Go(func() {
				if conn := s.cfg.Relay.Connect(ctx, p.ID); conn != nil {
					_ = conn.HoldAnswers(ctx, h.term) // best effort
				}
			})
		}
	}
	wg.Wait()
}

// announce lets the successor report itself as master and waits until subscribers have had time to
// react. Client commands are held throughout. A library that reacts by closing its connections and
// resending their commands therefore executes nothing twice, because the relay discards the held
// commands of a closed connection.
func (h *handover) announce(ctx context.Context) {
	s := h.parent
	ctx, cancel := context.WithTimeout(ctx, s.settings.Config().HandoverHold+s.roles.masterTimeout())
	defer cancel()

	// Let the commands that were forwarded before the hold complete, and their replies arrive.
	until := clock.Mono() + s.roles.masterTimeout()/4
	for s.cfg.Relay.Busy() && clock.Mono() < until {
		clock.Sleep(ctx, pollInterval)
	}
	clock.Sleep(ctx, IdleThreshold/2)

	if conn := s.cfg.Relay.Connect(ctx, h.to); conn != nil {
		// If this fails, the successor announces itself after a short timeout.
		_ = conn.Announce(ctx)
	}
	s.cfg.Raft.Notify()
	// Peers keep reporting this node as master until this node learns of the new one.
	for s.cfg.Raft.View().Leader == "" && clock.Sleep(ctx, pollInterval) {
	}
	clock.Sleep(ctx, IdleThreshold/2) // give the peers time to notice as well
	s.cfg.Raft.EndStayVisible()

	clock.Sleep(ctx, PublishDelay+reactionTime)
}
