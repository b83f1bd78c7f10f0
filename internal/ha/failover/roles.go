// Package failover turns Raft leadership into the Redis role that clients see, and performs planned
// handovers. Package mastership makes the decisions. This package feeds it events, executes the
// resulting actions and publishes the role to subscribers.
package failover

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/frontend/topology"
	"github.com/holdfast/holdfast/internal/ha/mastership"
	"github.com/holdfast/holdfast/internal/ha/registry"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/sys/wake"
	"github.com/holdfast/holdfast/store"
)

// State is an immutable snapshot of the node's role and the cluster view it was derived from.
type State struct {
	mastership.State
	View raftnode.View
	Role topology.Role
}

// CutOff reports whether this replica may be missing the master's writes: either the last known
// master does not answer pings, or no master has been known for longer than the given window.
func (s *State) CutOff(now, window time.Duration) bool {
	if s.Master() {
		return false
	}
	if p := s.View.Peer(s.LastMaster); p != nil && !p.Contact {
		return true
	}
	return s.MasterlessSince != 0 && now-s.MasterlessSince > window
}

// RolesConfig holds the dependencies of Roles.
type RolesConfig struct {
	Settings *config.Settings
	Clock    clock.Clock
	Store    *store.Store
	Members  *registry.Registry
}

// Roles publishes the node's current role and queues events for the Controller. Only the Controller
// changes the role. Roles is safe for concurrent use, except where noted.
type Roles struct {
	cfg       RolesConfig
	current   atomic.Pointer[State] // never nil
	refreshed atomic.Int64          // clock.Boot time of the last refresh

	events  chan queuedEvent
	changed chan struct{} // signals that an input other than the cluster view may have changed
	beat    chan struct{}
	stopped chan struct{} // closed when Controller.Run returns

	onRefresh []func(prev, cur *State)
	onTick    []func()
}

// queuedEvent is an event waiting for the Controller, which calls done with the result.
type queuedEvent struct {
	event mastership.Event
	done  func(mastership.State, error)
}

// BeginEvent starts a handover. The Controller calls Cancel if the handover is aborted.
type BeginEvent struct {
	mastership.Begin
	Cancel context.CancelFunc
}

// NewRoles returns the Roles of a node that is not the master and has not caught up yet.
func NewRoles(cfg RolesConfig) *Roles {
	r := &Roles{
		cfg: cfg, events: make(chan queuedEvent), stopped: make(chan struct{}),
		changed: make(chan struct{}, 1), beat: make(chan struct{}, 1),
	}
	r.current.Store(r.derive(mastership.State{Self: cfg.Settings.Config().NodeID}, raftnode.View{}))
	return r
}

// Subscribe registers functions to call after every refresh, whether or not the role has changed.
// They run in order of registration on the Controller's goroutine, after the role change has taken
// effect. They must not block or call Report. Call Subscribe before starting the Controller.
func (r *Roles) Subscribe(fns ...func(prev, cur *State)) { r.onRefresh = append(r.onRefresh, fns...) }

// OnTick registers fn to be called once every few heartbeats. The same rules apply as for
// Subscribe.
func (r *Roles) OnTick(fn func()) { r.onTick = append(r.onTick, fn) }

// State returns the current state.
func (r *Roles) State() *State { return r.current.Load() }

// Role returns the current role. It costs two atomic loads.
func (r *Roles) Role() topology.Role {
	role := r.current.Load().Role
	role.Loading = role.Loading || r.cfg.Store.Unloaded()
	return role
}

// IsMaster reports whether this node serves as master.
func (r *Roles) IsMaster() bool { return r.current.Load().Role.Master }

// HasQuorum reports whether this node is in contact with a quorum.
func (r *Roles) HasQuorum() bool { return r.current.Load().View.Quorum }

// Isolated reports whether this node can reach neither a quorum nor a master.
func (r *Roles) Isolated() bool { return r.current.Load().Isolated }

// ServingTerm returns the term in which this node serves as master, or 0 if it is not the master.
func (r *Roles) ServingTerm() uint64 { return r.current.Load().ServingTerm() }

// Forwards reports whether this node forwards client commands to the master while it is a replica.
func (r *Roles) Forwards() bool { return r.cfg.Settings.Config().ReplicaMode == config.ReplicaForward }

// LastRefresh returns the clock.Boot time of the last refresh.
func (r *Roles) LastRefresh() time.Duration { return time.Duration(r.refreshed.Load()) }

// Notify requests a refresh. It does not block.
func (r *Roles) Notify() { wake.Notify(r.changed) }

// Beat must be called on every cluster heartbeat. It does not block.
func (r *Roles) Beat() { wake.Notify(r.beat) }

// HoldAnswers delays replies to queries for the master's address while the master of the given term
// is handing over. The delay lasts at most two election timeouts.
func (r *Roles) HoldAnswers(term uint64) {
	_, _ = r.Report(mastership.HoldAnswers{Term: term, Until: r.cfg.Clock.Boot() + r.masterTimeout()})
}

var errStopping = errors.New("the node is shutting down")

// Report passes an event to the Controller and returns the resulting state. It returns an error if
// the event is rejected.
func (r *Roles) Report(e mastership.Event) (state mastership.State, err error) {
	done := make(chan struct{})
	select {
	case r.events <- queuedEvent{e, func(s mastership.State, rejected error) {
		state, err = s, rejected
		close(done)
	}}:
		<-done
	case <-r.stopped:
		err = errStopping
	}
	return state, err
}

func (r *Roles) masterTimeout() time.Duration { return r.cfg.Settings.Config().MasterTimeout() }

// awaitingUsers reports whether the first master of a new cluster has yet to commit its ACL users.
// No client may be served until then.
func (r *Roles) awaitingUsers() bool { return r.cfg.Store.Users() == nil }

func (r *Roles) derive(s mastership.State, v raftnode.View) *State {
	master := s.Master()
	role := topology.Role{
		Master:      master,
		Loading:     !v.Ready && !master || r.awaitingUsers(),
		DiskLow:     master && v.Pressure.DiskShort,
		DiskFull:    master && v.Pressure.DiskFull,
		HandingOver: s.HandingOver(),
		Forward:     !master && (s.HandingOver() || r.Forwards()),
		Alone:       len(v.Voters) == 1 && v.Voters[0] == v.Self,
		Isolated:    s.Isolated,
	}
	if m, ok := r.cfg.Members.Lookup(&v, v.Leader); ok && v.Leader != v.Self {
		role.MasterHost, role.MasterPort, role.MasterTLSPort, role.LinkUp = m.DataHost, m.DataPort, m.DataTLS, true
		role.MasterCluster, role.MasterValidUntil = m.ClusterAddr(), v.LeaderUntil()
	}
	// Kubernetes operators recognize a node's first start by master_host:127.0.0.1 in INFO.
	if v.Cluster == "" {
		role.MasterHost, role.MasterPort = SplitReplicaOf(r.cfg.Settings.Config().ReplicaOf)
	}
	return &State{State: s, View: v, Role: role}
}

// SplitReplicaOf parses the value of the replicaof directive. It returns "" and 0 if the value is
// empty.
func SplitReplicaOf(value string) (host string, port int) {
	host, digits, _ := strings.Cut(value, " ")
	port, _ = strconv.Atoi(digits)
	return host, port
}
