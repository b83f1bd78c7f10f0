package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/consensus/compaction"
	"github.com/holdfast/holdfast/internal/frontend/adminapi"
	"github.com/holdfast/holdfast/internal/frontend/clusterapi"
	"github.com/holdfast/holdfast/internal/frontend/infoapi"
	"github.com/holdfast/holdfast/internal/frontend/nodeapi"
	"github.com/holdfast/holdfast/internal/ha/discovery"
	"github.com/holdfast/holdfast/internal/ha/failover"
	"github.com/holdfast/holdfast/internal/ha/forward"
	"github.com/holdfast/holdfast/internal/ops/monitor"
	"github.com/holdfast/holdfast/internal/sharding/mesh"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/respserver"
	"github.com/holdfast/holdfast/sentinelapi"
	"github.com/holdfast/holdfast/store"
)

// LogTable returns the command table for offline log readers.
func LogTable() (*command.Table, error) { return dataTable(nil, &adminapi.Config{}, nil) }

func dataTable(src clusterapi.Source, admin *adminapi.Config, shards func() *mesh.Mesh) (*command.Table, error) {
	var table *command.Table
	table, err := command.Join(
		command.DataSpecs(infoapi.MemorySpecs()...),
		command.SessionSpecs(),
		command.InternalSpecs(),
		command.TableSpecs(func() *command.Table { return table }),
		respserver.ConnectionSpecs(),
		respserver.TransactionSpecs(),
		respserver.SubscribeSpecs(),
		respserver.PubSubSpecs(),
		command.PublishSpecs(),
		respserver.ServerSpecs(),
		adminapi.Commands(admin),
		clusterapi.Commands(src),
		mesh.Commands(shards),
	)
	if err != nil {
		return nil, fmt.Errorf("command table: %w", err)
	}
	return table, nil
}

func sentinelTable(src sentinelapi.Source, settings sentinelapi.Settings) (*command.Table, error) {
	var table *command.Table
	table, err := command.Join(
		sentinelapi.Commands(src, settings),
		command.TableSpecs(func() *command.Table { return table }),
		respserver.SentinelPortSpecs(),
	)
	return table, err
}

// servers adds the data and Sentinel servers to services.
type servers struct {
	*services

	data     *respserver.Server
	sentinel *respserver.Server
	outage   *respserver.Server // serves the Sentinel port while there is no quorum
}

func newServers(s *services, later *Node) (*servers, error) {
	table, err := sentinelTable(s.discovery, s.options)
	outageTable, outageErr := discovery.OutageTable(s.discovery, s.options)
	if err := errors.Join(err, outageErr); err != nil {
		return nil, fmt.Errorf("build the Sentinel command tables: %w", err)
	}
	cfg := s.settings.Config()
	if names := scriptableRenamed(s.table, cfg.Renamed); len(names) > 0 {
		s.log.Warn("scripts can still call renamed commands by their original names; block them with ACL rules such as -flushall", "commands", strings.Join(names, " "))
	}
	dataTuning, sentinelTuning := s.tunings(cfg)
	self := infoapi.Identity{
		Version: s.version, RedisVersion: command.RedisVersion, Supervised: s.supervisor,
		RunID: s.members.Self().RunID, NodeID: s.members.Self().ID, Port: cmp.Or(cfg.Port, cfg.TLS.Port),
		Ephemeral: cfg.Ephemeral,
	}
	dataFile, sentinelFile := cfg.AbsoluteFiles()
	self.ClusterPort, self.ConfigFile = cmp.Or(cfg.ClusterPorts()), dataFile
	data := respserver.New(s.dataPortConfig(self, dataTuning, later))
	self.Port, self.ConfigFile = cmp.Or(cfg.SentinelPort, cfg.SentinelTLS.Port), sentinelFile
	port := respserver.Config{
		Table:    table,
		Identity: self,
		Sentinel: true,
		Runtime:  sentinelTuning,
		Hub:      s.hub,
		Greeting: respserver.Greeting{
			Channel:  sentinelapi.ResetChannel,
			Payloads: func(tls bool) []string { return s.events.Greet(s.discovery, tls) },
		},
		Shutdown: s.stopper.shutdown,
		Info:     s.discovery,
		Clock:    s.clock,
		Log:      s.log,
		Audit:    s.audit,

		PendingBudget: sentinelBudget / 4,
		RequestBudget: sentinelBudget,
	}
	sentinel := respserver.New(port)
	port.Table = outageTable
	return &servers{s, data, sentinel, respserver.New(port)}, nil
}

// scriptableRenamed returns the renamed commands that scripts can still call by their original
// names. Redis does not allow that.
func scriptableRenamed(table *command.Table, renamed []config.Rename) (names []string) {
	for _, r := range renamed {
		if s := table.ByName(r.From); s != nil && s.Scriptable() {
			names = append(names, r.From)
		}
	}
	return names
}

func (s *services) dataPortConfig(self infoapi.Identity, tuning respserver.RuntimeConfig, later *Node) respserver.Config {
	cfg := s.settings.Config()
	return respserver.Config{
		Table:       s.table,
		Renamed:     cfg.Renamed,
		Identity:    self,
		ReadMode:    cfg.ReadMode,
		Runtime:     tuning,
		Submit:      s.relay,
		Withdraw:    s.proposer.Withdraw,
		Removals:    s.removals,
		Renewals:    s.fsm,
		Confirm:     s.raft,
		ReadBarrier: s.relay,
		Forwarder:   s.relay,
		Data:        dataSource{s.fsm, s.relay},
		Roles:       s.roles,
		Replication: s.replication,
		Shard:       &later.cluster,
		Mesh:        s.mesh,
		Persist:     nodeapi.Persistence{Snapshotter: foregroundSaver{s.raft.Compactor()}, Status: s.snapshots.Status},
		Settings:    configCommand{s.settings, later},
		Users:       s.users,
		UserFile:    s.users.File(),
		Joiner:      joiner{later},
		Upstream:    s.upstream,
		Info:        nodeInfo{later},
		Hub:         s.channels,
		Messages:    s.messages,
		Registered:  s.registrar.Wait,
		Tracking:    s.tracked,
		Latency:     s.latency,
		Waiters:     s.waits,
		Shutdown:    s.stopper.shutdown,
		Policies:    s.state.Policies,
		Primacy:     s.state.Primacy,
		PeerLinkUp:  func() bool { return later.status.PeerLinkUp() },
		Outage:      func() string { return later.status.Outage() },
		CheckMemory: s.memory.Refusal,
		Level:       s.fsm.Level,
		Timeouts:    &s.requests.Timeouts,
		SizeOf:      raftfsm.SizeOf,
		Clock:       s.clock,
		Log:         s.log,
		Audit:       s.audit,

		UnavailableWait: masterWait(cfg.ElectionTimeout),
		PendingBudget:   s.memory.ReplyBudget(),
		RequestBudget:   s.memory.Budget(),
		FreeMemory:      s.memory.Free,
	}
}

// sentinelBudget limits the total memory used by all Sentinel clients, in bytes. Requests,
// subscriptions and tracking each get the full budget; unread replies get a quarter of it. The
// limit is low because the port is often unauthenticated.
const sentinelBudget = 32 << 20

// foregroundSaver runs SAVE at full speed, because its client is waiting. BGSAVE yields to the log.
type foregroundSaver struct{ *compaction.Compactor }

func (s foregroundSaver) Snapshot(ctx context.Context) error {
	endHurry := s.Hurry()
	defer endHurry()
	return s.Compactor.Snapshot(ctx)
}

type nodeInfo struct{ n *Node }

func (i nodeInfo) Info() infoapi.Info { return i.n.status.Info() }

type dataSource struct {
	fsm   *raftfsm.FSM
	relay *forward.Relay
}

var _ respserver.Data = dataSource{}

func (s dataSource) View(db int, fn func(*store.Reader)) []store.ExpiredKey {
	return s.fsm.View(db, fn)
}

func (s dataSource) ViewCommitted(db int, fn func(*store.Reader)) { s.fsm.ViewCommitted(db, fn) }

func (s dataSource) ViewFrozen(fn func(*store.Frozen)) { s.fsm.ViewFrozen(fn) }
func (s dataSource) Time() int64                       { return s.fsm.Time() }
func (s dataSource) Freeze() *store.Frozen             { return s.fsm.Freeze() }

func (s dataSource) Expire(ctx context.Context, keys []store.ExpiredKey) error {
	return s.relay.Expire(ctx, keys)
}

func (s *servers) newMonitor(handovers *failover.Handovers, later *Node) *monitor.Monitor {
	return monitor.New(monitor.Config{
		Settings: s.settings, Clock: s.clock, Log: s.log, Started: s.started, Latency: s.latency,
		Store: s.state, FSM: s.fsm, Proposer: s.proposer, Raft: s.raft, CrashLoop: s.crashLoop, Digests: s.digests,
		Roles: s.roles, Relay: s.relay, Discovery: s.discovery, Members: s.members, Advertiser: s.advertiser,
		SettingsCheck: s.settingsCheck, Reconciler: s.reconciler, WallClocks: s.wallClocks, Replication: s.replication,
		Importer: s.importer, Upstream: s.upstream, Backups: s.backups, Memory: s.memory, Requests: s.requests,
		Unapplied: later.unappliedSettings, SecretDiffers: later.secretDiffers,
		Certs: &s.certs, Saves: s.snapshots.Status, FailedHandshakes: s.sockets.failedHandshakes,
		Data: s.data, Sentinel: s.sentinel, Handovers: handovers, Unresolved: s.peerNames.Failing, Mesh: s.mesh,
	})
}
