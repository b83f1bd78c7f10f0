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
	"github.com/holdfast/holdfast/internal/consensus/compaction"
	"github.com/holdfast/holdfast/internal/consensus/crashloop"
	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/logstore"
	"github.com/holdfast/holdfast/internal/consensus/probe"
	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/frontend/listen"
	"github.com/holdfast/holdfast/internal/frontend/notify"
	"github.com/holdfast/holdfast/internal/ha/digestcheck"
	"github.com/holdfast/holdfast/internal/ha/registry"
	"github.com/holdfast/holdfast/internal/ops/backup"
	"github.com/holdfast/holdfast/internal/ops/limits"
	"github.com/holdfast/holdfast/internal/ops/pitr"
	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/wake"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/store"
)

// openState builds the state machine, the Raft node and the Proposer. If args.Raft is nil, the node
// listens on raft-port.
func (n *Node) openState(cfg *config.Config, args *Config, table *command.Table) error {
	n.crashLoop = crashloop.New(table.ByName, n.log, n.stopper.fail)
	n.fsm = raftfsm.New(raftfsm.Config{
		Store:      n.state,
		Lookup:     table.ByName,
		Clock:      n.stateClock(args.Harness),
		Log:        n.log,
		Sink:       n,
		Guard:      n.crashLoop,
		Watch:      []raftfsm.Watcher{notify.NewInvalidator(n.tracked), n.messages, n.waits},
		OnSettings: func(s store.Settings) { n.messages.Select(s.NotifyEvents) },
		Waits:      n.waits,
		Called: func(by int64, c *command.Call, reply resp.Value, work int64) {
			n.data.RecordScriptCall(by, c, reply, work)
		},
		Denied:    n.deniedInScript,
		Fatal:     n.stopper.fail,
		Restoring: n.beforeRestore,
		ClusterID: n.clusterID,
		Clocks:    func() raftfsm.Clocks { return n.wallClocks.Voters() },

		Checkpoints: raftfsm.Checkpoints{Every: uint64(cfg.DigestEvery), Take: func(index uint64, freeze func() *store.Frozen) {
			if !n.roles.Role().Loading { // digests are not compared while catching up
				n.digests.Take(index, freeze)
			}
		}},
	})
	n.snapshots = pitr.NewSnapshots(n.clock, n.fsm, func(ctx context.Context) error { return n.raft.Snapshot(ctx) })
	n.wallClocks = registry.NewWallClocks(n.log, cfg.NodeID, n.clock, n.fsm, func() probe.Clocks { return n.raft.Clocks() })
	c := n.clusterConfig(cfg)
	if args.Raft != nil {
		c.Listen = func() ([]net.Listener, error) { return args.Raft, nil }
	}
	if args.TuneLog != nil {
		args.TuneLog(&c.Log)
	}
	n.stopper.save = n.snapshots.Save
	if cfg.Ephemeral {
		n.makeEphemeral(&c, table, args.Harness)
	}
	var err error
	if n.raft, err = raftnode.Open(c); err != nil {
		return fmt.Errorf("open cluster node: %w", err)
	}
	if err := n.crashLoop.Open(n.raft, cfg.DataDir()); err != nil {
		return err
	}
	n.replication = registry.NewReplication(n.raft, n.fsm, n.members)
	n.roles.Reset(n.clusterID() != "")
	n.digests = digestcheck.New(digestcheck.Config{Self: cfg.NodeID, Cluster: n.raft, Timeout: n.commitTimeout(), Stop: n.stopper.fail, Log: n.log})
	if err := n.raft.Handle(digestcheck.Kind, n.digests.Serve); err != nil {
		return errors.Join(err, n.raft.Close())
	}
	n.proposer = n.newProposer(cfg)
	return nil
}

func (n *Node) openBackups(table *command.Table, w backup.Writer) {
	log := &pitr.Log{Raft: n.raft, FSM: n.fsm, Table: table, Skipped: n.crashLoop.Skipped}
	w.Release, w.Log = n.version, n.log
	n.backupFeed = pitr.NewFeed(log)
	n.backups = pitr.NewScheduler(pitr.SchedulerConfig{
		Source: log, Writer: w, Settings: n.settings, Clock: n.clock, Log: n.log,
		IsMaster: n.roles.IsMaster,
	})
}

func (n *Node) newProposer(cfg *config.Config) *raftfsm.Proposer {
	return raftfsm.NewProposer(raftfsm.ProposerConfig{
		FSM:       n.fsm,
		Applier:   n.raft,
		Log:       n.log,
		NodeID:    cfg.NodeID,
		ClusterID: n.clusterID,
		Settings:  replicatedSettings(cfg),
		Timeouts:  &n.scripts.Timeouts,
		Alone:     func() bool { return n.roles.Role().Alone },
		Health:    func() map[string]store.Health { return n.memberSync.HealthAtElection() },
		Short:     func() (memory, disk bool) { return n.memory.Refusal() != nil, n.roles.Role().DiskLow },
		Samples:   func() int { return n.settings.Config().MaxMemorySamples },
	})
}

// deniedInScript reports an ACL denial to the data port's server. It looks up the server on each
// call, because the server is built after the components that use this callback.
func (n *Node) deniedInScript(origin int64, c *command.Call, why acl.Denial, object []byte) {
	n.data.RecordScriptDenial(origin, c, why, object)
}

// clusterID returns the ID assigned to the cluster at bootstrap, or "" before that.
func (n *Node) clusterID() string {
	if n.raft == nil { // raftnode.Open is still restoring the snapshot
		return ""
	}
	return datadir.BaseID(n.raft.View().Cluster)
}

// bootstrapConfig returns the part of the cluster configuration that determines whether the node
// may start. It does not use the node's state, so Check can call it on a zero Node.
func (n *Node) bootstrapConfig(cfg *config.Config) raftnode.Config {
	c := raftnode.Config{
		NodeID:            cfg.NodeID,
		Dir:               cfg.DataDir(),
		Ephemeral:         cfg.Ephemeral,
		EncryptionKeyFile: cfg.EncryptionKeyFile,
		Advertise:         raftAnnounce(cfg),
		Together:          needsPeerToBootstrap(cfg),
		Join:              cfg.Join,
		Secret:            cfg.ClusterSecret,
		Password:          cfg.NodePassword(),
		ElectionTimeout:   cfg.ElectionTimeout,
		Log:               raftnode.LogConfig{Driver: logstore.Driver{}, Store: cfg.LogStore},
	}
	if cfg.ReplicaOf != "" {
		c.Discover = n.findCluster
	}
	for _, p := range cfg.Peers {
		c.Peers = append(c.Peers, datadir.Peer(p))
	}
	return c
}

func (n *Node) clusterConfig(cfg *config.Config) raftnode.Config {
	c := n.bootstrapConfig(cfg)
	c.Listen = func() ([]net.Listener, error) {
		return listen.Port(context.Background(), cfg.BindAddresses(), cfg.RaftPort)
	}
	c.Lease = cfg.ReadMode == config.ReadLease
	c.Log.Retention, c.Log.Times = cfg.LogRetention, storedTimes{}
	// Use the highest allowed value, because the cluster can change max-entry-bytes at run time.
	c.Log.MaxEntryBytes = limits.MaxEntryBytes
	c.Log.Check = raftfsm.CheckEntry
	c.Log.DatasetBytes = n.state.Used // must be fast, because pings to peers wait for it
	c.Log.Work = func() uint64 { return n.fsm.Stats().Work }
	c.Space = datadir.SpaceConfig{Threshold: lowDisk, Reserve: diskReserve}
	c.FSM, c.Source, c.Clock, c.Logger = n.fsm, clusterSource{n}, n.clock, n.log
	c.Observe = n.timings.Observe(func(took time.Duration, err error) {
		n.crashLoop.SnapshotTaken()
		n.snapshots.Observe(took, err)
	})
	c.Gossip = n.crashLoop
	c.Reconnect = func() { n.relay.Renew() }
	c.Flip = flip(n.state)
	c.ScriptRunning = n.scripts.Running
	if cfg.NodesUseTLS() {
		c.TLS = n.certs.Data
	}
	c.Observe.MasterTime, c.Observe.PeerTime = n.fsm.ObserveMasterTime, n.fsm.ObservePeerTime
	c.Observe.Tick = func() {
		n.roles.Beat()
		n.wallClocks.Beat()
		wake.Notify(n.tickDue)
		n.memory.Beat()
	}
	c.Observe.AddrLearned = n.advertiser.Notify
	return c
}

const (
	// lowDisk is the free space in bytes, excluding the reserve, below which disk space is
	// considered low.
	lowDisk     = 256 << 20
	diskReserve = 128 << 20 // enough for two log segments
)

type clusterSource struct{ n *Node }

var _ raftnode.Source = clusterSource{}

// Established returns the term in which this node is serving as master, or 0 if it is not. A Raft
// leader that is not serving must not be reported as master.
func (s clusterSource) Established() uint64 { return s.n.roles.ServingTerm() }

func (s clusterSource) Applied() uint64 { return s.n.fsm.Applied() }

func (s clusterSource) Info() []byte { return s.n.members.Encode(s.n.settingsCheck.Hashes()) }

// Time returns the current cluster time in ms, and whether it is known.
func (s clusterSource) Time() (now int64, known bool) { return s.n.fsm.Now(), s.n.fsm.TimeKnown() }

func (s clusterSource) LowMemory() bool { return s.n.state.AboveCeiling() }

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
		n.closeTracking() // disconnect the clients that connected during the restore
		wake.Notify(n.restored)
	}
	n.followPrimacy()
	if !u.SystemChanged {
		return
	}
	var sys store.System
	n.fsm.View(0, func(r *store.Reader) { sys = r.System() })
	n.members.SetSystem(&sys)
	before := n.settings.Config()
	adoptSettings(n.settings, sys.Settings)
	n.followScriptLimits(before, n.settings.Config())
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
	if n.data != nil { // nil during startup
		n.data.PrimacyChanged(prev, cur)
	}
	n.roles.Notify()
}

// beforeRestore runs before a snapshot replaces the state. It disconnects tracking clients and
// subscribers, which would otherwise miss the invalidations and messages in the skipped entries.
func (n *Node) beforeRestore() {
	n.log.Info("restoring snapshot")
	n.messages.Skip()
	n.closeTracking()
}

func (n *Node) closeTracking() {
	if n.data != nil { // nil during startup
		n.data.CloseTracking()
	}
}
