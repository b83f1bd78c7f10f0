package failover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/cluster"
	"github.com/holdfast/holdfast/internal/ha/forward"
	"github.com/holdfast/holdfast/internal/ha/mastership"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/respserver"
)

const (
	// quietTime is how long a client must have been idle before its connection is closed
	// after a handover.
	idleThreshold = 20 * time.Millisecond
	// settleBound is how long it may take to find out who is master after a handover that
	// failed. Settle has a shorter bound of its own.
	settleTimeout = 10 * time.Second
)

// errNoSuccessor is why the leadership is not handed over.
var ErrNoSuccessor = errors.New("no other node can take the leadership over")

// handover is a planned change of the master, carried out by the old one. Package mastership
// says which job is next. A handover is itself the event with which it begins.
type handover struct {
	owner *Handovers
	to    string
	moved chan<- error

	release  func()               // the membership may change again
	conn     *forward.Conn        // to the successor
	term     uint64               // in which this node is master
	idle     respserver.IdleTimes // of clients before their commands were parked
	pausedAt time.Duration        // clock.Mono when they were
	err      error                // why the handover has failed
}

// handOver returns nil once another node is master and the clients of this one have gone there.
// After any other result this node may still be the master. ctx bounds the time until the
// successor is elected. moved, which has room or is nil, gets the outcome as soon as there is a
// new master.
func (s *Handovers) HandOver(ctx context.Context, to mastership.Begin, moved chan<- error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	state, err := s.roles.Report(BeginEvent{to, cancel})
	if err != nil {
		return err
	}
	return s.Drive(ctx, state, moved)
}

// carryOut does one job after the other, and counts the handover if clients have had to wait.
func (s *Handovers) Drive(ctx context.Context, state mastership.State, moved chan<- error) error {
	h := &handover{owner: s, to: state.Handover.To, moved: moved, release: func() {}}
	defer func() { h.release() }()
	for state.Handover.Step != mastership.NoHandover {
		step := state.Handover.Step
		if step == mastership.Pausing { // clients wait from here on
			limited, cancel := s.cfg.Timeouts.WithTimeout(ctx, s.settings.Config().HandoverHold+s.roles.masterTimeout())
			defer cancel()
			ctx = limited
		}
		var err error
		if state, err = s.roles.Report(h.runStep(ctx, step)); err != nil {
			return err
		}
		if h.err == nil && step < mastership.Electing && state.Handover.Step != step+1 {
			h.err = cmp.Or(ctx.Err(), mastership.ErrNotMaster) // it was aborted, or the leadership was lost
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
	s := h.owner
	var done mastership.Done
	var err error
	switch step {
	case mastership.NoHandover:
	case mastership.Preparing:
		err = h.prepare(ctx)
	case mastership.Pausing:
		s.cfg.Log.Info(s.roles.State().Self+" hands over to "+h.to, "term", h.term)
		h.pausedAt = clock.Mono()
		err = s.cfg.Proposer.Pause(ctx)
	case mastership.Electing:
		done.Term, err = h.elect(ctx)
	case mastership.Settling:
		done.Result = h.settle() //nolint:contextcheck // ctx may have ended
	case mastership.Moving:
		s.cfg.Delays.Note(respserver.DelayHandover, clock.Mono()-h.pausedAt)
		h.moveClients(context.WithoutCancel(ctx))
	}
	if err != nil {
		h.err, done.Result = err, mastership.Failed
	}
	return done
}

// prepare waits until the successor has what is committed and answers. The membership stays
// as it is until the handover ends.
func (h *handover) prepare(ctx context.Context) error {
	s := h.owner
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
		return fmt.Errorf("%w: %s cannot be reached", ErrNoSuccessor, h.to)
	}
	if _, err := h.conn.Acked(ctx, 0); err != nil {
		return fmt.Errorf("%w: %s does not answer", ErrNoSuccessor, h.to)
	}
	h.idle, h.term = s.cfg.Clients.IdleTimes(), s.cfg.Raft.View().Term
	return nil
}

// elect has the successor elected and waits until it is master. Other nodes go on naming
// this one meanwhile.
func (h *handover) elect(ctx context.Context) (term uint64, err error) {
	s := h.owner
	if err := h.conceal(ctx); err != nil {
		return 0, err
	}
	s.cfg.Raft.KeepNamed()
	if err = s.cfg.Raft.Transfer(ctx, h.to); err == nil {
		term, err = h.awaitMaster(ctx)
	}
	if err != nil {
		_ = h.conn.Announce(ctx) // by itself it ends in a moment
		s.cfg.Raft.EndNamed()
	}
	return term, err
}

// conceal has the successor conceal that it is master, and confirms that this node still is.
// Commands wait, so a successor that hangs must be noticed soon.
func (h *handover) conceal(ctx context.Context) error {
	s := h.owner
	ctx, cancel := context.WithTimeout(ctx, s.roles.masterTimeout()/2)
	defer cancel()
	if err := h.conn.Conceal(ctx); err != nil {
		return fmt.Errorf("%w: %s does not answer", ErrNoSuccessor, h.to)
	}
	return s.cfg.Raft.Probe(ctx)
}

// awaitMaster waits until the successor reports that it is master. If it loses the election
// another node is master soon, or this one again: that is an error.
func (h *handover) awaitMaster(ctx context.Context) (term uint64, err error) {
	s := h.owner
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	done := make(chan struct{})
	s.wg.Go(func() { // ends with ctx
		defer close(done)
		term, err = h.conn.AwaitMaster(ctx)
	})
	poll := time.NewTicker(idleThreshold)
	defer poll.Stop()
	for {
		select {
		case <-done:
			if err != nil {
				err = fmt.Errorf("%s has not become master: %w", h.to, err)
			}
			return term, err
		case <-poll.C:
		}
		v := s.cfg.Raft.View()
		if v.IsLeader && v.Term > h.term || v.LeaderTerm > h.term && v.Leader != "" && v.Leader != h.to {
			cancel()
			<-done
			return 0, fmt.Errorf("another node than %s has become master", h.to)
		}
	}
}

// settle finds out whether this node is still the master after a handover that failed: a
// majority must confirm it, and raft must take entries again.
func (h *handover) settle() mastership.Result {
	s := h.owner
	s.cfg.Log.Warn("the handover has failed", "to", h.to, "err", h.err)
	ctx, cancel := context.WithTimeout(context.Background(), settleTimeout)
	defer cancel()
	err := s.cfg.Raft.Settle(ctx)
	if err == nil {
		err = s.cfg.Raft.Probe(ctx)
	}
	s.cfg.Proposer.Resume() // it takes nothing unless this node still leads
	switch {
	case errors.Is(err, cluster.ErrStuck):
		h.notify(err)
		return mastership.Stuck
	case err != nil:
		h.notify(fmt.Errorf("the leadership has moved, but not as planned: %w", h.err))
		return mastership.Failed
	}
	s.cfg.Log.Info("this node is still the master")
	h.notify(fmt.Errorf("the leadership was not handed over: %w", h.err))
	return mastership.OK
}

// answer reports to those who have asked for the handover whether there is a new master.
func (h *handover) notify(err error) {
	if h.moved != nil {
		h.moved <- err
	}
}

// moveClients closes each connection behind a reply, or when it has been idle for a moment,
// and those that are left when HandoverHold has passed.
//
// Some libraries close all connections to the old master as soon as they hear of the new one,
// and send commands that are under way again (go-redis does, and lets transactions fail). So
// clients may learn of the new master only when nothing is under way: until then questions
// for the master wait, and so do new connections to this node. This lasts no longer than a
// node may be named that is not the master. Clients that never pause until then are likely to
// use libraries that wait for what they have sent.
func (h *handover) moveClients(ctx context.Context) {
	s := h.owner
	if h.err == nil {
		s.cfg.Log.Info(s.roles.State().Self+" has handed over to "+h.to, "took", clock.Mono()-h.pausedAt)
		h.notify(nil)
		h.holdAnswers(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, s.settings.Config().HandoverHold)
	defer cancel()
	concealed, end := context.WithTimeout(ctx, s.roles.masterTimeout()/2)
	defer end()
	s.cfg.Clients.Retire()
	gone := s.cfg.Clients.Retired(concealed, idleThreshold, h.idle)
	clock.Pause(ctx, idleThreshold/2) // the last replies arrive
	s.cfg.Clients.Release()           // these clients ask for the master, and wait where they ask
	h.announce(ctx)
	if !gone {
		s.cfg.Clients.Retired(ctx, idleThreshold, nil)
	}
}

// holdAnswers has the other nodes hold their answers about the master. Clients that are sent
// away ask at once, and some libraries try only once more: they must not be sent back here.
// A node that is not reached in time goes on naming this one for a moment.
func (h *handover) holdAnswers(ctx context.Context) {
	s := h.owner
	ctx, cancel := context.WithTimeout(ctx, s.roles.masterTimeout()/4) // the successor is concealed for longer
	defer cancel()
	var wg sync.WaitGroup
	v := s.cfg.Raft.View()
	for i := range v.Peers {
		if p := &v.Peers[i]; p.Contact {
			wg.Go(func() {
				if conn := s.cfg.Relay.Connect(ctx, p.ID); conn != nil {
					_ = conn.HoldAnswers(ctx, h.term) // see above
				}
			})
		}
	}
	wg.Wait()
}

// announce lets the new master be named, and waits until it is.
func (h *handover) announce(ctx context.Context) {
	s := h.owner
	if conn := s.cfg.Relay.Connect(ctx, h.to); conn != nil {
		_ = conn.Announce(ctx) // by itself it ends in a moment
	}
	s.cfg.Raft.Look()
	for s.cfg.Raft.View().Leader == "" && clock.Pause(ctx, pollInterval) { // other nodes name this one until then
	}
	clock.Pause(ctx, idleThreshold/2) // the others look as often
	s.cfg.Raft.EndNamed()
}
