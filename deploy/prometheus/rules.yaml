# Prometheus alerting rules for Holdfast.
#
# The runbook annotation is the command that prints the alert's entry in the built-in runbook. It
# needs no running node. Every node also serves the runbook at /docs/runbook on its metrics port.
#
# Each cluster is one Prometheus job whose name starts with "holdfast"; see prometheus.yaml.
# A dead node exports no metrics, so the rules rely on those of the remaining nodes.
#
# To test a change: promtool test rules deploy/prometheus/rules_test.yaml
groups:
  - name: holdfast
    rules:
      # Availability
      - alert: HoldfastNoMaster
        expr: |
          count by (job) (up{job=~"holdfast.*"}) unless max by (job) (holdfast_leader == 1)
            or absent(up{job=~"holdfast.*"})
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: The cluster has no reachable master. Reads and writes are unavailable.
          runbook: holdfast runbook no-master
      - alert: HoldfastQuorumAtRisk
        expr: |
          max by (job) (holdfast_voters_reachable) - max by (job) (floor(holdfast_voters / 2)) <= 1
            and max by (job) (holdfast_voters) > 2
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: One more node failure will cause a loss of quorum.
          runbook: holdfast runbook node-down
      - alert: HoldfastNodeDown
        expr: max by (job, peer) (holdfast_peer_up) == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.peer }} is unreachable from all other nodes."
          runbook: holdfast runbook node-down
      - alert: HoldfastNodeNotScraped
        expr: max by (job) (holdfast_voters_reachable) > count by (job) (redis_up)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A running node is not being scraped. Check the Prometheus targets.
          runbook: holdfast runbook node-not-scraped
      - alert: HoldfastFrequentFailovers
        expr: max by (job) (changes(holdfast_raft_term[1h])) > 4
        labels: {severity: warning}
        annotations:
          summary: The master has changed {{ $value }} times in the last hour.
          runbook: holdfast runbook frequent-failovers

      # Standby clusters and imports
      - alert: HoldfastStandbyLag
        expr: max by (job) (holdfast_standby_lag_seconds) > 60
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The standby is more than a minute behind. Unreplicated writes will be lost if the primary cluster fails.
          runbook: holdfast runbook standby-problems
      - alert: HoldfastFenced
        expr: max by (job) (holdfast_fenced) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The cluster is fenced and rejects reads and writes. Run holdfast status for the next step.
          runbook: holdfast runbook standby-problems
      - alert: HoldfastPeerProblem
        expr: max by (job) (holdfast_standby_problem) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: There is a replication problem with the standby, primary or import source. Run holdfast status for the cause.
          runbook: holdfast runbook standby-problems
      - alert: HoldfastPreflightFailing
        expr: max by (job) (holdfast_preflight_findings) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The preflight check is failing and would block a cutover or promotion. Run holdfast status for the findings.
          runbook: holdfast runbook standby-problems

      # Disks and backups
      - alert: HoldfastDiskFull
        expr: holdfast_writes_rejected_disk == 1
        labels: {severity: critical}
        annotations:
          summary: Writes are being rejected with MISCONF because disk space is low.
          runbook: holdfast runbook disk-full
      - alert: HoldfastDiskLow
        expr: holdfast_disk_low == 1 or holdfast_disk_reserved == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is low on disk space."
          runbook: holdfast runbook disk-full
      - alert: HoldfastDiskFillingUp
        expr: predict_linear(holdfast_disk_free_bytes[6h], 24 * 3600) < 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: The disk on {{ $labels.instance }} is predicted to fill up within 24 hours.
          runbook: holdfast runbook disk-full
      - alert: HoldfastSnapshotsFailing
        expr: increase(holdfast_snapshot_errors_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is failing to take snapshots, so its log keeps growing."
          runbook: holdfast runbook disk-full
      # The backup alerts aggregate by job so that a failover does not reset them.
      - alert: HoldfastNoBackup
        expr: max by (job) (holdfast_backup_restorable_timestamp_seconds) == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Backups are enabled, but no restorable backup is known.
          runbook: holdfast runbook backup-failures
      - alert: HoldfastBackupStale
        expr: max by (job) (holdfast_backup_age_seconds < Inf) > 600
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The newest restorable backup is {{ $value | humanizeDuration }} old."
          runbook: holdfast runbook backup-failures
      - alert: HoldfastBackupProblem
        expr: max by (job, reason) (holdfast_backup_alarm) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Backups need attention: {{ $labels.reason }}. Run holdfast status."
          runbook: holdfast runbook backup-failures
      - alert: HoldfastBackupGap
        expr: holdfast_backup_gap_seconds > 0
        labels: {severity: warning}
        annotations:
          summary: "The backups have a gap of {{ $value | humanizeDuration }}. Point-in-time recovery is not possible within it."
          runbook: holdfast runbook backup-failures
      - alert: HoldfastSlowDisk
        expr: holdfast_fsync_p999_seconds > holdfast_election_timeout_seconds / 4
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The disk on {{ $labels.instance }} is slow enough to cause a failover.
          runbook: holdfast runbook slow-disk
      - alert: HoldfastDiskStalled
        expr: holdfast_log_append_outstanding_seconds > 1
        labels: {severity: critical}
        annotations:
          summary: The disk on {{ $labels.instance }} is not responding.
          runbook: holdfast runbook slow-disk

      # Memory and clients
      - alert: HoldfastOutOfMemory
        expr: holdfast_writes_rejected_memory == 1
        labels: {severity: critical}
        annotations:
          summary: Commands that add data are being rejected with OOM errors.
          runbook: holdfast runbook out-of-memory
      - alert: HoldfastMemoryLow
        expr: |
          holdfast_memory_low == 1
            or redis_memory_used_dataset_bytes / (redis_memory_max_bytes > 0) > 0.9
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is approaching a memory limit."
          runbook: holdfast runbook out-of-memory
      - alert: HoldfastEvictions
        expr: max by (job) (increase(redis_evicted_keys_total[5m])) > 0
        labels: {severity: warning}
        annotations:
          summary: Keys are being evicted because memory is low. Users may be logged out.
          runbook: holdfast runbook out-of-memory
      - alert: HoldfastKeysDisappeared
        expr: |
          max by (job) (sum by (job, instance) (redis_db_keys))
            < 0.5 * max by (job) (max_over_time(sum by (job, instance) (redis_db_keys)[15m:1m]) > 100)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: More than half of the keys have disappeared in the last 15 minutes.
          runbook: holdfast runbook missing-keys
      - alert: HoldfastTooManyClients
        expr: redis_connected_clients / redis_max_clients > 0.8
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is close to maxclients and will soon reject connections."
          runbook: holdfast runbook clients-cannot-connect
      - alert: HoldfastRequestAborted
        expr: increase(holdfast_request_aborts_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: A command, transaction or script exceeded a limit on {{ $labels.instance }} and was rolled back.
          runbook: holdfast runbook request-aborted

      # Data integrity, clocks and certificates
      - alert: HoldfastLostWrites
        expr: max by (job) (holdfast_raft_conflicting_members) > 0
        labels: {severity: critical}
        annotations:
          summary: The cluster has lost acknowledged writes. Keep the data directory of the stopped node.
          runbook: holdfast runbook lost-writes
      - alert: HoldfastDigestMismatch
        expr: max by (job) (holdfast_digest_mismatch) == 1
        labels: {severity: critical}
        annotations:
          summary: Data has diverged between nodes, possibly because of faulty memory.
          runbook: holdfast runbook digest-mismatch
      - alert: HoldfastCommandPanicked
        expr: holdfast_apply_panics_total > 0 or holdfast_client_panics_total > 0
        labels: {severity: warning}
        annotations:
          summary: A command panicked on {{ $labels.instance }}. Report this bug and attach the log.
          runbook: holdfast runbook command-panicked
      - alert: HoldfastClockSkew
        expr: abs(holdfast_clock_skew_seconds) > 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The clock on {{ $labels.instance }} is off by {{ $value }} s.
          runbook: holdfast runbook clock-skew
      - alert: HoldfastClocksDisagree
        expr: max by (job) (holdfast_clock_agreement) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The node clocks differ so much that no majority agrees on the time.
          runbook: holdfast runbook clock-skew
      - alert: HoldfastClusterTimeJumped
        expr: max by (job) (increase(holdfast_clock_steps_total[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: Cluster time was stepped to match a majority of the node clocks. Keys may have expired early.
          runbook: holdfast runbook clock-skew
      - alert: HoldfastCertificateExpiring
        expr: holdfast_certificate_expiry_seconds < 14 * 24 * 3600
        labels: {severity: warning}
        annotations:
          summary: "A certificate on {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."
          runbook: holdfast runbook certificate-expired

      # Network and settings
      - alert: HoldfastLargePacketsLost
        expr: increase(holdfast_raft_appends_dropped_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: The network between the nodes is dropping large packets.
          runbook: holdfast runbook mtu-mismatch
      - alert: HoldfastReplicationLag
        expr: |
          holdfast_peer_lag_entries > 10000 and deriv(holdfast_peer_lag_entries[5m]) > 0
            and on (job, instance) holdfast_leader == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.peer }} is falling behind the master."
          runbook: holdfast runbook replication-lag
      - alert: HoldfastLeaseReadsDisabled
        expr: holdfast_lease_invalid{reason!~"read-mode|not-master"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Lease reads are disabled, so reads are slower. The reason is \"{{ $labels.reason }}\"."
          runbook: holdfast runbook lease-reads-disabled
      - alert: HoldfastSettingsMismatch
        expr: holdfast_settings_differ == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Settings differ between nodes, so clients may fail after a failover.
          runbook: holdfast runbook settings-mismatch
      - alert: HoldfastVersionMismatch
        expr: count by (job) (count by (job, holdfast_version) (redis_instance_info)) > 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: The nodes have been running different versions for more than an hour.
          runbook: holdfast runbook rolling-upgrade

      # Session policies
      - alert: HoldfastSessionOwnersNotFound
        expr: |
          max by (job, policy) (holdfast_session_keys and holdfast_session_indexing == 0) > 0
            and max by (job, policy) (holdfast_session_active) == 0
          or max by (job, policy) (holdfast_session_unreadable_keys >= 5
            and holdfast_session_unreadable_keys > holdfast_session_keys / 20)
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Session policy {{ $labels.policy }} finds no owners, or cannot read many of its keys."
          runbook: holdfast runbook session-owners-not-found
      - alert: HoldfastSessionLockout
        expr: max by (job, policy) (holdfast_session_lockout) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Session policy {{ $labels.policy }} appears to lock users out. If so, set TOMBSTONE 0."
          runbook: holdfast runbook session-lockout
      - alert: HoldfastSessionTombstonesDropped
        expr: max by (job, policy) (increase(holdfast_session_tombstones_dropped_total[10m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Session policy {{ $labels.policy }} is dropping tombstones early to save memory."
          runbook: holdfast runbook session-tombstones-dropped

      # Shards
      - alert: HoldfastSlotsNotServed
        expr: min by (job) (holdfast_shard_unserved_slots) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Some hash slots are not served. Run holdfast shard status.
          runbook: holdfast runbook shard-unavailable
      - alert: HoldfastShardUnavailable
        expr: max by (job) (holdfast_shard_problem{problem="shard-unavailable"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A node cannot reach a shard, or that shard has no master.
          runbook: holdfast runbook shard-unavailable
      - alert: HoldfastShardNeedsRepair
        expr: max by (job) (holdfast_shard_problem{problem="shard-needs-repair"}) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A shard needs a repair, or is not part of the deployment. Run holdfast status.
          runbook: holdfast runbook shard-needs-repair
      - alert: HoldfastSlotMigrationStalled
        expr: max by (job) (holdfast_shard_problem{problem="slot-migration-stalled"}) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A slot migration is stalled. Run holdfast shard status.
          runbook: holdfast runbook slot-migration-stalled
      - alert: HoldfastShardsDiffer
        expr: max by (job) (holdfast_shard_problem{problem="shards-differ"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Users, session policies or functions differ between shards.
          runbook: holdfast runbook shards-differ
