package failover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/consensus/cluster"
	"github.com/holdfast/holdfast/internal/frontend/adminapi"
	"github.com/holdfast/holdfast/internal/ha/forward"
	"github.com/holdfast/holdfast/internal/ha/mastership"
	"github.com/holdfast/holdfast/internal/redis/latency"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/respserver"
)

const (
	// yieldPause is the time between two attempts of a master with replica-priority 0 to
	// hand over.
	yieldInterval = 2 * time.Second
	// lastAnswers is how long a node that stops still answers on its Sentinel port: clients
	// that it has sent away ask there first.
	sentinelGrace = 100 * time.Millisecond
	// pollInterval is the interval for polling state that another goroutine changes.
	pollInterval = 2 * time.Millisecond
)

// Timeout is the failover-timeout reported to Sentinel clients. It is the documented maximum
// duration of a failover after a crash.
const Timeout = 2 * time.Second

// Drainer moves the clients of the data port off this node.
type Drainer interface {
	IdleTimes() respserver.IdleTimes
	Retire()
	Retired(ctx context.Context, quiet time.Duration, idle respserver.IdleTimes) bool
	Release()
	Leave(ctx context.Context)
}

// HandoverConfig holds the dependencies of Handovers.
type HandoverConfig struct {
	Roles    *Roles
	Raft     *cluster.Node
	Proposer *raftfsm.Proposer
	Relay    *forward.Relay
	Clients  Drainer
	Delays   *latency.Events
	Timeouts *clock.Pausable
	Log      *slog.Logger
}

// Handovers starts handovers from this node: on request, at shutdown, and when the node is unfit to
// be master. It is safe for concurrent use.
type Handovers struct {
	cfg      HandoverConfig
	roles    *Roles
	settings *config.Settings

	completed, failed atomic.Uint64
	wg                sync.WaitGroup
	nextYield         time.Duration // clock.Boot; owned by the MemberSync goroutine
}

// NewHandovers returns a Handovers with no handover in progress.
func NewHandovers(cfg HandoverConfig) *Handovers {
	return &Handovers{cfg: cfg, roles: cfg.Roles, settings: cfg.Roles.cfg.Settings}
}

// Completed returns the number of successful handovers.
func (s *Handovers) Completed() uint64 { return s.completed.Load() }

// Failed returns the number of handovers that failed after pausing client commands.
func (s *Handovers) Failed() uint64 { return s.failed.Load() }

// Close waits for the background goroutines to exit.
func (s *Handovers) Close() { s.wg.Wait() }

// begin hands over in the background, to the node with the given id or to the best one if it
// is empty. The successor must be elected within bound. The error says why no handover
// begins. moved receives nil once another node is master, or why that has failed.
func (s *Handovers) Start(to string, timeout time.Duration) (moved <-chan error, err error) {
	to, err = s.Successor(to)
	if err != nil {
		return nil, err
	}
	outcome := make(chan error, 1)
	s.wg.Go(func() {
		ctx, cancel := s.cfg.Timeouts.WithTimeout(context.Background(), timeout)
		defer cancel()
		if err := s.HandOver(ctx, mastership.Begin{To: to}, outcome); err != nil {
			s.cfg.Log.Info("no handover", "to", to, "reason", err)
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
func (s *Handovers) Successor(id string) (string, error) {
	if err := s.roles.State().CanHandOver(); err != nil {
		return "", err
	}
	if id == "" {
		best, _ := s.cfg.Raft.Successor(s.priority)
		if best == "" {
			return "", ErrNoSuccessor
		}
		return best, nil
	}
	if err := s.cfg.Raft.CanSucceed(id); err != nil {
		return "", err
	}
	if s.priority(id) == 0 {
		return "", fmt.Errorf("%s has replica-priority 0", id)
	}
	return id, nil
}

// rank is the replica-priority of a node: lower is preferred, 0 means never.
func (s *Handovers) priority(id string) int {
	v := s.cfg.Raft.View()
	return s.roles.cfg.Members.Priority(&v, id)
}

// yield hands over if this node, the master, should not be it and another one is up to date.
func (s *Handovers) yield(v *cluster.View) {
	now, priority := s.roles.cfg.Clock.Boot(), s.priority
	var reason string
	switch {
	case now < s.nextYield:
		return
	case s.settings.Config().ReplicaPriority == 0:
		reason = "its replica-priority is 0"
	case v.DiskLow: // it would refuse writes
		reason, priority = "its disk is low", func(id string) int {
			if slices.ContainsFunc(v.Peers, func(p cluster.PeerView) bool { return p.ID == id && p.DiskLow }) {
				return 0
			}
			return s.priority(id)
		}
	default:
		return
	}
	id, ready := s.cfg.Raft.Successor(priority)
	if id == "" || !ready {
		return
	}
	s.nextYield = now + yieldInterval
	s.cfg.Log.Info("this node hands over: "+reason, "to", id)
	if _, err := s.Start(id, s.settings.Config().CommitTimeout()); err != nil {
		s.cfg.Log.Info("no handover", "to", id, "reason", err)
	}
}

// leave hands over before this node stops, if it is the master and another node can take
// over. SHUTDOWN NOW does not wait for that.
func (s *Handovers) BeforeShutdown() {
	ctx, cancel := s.cfg.Timeouts.WithTimeout(context.Background(), s.settings.Config().HandoverHold+s.roles.masterTimeout())
	defer cancel()
	if s.roles.State().Handover.Step == mastership.Preparing {
		_, _ = s.roles.Report(mastership.Abort{}) // if it is too late for that, the handover is awaited below
	}
	s.AwaitIdle(ctx)
	to, err := s.Successor("")
	if err == nil {
		err = s.HandOver(ctx, mastership.Begin{To: to, Leaving: true}, nil)
	}
	switch {
	case err == nil:
		leaving, cancel := context.WithTimeout(context.Background(), s.settings.Config().HandoverHold)
		defer cancel()
		s.cfg.Clients.Leave(leaving)
		clock.Pause(context.Background(), sentinelGrace)
	case !errors.Is(err, mastership.ErrNotMaster):
		s.cfg.Log.Info("the node stops without a handover", "reason", err)
	}
}

// wait returns when no handover is under way, or ctx has ended.
func (s *Handovers) AwaitIdle(ctx context.Context) {
	for s.roles.State().Handover.Step != mastership.NoHandover && clock.Pause(ctx, pollInterval) {
	}
}

// command is FAILOVER: it begins a handover, or aborts one.
func (s *Handovers) Failover(r adminapi.FailoverRequest) error {
	if r.Abort {
		if _, err := s.roles.Report(mastership.Abort{}); err != nil {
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
	return s.Request(to, cmp.Or(r.Timeout, s.settings.Config().CommitTimeout()))
}

// replicaAt is the id of the replica that serves clients at an address.
func (s *Handovers) replicaAt(host string, port int) (string, error) {
	if !s.roles.IsMaster() {
		return "", resp.ErrFailoverReplica
	}
	v := s.cfg.Raft.View()
	for i := range v.Peers {
		p := &v.Peers[i]
		m, ok := s.roles.cfg.Members.Lookup(&v, p.ID)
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
func (s *Handovers) Request(to string, timeout time.Duration) error {
	_, err := s.Start(to, timeout)
	switch {
	case errors.Is(err, mastership.ErrNotMaster):
		return resp.ErrFailoverReplica
	case errors.Is(err, mastership.ErrHandingOver):
		return resp.ErrFailoverBusy
	case errors.Is(err, ErrNoSuccessor):
		return resp.ErrFailoverAlone
	}
	return err
}

// anywhere is SENTINEL FAILOVER: this node hands over if it is the master, and otherwise asks
// the master to.
func (s *Handovers) SentinelFailover() error {
	err := s.Request("", s.settings.Config().CommitTimeout())
	if errors.Is(err, resp.ErrFailoverReplica) {
		err = s.requestFromMaster()
	}
	switch {
	case err == nil:
		return nil
	case errors.Is(err, resp.ErrFailoverBusy):
		return resp.ErrInProgress
	}
	return resp.ErrNoGoodReplica
}

func (s *Handovers) requestFromMaster() error {
	ctx, cancel := context.WithTimeout(context.Background(), Timeout)
	defer cancel()
	conn, self := s.cfg.Relay.Reach(ctx)
	if self || conn == nil {
		return mastership.ErrNotMaster
	}
	return conn.HandOver(ctx, "")
}
