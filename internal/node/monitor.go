package node

import "github.com/holdfast/holdfast/internal/ops/monitor"

// openMonitor builds the Monitor, which provides the metrics, INFO and the status page.
func (n *Node) openMonitor() error {
	n.status = monitor.New(monitor.Config{
		Settings: n.settings, Clock: n.clock, Log: n.log, Started: n.started, Timings: n.timings,
		Store: n.state, FSM: n.fsm, Proposer: n.proposer, Raft: n.raft, CrashLoop: n.crashLoop, Digests: n.digests,
		Roles: n.roles, Relay: n.relay, Discovery: n.discovery, Members: n.members, Advertiser: n.advertiser,
		SettingsCheck: n.settingsCheck, WallClocks: n.wallClocks, Replication: n.replication,
		Importer: n.importer, Upstream: n.upstream, Backups: n.backups, Memory: n.memory, Scripts: n.scripts,
		Certs: &n.certs, Saves: n.snapshots.Status, FailedHandshakes: n.sockets.failedHandshakes,
	})
	return n.raft.Handle(monitor.Kind, n.status.Serve)
}
