# Alerts for Holdfast. The label "runbook" of each names its section of docs/runbook.md.
#
# Each cluster is one job of Prometheus, and its name begins with "holdfast": see prometheus.yaml.
# The metrics of a dead node are gone, so rules ask the nodes that answer.
#
# To try a change: promtool test rules deploy/prometheus/rules_test.yaml
groups:
  - name: holdfast
    rules:
      # Clients are refused, or will be after the next failure.
      - alert: HoldfastNoMaster
        expr: |
          count by (job) (up{job=~"holdfast.*"}) unless max by (job) (holdfast_leader == 1)
            or absent(up{job=~"holdfast.*"})
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: No node is master, or none answers. Nobody can read or write.
          runbook: docs/runbook.md#no-master
      - alert: HoldfastNoSpareNode
        expr: |
          max by (job) (holdfast_voters_reached) - max by (job) (floor(holdfast_voters / 2)) <= 1
            and max by (job) (holdfast_voters) > 2
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: If one more node fails, nobody can read or write.
          runbook: docs/runbook.md#a-node-is-down
      - alert: HoldfastNodeDown
        expr: max by (job, peer) (holdfast_peer_contact) == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.peer }} answers no other node."
          runbook: docs/runbook.md#a-node-is-down
      - alert: HoldfastNodeNotScraped
        expr: max by (job) (holdfast_voters_reached) > count by (job) (redis_up)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A node serves, but Prometheus does not get its metrics. Check its targets.
          runbook: docs/runbook.md#a-node-is-down
      - alert: HoldfastMasterChanges
        expr: max by (job) (changes(holdfast_raft_term[1h])) > 4
        labels: {severity: warning}
        annotations:
          summary: The master has changed {{ $value }} times within an hour.
          runbook: docs/runbook.md#the-master-changes-without-a-reason

      - alert: HoldfastStandbyBehind
        expr: max by (job) (holdfast_standby_behind_seconds) > 60
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The standby lacks writes of more than a minute. They would be lost with the first cluster.
          runbook: docs/runbook.md#the-other-data-centre

      # Disks
      - alert: HoldfastWritesRefused
        expr: holdfast_writes_refused == 1
        labels: {severity: critical}
        annotations:
          summary: Clients get MISCONF for writes, because too little disk space is left.
          runbook: docs/runbook.md#the-disk-fills
      - alert: HoldfastDiskLow
        expr: holdfast_disk_low == 1 or holdfast_disk_reserve == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has too little disk space."
          runbook: docs/runbook.md#the-disk-fills
      - alert: HoldfastDiskFills
        expr: predict_linear(holdfast_disk_free_bytes[6h], 24 * 3600) < 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: The disk of {{ $labels.instance }} will be full within a day.
          runbook: docs/runbook.md#the-disk-fills
      - alert: HoldfastSnapshotsFail
        expr: increase(holdfast_snapshot_errors_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot make snapshots, so its log grows."
          runbook: docs/runbook.md#the-disk-fills
      - alert: HoldfastBackupLate
        expr: holdfast_backup_age_seconds > 600
        labels: {severity: warning}
        annotations:
          summary: "The last backup is {{ $value | humanizeDuration }} old."
          runbook: docs/runbook.md#no-backup-can-be-saved
      - alert: HoldfastBackupGap
        expr: holdfast_backup_gap_seconds > 0
        labels: {severity: warning}
        annotations:
          summary: "The backups lack {{ $value | humanizeDuration }}: no second of that can be restored."
          runbook: docs/runbook.md#no-backup-can-be-saved
      - alert: HoldfastSlowDisk
        expr: holdfast_fsync_p999_seconds > holdfast_election_timeout_seconds / 4
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The disk of {{ $labels.instance }} is so slow that the master may change.
          runbook: docs/runbook.md#the-master-changes-without-a-reason
      - alert: HoldfastDiskHangs
        expr: holdfast_log_append_outstanding_seconds > 1
        labels: {severity: critical}
        annotations:
          summary: The disk of {{ $labels.instance }} does not answer.
          runbook: docs/runbook.md#the-master-changes-without-a-reason

      # Memory and clients
      - alert: HoldfastDataRefused
        expr: holdfast_data_refused == 1
        labels: {severity: critical}
        annotations:
          summary: Clients get OOM for commands that add data.
          runbook: docs/runbook.md#memory-is-short
      - alert: HoldfastMemoryShort
        expr: |
          holdfast_memory_short == 1
            or redis_memory_used_dataset_bytes / (redis_memory_max_bytes > 0) > 0.9
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} comes near a limit of its memory."
          runbook: docs/runbook.md#memory-is-short
      - alert: HoldfastEvictions
        expr: max by (job) (increase(redis_evicted_keys_total[5m])) > 0
        labels: {severity: warning}
        annotations:
          summary: Keys are removed because memory is short. Users may be logged out.
          runbook: docs/runbook.md#memory-is-short
      - alert: HoldfastSessionsVanished
        expr: |
          max by (job) (sum by (job, instance) (redis_db_keys))
            < 0.5 * max by (job) (max_over_time(sum by (job, instance) (redis_db_keys)[15m:1m]) > 100)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: More than half of the keys have gone within a quarter of an hour.
          runbook: docs/runbook.md#keys-have-vanished
      - alert: HoldfastManyClients
        expr: redis_connected_clients / redis_max_clients > 0.8
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} will soon refuse connections."
          runbook: docs/runbook.md#clients-cannot-connect
      - alert: HoldfastScriptAborted
        expr: increase(holdfast_script_time_aborts_total[10m]) > 0 or increase(holdfast_script_memory_aborts_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: A script exceeded its limit on {{ $labels.instance }} and was rolled back.
          runbook: docs/runbook.md#script-aborted

      # Damage, and what leads to it
      - alert: HoldfastDigestsDiffer
        expr: max by (job) (holdfast_digest_differs) == 1
        labels: {severity: critical}
        annotations:
          summary: The nodes have different data. Memory or the state of one is damaged.
          runbook: docs/runbook.md#digests-differ
      - alert: HoldfastDefect
        expr: holdfast_apply_panics_total > 0 or holdfast_client_panics_total > 0
        labels: {severity: warning}
        annotations:
          summary: A command has met a defect on {{ $labels.instance }}. Report it with the log.
          runbook: docs/runbook.md#a-command-has-met-a-defect
      - alert: HoldfastClockWrong
        expr: abs(holdfast_clock_skew_seconds) > 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The clock of {{ $labels.instance }} is off by {{ $value }} s.
          runbook: docs/runbook.md#a-clock-is-wrong
      - alert: HoldfastClocksDisagree
        expr: max by (job) (holdfast_clock_agreement) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: No majority of the clocks agrees.
          runbook: docs/runbook.md#a-clock-is-wrong
      - alert: HoldfastClusterTimeJumped
        expr: max by (job) (increase(holdfast_clock_steps_total[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: Most clocks differed from cluster time by more than a second. It follows them.
          runbook: docs/runbook.md#a-clock-is-wrong
      - alert: HoldfastCertificateEnds
        expr: holdfast_certificate_expiry_seconds < 14 * 24 * 3600
        labels: {severity: warning}
        annotations:
          summary: "A certificate of {{ $labels.instance }} ends in {{ $value | humanizeDuration }}."
          runbook: docs/runbook.md#a-certificate-ends

      # Network and settings
      - alert: HoldfastLargePacketsLost
        expr: increase(holdfast_raft_entries_lost_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: The network between the nodes loses large packets.
          runbook: docs/runbook.md#the-network-loses-large-packets
      - alert: HoldfastReplicaBehind
        expr: |
          holdfast_peer_lag_entries > 10000 and deriv(holdfast_peer_lag_entries[5m]) > 0
            and on (job, instance) holdfast_leader == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.peer }} does not keep up with the master."
          runbook: docs/runbook.md#a-replica-is-behind
      - alert: HoldfastNoLease
        expr: holdfast_lease_off{reason!~"read-mode|not-master"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Reads are slower than they could be. The reason is \"{{ $labels.reason }}\"."
          runbook: docs/runbook.md#the-lease-is-off
      - alert: HoldfastSettingsDiffer
        expr: holdfast_settings_differ == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The nodes have different settings. Clients may fail when the master changes.
          runbook: docs/runbook.md#settings-differ
      - alert: HoldfastVersionsDiffer
        expr: count by (job) (count by (job, holdfast_version) (redis_instance_info)) > 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: The nodes run different releases for more than an hour.
          runbook: docs/runbook.md#upgrade
