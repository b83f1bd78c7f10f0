// Package monitor reports on a node and its cluster: INFO, the status page and health checks.
// It only reads from the components that it is given.
package monitor

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/consensus/crashloop"
	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/frontend/nodeapi"
	"github.com/holdfast/holdfast/internal/frontend/psyncserver"
	"github.com/holdfast/holdfast/internal/ha/clusterconf"
	"github.com/holdfast/holdfast/internal/ha/digestcheck"
	"github.com/holdfast/holdfast/internal/ha/discovery"
	"github.com/holdfast/holdfast/internal/ha/failover"
	"github.com/holdfast/holdfast/internal/ha/forward"
	"github.com/holdfast/holdfast/internal/ha/mastership"
	"github.com/holdfast/holdfast/internal/ha/registry"
	"github.com/holdfast/holdfast/internal/ha/status"
	"github.com/holdfast/holdfast/internal/migrate/importer"
	"github.com/holdfast/holdfast/internal/ops/limits"
	"github.com/holdfast/holdfast/internal/redis/latency"
	"github.com/holdfast/holdfast/internal/security/certs"
	"github.com/holdfast/holdfast/internal/sharding/mesh"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/respserver"
	"github.com/holdfast/holdfast/store"
)

// Config lists the components that a Monitor reads from.
type Config struct {
	Settings *config.Settings
	Clock    clock.Clock
	Log      *slog.Logger
	Started  time.Duration // clock.Boot time at node startup
	Latency  *latency.Events

	Store     *store.Store
	FSM       *raftfsm.FSM
	Proposer  *raftfsm.Proposer
	Raft      *raftnode.Node
	CrashLoop *crashloop.Handler
	Digests   *digestcheck.Checker

	Roles         *failover.Roles
	Relay         *forward.Relay
	Discovery     *discovery.Source
	Members       *registry.Registry
	Advertiser    *registry.Advertiser
	SettingsCheck *registry.SettingsCheck
	Reconciler    *clusterconf.Reconciler
	WallClocks    *registry.WallClocks
	Replication   registry.Replication

	// Unapplied names the settings in this node's files that await a restart.
	Unapplied func() []string
	// SecretDiffers reports whether this node's configured secret differs from the cluster's.
	SecretDiffers func() bool

	Mesh     *mesh.Mesh
	Importer *importer.Importer
	Upstream *psyncserver.Server
	Backups  Backups // nil if the node cannot save backups
	Memory   *limits.Memory
	Requests *limits.RequestMonitor
	Certs    *certs.Ports

	Data, Sentinel *respserver.Server
	Handovers      *failover.Handovers

	Saves            func() nodeapi.SaveStatus
	FailedHandshakes func() int64
	Unresolved       func() []string // the peers' host names whose last lookup failed
}

// Backups reports on a node's continuous backups.
type Backups interface {
	// Status returns nil if backups are disabled. Only the master knows their state, so on a
	// replica the status is empty and known is false.
	Status() (s *status.Backup, known bool)
}

// Monitor gathers status and statistics. It is safe for concurrent use.
type Monitor struct {
	cfg     Config
	stats   limits.Bypassable[storeStats]
	history history

	statusCache  cache[*status.Cluster]
	historyCache cache[[]byte]

	masters atomic.Pointer[[]status.Change] // recent masters, newest first
	outage  atomic.Pointer[outageReason]
	lagging atomic.Bool // the node trails its peers by more than maxLag

	stopping atomic.Bool // see BeginShutdown

	// Owned by the goroutine that calls Refresh.
	absence absence
	alarm   alarm
	lag     lag
}

// New returns a Monitor.
func New(cfg Config) *Monitor { return &Monitor{cfg: cfg} }

// Config returns the components that m reads from. The result must not be modified.
func (m *Monitor) Config() *Config { return &m.cfg }

// ErrNotReady is returned when the node is not ready because it lacks data.
var ErrNotReady = errors.New("the node has not caught up with the cluster")

// Ready is the definition of readiness. It returns nil if the cluster has a master and can rely on
// this node, so that a node may be stopped whenever all the others are ready.
//
// Ready ignores the primacy state, because a fenced cluster needs rolling restarts too. A voter
// also stays ready while another node is down, or load balancers would drop all nodes at once.
func (m *Monitor) Ready(context.Context) error {
	v := m.cfg.Raft.View()
	if v.Ready && v.Leader == "" && !m.stopping.Load() {
		return errors.New(m.localView(&v).Judge().Advice)
	}
	return m.checkSelf(&v)
}

// IsReady reports whether Ready would return nil.
func (m *Monitor) IsReady() bool { return m.cfg.Raft.View().Leader != "" && m.SelfReady() }

// SelfReady reports whether Ready would succeed if a master were known. Peers receive this part of
// readiness, which an election does not invalidate. SelfReady does not block.
func (m *Monitor) SelfReady() bool {
	v := m.cfg.Raft.View()
	return m.checkSelf(&v) == nil
}

// BeginShutdown ends the node's readiness. A master keeps running until it has handed over.
func (m *Monitor) BeginShutdown() { m.stopping.Store(true) }

func (m *Monitor) checkSelf(v *raftnode.View) error {
	switch {
	case m.stopping.Load():
		return errors.New("the node is shutting down")
	case !v.Ready, m.cfg.Store.Users() == nil, m.cfg.Store.Unloaded():
		return ErrNotReady
	case m.lagging.Load() && !v.IsLeader: // a replica may finish a long script before the master
		return ErrNotReady
	case v.Local.Blocked:
		return errors.New("log entries are not reaching a quorum; the network may be dropping large packets")
	}
	return m.cfg.Raft.CheckSeat()
}

// Readable returns nil if this node is ready and its cluster lets clients read keys.
func (m *Monitor) Readable(ctx context.Context) error {
	if err := m.Ready(ctx); err != nil {
		return err
	}
	return command.CheckReadable(m.cfg.Store.Primacy())
}

// VerifyMaster returns nil if this node is confirmed to be the master after the call starts, and
// its cluster accepts writes.
func (m *Monitor) VerifyMaster(ctx context.Context) error {
	if !m.cfg.Roles.Role().Master || m.cfg.Raft.Confirm(ctx) != nil {
		return mastership.ErrNotMaster
	}
	return command.CheckWritable(m.cfg.Store.Primacy())
}

// PeerLinkUp reports whether nothing is known to be wrong between the cluster and its peer. Only
// the master knows of all problems.
func (m *Monitor) PeerLinkUp() bool { return !m.Primacy().HasProblem() }

// ErrStuck is returned when the node fails its liveness check.
var ErrStuck = errors.New("the node has stopped refreshing its cluster view")

// Alive returns nil if the role was refreshed within the given time. Both masters and replicas
// refresh it continuously. Alive blocks while the store is locked, unless a long request holds the
// lock.
func (m *Monitor) Alive(within time.Duration) error {
	if m.cfg.Clock.Boot()-m.cfg.Roles.LastRefresh() > within {
		return ErrStuck
	}
	m.storeStats() // waits for the store's lock
	return nil
}
