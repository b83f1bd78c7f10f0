# Holdfast alerts. Each "runbook" annotation links to a section of docs/runbook.md.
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
          runbook: docs/runbook.md#no-master
      - alert: HoldfastNoSpareNode
        expr: |
          max by (job) (holdfast_voters_reached) - max by (job) (floor(holdfast_voters / 2)) <= 1
            and max by (job) (holdfast_voters) > 2
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: One more node failure will cause a loss of quorum.
          runbook: docs/runbook.md#a-node-is-down
      - alert: HoldfastNodeDown
        expr: max by (job, peer) (holdfast_peer_contact) == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.peer }} is unreachable from all other nodes."
          runbook: docs/runbook.md#a-node-is-down
      - alert: HoldfastNodeNotScraped
        expr: max by (job) (holdfast_voters_reached) > count by (job) (redis_up)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A running node is not being scraped. Check the Prometheus targets.
          runbook: docs/runbook.md#a-node-is-down
      - alert: HoldfastMasterChanges
        expr: max by (job) (changes(holdfast_raft_term[1h])) > 4
        labels: {severity: warning}
        annotations:
          summary: The master has changed {{ $value }} times in the last hour.
          runbook: docs/runbook.md#the-master-changes-without-a-reason

      - alert: HoldfastStandbyBehind
        expr: max by (job) (holdfast_standby_behind_seconds) > 60
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The standby is more than a minute behind. Those writes will be lost if the primary cluster fails.
          runbook: docs/runbook.md#standby-clusters
      - alert: HoldfastFenced
        expr: max by (job) (holdfast_fenced) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The cluster is fenced and rejects reads and writes. Run holdfast status for the next step.
          runbook: docs/runbook.md#standby-clusters
      - alert: HoldfastPeerProblem
        expr: max by (job) (holdfast_peer_problem) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: An import or a standby pair needs attention. Run holdfast status for the cause.
          runbook: docs/runbook.md#standby-clusters
      - alert: HoldfastPreflightFails
        expr: max by (job) (holdfast_preflight_findings) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The preflight check blocks a cutover or promotion. Run holdfast status for the findings.
          runbook: docs/runbook.md#standby-clusters

      # Disks
      - alert: HoldfastWritesRefused
        expr: holdfast_writes_refused == 1
        labels: {severity: critical}
        annotations:
          summary: Writes are rejected with MISCONF because disk space is low.
          runbook: docs/runbook.md#the-disk-fills
      - alert: HoldfastDiskLow
        expr: holdfast_disk_low == 1 or holdfast_disk_reserve == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is low on disk space."
          runbook: docs/runbook.md#the-disk-fills
      - alert: HoldfastDiskFills
        expr: predict_linear(holdfast_disk_free_bytes[6h], 24 * 3600) < 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: The disk on {{ $labels.instance }} will be full within a day.
          runbook: docs/runbook.md#the-disk-fills
      - alert: HoldfastSnapshotsFail
        expr: increase(holdfast_snapshot_errors_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is failing to take snapshots, so its log keeps growing."
          runbook: docs/runbook.md#the-disk-fills
      # The backup alerts aggregate by job, so that a change of master does not reset them.
      - alert: HoldfastNoBackup
        expr: max by (job) (holdfast_backup_restorable_timestamp_seconds) == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Backups are enabled, but no restorable backup is known.
          runbook: docs/runbook.md#backup-failures
      - alert: HoldfastBackupLate
        expr: max by (job) (holdfast_backup_age_seconds < Inf) > 600
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The newest restorable backup is {{ $value | humanizeDuration }} old."
          runbook: docs/runbook.md#backup-failures
      - alert: HoldfastBackupAlarm
        expr: max by (job, reason) (holdfast_backup_alarm) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Backups need attention: {{ $labels.reason }}. Run holdfast status."
          runbook: docs/runbook.md#backup-failures
      - alert: HoldfastBackupGap
        expr: holdfast_backup_gap_seconds > 0
        labels: {severity: warning}
        annotations:
          summary: "The backups have a gap of {{ $value | humanizeDuration }}. Point-in-time recovery is not possible within it."
          runbook: docs/runbook.md#backup-failures
      - alert: HoldfastSlowDisk
        expr: holdfast_fsync_p999_seconds > holdfast_election_timeout_seconds / 4
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The disk on {{ $labels.instance }} is slow enough to cause a failover.
          runbook: docs/runbook.md#the-master-changes-without-a-reason
      - alert: HoldfastDiskHangs
        expr: holdfast_log_append_outstanding_seconds > 1
        labels: {severity: critical}
        annotations:
          summary: The disk on {{ $labels.instance }} is not responding.
          runbook: docs/runbook.md#the-master-changes-without-a-reason

      # Memory and clients
      - alert: HoldfastDataRefused
        expr: holdfast_data_refused == 1
        labels: {severity: critical}
        annotations:
          summary: Commands that add data are rejected with OOM.
          runbook: docs/runbook.md#memory-is-short
      - alert: HoldfastMemoryShort
        expr: |
          holdfast_memory_short == 1
            or redis_memory_used_dataset_bytes / (redis_memory_max_bytes > 0) > 0.9
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is approaching a memory limit."
          runbook: docs/runbook.md#memory-is-short
      - alert: HoldfastEvictions
        expr: max by (job) (increase(redis_evicted_keys_total[5m])) > 0
        labels: {severity: warning}
        annotations:
          summary: Keys are being evicted because memory is low. Users may be logged out.
          runbook: docs/runbook.md#memory-is-short
      - alert: HoldfastSessionsVanished
        expr: |
          max by (job) (sum by (job, instance) (redis_db_keys))
            < 0.5 * max by (job) (max_over_time(sum by (job, instance) (redis_db_keys)[15m:1m]) > 100)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: More than half of the keys have disappeared in the last 15 minutes.
          runbook: docs/runbook.md#keys-have-vanished
      - alert: HoldfastManyClients
        expr: redis_connected_clients / redis_max_clients > 0.8
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is close to maxclients and will soon reject connections."
          runbook: docs/runbook.md#clients-cannot-connect
      - alert: HoldfastScriptAborted
        expr: increase(holdfast_script_time_aborts_total[10m]) > 0 or increase(holdfast_script_memory_aborts_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: A script exceeded its limit on {{ $labels.instance }} and was rolled back.
          runbook: docs/runbook.md#script-aborted

      # Data integrity, clocks and certificates
      - alert: HoldfastDigestsDiffer
        expr: max by (job) (holdfast_digest_differs) == 1
        labels: {severity: critical}
        annotations:
          summary: Data has diverged between nodes. One node has faulty memory or corrupt state.
          runbook: docs/runbook.md#digests-differ
      - alert: HoldfastDefect
        expr: holdfast_apply_panics_total > 0 or holdfast_client_panics_total > 0
        labels: {severity: warning}
        annotations:
          summary: A command panicked on {{ $labels.instance }}. Report this bug and attach the log.
          runbook: docs/runbook.md#a-command-has-met-a-defect
      - alert: HoldfastClockWrong
        expr: abs(holdfast_clock_skew_seconds) > 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The clock on {{ $labels.instance }} is off by {{ $value }} s.
          runbook: docs/runbook.md#a-clock-is-wrong
      - alert: HoldfastClocksDisagree
        expr: max by (job) (holdfast_clock_agreement) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: There is no majority of nodes whose clocks agree.
          runbook: docs/runbook.md#a-clock-is-wrong
      - alert: HoldfastClusterTimeJumped
        expr: max by (job) (increase(holdfast_clock_steps_total[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: Cluster time was stepped because it differed from most node clocks by more than a second.
          runbook: docs/runbook.md#a-clock-is-wrong
      - alert: HoldfastCertificateEnds
        expr: holdfast_certificate_expiry_seconds < 14 * 24 * 3600
        labels: {severity: warning}
        annotations:
          summary: "A certificate on {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."
          runbook: docs/runbook.md#a-certificate-ends

      # Network and settings
      - alert: HoldfastLargePacketsLost
        expr: increase(holdfast_raft_entries_lost_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: The network between the nodes is dropping large packets.
          runbook: docs/runbook.md#the-network-loses-large-packets
      - alert: HoldfastReplicaBehind
        expr: |
          holdfast_peer_lag_entries > 10000 and deriv(holdfast_peer_lag_entries[5m]) > 0
            and on (job, instance) holdfast_leader == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.peer }} is falling behind the master."
          runbook: docs/runbook.md#a-replica-is-behind
      - alert: HoldfastNoLease
        expr: holdfast_lease_off{reason!~"read-mode|not-master"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Lease reads are disabled, so reads are slower. The reason is \"{{ $labels.reason }}\"."
          runbook: docs/runbook.md#the-lease-is-off
      - alert: HoldfastSettingsDiffer
        expr: holdfast_settings_differ == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The nodes have different settings. Clients may fail after a failover.
          runbook: docs/runbook.md#settings-differ
      - alert: HoldfastVersionsDiffer
        expr: count by (job) (count by (job, holdfast_version) (redis_instance_info)) > 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: The nodes have been running different versions for more than an hour.
          runbook: docs/runbook.md#upgrade
