package node

import (
	"cmp"
	"errors"
	"log/slog"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/frontend/blocking"
	"github.com/holdfast/holdfast/internal/frontend/notify"
	"github.com/holdfast/holdfast/internal/frontend/psyncserver"
	"github.com/holdfast/holdfast/internal/ha/failover"
	"github.com/holdfast/holdfast/internal/ha/registry"
	"github.com/holdfast/holdfast/internal/ha/users"
	"github.com/holdfast/holdfast/internal/ops/limits"
	"github.com/holdfast/holdfast/internal/redis/latency"
	"github.com/holdfast/holdfast/internal/redis/pubsub"
	"github.com/holdfast/holdfast/internal/redis/tracking"
	"github.com/holdfast/holdfast/internal/security/audit"
	"github.com/holdfast/holdfast/internal/security/certs"
	"github.com/holdfast/holdfast/internal/sharding/mesh"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/store"
)

// base holds the components that need neither the data directory nor the network.
type base struct {
	log          *slog.Logger
	audit        *audit.Trail
	version      string
	supervisor   string // name of the process supervisor, reported in INFO
	settings     *config.Settings
	configuredID string // configured node-id; "" if the ID was stored or generated
	// replicaOf is the value of the replicaof directive at startup. REPLICAOF only changes the
	// value in settings.
	replicaOf       string
	configuredUsers users.Configured
	certs           certs.Ports
	clock           clock.Clock
	started         time.Duration // clock.Boot at startup
	stopper         *stopper

	state      *store.Store
	table      *command.Table
	advertiser *registry.Advertiser
	members    *registry.Registry
	roles      *failover.Roles
	requests   *limits.RequestMonitor
	memory     *limits.Memory
	latency    *latency.Events // events for the LATENCY command

	channels *pubsub.Hub         // Pub/Sub on the data port
	messages *notify.Feed        // publishes messages from the log to channels
	outbox   *mesh.Outbox        // retains messages for other shards
	tracked  *tracking.Table     // keys tracked for client-side caching
	waits    *blocking.Waiters   // blocked clients
	removals *blocking.Removals  // keys whose deletion is waiting for the log
	upstream *psyncserver.Server // serves PSYNC to Redis replicas and standbys

	tickDue  chan struct{} // wakes the proposer to check for expired keys
	reapDue  chan struct{} // wakes reapWaiters
	restored chan struct{} // wakes precompileScripts
	promoted chan struct{} // wakes drainReplicaClients
	demoted  chan struct{} // wakes drainMasterClients
}

func newBase(cfg *Config, later *Node) (*base, error) {
	c, err := cfg.directives()
	if err != nil {
		return nil, err
	}
	given := c.NodeID
	if c.NodeID, err = nodeID(c); err != nil {
		return nil, err
	}
	log, settings, clk := cfg.logger(), config.NewSettings(c), cmp.Or[clock.Clock](cfg.Clock, clock.System{})
	logRedisFiles(log, settings)
	ports, certsErr := certs.OpenPorts(settings, clk, log)
	table, tableErr := dataTable(&later.cluster, &later.admin, func() *mesh.Mesh { return later.mesh })
	configured, usersErr := users.Read(c)
	if err := errors.Join(certsErr, tableErr, usersErr); err != nil {
		return nil, err
	}
	state := store.New(c.Databases)
	advertiser := registry.NewAdvertiser(log, settings)
	members := registry.New(advertiser, settings, clk)
	roles := failover.NewRoles(failover.RolesConfig{Settings: settings, Clock: clk, Store: state, Members: members})
	memory := limits.NewMemory(log, settings, state, cfg.OwnsProcess, func() bool { return roles.State().View.Pressure.LowMemory })
	if err := memory.CheckScripts(c); err != nil {
		state.Close()
		return nil, err
	}
	requests := limits.NewRequestMonitor(log, roles.IsMaster)
	table.SetMonitor(requests)
	channels := pubsub.NewHub(channelLimits(c, memory))
	messages := notify.New(channels, func() { later.data.CloseTracking() })
	state.OnMiss(messages.Deliver)
	return &base{
		log: log, audit: audit.New(log, clk), version: cfg.Version, supervisor: cfg.Supervisor, settings: settings,
		configuredID: given, replicaOf: c.ReplicaOf, configuredUsers: configured, certs: ports,
		clock: clk, started: clk.Boot(), stopper: newStopper(log, later.save),
		state: state, table: table, advertiser: advertiser, members: members, roles: roles,
		requests: requests, memory: memory, latency: latency.NewEvents(func() int64 { return clk.WallMilli() / 1000 }),
		channels: channels, messages: messages, outbox: mesh.NewOutbox(state), tracked: tracking.New(tracking.Limits{}),
		removals: blocking.NewRemovals(clk),
		waits:    blocking.New(blocking.Config{Process: later.processID, End: later.endWait, Timeouts: &requests.Timeouts}),
		upstream: psyncserver.New(psyncserver.Config{
			Store: state, Log: log, Version: command.RedisVersion,
			Limit: func() config.OutputLimit { return settings.Config().ClientOutputBufferLimit.Replica },
		}),
		tickDue: make(chan struct{}, 1), reapDue: make(chan struct{}, 1), restored: make(chan struct{}, 1),
		promoted: make(chan struct{}, 1),
		demoted:  make(chan struct{}, 1),
	}, nil
}

func (b *base) commitTimeout() time.Duration { return b.settings.Config().CommitTimeout() }

// masterTimeout returns how long a node may still be reported as master after its last
// confirmation.
func (b *base) masterTimeout() time.Duration { return b.settings.Config().MasterTimeout() }
