package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/consensus/bootstrap"
	"github.com/holdfast/holdfast/internal/consensus/compaction"
	"github.com/holdfast/holdfast/internal/consensus/crashloop"
	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/probe"
	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/frontend/listen"
	"github.com/holdfast/holdfast/internal/frontend/notify"
	"github.com/holdfast/holdfast/internal/ha/digestcheck"
	"github.com/holdfast/holdfast/internal/ha/registry"
	"github.com/holdfast/holdfast/internal/ops/limits"
	"github.com/holdfast/holdfast/internal/ops/monitor"
	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/latency"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/security/audit"
	"github.com/holdfast/holdfast/internal/sys/dnscache"
	"github.com/holdfast/holdfast/internal/sys/wake"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/store"
)

// replica adds the state machine and its replication to base.
type replica struct {
	*base

	crashLoop     *crashloop.Handler
	peerNames     *dnscache.Cache
	fsm           *raftfsm.FSM
	snapshots     *monitor.Snapshots
	wallClocks    *registry.WallClocks
	settingsCheck *registry.SettingsCheck
	raft          *raftnode.Node
	replication   registry.Replication
	digests       *digestcheck.Checker
	proposer      *raftfsm.Proposer
}

// openReplica locks the data directory and opens the Raft port.
func openReplica(b *base, args *Config, later *Node) (*replica, error) {
	cfg := b.settings.Config()
	crashLoop := crashloop.New(b.table.ByName, b.log, b.stopper.fail)
	fsm := b.newFSM(crashLoop, args.Harness, later)
	snapshots := monitor.NewSnapshots(b.clock, fsm)
	wallClocks := registry.NewWallClocks(b.log, cfg.NodeID, b.clock, fsm, func() probe.Clocks { return later.raft.Clocks() })
	check := registry.NewSettingsCheck(b.log, b.members, func() string { return later.raft.Secret() },
		b.configuredUsers.Sentinel(""), b.certs.Authorities)
	c := b.clusterConfig(fsm, args, later)
	peerNames := dnscache.New(dnscache.Config{
		Lookup: net.DefaultResolver.LookupNetIP, Dial: new(net.Dialer).DialContext, Watched: later.peerAddrs, Log: b.log,
	})
	if c.Observe.PeerConnected = peerNames.Learn; c.Dial == nil {
		c.Dial = peerNames.Dial
	}
	c.Source, c.Gossip = clusterSource{b, fsm, check, later}, crashLoop
	raft, err := raftnode.Open(c)
	if err != nil {
		return nil, fmt.Errorf("open cluster node: %w", err)
	}
	digests := digestcheck.New(digestcheck.Config{Self: cfg.NodeID, Cluster: raft, Timeout: b.commitTimeout(), Stop: b.stopper.fail, Log: b.log})
	if err = raft.Handle(digestcheck.Kind, digests.Serve); err == nil {
		err = crashLoop.Open(raft, cfg.DataDir())
	}
	if err != nil {
		return nil, errors.Join(err, raft.Close())
	}
	return &replica{
		base: b, crashLoop: crashLoop, peerNames: peerNames, fsm: fsm, snapshots: snapshots, wallClocks: wallClocks, settingsCheck: check,
		raft: raft, replication: registry.NewReplication(raft, fsm, b.members), digests: digests,
		proposer: raftfsm.NewProposer(raftfsm.ProposerConfig{
			FSM:            fsm,
			Applier:        raft,
			Log:            b.log,
			NodeID:         cfg.NodeID,
			ClusterID:      later.clusterID,
			Settings:       cfg.Replicated(),
			Standby:        cfg.BootstrapStandby,
			Sharded:        cfg.Sharded,
			Incarnation:    clusterHost{later}.History,
			Restarted:      b.endsOutage,
			ResolveTimeout: 2 * b.masterTimeout(), // outlasts a normal election
			Timeouts:       &b.requests.Timeouts,
			Alone:          func() bool { return b.roles.Role().Alone },
			Health:         func() map[string]store.Health { return later.memberSync.HealthAtElection() },
			Short:          func() (memory, disk bool) { return b.memory.Refusal() != nil, b.roles.Role().DiskLow },
			Samples:        func() int { return b.settings.Config().MaxMemorySamples },
			Observe:        args.Extensions.Observe,
		}),
	}, nil
}

// close releases the data directory and the store. All components must have stopped.
func (r *replica) close() error {
	if err := r.raft.Close(); err != nil {
		return err // the state machine may still be running
	}
	r.state.Close()
	return r.crashLoop.Close()
}

// newFSM builds the state machine. h may be nil.
func (b *base) newFSM(guard raftfsm.Guard, h *Harness, later *Node) *raftfsm.FSM {
	clk := b.clock
	if h != nil {
		clk = h.Time
	}
	return raftfsm.New(raftfsm.Config{
		Store:      b.state,
		Lookup:     b.table.ByName,
		Clock:      clk,
		Log:        b.log,
		Sink:       later,
		Guard:      guard,
		Busy:       b.requests,
		Watch:      []raftfsm.Watcher{notify.NewInvalidator(b.tracked), b.messages, b.waits, b.outbox},
		OnSettings: func(s store.Settings) { b.messages.Select(s.NotifyEvents) },
		Waits:      b.waits,
		Called: func(by int64, c *command.Call, reply resp.Value, work int64) {
			later.data.RecordScriptCall(by, c, reply, work)
		},
		Denied:    later.deniedInScript,
		Auditor:   audit.NewScripts(b.audit),
		Fatal:     b.stopper.fail,
		Restoring: later.beforeRestore,
		ClusterID: later.clusterID,
		Clocks:    func() raftfsm.Clocks { return later.wallClocks.Voters() },

		Checkpoints: raftfsm.Checkpoints{Every: uint64(b.settings.Config().DigestEvery), Take: func(index uint64, freeze func() *store.Frozen) {
			if !b.roles.Role().Loading { // digests are not compared while catching up
				later.digests.Take(index, freeze)
			}
		}},
	})
}

func (n *Node) deniedInScript(origin int64, c *command.Call, why acl.Denial, object []byte) {
	n.data.RecordScriptDenial(origin, c, why, object)
}

// clusterID returns the ID assigned to the cluster at bootstrap, or "" before that.
func (n *Node) clusterID() string { return datadir.BaseID(n.raft.View().Cluster) }

// bootstrapConfig returns the part of the cluster configuration that determines whether the node
// may start. discover is used only if the replicaof directive is set.
func bootstrapConfig(cfg *config.Config, discover func(context.Context) (bootstrap.JoinTarget, error)) raftnode.Config {
	c := raftnode.Config{
		NodeID:            cfg.NodeID,
		Dir:               cfg.DataDir(),
		Ephemeral:         cfg.Ephemeral,
		EncryptionKeyFile: cfg.EncryptionKeyFile,
		Advertise:         raftAnnounce(cfg),
		Together:          needsPeerToBootstrap(cfg),
		Size:              cfg.ExpectedVoters,
		ReadReplica:       cfg.ReadReplica,
		MasterNames:       cfg.MasterNames,
		Join:              cfg.Join,
		Secret:            cfg.ClusterSecret,
		Password:          cfg.NodePassword(),
		ElectionTimeout:   cfg.ElectionTimeout,
		Log:               raftnode.LogConfig{Store: cfg.LogStore},
	}
	if cfg.ReplicaOf != "" {
		c.Discover = discover
	}
	for _, p := range cfg.Peers {
		c.Peers = append(c.Peers, datadir.Peer(p))
	}
	return c
}

func (b *base) clusterConfig(fsm *raftfsm.FSM, args *Config, later *Node) raftnode.Config {
	cfg := b.settings.Config()
	c := bootstrapConfig(cfg, later.findCluster)
	c.Listen = func() ([]net.Listener, error) {
		if args.Raft != nil {
			return args.Raft, nil
		}
		return listen.Port(context.Background(), cfg.BindAddresses(), cfg.RaftPort)
	}
	c.Lease = cfg.ReadMode == config.ReadLease
	c.LegacyPeers = func() bool { return fsm.Level() < 2 }
	c.Log.Driver = args.Extensions.LogDriver
	c.Log.Retention, c.Log.Times = cfg.LogRetention, storedTimes{}
	// Use the highest allowed value, because the cluster can change max-entry-bytes at run time.
	c.Log.MaxEntryBytes = limits.MaxEntryBytes
	c.Log.Check = raftfsm.CheckEntry
	c.Log.DatasetBytes = b.state.Used // must be fast, because pings to peers wait for it
	c.Log.Work = func() uint64 { return fsm.Stats().Work }
	c.Log.MemoryScarce = b.memory.Scarce
	c.Space = datadir.SpaceConfig{Threshold: lowDisk, Reserve: diskReserve}
	c.FSM, c.Clock, c.Logger = fsm, b.clock, b.log
	c.Observe = b.observers(fsm, args.Extensions.Observe, later)
	c.Reconnect = func() { later.relay.Renew() }
	c.Flip = flip(b.state)
	c.Busy = b.requests.Busy
	c.ExpectedVoters = b.members.ExpectedVoters
	if cfg.NodesUseTLS() {
		c.TLS = b.certs.Data
	}
	if args.Tune != nil {
		args.Tune(&c)
	}
	if cfg.Ephemeral {
		b.makeEphemeral(&c, args.Harness)
	}
	return c
}

// observers returns the callbacks for Raft's events. histogram may be nil.
func (b *base) observers(fsm *raftfsm.FSM, histogram func(string, time.Duration), later *Node) raftnode.Observe {
	record := func(event string, took time.Duration) {
		b.latency.Record(event, took)
		if histogram != nil {
			histogram(event, took)
		}
	}
	return raftnode.Observe{
		StoreLogs: func(took time.Duration) { record(latency.EventLogSync, took) },
		Round:     func(took time.Duration) { record(latency.EventConfirmation, took) },
		Snapshot: func(took time.Duration, err error) {
			if err == nil {
				record(latency.EventSnapshot, took)
			}
			later.crashLoop.SnapshotTaken()
			later.snapshots.Observe(took, err)
		},
		Tick: func() {
			b.roles.Beat()
			later.wallClocks.Beat()
			wake.Notify(b.tickDue)
			b.memory.Beat()
		},
		MasterTime: fsm.ObserveMasterTime, PeerTime: fsm.ObservePeerTime, AddrLearned: b.advertiser.Notify,
	}
}

const (
	// lowDisk is the free space in bytes, excluding the reserve, below which disk space is
	// considered low.
	lowDisk     = 256 << 20
	diskReserve = 128 << 20 // enough for two log segments
)

type clusterSource struct {
	b     *base
	fsm   *raftfsm.FSM
	check *registry.SettingsCheck
	later *Node
}

var _ raftnode.Source = clusterSource{}

// Established returns the term in which this node is serving as master, or 0 if it is not. A Raft
// leader that is not serving must not be reported as master.
func (s clusterSource) Established() uint64 { return s.b.roles.ServingTerm() }

func (s clusterSource) Applied() uint64 { return s.fsm.Applied() }

func (s clusterSource) Info() []byte {
	return s.b.members.Encode(s.check.Hashes(), s.later.status.SelfReady())
}

// Time returns the current cluster time in ms, and whether it is known.
func (s clusterSource) Time() (now int64, known bool) { return s.fsm.Now(), s.fsm.TimeKnown() }

func (s clusterSource) LowMemory() bool { return s.b.state.AboveCeiling() }

type storedTimes struct{}

var _ compaction.TimeReader = storedTimes{}

func (storedTimes) Entry(cmd []byte) (int64, error)        { return raftfsm.EntryTime(cmd) }
func (storedTimes) Snapshot(from io.Reader) (int64, error) { return raftfsm.SnapshotTime(from) }

var _ raftfsm.Sink = (*Node)(nil)

// Applied runs on the state machine's goroutine after each entry is applied and before the entry's
// proposer is notified.
func (n *Node) Applied(u raftfsm.Update) {
	n.messages.Flush()
	n.crashLoop.Reached(u.Term, u.Index)
	if u.Restored {
		n.data.CloseTracking() // disconnect the clients that connected during the restore
		wake.Notify(n.restored)
	}
	n.followPrimacy()
	if cur := n.state.SlotMap(); cur != n.slotMap {
		n.data.SlotMapChanged(n.slotMap, cur)
		n.slotMap = cur
		n.mesh.Refresh()
	}
	if !u.SystemChanged {
		return
	}
	var sys store.System
	n.fsm.View(0, func(r *store.Reader) { sys = r.System() })
	n.members.SetSystem(&sys)
	before := n.settings.Config()
	adoptSettings(n.settings, sys.Settings)
	n.followLimits(before, n.settings.Config())
	n.events.Applied(&u, &sys)
	n.roles.Notify()
}

// followPrimacy reacts to a change of the primacy state. It runs on the state machine's
// goroutine, so it sees every change and never disconnects a client that connected much later.
func (n *Node) followPrimacy() {
	prev, cur := n.primacy, n.state.Primacy()
	if prev == cur {
		return
	}
	n.primacy = cur
	n.data.PrimacyChanged(prev, cur)
	if cur.Writable() && !prev.Writable() {
		wake.Notify(n.promoted)
	}
	n.roles.Notify()
}

// beforeRestore runs before a snapshot replaces the state. It disconnects tracking clients and
// subscribers, which would otherwise miss the invalidations and messages in the skipped entries.
func (n *Node) beforeRestore() {
	n.log.Info("restoring snapshot")
	n.messages.Skip()
	n.data.CloseTracking()
}
