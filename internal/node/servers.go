package node

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/frontend/adminapi"
	"github.com/holdfast/holdfast/internal/frontend/clusterapi"
	"github.com/holdfast/holdfast/internal/frontend/infoapi"
	"github.com/holdfast/holdfast/internal/ha/discovery"
	"github.com/holdfast/holdfast/internal/ha/forward"
	"github.com/holdfast/holdfast/internal/ops/monitor"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/respserver"
	"github.com/holdfast/holdfast/sentinelapi"
	"github.com/holdfast/holdfast/store"
)

// logTable returns the command table for offline log readers.
func logTable() (*command.Table, error) {
	table, err := dataTable(nil, &adminapi.Config{})
	if err != nil {
		return nil, fmt.Errorf("command table: %w", err)
	}
	return table, nil
}

func dataTable(src clusterapi.Source, admin *adminapi.Config) (*command.Table, error) {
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
	)
	return table, err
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

// openServers builds the data and Sentinel servers without starting them.
func (n *Node) openServers(cfg *config.Config, data *command.Table) error {
	sentinel, err := sentinelTable(n.discovery, n.options)
	if err != nil {
		return fmt.Errorf("build the Sentinel command table: %w", err)
	}
	if names := scriptableRenamed(data, cfg.Renamed); len(names) > 0 {
		n.log.Warn("scripts can still call renamed commands by their original names; block them with ACL rules such as -flushall", "commands", strings.Join(names, " "))
	}
	dataTuning, sentinelTuning := n.tunings(cfg)
	self := infoapi.Identity{
		Version: n.version, RedisVersion: command.RedisVersion, Supervised: n.supervisor,
		RunID: n.members.Self().RunID, NodeID: n.members.Self().ID, Port: cmp.Or(cfg.Port, cfg.TLS.Port),
		Ephemeral: cfg.Ephemeral,
	}
	dataFile, sentinelFile := cfg.AbsoluteFiles()
	self.ClusterPort, self.ConfigFile = cmp.Or(cfg.ClusterPorts()), dataFile
	n.data = respserver.New(n.dataPortConfig(cfg, data, self, dataTuning))
	self.Port, self.ConfigFile = cmp.Or(cfg.SentinelPort, cfg.SentinelTLS.Port), sentinelFile
	port := respserver.Config{
		Table:    sentinel,
		Identity: self,
		Sentinel: true,
		Runtime:  sentinelTuning,
		Hub:      n.hub,
		Shutdown: n.stopper.shutdown,
		Info:     n.discovery,
		Clock:    n.clock,
		Log:      n.log,

		PendingBudget: sentinelBudget / 4,
		RequestBudget: sentinelBudget,
	}
	n.sentinel = respserver.New(port)
	if port.Table, err = discovery.OutageTable(n.discovery, n.options); err != nil {
		return fmt.Errorf("build the Sentinel outage command table: %w", err)
	}
	n.outage = respserver.New(port)
	return nil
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

func (n *Node) adminConfig() adminapi.Config {
	return adminapi.Config{
		Members:    n.membership,
		Digests:    n.digests,
		Backup:     n.backupFeed,
		Importer:   n.importer,
		Peer:       n.importer,
		Standby:    n.importer,
		Failover:   n.handovers.Failover,
		StatusJSON: n.status.JSON,
		Skip:       n.crashLoop.SkipRequest,
	}
}

func (n *Node) dataPortConfig(cfg *config.Config, table *command.Table, self infoapi.Identity, tuning respserver.RuntimeConfig) respserver.Config {
	return respserver.Config{
		Table:       table,
		Renamed:     cfg.Renamed,
		Identity:    self,
		LocalReads:  cfg.ReadMode == config.ReadLocal,
		Runtime:     tuning,
		Submit:      n.relay,
		Confirm:     n.raft,
		ReadBarrier: n.relay,
		Forwarder:   n.relay,
		Data:        dataSource{n.fsm, n.relay},
		Roles:       n.roles,
		Replication: n.replication,
		Shard:       &n.cluster,
		Persist:     n.snapshots,
		Settings:    configCommand{n.settings, n},
		Users:       n.users,
		UserFile:    n.users.File(),
		Joiner:      joiner{n},
		Upstream:    n.upstream,
		Info:        n.status,
		Hub:         n.channels,
		Messages:    n.messages,
		Tracking:    n.tracked,
		Latency:     n.latency,
		Waiters:     n.waits,
		Shutdown:    n.stopper.shutdown,
		Primacy:     n.state.Primacy,
		PeerLinkUp:  n.status.PeerLinkUp,
		Outage:      n.status.Outage,
		CheckMemory: n.memory.Refusal,
		Level:       n.fsm.Level,
		Timeouts:    &n.scripts.Timeouts,
		SizeOf:      raftfsm.SizeOf,
		Clock:       n.clock,
		Log:         n.log,

		PendingBudget: n.memory.ReplyBudget(),
		RequestBudget: n.memory.Budget(),
	}
}

// sentinelBudget limits the total memory used by all Sentinel clients, in bytes. Requests,
// subscriptions and tracking each get the full budget; unread replies get a quarter of it. The
// limit is low because the port is often unauthenticated.
const sentinelBudget = 32 << 20

type dataSource struct {
	fsm   *raftfsm.FSM
	relay *forward.Relay
}

var _ respserver.Data = dataSource{}

func (s dataSource) View(db int, fn func(*store.Reader)) []store.ExpiredKey {
	return s.fsm.View(db, fn)
}

func (s dataSource) ViewFrozen(fn func(*store.Frozen)) { s.fsm.ViewFrozen(fn) }
func (s dataSource) Time() int64                       { return s.fsm.Time() }
func (s dataSource) Freeze() *store.Frozen             { return s.fsm.Freeze() }

func (s dataSource) Expire(ctx context.Context, keys []store.ExpiredKey) error {
	return s.relay.Expire(ctx, keys)
}

func (n *Node) openMonitor() error {
	n.status = monitor.New(monitor.Config{
		Settings: n.settings, Clock: n.clock, Log: n.log, Started: n.started, Timings: n.timings,
		Store: n.state, FSM: n.fsm, Proposer: n.proposer, Raft: n.raft, CrashLoop: n.crashLoop, Digests: n.digests,
		Roles: n.roles, Relay: n.relay, Discovery: n.discovery, Members: n.members, Advertiser: n.advertiser,
		SettingsCheck: n.settingsCheck, WallClocks: n.wallClocks, Replication: n.replication,
		Importer: n.importer, Upstream: n.upstream, Backups: n.backups, Memory: n.memory, Scripts: n.scripts,
		Certs: &n.certs, Saves: n.snapshots.Status, FailedHandshakes: n.sockets.failedHandshakes,
	})
	return n.status.ServePeers()
}
