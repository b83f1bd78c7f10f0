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
	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/consensus/transport"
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
	// yieldInterval is the minimum time between two attempts to hand over because this node is
	// unfit to be master.
	yieldInterval = 2 * time.Second
	// sentinelGrace is how long the Sentinel port stays open after the drain at shutdown. It is
	// needed because clients query that port first after they are disconnected.
	sentinelGrace = 100 * time.Millisecond
	// departureGrace is how long a former master waits for its clients to follow the Sentinel
	// events before it starts disconnecting them. Jedis fails a command for each connection closed
	// earlier.
	departureGrace = 500 * time.Millisecond
	// drainIdleThreshold is how long those clients must then be idle. It is generous because
	// closing an idle connection can race with a command, whereas closing it together with a reply
	// cannot.
	drainIdleThreshold = 200 * time.Millisecond
	pollInterval       = 2 * time.Millisecond
)

// Timeout is the failover-timeout reported to Sentinel clients. It is the documented maximum
// duration of a failover after a crash.
const Timeout = 2 * time.Second

// Drainer moves the data port's clients off this node.
type Drainer interface {
	IdleTimes() respserver.IdleTimes
	DrainEagerClients(ctx context.Context, quiet time.Duration, idle respserver.IdleTimes)
	DrainMasterClients(ctx context.Context, grace, quiet time.Duration)
	DrainAll(ctx context.Context, quiet time.Duration)
	DrainClusterClients(ctx context.Context)
}

// HandoverConfig holds the dependencies of Handovers.
type HandoverConfig struct {
	Roles    *Roles
	Raft     *raftnode.Node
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
	// nextYield is the earliest clock.Boot time at which yield may start another handover. It is
	// owned by the MemberSync goroutine.
	nextYield time.Duration
	// slowDiskBackoff prevents repeated handovers if the disk of whichever node is master becomes
	// slow. It is owned by the same goroutine.
	slowDiskBackoff transport.StepDownBackoff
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

// Start starts a handover in the background to the node with the given ID, or to the best candidate
// if the ID is empty. The successor must be elected within timeout. The returned channel receives
// nil once another node is master, or an error if the handover fails.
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
			s.cfg.Log.Info("handover not completed", "to", to, "reason", err)
			select {
			case outcome <- err: // the handover failed before it affected clients
			default:
			}
		}
	})
	return outcome, nil
}

// Successor returns id if that node can become the next master. If id is empty, it returns the best
// candidate.
func (s *Handovers) Successor(id string) (string, error) {
	if err := s.roles.State().CanHandOver(); err != nil {
		return "", err
	}
	if id == "" {
		best, _ := s.cfg.Raft.Successor(s.priorityIfReady)
		if best == "" {
			best, _ = s.cfg.Raft.Successor(s.priority) // the handover waits until it is ready
		}
		if best == "" {
			return "", ErrNoSuccessor
		}
		return best, nil
	}
	if err := s.cfg.Raft.CheckSuccessor(id); err != nil {
		return "", err
	}
	if s.priority(id) == 0 {
		return "", fmt.Errorf("%s has replica-priority 0", id)
	}
	return id, nil
}

func (s *Handovers) priority(id string) int {
	v := s.cfg.Raft.View()
	return s.roles.cfg.Members.Priority(&v, id)
}

func (s *Handovers) priorityIfReady(id string) int {
	if !s.ready(id) {
		return 0
	}
	return s.priority(id)
}

func (s *Handovers) ready(id string) bool {
	v := s.cfg.Raft.View()
	return s.roles.cfg.Members.PeerReady(&v, id)
}

// yield starts a handover if this node is unfit to be master and a better node can take over.
func (s *Handovers) yield(v *raftnode.View) {
	now := s.roles.cfg.Clock.Boot()
	if now < s.nextYield {
		return
	}

	hasSpace := func(id string) bool {
		p := v.Peer(id)
		return p != nil && !p.DiskLow
	}

	var id, reason string
	switch faster := s.cfg.Raft.FasterPeers(); {
	case s.settings.Config().ReplicaPriority == 0:
		reason = "replica-priority is 0"
		id = s.readySuccessor(func(string) bool { return true })

	case v.Pressure.DiskLow: // this node would reject writes
		reason = "disk space is low"
		id = s.readySuccessor(hasSpace)

	case len(faster) > 0:
		// A successor without disk space would hand the role back.
		reason = "this node's disk is much slower than the majority's"
		id = s.readySuccessor(func(id string) bool { return slices.Contains(faster, id) && hasSpace(id) })
		if id == "" {
			return
		}
		if allowed := s.slowDiskBackoff.Allow(clock.Mono()); !allowed {
			return
		}
	}
	if id == "" {
		return
	}

	s.nextYield = now + yieldInterval
	s.cfg.Log.Info("starting a handover because "+reason, "to", id)
	if _, err := s.Start(id, s.settings.Config().CommitTimeout()); err != nil {
		s.cfg.Log.Info("handover not started", "to", id, "reason", err)
	}
}

// readySuccessor returns the best eligible node that can take over at once, or "".
func (s *Handovers) readySuccessor(eligible func(id string) bool) string {
	id, upToDate := s.cfg.Raft.Successor(func(id string) int {
		if !eligible(id) {
			return 0
		}
		return s.priorityIfReady(id)
	})
	if !upToDate {
		return ""
	}
	return id
}

// DrainClients disconnects the clients that still consider this node the master, and returns when
// none is left or ctx is done.
func (s *Handovers) DrainClients(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, departureGrace+s.settings.Config().HandoverHold)
	defer cancel()
	s.cfg.Clients.DrainMasterClients(ctx, departureGrace, drainIdleThreshold)
}

// BeforeShutdown hands over if this node is the master and another node can take over. If another
// node is then the master, it disconnects all clients without interrupting their commands.
func (s *Handovers) BeforeShutdown() {
	s.handOverForShutdown()
	if !s.roles.Role().LinkUp {
		return
	}

	s.DrainClients(context.Background())

	ctx, cancel := context.WithTimeout(context.Background(), s.settings.Config().HandoverHold)
	defer cancel()
	s.cfg.Clients.DrainAll(ctx, IdleThreshold)
	clock.Sleep(context.Background(), sentinelGrace)
}

func (s *Handovers) handOverForShutdown() {
	ctx, cancel := s.cfg.Timeouts.WithTimeout(context.Background(), s.settings.Config().HandoverHold+s.roles.masterTimeout())
	defer cancel()
	if s.roles.State().Handover.Step == mastership.Preparing {
		// If the abort comes too late, AwaitIdle waits for the handover to finish.
		_, _ = s.roles.Report(mastership.Abort{})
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
		s.cfg.Clients.DrainClusterClients(leaving)
	case !errors.Is(err, mastership.ErrNotMaster):
		s.cfg.Log.Info("shutting down without a handover", "reason", err)
	}
}

// AwaitIdle waits until no handover is in progress or ctx is done.
func (s *Handovers) AwaitIdle(ctx context.Context) {
	for s.roles.State().Handover.Step != mastership.NoHandover && clock.Sleep(ctx, pollInterval) {
	}
}

// Failover implements FAILOVER, which starts or aborts a handover.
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

// Request is like Start, but it returns errors as FAILOVER error replies and does not report the
// handover's outcome.
func (s *Handovers) Request(to string, timeout time.Duration) error {
	_, err := s.Start(to, timeout)
	switch {
	case errors.Is(err, mastership.ErrNotMaster):
		return resp.ErrFailoverReplica
	case errors.Is(err, mastership.ErrHandingOver):
		return resp.ErrFailoverBusy
	case errors.Is(err, ErrNoSuccessor):
		return resp.ErrFailoverNoReplicas
	}
	return err
}

// SentinelFailover implements SENTINEL FAILOVER. A replica passes the request to the master.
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
