package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/cluster"
	"github.com/holdfast/holdfast/internal/frontend/adminapi"
	"github.com/holdfast/holdfast/internal/ha/mastership"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

const (
	// yieldPause is the time between two attempts of a master with replica-priority 0 to
	// hand over.
	yieldPause = 2 * time.Second
	// lastAnswers is how long a node that stops still answers on its Sentinel port: clients
	// that it has sent away ask there first.
	lastAnswers = 100 * time.Millisecond
)

// handovers begins handovers from this node: for commands, for a node that stops, and for
// one that must not be master.
type handovers struct {
	n         *Node
	count     struct{ done, failed atomic.Uint64 }
	wg        sync.WaitGroup // the goroutines of handovers
	nextYield time.Duration  // clock.Boot; of the recorder's goroutine
}

// begin hands over in the background, to the node with the given id or to the best one if it
// is empty. The successor must be elected within bound. The error says why no handover
// begins. moved receives nil once another node is master, or why that has failed.
func (s *handovers) begin(to string, bound time.Duration) (moved <-chan error, err error) {
	to, err = s.successor(to)
	if err != nil {
		return nil, err
	}
	outcome := make(chan error, 1)
	s.wg.Go(func() {
		ctx, cancel := s.n.withTimeout(context.Background(), bound)
		defer cancel()
		if err := s.handOver(ctx, mastership.Begin{To: to}, outcome); err != nil {
			s.n.log.Info("no handover", "to", to, "reason", err)
			select {
			case outcome <- err: // clients have noticed nothing
			default:
			}
		}
	})
	return outcome, nil
}

// successor is the node with the given id, or the best one if it is empty. The error says why
// it cannot be master next.
func (s *handovers) successor(id string) (string, error) {
	if err := s.n.roles.shown.Load().CanHandOver(); err != nil {
		return "", err
	}
	if id == "" {
		best, _ := s.n.raft.Successor(s.rank)
		if best == "" {
			return "", errNoSuccessor
		}
		return best, nil
	}
	if err := s.n.raft.CanSucceed(id); err != nil {
		return "", err
	}
	if s.rank(id) == 0 {
		return "", fmt.Errorf("%s has replica-priority 0", id)
	}
	return id, nil
}

// rank is the replica-priority of a node: lower is preferred, 0 means never.
func (s *handovers) rank(id string) int {
	v := s.n.raft.View()
	return s.n.members.Priority(&v, id)
}

// yield hands over if this node, the master, should not be it and another one is up to date.
func (s *handovers) yield(v *cluster.View) {
	now, rank := s.n.clock.Boot(), s.rank
	var reason string
	switch {
	case now < s.nextYield:
		return
	case s.n.settings.Config().ReplicaPriority == 0:
		reason = "its replica-priority is 0"
	case v.DiskLow: // it would refuse writes
		reason, rank = "its disk is low", func(id string) int {
			if slices.ContainsFunc(v.Peers, func(p cluster.PeerView) bool { return p.ID == id && p.DiskLow }) {
				return 0
			}
			return s.rank(id)
		}
	default:
		return
	}
	id, ready := s.n.raft.Successor(rank)
	if id == "" || !ready {
		return
	}
	s.nextYield = now + yieldPause
	s.n.log.Info("this node hands over: "+reason, "to", id)
	if _, err := s.begin(id, s.n.bound()); err != nil {
		s.n.log.Info("no handover", "to", id, "reason", err)
	}
}

// leave hands over before this node stops, if it is the master and another node can take
// over. SHUTDOWN NOW does not wait for that.
func (s *handovers) leave() {
	n := s.n
	if n.stopping.now.Load() {
		return
	}
	ctx, cancel := n.withTimeout(context.Background(), n.settings.Config().HandoverHold+n.masterBound())
	defer cancel()
	if n.roles.shown.Load().Handover.Step == mastership.Preparing {
		_, _ = n.roles.report(mastership.Abort{}) // if it is too late for that, the handover is awaited below
	}
	s.wait(ctx)
	to, err := s.successor("")
	if err == nil {
		err = s.handOver(ctx, mastership.Begin{To: to, Leaving: true}, nil)
	}
	switch {
	case err == nil:
		leaving, cancel := context.WithTimeout(context.Background(), n.settings.Config().HandoverHold)
		defer cancel()
		n.data.Leave(leaving)
		clock.Pause(context.Background(), lastAnswers)
	case !errors.Is(err, errNotMaster):
		n.log.Info("the node stops without a handover", "reason", err)
	}
}

// wait returns when no handover is under way, or ctx has ended.
func (s *handovers) wait(ctx context.Context) {
	for s.n.roles.shown.Load().Handover.Step != mastership.NoHandover && clock.Pause(ctx, pollPause) {
	}
}

// command is FAILOVER: it begins a handover, or aborts one.
func (s *handovers) command(r adminapi.FailoverRequest) error {
	if r.Abort {
		if _, err := s.n.roles.report(mastership.Abort{}); err != nil {
			return resp.ErrNoFailover
		}
		return nil
	}
	to := ""
	if r.Host != "" {
		var err error
		if to, err = s.replicaAt(r.Host, r.Port); err != nil {
			return err
		}
	}
	return s.request(to, cmp.Or(r.Timeout, s.n.bound()))
}

// replicaAt is the id of the replica that serves clients at an address.
func (s *handovers) replicaAt(host string, port int) (string, error) {
	if !s.n.roles.Role().Master {
		return "", resp.ErrFailoverReplica
	}
	v := s.n.raft.View()
	for i := range v.Peers {
		p := &v.Peers[i]
		m, ok := s.n.members.Lookup(&v, p.ID)
		switch {
		case !ok || !p.Voter || !m.HasAddr(host, port):
		case !p.Contact:
			return "", resp.ErrFailoverOffline
		default:
			return p.ID, nil
		}
	}
	return "", resp.ErrFailoverTarget
}

// request begins a handover. Its errors are what FAILOVER answers.
func (s *handovers) request(to string, bound time.Duration) error {
	_, err := s.begin(to, bound)
	switch {
	case errors.Is(err, errNotMaster):
		return resp.ErrFailoverReplica
	case errors.Is(err, mastership.ErrHandingOver):
		return resp.ErrFailoverBusy
	case errors.Is(err, errNoSuccessor):
		return resp.ErrFailoverAlone
	}
	return err
}

// anywhere is SENTINEL FAILOVER: this node hands over if it is the master, and otherwise asks
// the master to.
func (s *handovers) anywhere() error {
	err := s.request("", s.n.bound())
	if errors.Is(err, resp.ErrFailoverReplica) {
		err = s.askMaster()
	}
	switch {
	case err == nil:
		return nil
	case errors.Is(err, resp.ErrFailoverBusy):
		return resp.ErrInProgress
	}
	return resp.ErrNoGoodReplica
}

func (s *handovers) askMaster() error {
	ctx, cancel := context.WithTimeout(context.Background(), failoverTimeout)
	defer cancel()
	conn, self := s.n.relay.Reach(ctx)
	if self || conn == nil {
		return errNotMaster
	}
	return conn.HandOver(ctx, "")
}

// Transfer is RAFT TRANSFER: it returns nil once the node with the given id, or the best one
// if it is empty, is master.
func (m membership) Transfer(ctx context.Context, id string) error {
	moved, err := m.n.handovers.begin(id, m.n.bound()) //nolint:contextcheck // clients may disconnect
	switch {
	case errors.Is(err, errNotMaster):
		return m.elsewhere("hand over the leadership")
	case err != nil:
		return err
	}
	select {
	case err := <-moved:
		return err
	case <-ctx.Done():
		return fmt.Errorf("the handover goes on: %w", ctx.Err())
	}
}

// changeSelf changes the membership of this node, the master. It hands over first, and the
// new master makes the change. Without a successor the change is made here.
func (m membership) changeSelf(ctx context.Context, c *adminapi.MemberChange) error {
	n := m.n
	if _, err := n.handovers.successor(""); errors.Is(err, errNoSuccessor) {
		return m.make(ctx, c)
	}
	if err := m.Transfer(ctx, ""); err != nil {
		return fmt.Errorf("nothing was changed: %w", err)
	}
	if n.handovers.wait(ctx); ctx.Err() != nil {
		return fmt.Errorf("nothing was changed: %w", ctx.Err())
	}
	order := []string{orderReplace, c.ID, c.With}
	switch c.Kind {
	case adminapi.RemoveMember:
		order = []string{orderRemove, c.ID}
	case adminapi.DemoteMember:
		order = []string{orderDemote, c.ID}
	default:
	}
	_, err := n.orderMaster(ctx, order...) // this node may get no more of the log
	return err
}
