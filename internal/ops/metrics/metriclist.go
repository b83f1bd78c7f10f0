package metrics

import (
	"math"
	"os"
	"strconv"
	"syscall"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/frontend/topology"
	"github.com/holdfast/holdfast/internal/ha/status"
	"github.com/holdfast/holdfast/sentinelapi"
	"github.com/holdfast/holdfast/store/session"
)

// metrics lists the metrics without labels, except those that the data port's server collects.
// Names match redis_exporter where it has an equivalent.
var metrics = []metric{
	{"redis_up", "Always 1 while the node is responding.", gauge, func(*sample) float64 { return 1 }},
	{"redis_uptime_in_seconds", "Seconds since the node started.", gauge, func(s *sample) float64 { return s.uptime() }},
	{"redis_start_time_seconds", "Start time of the node in seconds since the Unix epoch.", gauge, func(s *sample) float64 { return float64(s.cfg.Clock.WallMilli())/1000 - s.uptime() }},
	{"redis_process_id", "Process ID.", gauge, func(*sample) float64 { return float64(os.Getpid()) }},
	{"redis_cpu_sys_seconds_total", "System CPU time used by the process.", counter, func(*sample) float64 { sys, _ := cpuSeconds(); return sys }},
	{"redis_cpu_user_seconds_total", "User CPU time used by the process.", counter, func(*sample) float64 { _, user := cpuSeconds(); return user }},
	{"redis_loading_dump_file", "1 while the node is catching up after startup or installing a snapshot.", gauge, func(s *sample) float64 { return boolValue(s.role.Loading) }},
	{"redis_sentinel_masters", "Number of master names served by the Sentinel port.", gauge, func(s *sample) float64 { return float64(len(s.cfg.Settings.Config().MasterNames)) }},
	{"redis_expired_keys_total", "Keys removed because they expired.", counter, func(s *sample) float64 { return float64(s.fsm.Expired) }},
	{"redis_evicted_keys_total", "Keys evicted under maxmemory-policy.", counter, func(s *sample) float64 { return float64(s.fsm.Evicted) }},
	{"redis_connected_slaves", "Number of replicas that the master can reach.", gauge, func(s *sample) float64 { return float64(len(s.slaves())) }},
	{"redis_master_repl_offset", "Last log index applied by this node.", gauge, func(s *sample) float64 { return float64(s.applied) }},
	{"redis_rdb_last_save_timestamp_seconds", "Completion time of the last snapshot in seconds since the Unix epoch.", gauge, func(s *sample) float64 { return float64(s.saves.LastUnix) }},
	{"redis_rdb_bgsave_in_progress", "1 while a snapshot is in progress.", gauge, func(s *sample) float64 { return boolValue(s.raft.Snapshots.Running) }},
	{"redis_rdb_last_bgsave_status", "1 if the last snapshot succeeded.", gauge, func(s *sample) float64 { return boolValue(s.saves.LastOK) }},
	{"redis_rdb_last_bgsave_duration_sec", "Duration of the last snapshot, or -1 if there has been none.", gauge, func(s *sample) float64 { return float64(s.saves.LastSeconds) }},
	{"redis_rdb_changes_since_last_save", "Commands applied since the last snapshot.", gauge, func(s *sample) float64 { return float64(s.saves.Changes) }},

	{"holdfast_leader", "1 if this node is the master of its cluster, even if that cluster is a standby or is fenced.", gauge, func(s *sample) float64 { return boolValue(s.role.Master) }},
	{"holdfast_ready", "1 if the node is ready, as reported by /readyz.", gauge, func(s *sample) float64 { return boolValue(s.m.IsReady()) }},
	{"holdfast_quorum", "1 while this node is in contact with a quorum and, if it is the master, can replicate log entries to a quorum.", gauge, func(s *sample) float64 { return boolValue(s.view.Quorum && !s.view.Local.Blocked) }},
	{"holdfast_voters", "Number of voting members.", gauge, func(s *sample) float64 { return float64(len(s.view.Voters)) }},
	{"holdfast_voters_reachable", "Number of voting members that this node can reach, including itself.", gauge, func(s *sample) float64 { return float64(s.votersReached()) }},
	{"holdfast_master_known", "1 while this node knows which node is the master.", gauge, func(s *sample) float64 { return boolValue(s.view.Leader != "") }},
	{"holdfast_announced_local", "1 if this node advertises a local address that remote clients cannot reach.", gauge, func(s *sample) float64 { return boolValue(s.cfg.Advertiser.Unreachable()) }},
	{"holdfast_settings_differ", "1 if a setting that should match on all nodes, such as a password, differs on a peer, or if a cluster-wide directive, user or session policy differs from this node's configuration.", gauge, func(s *sample) float64 {
		return boolValue(s.cfg.Reconciler.Differing() != "" || len(s.cfg.SettingsCheck.Mismatched()) > 0)
	}},
	{"holdfast_clock_skew_seconds", "This node's wall clock minus cluster time; 0 until cluster time is known.", gauge, func(s *sample) float64 { return s.skew() }},
	{"holdfast_clock_agreement", "1 while the wall clocks of a majority of voters agree to within one second. Otherwise, cluster time is not synchronized with the wall clocks.", gauge, func(s *sample) float64 { return boolValue(s.steering.Agreed) }},
	{"holdfast_clock_correction_seconds", "Median of the voters' wall clocks minus cluster time; 0 until enough voters have reported their clocks.", gauge, func(s *sample) float64 { return s.steering.Ahead.Seconds() }},
	{"holdfast_clock_steps_total", "Number of times that this node, as master, adjusted cluster time by more than one second to match a majority of wall clocks.", counter, func(s *sample) float64 { return float64(s.fsm.Steps) }},

	{"holdfast_standby_lag_seconds", "Replication lag behind the primary cluster or the source of a live import; -1 during a full sync, and 0 if this cluster is not replicating.", gauge, func(s *sample) float64 { return s.standbyLag() }},
	{"holdfast_fenced", "1 while this cluster is fenced or is rolling back to Redis, and so rejects reads and writes.", gauge, func(s *sample) float64 { return boolValue(s.fenced()) }},
	{"holdfast_standby_problem", "1 while an import or a standby pair needs attention: the peer is unreachable, rejects the login or is not fenced yet, or replication has halted. Only the master detects all of these.", gauge, func(s *sample) float64 { return boolValue(s.m.Primacy().HasProblem()) }},
	{"holdfast_preflight_findings", "Number of preflight findings that block a cutover or promotion.", gauge, func(s *sample) float64 { return s.findings() }},

	{"holdfast_raft_term", "Current Raft term of this node.", gauge, func(s *sample) float64 { return float64(s.raft.Term) }},
	{"holdfast_election_timeout_seconds", "Configured election-timeout.", gauge, func(s *sample) float64 { return s.cfg.Settings.Config().ElectionTimeout.Seconds() }},
	{"holdfast_raft_last_index", "Index of the last entry in this node's log.", gauge, func(s *sample) float64 { return float64(s.raft.LastIndex) }},
	{"holdfast_raft_commit_index", "Highest log index that this node knows to be committed.", gauge, func(s *sample) float64 { return float64(s.raft.CommitIndex) }},
	{"holdfast_raft_applied_index", "Highest log index that Raft has passed to the state machine.", gauge, func(s *sample) float64 { return float64(s.raft.AppliedIndex) }},
	{"holdfast_raft_snapshot_index", "Index of the last entry in this node's newest snapshot.", gauge, func(s *sample) float64 { return float64(s.raft.SnapshotIndex) }},
	{"holdfast_raft_elections_won_total", "Elections won by this node.", counter, func(s *sample) float64 { return float64(s.raft.Elections) }},
	{"holdfast_raft_appends_dropped_total", "Append requests from this master that did not reach a peer although heartbeats did. This suggests that the network is dropping large packets.", counter, func(s *sample) float64 { return float64(s.raft.LostAppends) }},
	{"holdfast_log_appends_total", "Appends to this node's log, each with an fsync.", counter, func(s *sample) float64 { return float64(s.raft.Log.Appends) }},
	{"holdfast_log_entries_total", "Entries appended to this node's log.", counter, func(s *sample) float64 { return float64(s.raft.Log.Entries) }},
	{"holdfast_log_bytes_total", "Bytes of commands appended to this node's log.", counter, func(s *sample) float64 { return float64(s.raft.Log.Bytes) }},
	{"holdfast_log_since_snapshot_bytes", "Bytes appended to the log since the last snapshot.", gauge, func(s *sample) float64 { return float64(s.raft.Log.SinceSnapshot) }},
	{"holdfast_log_append_outstanding_seconds", "Time that the current log append has been running, or 0 if none is in progress.", gauge, func(s *sample) float64 { return s.raft.Log.Outstanding.Seconds() }},
	{"holdfast_log_slow_appends_total", "Appends to this node's log that took longer than a quarter of the election timeout.", counter, func(s *sample) float64 { return float64(s.raft.Log.Slow) }},
	{"holdfast_fsync_p999_seconds", "99.9th percentile duration of the last 2,000 log appends, including fsync. Should stay below a quarter of the election timeout.", gauge, func(s *sample) float64 { return s.raft.Log.P999.Seconds() }},
	{"holdfast_disk_free_bytes", "Free bytes on the data directory's volume, excluding the space that this node reserves for emergencies.", gauge, func(s *sample) float64 { return float64(s.raft.Disk.Free) }},
	{"holdfast_disk_low", "1 while this node is low on disk space.", gauge, func(s *sample) float64 { return boolValue(s.raft.Disk.Low) }},
	{"holdfast_disk_reserved", "1 while this node has disk space reserved for emergencies; 0 if it had to release that space.", gauge, func(s *sample) float64 { return boolValue(s.raft.Disk.Reserve) }},
	{"holdfast_writes_rejected_disk", "1 while this master is rejecting writes because disk space is low.", gauge, func(s *sample) float64 { return boolValue(s.role.DiskLow) }},
	{"holdfast_memory_limit_bytes", "Memory limit of the process (memory-limit), or 0 if there is none.", gauge, func(s *sample) float64 { return float64(s.cfg.Memory.Limit()) }},
	{"holdfast_memory_low", "1 while this node is close to memory-limit.", gauge, func(s *sample) float64 { return boolValue(s.cfg.Store.AboveCeiling()) }},
	{"holdfast_writes_rejected_memory", "1 while this master is rejecting writes that add data, because maxmemory has been reached or because the master or too many peers are low on memory.", gauge, func(s *sample) float64 {
		return boolValue(s.role.Master && s.cfg.Memory.Refusal() != nil)
	}},
	{"holdfast_probe_rounds_total", "Leadership checks (probe rounds) started by this node.", counter, func(s *sample) float64 { return float64(s.raft.Rounds.Started) }},
	{"holdfast_probe_rounds_confirmed_total", "Leadership checks (probe rounds) that succeeded.", counter, func(s *sample) float64 { return float64(s.raft.Rounds.Confirmed) }},
	{"holdfast_probe_rounds_failed_total", "Leadership checks (probe rounds) that failed.", counter, func(s *sample) float64 { return float64(s.raft.Rounds.Failed) }},
	{"holdfast_probe_rounds_widened_total", "Leadership checks (probe rounds) that contacted additional peers because the first ones were slow to respond.", counter, func(s *sample) float64 { return float64(s.raft.Rounds.Widened) }},
	{"holdfast_lease_valid", "1 while this master holds a valid leader lease.", gauge, func(s *sample) float64 { return boolValue(s.raft.Lease.Reason == "") }},
	{"holdfast_lease_confirmations_total", "Leadership confirmations served from the lease, without contacting peers.", counter, func(s *sample) float64 { return float64(s.raft.Lease.Used) }},
	{"holdfast_lease_misses_total", "Leadership confirmations that required contacting peers even though read-mode is set to 'lease'.", counter, func(s *sample) float64 { return float64(s.raft.Lease.Missed) }},
	{"holdfast_votes_withheld_total", "Vote requests that this node rejected because it had recently heard from a leader or had just started.", counter, func(s *sample) float64 { return float64(s.raft.Lease.Withheld) }},
	{"holdfast_snapshots_total", "Snapshots taken by this node.", counter, func(s *sample) float64 { return float64(s.raft.Snapshots.Created) }},
	{"holdfast_snapshot_errors_total", "Snapshots that failed on this node.", counter, func(s *sample) float64 { return float64(s.raft.Snapshots.Failed) }},

	{"holdfast_apply_level", "The cluster's apply level (the version of command behavior in effect), as seen by this node.", gauge, func(s *sample) float64 { return float64(s.cfg.FSM.Level()) }},
	{"holdfast_apply_level_supported", "Highest apply level (version of command behavior) that this node supports. The cluster moves to a new level once all nodes support it.", gauge, func(s *sample) float64 { return float64(s.cfg.Members.Self().Level) }},
	{"holdfast_entries_applied_total", "Log entries applied since startup.", counter, func(s *sample) float64 { return float64(s.fsm.Entries) }},
	{"holdfast_commands_applied_total", "Commands applied since startup, including those in transactions.", counter, func(s *sample) float64 { return float64(s.fsm.Commands) }},
	{"holdfast_inline_reads_total", "Read commands executed while this node applied a log entry, without being written to the log.", counter, func(s *sample) float64 { return float64(s.fsm.Reads) }},
	{"holdfast_apply_panics_total", "Commands that panicked and were rolled back. Any nonzero value indicates a bug.", counter, func(s *sample) float64 { return float64(s.fsm.Panics) }},
	{"holdfast_request_aborts_total", "Commands, transactions and scripts that exceeded a limit, such as work-limit, and had no effect. Writes are counted on the master, and reads on the node that ran them.", counter, func(s *sample) float64 { return float64(s.cfg.Requests.Aborts()) }},
	{"holdfast_raft_conflicting_members", "Members whose committed log conflicts with this node's, which means that acknowledged writes were lost.", gauge, func(s *sample) float64 { return float64(len(s.cfg.Raft.Lineage().Conflicts())) }},
	{"holdfast_digest_checkpoints_total", "Digests (hashes of the data) that this node has computed for consistency checks.", counter, func(s *sample) float64 { return float64(s.digests.Checkpoints) }},
	{"holdfast_digest_checkpoint_index", "Log index at which this node last computed a digest of its data.", gauge, func(s *sample) float64 { return float64(s.digests.Index) }},
	{"holdfast_digest_agreed_index", "Log index of the last checkpoint at which this node's digest matched the majority.", gauge, func(s *sample) float64 { return float64(s.digests.Agreed) }},
	{"holdfast_digest_mismatch", "1 if any node had a different digest at the last compared checkpoint, which indicates data corruption.", gauge, func(s *sample) float64 { return boolValue(s.digests.Differs) }},
	{"holdfast_digest_seconds", "Duration of the last digest computation.", gauge, func(s *sample) float64 { return s.digests.Took.Seconds() }},
	{"holdfast_handovers_total", "Handovers (planned failovers) completed by this node.", counter, func(s *sample) float64 { return float64(s.cfg.Handovers.Completed()) }},
	{"holdfast_handovers_failed_total", "Handovers (planned failovers) from this node that failed.", counter, func(s *sample) float64 { return float64(s.cfg.Handovers.Failed()) }},
	{"holdfast_forwarded_batches_total", "Batches of commands forwarded to the master.", counter, func(s *sample) float64 { return float64(s.relay.Forwarded) }},
	{"holdfast_forward_retries_total", "Forwarding attempts rejected because the target was not the master.", counter, func(s *sample) float64 { return float64(s.relay.Retries) }},
	{"holdfast_proposals_total", "Entries proposed to Raft.", counter, func(s *sample) float64 { return float64(s.proposer.Entries) }},
	{"holdfast_proposal_bytes_total", "Bytes proposed to Raft.", counter, func(s *sample) float64 { return float64(s.proposer.Bytes) }},
	{"holdfast_proposal_requests_total", "Client requests that this node proposed to Raft and that were applied.", counter, func(s *sample) float64 { return float64(s.proposer.Requests) }},
	{"holdfast_proposal_rejected_total", "Client requests that were rejected and definitely not executed.", counter, func(s *sample) float64 { return float64(s.proposer.Rejected) }},
	{"holdfast_proposal_indoubt_total", "Client requests whose outcome is unknown: they may or may not have been executed.", counter, func(s *sample) float64 { return float64(s.proposer.InDoubt) }},
	{"holdfast_proposal_timeouts_total", "Proposed entries that timed out in Raft.", counter, func(s *sample) float64 { return float64(s.proposer.Timeouts) }},
	{"holdfast_proposal_queue_length", "Command batches waiting to be proposed to Raft.", gauge, func(s *sample) float64 { return float64(s.proposer.Queued) }},
	{"holdfast_proposals_in_flight", "Proposed entries that are not committed yet.", gauge, func(s *sample) float64 { return float64(s.proposer.InFlight) }},
	{"holdfast_session_renewals_skipped_total", "Renewals of a TTL that this node answered without writing to the log, because of a session policy's TOUCHAFTER.", counter, func(s *sample) float64 { return float64(s.fsm.SkippedRenewals) }},
	{"holdfast_ticks_total", "Log entries proposed to remove expired keys.", counter, func(s *sample) float64 { return float64(s.proposer.Ticks) }},
	{"holdfast_tls_handshakes_failed_total", "Failed TLS handshakes on the data and Sentinel ports.", counter, func(s *sample) float64 { return float64(s.cfg.FailedHandshakes()) }},
	{"holdfast_sentinel_connected_clients", "Clients connected to the Sentinel port.", gauge, func(s *sample) float64 { return float64(s.sentinel.Connected) }},
	{"holdfast_sentinel_pubsub_clients", "Sentinel port clients with subscriptions.", gauge, func(s *sample) float64 { return float64(s.sentinel.PubSub) }},
	{"holdfast_sentinel_commands_total", "Commands executed on the Sentinel port.", counter, func(s *sample) float64 { return float64(s.sentinel.Commands) }},
}

// families lists the metrics with labels.
var families = []family{
	{"redis_instance_info", "Information about the node; always 1.", []string{
		"role", "redis_version", "redis_mode", "maxmemory_policy", "tcp_port", "run_id", "holdfast_version", "node_id", "cluster_id",
	}, func(s *sample, send func(float64, ...string)) {
		c := s.cfg.Settings.Config()
		send(1, roleName(s.role.Master && s.cfg.Store.Primacy().Writable()), command.RedisVersion, "standalone", c.MaxMemoryPolicy, strconv.Itoa(c.Port),
			s.cfg.Members.Self().RunID, s.cfg.Members.Self().Version, s.view.Self, s.view.Cluster)
	}},
	{"holdfast_backup_restorable_timestamp_seconds", "Newest instant that the backups can restore, in seconds since the Unix epoch; 0 if none is known. Present only on the master, and only if backup-to is set.", nil, func(s *sample, send func(float64, ...string)) {
		if b, known := s.m.BackupStatus(); known {
			send(float64(b.Restorable) / 1000)
		}
	}},
	{"holdfast_backup_age_seconds", "Seconds since the restorable backup was last up to date; +Inf if no restorable backup is known. Present only on the master, and only if backup-to is set.", nil, func(s *sample, send func(float64, ...string)) {
		switch b, known := s.m.BackupStatus(); {
		case known && b.Restorable != 0:
			send(float64(b.AgeMillis) / 1000)
		case known:
			send(math.Inf(1))
		}
	}},
	{"holdfast_backup_alarm", "1 if the last attempt to save failed (failing), the location holds a different history of this cluster (conflict), or files were lost within the last hour (damaged). Present only on the master, and only if backup-to is set.", []string{"reason"}, func(s *sample, send func(float64, ...string)) {
		if b, known := s.m.BackupStatus(); known {
			send(boolValue(b.Failing), "failing")
			send(boolValue(b.Conflict), "conflict")
			send(boolValue(b.Damaged), "damaged")
		}
	}},
	{"holdfast_backup_gap_seconds", "Length of the last gap in the backups if it ended within the last day, otherwise 0. Present only on the master, and only if backup-to is set.", nil, func(s *sample, send func(float64, ...string)) {
		switch b, known := s.m.BackupStatus(); {
		case known && b.Gap != nil:
			send(float64(b.Gap.To-b.Gap.From) / 1000)
		case known:
			send(0)
		}
	}},
	{"redis_db_keys", "Number of keys, by database.", []string{"db"}, func(s *sample, send func(float64, ...string)) {
		for i := range s.store.Databases {
			send(float64(s.store.Databases[i].Keys), database(i))
		}
	}},
	{"redis_db_keys_expiring", "Number of keys with a TTL, by database.", []string{"db"}, func(s *sample, send func(float64, ...string)) {
		for i := range s.store.Databases {
			send(float64(s.store.Databases[i].Expiring), database(i))
		}
	}},
	{"redis_db_avg_ttl_seconds", "Average TTL estimated from a sample of keys, by database.", []string{"db"}, func(s *sample, send func(float64, ...string)) {
		for i := range s.store.Databases {
			send(float64(s.store.Databases[i].AverageTTL)/1000, database(i))
		}
	}},
	{"redis_slave_info", "Address of this replica's master; always 1. Absent on the master.", []string{"master_host", "master_port", "read_only"}, func(s *sample, send func(float64, ...string)) {
		if !s.role.Master {
			send(1, s.role.MasterHost, strconv.Itoa(s.role.MasterPort), "1")
		}
	}},
	{"redis_master_link_up", "1 while this replica is in contact with the master. Absent on the master.", []string{"master_host", "master_port"}, func(s *sample, send func(float64, ...string)) {
		if !s.role.Master {
			send(boolValue(s.role.LinkUp), s.role.MasterHost, strconv.Itoa(s.role.MasterPort))
		}
	}},
	{"redis_master_last_io_seconds_ago", "0 while this replica is in contact with the master, otherwise -1. Absent on the master.", []string{"master_host", "master_port"}, func(s *sample, send func(float64, ...string)) {
		if !s.role.Master {
			send(boolValue(s.role.LinkUp)-1, s.role.MasterHost, strconv.Itoa(s.role.MasterPort))
		}
	}},
	{"redis_connected_slave_offset_bytes", "Highest log index that a replica has acknowledged. Absent on replicas.", []string{"slave_ip", "slave_port", "slave_state"}, func(s *sample, send func(float64, ...string)) {
		for _, r := range s.slaves() {
			send(float64(r.Acked), r.Host, strconv.Itoa(r.Port), r.State())
		}
	}},
	{"redis_connected_slave_lag_seconds", "Seconds since a replica last responded to this master. Absent on replicas.", []string{"slave_ip", "slave_port", "slave_state"}, func(s *sample, send func(float64, ...string)) {
		for _, r := range s.slaves() {
			send(float64(r.Lag), r.Host, strconv.Itoa(r.Port), r.State())
		}
	}},
	{"redis_sentinel_master_status", "1 if the master is healthy.", []string{"master_name", "master_address", "master_status"}, func(s *sample, send func(float64, ...string)) {
		s.masters(func(name string, m *sentinelapi.Summary) {
			send(boolValue(m.Status == "ok"), name, m.Address, m.Status)
		})
	}},
	{"redis_sentinel_master_ckquorum_status", "1 if enough nodes are reachable for a failover.", []string{"master_name", "message"}, func(s *sample, send func(float64, ...string)) {
		s.masters(func(name string, m *sentinelapi.Summary) {
			message := "OK"
			if m.Failover != nil {
				message = m.Failover.Error()
			}
			send(boolValue(m.Failover == nil), name, message)
		})
	}},
	masterGauge("redis_sentinel_master_slaves", "Number of replicas of the master.", func(m *sentinelapi.Summary) int { return m.Replicas }),
	masterGauge("redis_sentinel_master_ok_slaves", "Number of replicas that are not down.", func(m *sentinelapi.Summary) int { return m.UsableReplicas }),
	masterGauge("redis_sentinel_master_sentinels", "Number of Sentinels that monitor the master.", func(m *sentinelapi.Summary) int { return m.Sentinels }),
	masterGauge("redis_sentinel_master_ok_sentinels", "Number of Sentinels that are not down.", func(m *sentinelapi.Summary) int { return m.UsableSentinels }),
	{"holdfast_certificate_expiry_seconds", "Seconds until a certificate expires; negative once it has expired. For CA certificates, the earliest expiry is reported.", []string{"port", "certificate"}, func(s *sample, send func(float64, ...string)) {
		for port, k := range s.cfg.Certs.All() {
			for _, e := range k.Expiries() {
				send(e.Left.Seconds(), port, e.Kind)
			}
		}
	}},
	{"holdfast_lease_invalid", "1 while this node has no valid leader lease, labeled with the reason. Absent while the lease is valid.", []string{"reason"}, func(s *sample, send func(float64, ...string)) {
		if why := s.raft.Lease.Reason; why != "" {
			send(1, why)
		}
	}},
	{"holdfast_peer_up", "1 while a peer is responding to this node's pings.", []string{"peer"}, func(s *sample, send func(float64, ...string)) {
		for i := range s.view.Peers {
			send(boolValue(s.view.Peers[i].Contact), s.view.Peers[i].ID)
		}
	}},
	{"holdfast_peer_last_contact_seconds", "Seconds since a peer last responded to a ping, or since startup if it never has.", []string{"peer"}, func(s *sample, send func(float64, ...string)) {
		for i := range s.view.Peers {
			send(s.view.Peers[i].Age.Seconds(), s.view.Peers[i].ID)
		}
	}},
	{"holdfast_peer_lag_entries", "Number of log entries by which a peer lagged behind this node, as of the peer's last response.", []string{"peer"}, func(s *sample, send func(float64, ...string)) {
		for i := range s.view.Peers {
			p := &s.view.Peers[i]
			send(float64(s.applied-min(s.applied, p.Applied)), p.ID)
		}
	}},
	{"holdfast_peer_clock_skew_seconds", "A peer's wall clock minus cluster time, accurate to half the round-trip time.", []string{"peer"}, func(s *sample, send func(float64, ...string)) {
		for _, skew := range s.cfg.WallClocks.Skews() {
			if skew.ID != s.cfg.Members.Self().ID {
				send(skew.Ahead.Seconds(), skew.ID)
			}
		}
	}},

	shardGauge("holdfast_shards", "Number of shards in the deployment.", func(s *status.Sharding) int { return len(s.Shards) }),
	shardGauge("holdfast_shard_slots", "Number of hash slots that this shard serves.", func(s *status.Sharding) int { return s.Slots }),
	shardGauge("holdfast_shard_unserved_slots", "Number of hash slots that no reachable shard serves.", func(s *status.Sharding) int { return s.Unserved }),
	{"holdfast_shard_problem", "1 while any shard has the problem: shard-needs-repair, shard-unavailable, slot-migration-stalled or shards-differ.", []string{"problem"}, func(s *sample, send func(float64, ...string)) {
		if s.sharding == nil {
			return
		}
		for _, problem := range []string{status.ShardNeedsRepair, status.ShardUnavailable, status.MigrationStalled, status.ShardsDiffer} {
			send(boolValue(s.sharding.Advice(problem) != ""), problem)
		}
	}},

	perPolicy("holdfast_session_keys", "Number of keys that match the session policy, with or without an owner.", func(p *session.Stats) float64 { return float64(p.Keys) }),
	perPolicy("holdfast_session_active", "Number of sessions: matching keys that have an owner, or all matching keys if the policy has no OWNER.", func(p *session.Stats) float64 { return float64(p.Sessions) }),
	perPolicy("holdfast_session_owners", "Number of owners that have at least one session.", func(p *session.Stats) float64 { return float64(p.Owners) }),
	perPolicy("holdfast_session_tombstones", "Number of tombstones of ended sessions, and of blocked owners.", func(p *session.Stats) float64 { return float64(p.Tombstones) }),
	perPolicy("holdfast_session_indexing", "1 while the session policy is indexing existing keys, during which its counts are incomplete.", func(p *session.Stats) float64 { return boolValue(p.State == session.Indexing) }),
	perPolicy("holdfast_session_writes_blocked_total", "Writes discarded because the session had a tombstone or its owner was blocked.", func(p *session.Stats) float64 { return float64(p.Blocked) }),
	perPolicy("holdfast_session_lockout", "1 while the session policy's tombstones appear to be discarding logins, based on the last 30 to 60 minutes.", func(p *session.Stats) float64 { return boolValue(p.Lockout) }),
	perPolicy("holdfast_session_tombstones_dropped_total", "Tombstones and blocks that were removed early because they exceeded their share of memory.", func(p *session.Stats) float64 { return float64(p.Dropped) }),
	perPolicy("holdfast_session_unreadable_keys", "Number of matching keys whose owner cannot be read.", func(p *session.Stats) float64 { return float64(p.Unreadable) }),
	{"holdfast_session_ended_total", "Sessions ended, by cause: deleted, overwritten, expired, maxage, maxperowner, revoked, evicted or flushed.", []string{"policy", "cause"}, func(s *sample, send func(float64, ...string)) {
		for i := range s.store.Sessions {
			p := &s.store.Sessions[i]
			for cause, n := range p.Ended {
				send(float64(n), p.Policy.Name, session.Cause(cause).String())
			}
		}
	}},
}

// shardGauge returns a family that has a value only if the cluster is sharded.
func shardGauge(name, help string, value func(s *status.Sharding) int) family {
	return family{name, help, nil, func(s *sample, send func(float64, ...string)) {
		if s.sharding != nil {
			send(float64(value(s.sharding)))
		}
	}}
}

// perPolicy returns a family that has one value for each session policy.
func perPolicy(name, help string, value func(p *session.Stats) float64) family {
	return family{name, help, []string{"policy"}, func(s *sample, send func(float64, ...string)) {
		for i := range s.store.Sessions {
			send(value(&s.store.Sessions[i]), s.store.Sessions[i].Policy.Name)
		}
	}}
}

func masterGauge(name, help string, value func(m *sentinelapi.Summary) int) family {
	return family{name, help, []string{"master_name", "master_address"}, func(s *sample, send func(float64, ...string)) {
		s.masters(func(name string, m *sentinelapi.Summary) { send(float64(value(m)), name, m.Address) })
	}}
}

func (s *sample) masters(show func(name string, m *sentinelapi.Summary)) {
	onlyTLS := s.cfg.Settings.Config().Port == 0
	v := s.cfg.Discovery.Describe(&s.view)
	v = v.ForClient(onlyTLS)
	for _, name := range v.Names {
		named := v.For(name)
		m := named.Summary()
		show(name, &m)
	}
}

func (s *sample) votersReached() int {
	n := 0
	for _, id := range s.view.Voters {
		if p := s.view.Peer(id); id == s.view.Self || p != nil && p.Contact {
			n++
		}
	}
	return n
}

func (s *sample) slaves() (up []topology.ReplicaState) {
	if !s.role.Master {
		return nil
	}
	for _, r := range s.cfg.Replication.Replicas() {
		if r.Up {
			up = append(up, r)
		}
	}
	return up
}

func cpuSeconds() (sys, user float64) {
	var u syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &u) != nil {
		return 0, 0
	}
	seconds := func(t syscall.Timeval) float64 { return float64(t.Sec) + float64(t.Usec)/1e6 }
	return seconds(u.Stime), seconds(u.Utime)
}

func database(i int) string { return "db" + strconv.Itoa(i) }

func boolValue(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

func roleName(master bool) string {
	if master {
		return "master"
	}
	return "slave"
}
