package node

import (
	"sync/atomic"

	"github.com/holdfast/holdfast/internal/frontend/listen"
	"github.com/holdfast/holdfast/internal/frontend/notify"
	"github.com/holdfast/holdfast/internal/ha/clusterconf"
	"github.com/holdfast/holdfast/internal/ha/discovery"
	"github.com/holdfast/holdfast/internal/ha/forward"
	"github.com/holdfast/holdfast/internal/ha/users"
	"github.com/holdfast/holdfast/internal/migrate/importer"
	"github.com/holdfast/holdfast/internal/ops/limits"
	"github.com/holdfast/holdfast/internal/redis/pubsub"
	"github.com/holdfast/holdfast/internal/sharding/mesh"
)

// services adds to replica the components that client commands rely on.
type services struct {
	*replica

	users      *users.Manager
	reconciler *clusterconf.Reconciler
	importer   *importer.Importer
	mesh       *mesh.Mesh
	backups    Backups           // nil without Extensions.Backups
	registrar  *notify.Registrar // commits the data port's subscriber counts
	relay      *forward.Relay    // routes client commands to the master's Proposer
	sockets    *sockets
	hub        *pubsub.Hub // Pub/Sub on the Sentinel port
	options    *discovery.Options
	events     *discovery.Events
	discovery  *discovery.Source

	files int // number of file descriptors available for clients
	// The data port's current client limit. It is stored so that a warning is logged only when it
	// changes.
	clients atomic.Int64
}

// openServices also opens the client listeners, whose ports the services advertise.
func openServices(r *replica, cfg *Config, later *Node) (*services, error) {
	for _, warning := range users.Warnings(r.settings.Config()) {
		r.log.Warn(warning)
	}
	relay, err := r.openRelay(later)
	if err != nil {
		return nil, err
	}
	sockets := &sockets{supplied: cfg.listeners()}
	if err = sockets.listen(r.base, cfg); err == nil {
		err = r.advertiser.Open(r.version, r.raft.AdvertisedAddr)
	}
	if err != nil {
		listen.Close(sockets.all())
		return nil, err
	}
	var backups Backups
	if build := cfg.Extensions.Backups; build != nil {
		backups = build(&BackupConfig{
			Settings: r.settings, Clock: r.clock, Raft: r.raft, FSM: r.fsm, Table: r.table,
			Skipped: r.crashLoop.Skipped, IsMaster: r.roles.IsMaster, Version: r.version, Log: r.log, Audit: r.audit,
		})
	}
	hub := pubsub.NewHub(hubLimits(r.settings.Config()))
	options := discovery.NewOptions(r.settings, hub)
	reconciler := clusterconf.New(clusterconf.Config{
		Self: r.settings.Config().NodeID, Files: configuredValues(r.settings.Config(), r.configuredUsers),
		Settings: r.settings, Store: r.state, Log: r.log, Now: r.fsm.Now,
		System: r.members.System, Commit: later.configure, Reread: later.rereadFiles,
	})
	return &services{
		replica: r, reconciler: reconciler, backups: backups, relay: relay, sockets: sockets, hub: hub, options: options, files: limits.ClientFiles(),
		registrar: notify.NewRegistrar(notify.RegistrarConfig{
			Hub: r.channels, Store: r.state, Process: r.raft.View().Process, Applied: r.fsm.Applied, Execute: later.execute,
		}),
		users: users.New(users.Config{
			Configured: r.configuredUsers, Settings: r.settings, Table: r.table, Store: r.state, FSM: r.fsm,
			Proposer: r.proposer, Timeouts: &r.requests.Timeouts, Log: r.log, Audit: r.audit,
			Loading:    func() bool { return r.roles.Role().Loading },
			CallMaster: later.execute, Saved: reconciler.SavedUsers,
		}),
		importer: importer.New(importer.Config{
			Store: r.state, Table: r.table, Settings: r.settings, Memory: r.memory,
			Cluster: clusterHost{later}, Log: clusterHost{later}, Server: r.remoteServer,
			Streams: r.upstream.Status, System: r.members.System, Clock: r.clock, Logger: r.log,
		}),
		mesh: mesh.New(mesh.Config{
			Store: r.state, Table: r.table, Settings: r.settings, Cluster: clusterHost{later},
			Local: later.cluster.Local, Server: r.remoteServer, Deliver: r.messages.Deliver, Log: r.log,
		}, r.outbox),
		events: discovery.NewEvents(r.settings, r.members, hub, r.clock),
		discovery: discovery.NewSource(discovery.Config{
			Settings: r.settings, Clock: r.clock, Members: r.members, Options: options, Raft: r.raft,
			State: r.roles.State, Applied: r.fsm.Applied, Primacy: r.state.Primacy,
			Ready:    func() bool { return later.status.SelfReady() },
			Failover: func() error { return later.handovers.SentinelFailover() },
		}),
	}, nil
}

// close releases the listeners and the replica. All components must have stopped.
func (s *services) close() error {
	listen.Close(s.sockets.all())
	return s.replica.close()
}
