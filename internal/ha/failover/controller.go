package failover

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/ha/forward"
	"github.com/holdfast/holdfast/internal/ha/mastership"
	"github.com/holdfast/holdfast/internal/ha/status"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// Cluster is the part of the Raft node that the Controller uses.
type Cluster interface {
	View() raftnode.View
	Changed() <-chan struct{}
	Notify()
}

// Gate controls whether the Proposer accepts commands.
type Gate interface {
	Establish(ctx context.Context, term uint64) error
	Established() uint64
	StepDown()
	Abandon()
}

// Clients controls the data port's client connections.
type Clients interface {
	CloseMasterOnly()
	CloseWaiting()
}

// ControllerConfig holds the dependencies of a Controller.
type ControllerConfig struct {
	Roles    *Roles
	Raft     Cluster
	Gate     Gate
	Clients  Clients
	Timeouts *clock.Pausable
	Log      *slog.Logger

	SetRoute   func(forward.Route) // changes where client commands are sent
	GateClosed func()              // called after a step-down has closed the gate
	Drain      func()              // requests a call to Handovers.DrainClients; must not block
	Stop       func(error)         // stops the node

	// ClusterTime returns the cluster time in milliseconds.
	ClusterTime func() int64
	// AwaitTime waits until cluster time is known, and returns false if ctx is done first.
	AwaitTime func(ctx context.Context, electionTimeout time.Duration) bool
	// SeedUsers commits the initial ACL users if the cluster has none.
	SeedUsers func(ctx context.Context) error
}

// Controller drives the mastership state machine and executes its actions in order. Every refresh
// reads the complete cluster view, so a missed notification only causes a delay.
type Controller struct {
	cfg   ControllerConfig
	roles *Roles
	terms chan uint64 // tells RunEstablisher which term needs an establishing entry

	// Owned by the Run goroutine.
	cancelHandover context.CancelFunc
	loggedMaster   string // the master most recently logged
}

// NewController returns a Controller. The caller must run both Run and RunEstablisher.
func NewController(cfg ControllerConfig) *Controller {
	return &Controller{cfg: cfg, roles: cfg.Roles, terms: make(chan uint64, 1)}
}

// beatsPerTick is the number of heartbeats between calls to the OnTick functions.
const beatsPerTick = 4

// Run tracks the cluster view until ctx is canceled. It also refreshes the role on every heartbeat,
// because nothing notifies it when a timeout expires. Sharing the cluster's heartbeat timer means
// that an idle node wakes up less often. If the heartbeats stop, Run refreshes once per election
// timeout.
func (c *Controller) Run(ctx context.Context) error {
	r := c.roles
	interval := r.cfg.Settings.Config().ElectionTimeout
	fallback := time.NewTimer(interval)
	defer fallback.Stop()
	defer close(r.stopped)
	defer c.cfg.Gate.StepDown()
	c.Refresh(c.cfg.Raft.View())
	for beats := 1; ; {
		select {
		case <-ctx.Done():
			return nil
		case q := <-r.events:
			err := c.apply(q.event, r.State().View)
			q.done(r.State().State, err)
			continue
		case <-c.cfg.Raft.Changed():
		case <-r.changed:
		case <-r.beat:
			fallback.Reset(interval)
			if beats++; beats%beatsPerTick == 0 {
				for _, fn := range r.onTick {
					fn()
				}
			}
		case <-fallback.C:
			fallback.Reset(interval)
		}
		c.Refresh(c.cfg.Raft.View())
	}
}

// Refresh updates the role from v. It notifies the subscribers afterward, so that they cannot delay
// a step-down. It must not be called concurrently with Run.
func (c *Controller) Refresh(v raftnode.View) {
	r, prev := c.roles, c.roles.State()
	_ = c.apply(c.observe(&v), v) // observations are never rejected
	for _, fn := range r.onRefresh {
		fn(prev, r.State())
	}
	r.refreshed.Store(int64(r.cfg.Clock.Boot()))
}

func (c *Controller) observe(v *raftnode.View) mastership.Observed {
	r := c.roles
	o := mastership.Observed{
		Now: r.cfg.Clock.Boot(), Window: r.masterTimeout(), Term: v.Term,
		Elected: v.Local.RaftLeader, Transferred: v.Local.Transferred, Quorum: v.Quorum,
		Agreed: v.IsLeader, Master: v.Leader,
	}
	if !r.awaitingUsers() {
		o.Open = c.cfg.Gate.Established()
	}
	if p := v.Peer(r.State().LastMaster); p != nil {
		o.Silence = p.Age
	}
	return o
}

func (c *Controller) apply(e mastership.Event, v raftnode.View) error {
	state, actions, err := mastership.Next(c.roles.State().State, e)
	if err != nil {
		return err
	}
	if begin, ok := e.(BeginEvent); ok {
		c.cancelHandover = begin.Cancel
	}
	s := c.roles.derive(state, v)
	if !slices.Contains(actions, mastership.PublishRole) {
		actions = append(actions, mastership.PublishRole)
	}
	for _, a := range actions {
		c.execute(a, s)
	}
	return nil
}

func (c *Controller) execute(a mastership.Action, s *State) {
	switch a {
	case mastership.CloseMasterOnly:
		c.cfg.Clients.CloseMasterOnly()
	case mastership.CloseGate:
		c.cfg.Gate.StepDown()
		c.cfg.GateClosed()
	case mastership.PublishRole:
		c.publish(s)
	case mastership.Establish:
		select {
		case <-c.terms: // drop an older term that has not been picked up
		default:
		}
		c.terms <- s.Term
	case mastership.InformCluster:
		c.cfg.Raft.Notify()
	case mastership.CancelHandover:
		c.cancelHandover()
	case mastership.DrainClients:
		c.cfg.Drain()
	case mastership.ReleaseClients:
		c.cfg.Clients.CloseWaiting()
		c.cfg.Gate.Abandon()
	case mastership.StopNode:
		c.cfg.Stop(raftnode.ErrStuck)
	}
}

// publish makes s visible to clients and routes their commands accordingly.
func (c *Controller) publish(s *State) {
	prev, log := c.roles.current.Swap(s), c.cfg.Log
	c.cfg.SetRoute(routeFor(&s.State))
	switch {
	case s.Master() && !prev.Master():
		change := status.Change{Term: s.Term, Master: s.Self, At: c.cfg.ClusterTime(), Why: s.Why}
		c.roles.cfg.Members.SetPromotion(&change)
		log.Info(change.String(), "term", s.Term)
	case prev.Master() && !s.Master():
		log.Info(s.Self+" is no longer master: "+s.Why, "term", prev.Term)
	case prev.Role.Loading && !s.Role.Loading:
		log.Info("caught up with the cluster")
	}
	if master := s.View.Leader; master != "" && master != c.loggedMaster {
		if master != s.Self {
			log.Info(s.Self+" follows "+master, "term", s.View.LeaderTerm)
		}
		c.loggedMaster = master
	}
}

func routeFor(s *mastership.State) forward.Route {
	switch {
	case s.HandingOver() && s.Handover.Step != mastership.Moving:
		return forward.Parked
	case s.HandingOver() || !s.Master():
		return forward.ToMaster
	}
	return forward.Here
}

// RunEstablisher commits establishing entries on behalf of Run until ctx is canceled.
func (c *Controller) RunEstablisher(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case term := <-c.terms:
			c.establish(ctx, term)
		}
	}
}

// establish opens the Proposer's gate for the given term if this node is still the leader in that
// term.
func (c *Controller) establish(ctx context.Context, term uint64) {
	cfg := c.roles.cfg.Settings.Config()
	ctx, cancel := c.cfg.Timeouts.WithTimeout(ctx, cfg.CommitTimeout())
	defer cancel()
	if c.cfg.AwaitTime(ctx, cfg.ElectionTimeout) && c.isLeader(term) {
		err := c.cfg.Gate.Establish(ctx, term)
		if err == nil {
			err = c.cfg.SeedUsers(ctx)
		}
		if err == nil {
			defer c.roles.Notify()
		} else {
			c.cfg.Log.Warn("new leader failed to commit its initial log entries", "term", term, "err", err)
		}
	}
	_, _ = c.roles.Report(mastership.Attempted{Term: term}) // fails only during shutdown
}

func (c *Controller) isLeader(term uint64) bool {
	v := c.cfg.Raft.View()
	return v.Local.RaftLeader && v.Term == term
}
