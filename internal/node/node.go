// Package node builds the components of a node, connects them, and starts and stops them in order.
// To embed a node, applications should use the root package rather than this one.
package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/consensus/crashloop"
	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/frontend/adminapi"
	"github.com/holdfast/holdfast/internal/frontend/blocking"
	"github.com/holdfast/holdfast/internal/frontend/listen"
	"github.com/holdfast/holdfast/internal/frontend/notify"
	"github.com/holdfast/holdfast/internal/frontend/psyncserver"
	"github.com/holdfast/holdfast/internal/ha/digestcheck"
	"github.com/holdfast/holdfast/internal/ha/discovery"
	"github.com/holdfast/holdfast/internal/ha/failover"
	"github.com/holdfast/holdfast/internal/ha/forward"
	"github.com/holdfast/holdfast/internal/ha/membership"
	"github.com/holdfast/holdfast/internal/ha/registry"
	"github.com/holdfast/holdfast/internal/ha/users"
	"github.com/holdfast/holdfast/internal/migrate/importer"
	"github.com/holdfast/holdfast/internal/ops/limits"
	"github.com/holdfast/holdfast/internal/ops/monitor"
	"github.com/holdfast/holdfast/internal/ops/pitr"
	"github.com/holdfast/holdfast/internal/redis/latency"
	"github.com/holdfast/holdfast/internal/redis/pubsub"
	"github.com/holdfast/holdfast/internal/redis/tracking"
	"github.com/holdfast/holdfast/internal/security/certs"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/respserver"
	"github.com/holdfast/holdfast/store"
	"github.com/holdfast/holdfast/store/primacy"
)

// Node holds all components of a running node. It is not used outside this package.
type Node struct {
	log          *slog.Logger
	version      string
	settings     *config.Settings
	configuredID string // configured node-id; "" if the ID was stored or generated
	// replicaOf is the value of the replicaof directive at startup. REPLICAOF only changes the
	// value in settings.
	replicaOf string
	clock     clock.Clock
	started   time.Duration // clock.Boot at startup

	// Role changes and lifecycle.
	roles      *failover.Roles
	controller *failover.Controller
	handovers  *failover.Handovers
	memberSync *failover.MemberSync
	status     *monitor.Monitor
	membership *membership.Manager
	events     *discovery.Events
	timings    *monitor.Timings
	latency    *latency.Events // events for the LATENCY command
	tickDue    chan struct{}   // wakes the proposer to check for expired keys
	reapDue    chan struct{}   // wakes reapWaiters
	stopper    *stopper
	rewriteMu  sync.Mutex // held while configuration files are written
	settingsMu sync.Mutex // held while replicated settings change

	// The replicated state, and the components that modify or observe it.
	state       *store.Store
	primacy     *primacy.State // the last state seen by followPrimacy
	fsm         *raftfsm.FSM
	proposer    *raftfsm.Proposer
	raft        *raftnode.Node
	relay       *forward.Relay // routes client commands to the master's Proposer
	digests     *digestcheck.Checker
	snapshots   *pitr.Snapshots
	table       *command.Table
	restored    chan struct{} // wakes precompileScripts
	scripts     *limits.ScriptMonitor
	wallClocks  *registry.WallClocks
	advertiser  *registry.Advertiser
	members     *registry.Registry
	users       *users.Manager
	importer    *importer.Importer
	backups     *pitr.Scheduler
	crashLoop   *crashloop.Handler
	backupFeed  *pitr.Feed
	replication registry.Replication
	upstream    *psyncserver.Server // serves PSYNC to Redis replicas and standbys
	certs       certs.Ports

	settingsCheck *registry.SettingsCheck

	// Client-facing components.
	data      *respserver.Server
	sentinel  *respserver.Server
	outage    *respserver.Server      // serves the Sentinel port while there is no quorum
	hub       *pubsub.Hub             // Pub/Sub on the Sentinel port
	channels  *pubsub.Hub             // Pub/Sub on the data port
	messages  *notify.Feed            // publishes messages from the log to channels
	tracked   *tracking.Table         // keys tracked for client-side caching
	waits     *blocking.Waiters       // blocked clients
	cluster   discovery.ClusterSource // topology for Redis Cluster clients
	options   *discovery.Options
	discovery *discovery.Source
	sockets   sockets

	supervisor string // name of the process supervisor, reported in INFO
	memory     *limits.Memory
	files      int // number of file descriptors available for clients
	// The data port's current client limit. It is stored so that a warning is logged only when it
	// changes.
	clients atomic.Int64
}

// serve runs the node until ctx is canceled or a component fails, and then closes it. After
// REPLICAOF it returns a RestartError.
func (n *Node) serve(ctx context.Context) error {
	err := errors.Join(n.run(ctx), n.close())
	if next := n.stopper.next.Load(); next != nil && err == nil {
		return n.restart(next)
	}
	return err
}

// open builds the components and opens the listeners, but does not start serving. On failure, it
// leaves nothing open.
func open(cfg *Config) (*Node, error) {
	c, err := cfg.directives()
	if err != nil {
		cfg.CloseListeners()
		return nil, err
	}
	given := c.NodeID
	if c.NodeID, err = nodeID(c); err != nil {
		cfg.CloseListeners()
		return nil, err
	}
	n := &Node{
		log:          cfg.logger(),
		version:      cfg.Version,
		supervisor:   cfg.Supervisor,
		settings:     config.NewSettings(c),
		configuredID: given,
		replicaOf:    c.ReplicaOf,
		clock:        cmp.Or[clock.Clock](cfg.Clock, clock.System{}),
	}
	n.latency = latency.NewEvents(func() int64 { return n.clock.WallMilli() / 1000 })
	n.timings = monitor.NewTimings(n.latency)
	if files := findRedisFiles(n.settings); len(files) > 0 {
		n.log.Info("ignoring Redis data files in the data directory; "+
			"to import their keys, run: "+importCommand(c, files[0]), "dir", c.Dir, "files", files)
	}
	n.sockets.supplied = cfg.listeners()
	if err := n.build(cfg); err != nil {
		return nil, errors.Join(err, n.close())
	}
	return n, nil
}

// build creates the components in dependency order.
func (n *Node) build(cfg *Config) error {
	c := n.settings.Config()
	n.started = n.clock.Boot()
	n.tickDue, n.reapDue = make(chan struct{}, 1), make(chan struct{}, 1)
	n.buildInMemory(c)
	n.memory = limits.NewMemory(n.log, n.settings, n.state, cfg.OwnsProcess, func() bool { return n.roles.State().View.Pressure.LowMemory })
	var err error
	if n.certs, err = certs.OpenPorts(n.settings, n.clock, n.log); err != nil {
		return err
	}
	var admin adminapi.Config // filled in below, because the admin components depend on the table
	table, err := dataTable(&n.cluster, &admin)
	if err != nil {
		return fmt.Errorf("command table: %w", err)
	}
	configured, usersErr := users.Read(c)
	writer, err := pitr.NewWriter(c)
	if err := errors.Join(usersErr, err, n.openScripts(table)); err != nil {
		return err
	}
	n.importer = n.newImporter(table)
	if err := n.openState(c, cfg, table); err != nil {
		return err
	}
	n.openUsers(table, configured)
	n.openBackups(table, writer)
	if err := n.openRelay(table); err != nil {
		return err
	}
	if err := n.listen(cfg); err != nil {
		return err
	}
	if err := n.advertiser.Open(n.version, n.raft.AdvertisedAddr); err != nil {
		return err
	}
	n.openDiscovery()
	if err := n.openMonitor(); err != nil {
		return err
	}
	// Read the settings again, because they now contain the bound ports.
	if err := n.openServers(n.settings.Config(), table); err != nil {
		return err
	}
	n.openFailover()
	n.openMembership()
	n.status.SetServers(monitor.Servers{Data: n.data, Sentinel: n.sentinel, Handovers: n.handovers})
	admin = n.adminConfig()
	n.watchSettings()
	return nil
}

func (n *Node) watchSettings() {
	n.settings.OnSubmit(n.submitSettings)
	n.settings.OnChange(n.tuneServers)
	n.settings.OnChange(n.certs.Reload)
	tuneFrequency := func(c *config.Config) { n.state.SetLFUParams(c.LFULogFactor, c.LFUDecayTime) }
	n.settings.OnChange(tuneFrequency)
	tuneFrequency(n.settings.Config())
	n.settings.OnChange(func(*config.Config) { n.advertiser.Notify() })
}

// buildInMemory creates the components that need neither the disk nor the network.
func (n *Node) buildInMemory(c *config.Config) {
	n.state = store.New(c.Databases)
	n.advertiser = registry.NewAdvertiser(n.log, n.settings)
	n.members = registry.New(n.advertiser, n.settings, n.clock)
	n.roles = failover.NewRoles(failover.RolesConfig{Settings: n.settings, Clock: n.clock, Store: n.state, Members: n.members})
	n.scripts = limits.NewScriptMonitor(n.log, n.roles.IsMaster)
	n.hub, n.channels = pubsub.NewHub(hubLimits(c)), pubsub.NewHub(channelLimits(c))
	n.messages = notify.New(n.channels, n.closeTracking)
	n.upstream = psyncserver.New(psyncserver.Config{
		Store: n.state, Log: n.log, Version: command.RedisVersion,
		Limit: func() config.OutputLimit { return n.settings.Config().ClientOutputBufferLimit.Replica },
	})
	n.state.OnMiss(func(events []store.Event) {
		if n.messages.Watching() {
			n.messages.Changed(0, events)
			n.messages.Flush()
		}
	})
	n.tracked = tracking.New(tracking.Limits{})
	n.waits = blocking.New(blocking.Config{
		Process: n.processID, End: n.endWait, Timeouts: &n.scripts.Timeouts,
	})
	n.files = limits.ClientFiles()
	n.stopper = newStopper(n.log)
	n.settingsCheck = registry.NewSettingsCheck(n.log, n.members, replicatedSettings(c), func() string { return n.raft.Secret() })
	n.options = discovery.NewOptions(n.settings, n.hub)
	n.events = discovery.NewEvents(n.settings, n.members, n.hub, n.clock)
}

// close releases the caller's listeners and everything that was opened by Node.build. All
// components must have stopped.
func (n *Node) close() error {
	listen.Close(n.sockets.all())
	if n.raft == nil {
		n.state.Close()
		return nil
	}
	var err error
	if n.backupFeed != nil {
		err = n.backupFeed.Close()
	}
	if err = errors.Join(err, n.raft.Close()); err != nil {
		return err // the state machine may still be running
	}
	n.state.Close()
	if n.crashLoop.Guard == nil {
		return nil
	}
	return n.crashLoop.Close()
}

func (n *Node) commitTimeout() time.Duration { return n.settings.Config().CommitTimeout() }

// withTimeout is like context.WithTimeout, but the timeout is paused while a script runs on any
// node. It is for operations that wait for a state machine.
func (n *Node) withTimeout(
	ctx context.Context, d time.Duration,
) (context.Context, context.CancelFunc) {
	return n.scripts.Timeouts.WithTimeout(ctx, d)
}

// masterTimeout returns how long a node may still be reported as master after its last
// confirmation.
func (n *Node) masterTimeout() time.Duration { return n.settings.Config().MasterTimeout() }

// run runs the components until ctx is canceled, SHUTDOWN is received, or a component fails. A
// master then hands over to another node. The client-facing servers stop first, so that their last
// commands can still commit.
func (n *Node) run(ctx context.Context) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	inner := newGroup(context.WithoutCancel(ctx), stop)
	inner.start("raft", n.raft.Run)
	inner.start("fatal requests", n.crashLoop.Run)
	inner.start("proposer", n.proposer.Run)
	inner.start("messages", n.messages.Run)
	inner.start("ticks", func(ctx context.Context) error { return n.proposer.RunTicks(ctx, n.tickDue) })
	inner.start("establish", n.controller.RunEstablisher)
	inner.start("roles", n.runRoles)
	inner.start("member sync", n.memberSync.Run)
	inner.start("waiters", n.reapWaiters)
	inner.start("users", n.users.Run)
	inner.start("scripts", n.precompileScripts)
	inner.start("imports", n.importer.Run)
	inner.start("backups", n.backups.Run)
	inner.start("advertiser", n.advertiser.Run)
	inner.start("events", func(ctx context.Context) error { return n.events.Run(ctx, n.discovery) })
	inner.start("status", n.status.Run)
	inner.start("wall clocks", func(ctx context.Context) error { return n.wallClocks.Run(ctx, n.roles.IsMaster) })
	inner.start("audit", n.digests.Run)
	inner.start("memory", n.memory.Run)
	inner.start("stopping", n.stopper.wait)
	for port, k := range n.certs.All() {
		inner.start(port+" port certificates", k.Run)
	}
	outer := newGroup(context.WithoutCancel(ctx), stop)
	for _, l := range n.servedListeners() {
		outer.start(l.name, func(ctx context.Context) error { return l.serve(ctx, l.Listener) })
	}
	<-ctx.Done()
	n.log.Info("stopping")
	// A failed node may hold corrupt data and must not serve it.
	if !inner.failed() && !n.stopper.now.Load() {
		n.handovers.BeforeShutdown() //nolint:contextcheck // runs after ctx is canceled, with its own timeouts
	}
	err := outer.wait()
	n.upstream.Close()
	n.handovers.Close()
	n.relay.Close()
	return errors.Join(err, inner.wait())
}
