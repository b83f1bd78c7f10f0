package node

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
	quietTime = 20 * time.Millisecond
	// settleBound is how long it may take to find out who is master after a handover that
	// failed. Settle has a shorter bound of its own.
	settleBound = 10 * time.Second
)

// errNoSuccessor is why the leadership is not handed over.
var errNoSuccessor = errors.New("no other node can take the leadership over")

// handover is a planned change of the master, carried out by the old one. Package mastership
// says which job is next. A handover is itself the event with which it begins.
type handover struct {
	mastership.Begin
	n      *Node
	moved  chan<- error
	cancel context.CancelFunc

	release func()               // the membership may change again
	conn    *forward.Conn        // to the successor
	term    uint64               // in which this node is master
	idle    respserver.IdleTimes // of clients before their commands were parked
	began   time.Duration        // clock.Mono when they were
	err     error                // why the handover has failed
}

// handOver returns nil once another node is master and the clients of this one have gone there.
// After any other result this node may still be the master. ctx bounds the time until the
// successor is elected. moved, which has room or is nil, gets the outcome as soon as there is a
// new master.
func (s *handovers) handOver(ctx context.Context, to mastership.Begin, moved chan<- error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	h := &handover{Begin: to, n: s.n, moved: moved, cancel: cancel}
	state, err := s.n.roles.report(h)
	if err != nil {
		return err
	}
	return h.carryOut(ctx, state)
}

// carryOut does one job after the other, and counts the handover if clients have had to wait.
func (h *handover) carryOut(ctx context.Context, s mastership.State) error {
	h.release = func() {}
	defer func() { h.release() }()
	for s.Handover.Step != mastership.NoHandover {
		step := s.Handover.Step
		if step == mastership.Pausing { // clients wait from here on
			limited, cancel := h.n.withTimeout(ctx, h.n.settings.Config().HandoverHold+h.n.masterBound())
			defer cancel()
			ctx = limited
		}
		var err error
		if s, err = h.n.roles.report(h.job(ctx, step)); err != nil {
			return err
		}
		if h.err == nil && step < mastership.Electing && s.Handover.Step != step+1 {
			h.err = cmp.Or(ctx.Err(), errNotMaster) // it was aborted, or the leadership was lost
		}
	}
	switch {
	case h.err == nil:
		h.n.handovers.count.done.Add(1)
	case h.began != 0:
		h.n.handovers.count.failed.Add(1)
	}
	return h.err
}

func (h *handover) job(ctx context.Context, step mastership.Step) mastership.Done {
	var done mastership.Done
	var err error
	switch step {
	case mastership.NoHandover:
	case mastership.Preparing:
		err = h.prepare(ctx)
	case mastership.Pausing:
		h.n.log.Info(h.n.members.Self().ID+" hands over to "+h.To, "term", h.term)
		h.began = clock.Mono()
		err = h.n.proposer.Pause(ctx)
	case mastership.Electing:
		done.Term, err = h.elect(ctx)
	case mastership.Settling:
		done.Result = h.settle() //nolint:contextcheck // ctx may have ended
	case mastership.Moving:
		h.n.delays.Note(respserver.DelayHandover, clock.Mono()-h.began)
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
	n := h.n
	release, err := n.raft.Membership().Hold(ctx)
	if err != nil {
		return err
	}
	h.release = release
	if err := n.raft.AwaitFollower(ctx, h.To); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, n.masterBound())
	defer cancel()
	if h.conn = n.relay.Connect(ctx, h.To); h.conn == nil {
		return fmt.Errorf("%w: %s cannot be reached", errNoSuccessor, h.To)
	}
	if _, err := h.conn.Acked(ctx, 0); err != nil {
		return fmt.Errorf("%w: %s does not answer", errNoSuccessor, h.To)
	}
	h.idle, h.term = n.data.IdleTimes(), n.raft.View().Term
	return nil
}

// elect has the successor elected and waits until it is master. Other nodes go on naming
// this one meanwhile.
func (h *handover) elect(ctx context.Context) (term uint64, err error) {
	n := h.n
	if err := h.conceal(ctx); err != nil {
		return 0, err
	}
	n.raft.KeepNamed()
	if err = n.raft.Transfer(ctx, h.To); err == nil {
		term, err = h.awaitMaster(ctx)
	}
	if err != nil {
		_ = h.conn.Announce(ctx) // by itself it ends in a moment
		n.raft.EndNamed()
	}
	return term, err
}

// conceal has the successor conceal that it is master, and confirms that this node still is.
// Commands wait, so a successor that hangs must be noticed soon.
func (h *handover) conceal(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, h.n.masterBound()/2)
	defer cancel()
	if err := h.conn.Conceal(ctx); err != nil {
		return fmt.Errorf("%w: %s does not answer", errNoSuccessor, h.To)
	}
	return h.n.raft.Probe(ctx)
}

// awaitMaster waits until the successor reports that it is master. If it loses the election
// another node is master soon, or this one again: that is an error.
func (h *handover) awaitMaster(ctx context.Context) (term uint64, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	answered := make(chan struct{})
	h.n.handovers.wg.Go(func() { // ends with ctx
		defer close(answered)
		term, err = h.conn.AwaitMaster(ctx)
	})
	poll := time.NewTicker(quietTime)
	defer poll.Stop()
	for {
		select {
		case <-answered:
			if err != nil {
				err = fmt.Errorf("%s has not become master: %w", h.To, err)
			}
			return term, err
		case <-poll.C:
		}
		v := h.n.raft.View()
		if v.IsLeader && v.Term > h.term || v.LeaderTerm > h.term && v.Leader != "" && v.Leader != h.To {
			cancel()
			<-answered
			return 0, fmt.Errorf("another node than %s has become master", h.To)
		}
	}
}

// settle finds out whether this node is still the master after a handover that failed: a
// majority must confirm it, and raft must take entries again.
func (h *handover) settle() mastership.Result {
	n := h.n
	n.log.Warn("the handover has failed", "to", h.To, "err", h.err)
	ctx, cancel := context.WithTimeout(context.Background(), settleBound)
	defer cancel()
	err := n.raft.Settle(ctx)
	if err == nil {
		err = n.raft.Probe(ctx)
	}
	n.proposer.Resume() // it takes nothing unless this node still leads
	switch {
	case errors.Is(err, cluster.ErrStuck):
		h.answer(err)
		return mastership.Stuck
	case err != nil:
		h.answer(fmt.Errorf("the leadership has moved, but not as planned: %w", h.err))
		return mastership.Failed
	}
	n.log.Info("this node is still the master")
	h.answer(fmt.Errorf("the leadership was not handed over: %w", h.err))
	return mastership.OK
}

// answer reports to those who have asked for the handover whether there is a new master.
func (h *handover) answer(err error) {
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
	n := h.n
	if h.err == nil {
		n.log.Info(n.members.Self().ID+" has handed over to "+h.To, "took", clock.Mono()-h.began)
		h.answer(nil)
		h.holdAnswers(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, n.settings.Config().HandoverHold)
	defer cancel()
	concealed, end := context.WithTimeout(ctx, n.masterBound()/2)
	defer end()
	n.data.Retire()
	gone := n.data.Retired(concealed, quietTime, h.idle)
	clock.Pause(ctx, quietTime/2) // the last replies arrive
	n.data.Release()              // these clients ask for the master, and wait where they ask
	h.announce(ctx)
	if !gone {
		n.data.Retired(ctx, quietTime, nil)
	}
}

// holdAnswers has the other nodes hold their answers about the master. Clients that are sent
// away ask at once, and some libraries try only once more: they must not be sent back here.
// A node that is not reached in time goes on naming this one for a moment.
func (h *handover) holdAnswers(ctx context.Context) {
	n := h.n
	ctx, cancel := context.WithTimeout(ctx, n.masterBound()/4) // the successor is concealed for longer
	defer cancel()
	var asked sync.WaitGroup
	v := n.raft.View()
	for i := range v.Peers {
		if p := &v.Peers[i]; p.Contact {
			asked.Go(func() {
				if conn := n.relay.Connect(ctx, p.ID); conn != nil {
					_ = conn.HoldAnswers(ctx, h.term) // see above
				}
			})
		}
	}
	asked.Wait()
}

// announce lets the new master be named, and waits until it is.
func (h *handover) announce(ctx context.Context) {
	n := h.n
	if conn := n.relay.Connect(ctx, h.To); conn != nil {
		_ = conn.Announce(ctx) // by itself it ends in a moment
	}
	n.raft.Look()
	for n.raft.View().Leader == "" && clock.Pause(ctx, pollPause) { // other nodes name this one until then
	}
	clock.Pause(ctx, quietTime/2) // the others look as often
	n.raft.EndNamed()
}
