# Tests for rules.yaml. Run them with "promtool test rules rules_test.yaml".
rule_files: [rules.yaml]
evaluation_interval: 1m

tests:
  - name: No alert fires during normal operation.
    interval: 1m
    input_series:
      # A node restart causes a failover.
      - {series: 'up{job="holdfast", instance="a"}', values: '1x60 0 1x60'}
      - {series: 'up{job="holdfast", instance="b"}', values: '1x121'}
      - {series: 'up{job="holdfast", instance="c"}', values: '1x121'}
      - {series: 'redis_up{job="holdfast", instance="a"}', values: '1x60 stale 1x60'}
      - {series: 'redis_up{job="holdfast", instance="b"}', values: '1x121'}
      - {series: 'redis_up{job="holdfast", instance="c"}', values: '1x121'}
      - {series: 'holdfast_leader{job="holdfast", instance="a"}', values: '1x60 stale 0x60'}
      - {series: 'holdfast_leader{job="holdfast", instance="b"}', values: '0x60 1x61'}
      - {series: 'holdfast_raft_term{job="holdfast", instance="a"}', values: '7x60 stale 0 8x59'}
      - {series: 'holdfast_raft_term{job="holdfast", instance="b"}', values: '7x60 8x61'}
      - {series: 'holdfast_voters{job="holdfast", instance="b"}', values: '3x121'}
      - {series: 'holdfast_voters_reached{job="holdfast", instance="b"}', values: '3x59 2 3x61'}
      # c is partitioned from a, but b reaches both.
      - {series: 'holdfast_peer_contact{job="holdfast", instance="a", peer="c"}', values: '0x121'}
      - {series: 'holdfast_peer_contact{job="holdfast", instance="b", peer="c"}', values: '1x121'}
      - {series: 'holdfast_peer_contact{job="holdfast", instance="b", peer="a"}', values: '1x59 0 1x61'}
      # The log grows and is truncated after each snapshot.
      - {series: 'holdfast_disk_free_bytes{job="holdfast", instance="b"}', values: '9e9-5e7x10 9e9-5e7x10 9e9-5e7x10 9e9-5e7x10 9e9-5e7x10 9e9-5e7x10 9e9-5e7x10 9e9-5e7x10 9e9-5e7x10 9e9-5e7x10 9e9-5e7x10'}
      - {series: 'holdfast_disk_low{job="holdfast", instance="b"}', values: '0x121'}
      - {series: 'holdfast_disk_reserve{job="holdfast", instance="b"}', values: '1x121'}
      - {series: 'holdfast_writes_refused{job="holdfast", instance="b"}', values: '0x121'}
      - {series: 'holdfast_snapshot_errors_total{job="holdfast", instance="b"}', values: '1x121'}
      # Backing up a large dataset takes minutes.
      - {series: 'holdfast_backup_age_seconds{job="holdfast", instance="a"}', values: '9x59 stale'}
      - {series: 'holdfast_backup_age_seconds{job="holdfast", instance="b"}', values: '_x61 0+60x5 9x54'}
      - {series: 'holdfast_backup_restorable_timestamp_seconds{job="holdfast", instance="b"}', values: '_x61 0x5 4000+60x54'}
      - {series: 'holdfast_backup_alarm{job="holdfast", instance="b", reason="failing"}', values: '_x61 1 0x59'}
      - {series: 'holdfast_fsync_p999_seconds{job="holdfast", instance="b"}', values: '0.02x121'}
      - {series: 'holdfast_election_timeout_seconds{job="holdfast", instance="b"}', values: '0.25x121'}
      - {series: 'holdfast_log_append_outstanding_seconds{job="holdfast", instance="b"}', values: '0.01x121'}
      - {series: 'holdfast_data_refused{job="holdfast", instance="b"}', values: '0x121'}
      - {series: 'holdfast_memory_short{job="holdfast", instance="b"}', values: '0x121'}
      - {series: 'redis_memory_used_dataset_bytes{job="holdfast", instance="b"}', values: '5e8x121'}
      - {series: 'redis_memory_max_bytes{job="holdfast", instance="b"}', values: '0x121'}
      - {series: 'redis_evicted_keys_total{job="holdfast", instance="b"}', values: '0x121'}
      # A third of the sessions expire within minutes, and a starting node has none yet.
      - {series: 'redis_db_keys{job="holdfast", instance="b", db="db0"}', values: '9000x60 6000x60'}
      - {series: 'redis_db_keys{job="holdfast", instance="a", db="db0"}', values: '9000x60 0 6000x59'}
      - {series: 'redis_connected_clients{job="holdfast", instance="b"}', values: '7000x121'}
      - {series: 'redis_max_clients{job="holdfast", instance="b"}', values: '10000x121'}
      - {series: 'holdfast_digest_differs{job="holdfast", instance="b"}', values: '0x121'}
      - {series: 'holdfast_apply_panics_total{job="holdfast", instance="b"}', values: '0x121'}
      - {series: 'holdfast_client_panics_total{job="holdfast", instance="b"}', values: '0x121'}
      - {series: 'holdfast_script_time_aborts_total{job="holdfast", instance="b"}', values: '3x121'}
      - {series: 'holdfast_script_memory_aborts_total{job="holdfast", instance="b"}', values: '0x121'}
      - {series: 'holdfast_clock_skew_seconds{job="holdfast", instance="b"}', values: '-0.4x121'}
      - {series: 'holdfast_clock_agreement{job="holdfast", instance="b"}', values: '1x121'}
      - {series: 'holdfast_clock_steps_total{job="holdfast", instance="b"}', values: '0x121'}
      - {series: 'holdfast_certificate_expiry_seconds{job="holdfast", instance="b", port="data", certificate="server"}', values: '2592000-60x121'}
      - {series: 'holdfast_raft_entries_lost_total{job="holdfast", instance="b"}', values: '0x121'}
      # A replica catches up.
      - {series: 'holdfast_peer_lag_entries{job="holdfast", instance="b", peer="a"}', values: '90000-700x121'}
      - {series: 'holdfast_lease_off{job="holdfast", instance="a", reason="not-master"}', values: '1x121'}
      - {series: 'holdfast_settings_differ{job="holdfast", instance="b"}', values: '0x121'}
      # An upgrade takes half an hour.
      - {series: 'redis_instance_info{job="holdfast", instance="a", holdfast_version="1.1"}', values: '1x30 stale'}
      - {series: 'redis_instance_info{job="holdfast", instance="a", holdfast_version="1.2"}', values: '_x30 1x90'}
      - {series: 'redis_instance_info{job="holdfast", instance="b", holdfast_version="1.1"}', values: '1x60 stale'}
      - {series: 'redis_instance_info{job="holdfast", instance="b", holdfast_version="1.2"}', values: '_x60 1x60'}
      # The primary cluster of this standby holds an election.
      - {series: 'holdfast_peer_problem{job="holdfast", instance="b"}', values: '0x60 1 0x60'}
      - {series: 'holdfast_standby_behind_seconds{job="holdfast", instance="b"}', values: '-1x10 1x50 70 1x60'}
    alert_rule_test:
      - {eval_time: 62m, alertname: HoldfastNoMaster, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastNoMaster, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastNoSpareNode, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastNoSpareNode, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastNodeDown, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastNodeDown, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastNodeNotScraped, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastNodeNotScraped, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastMasterChanges, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastMasterChanges, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastStandbyBehind, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastStandbyBehind, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastFenced, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastFenced, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastPeerProblem, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastPeerProblem, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastPreflightFails, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastPreflightFails, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastWritesRefused, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastWritesRefused, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastDiskLow, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastDiskLow, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastDiskFills, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastDiskFills, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastSnapshotsFail, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastSnapshotsFail, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastNoBackup, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastNoBackup, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastBackupAlarm, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastBackupAlarm, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastBackupLate, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastBackupLate, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastBackupGap, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastBackupGap, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastSlowDisk, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastSlowDisk, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastDiskHangs, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastDiskHangs, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastDataRefused, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastDataRefused, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastMemoryShort, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastMemoryShort, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastEvictions, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastEvictions, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastSessionsVanished, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastSessionsVanished, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastManyClients, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastManyClients, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastDigestsDiffer, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastDigestsDiffer, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastDefect, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastDefect, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastClockWrong, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastClockWrong, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastClocksDisagree, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastClocksDisagree, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastClusterTimeJumped, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastClusterTimeJumped, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastCertificateEnds, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastCertificateEnds, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastLargePacketsLost, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastLargePacketsLost, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastReplicaBehind, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastReplicaBehind, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastNoLease, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastNoLease, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastSettingsDiffer, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastSettingsDiffer, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastVersionsDiffer, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastVersionsDiffer, exp_alerts: []}

  - name: Two of three nodes are dead.
    interval: 1m
    input_series:
      - {series: 'up{job="holdfast", instance="a"}', values: '1x9'}
      - {series: 'up{job="holdfast", instance="b"}', values: '0x9'}
      - {series: 'up{job="holdfast", instance="c"}', values: '0x9'}
      - {series: 'holdfast_leader{job="holdfast", instance="a"}', values: '0x9'}
    alert_rule_test:
      - eval_time: 3m
        alertname: HoldfastNoMaster
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast}
            exp_annotations:
              summary: "The cluster has no reachable master. Reads and writes are unavailable."
              runbook: docs/runbook.md#no-master

  - name: All nodes are dead.
    interval: 1m
    input_series:
      - {series: 'up{job="holdfast", instance="a"}', values: '0x9'}
      - {series: 'up{job="holdfast", instance="b"}', values: '0x9'}
    alert_rule_test:
      - eval_time: 3m
        alertname: HoldfastNoMaster
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast}
            exp_annotations:
              summary: "The cluster has no reachable master. Reads and writes are unavailable."
              runbook: docs/runbook.md#no-master

  - name: Prometheus has no targets.
    interval: 1m
    alert_rule_test:
      - eval_time: 3m
        alertname: HoldfastNoMaster
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: "The cluster has no reachable master. Reads and writes are unavailable."
              runbook: docs/runbook.md#no-master

  - name: One of three nodes is dead.
    interval: 1m
    input_series:
      - {series: 'holdfast_voters{job="holdfast", instance="b"}', values: '3x9'}
      - {series: 'holdfast_voters_reached{job="holdfast", instance="b"}', values: '3 2x8'}
    alert_rule_test:
      - eval_time: 5m
        alertname: HoldfastNoSpareNode
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast}
            exp_annotations:
              summary: "One more node failure will cause a loss of quorum."
              runbook: docs/runbook.md#a-node-is-down

  - name: The remaining nodes cannot reach n3.
    interval: 1m
    input_series:
      - {series: 'holdfast_peer_contact{job="holdfast", instance="a", peer="n3"}', values: '0x9'}
      - {series: 'holdfast_peer_contact{job="holdfast", instance="b", peer="n3"}', values: '0x9'}
    alert_rule_test:
      - eval_time: 5m
        alertname: HoldfastNodeDown
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, peer: n3}
            exp_annotations:
              summary: "n3 is unreachable from all other nodes."
              runbook: docs/runbook.md#a-node-is-down

  - name: A node is missing from the scrape targets.
    interval: 1m
    input_series:
      - {series: 'holdfast_voters_reached{job="holdfast", instance="b"}', values: '3x9'}
      - {series: 'redis_up{job="holdfast", instance="a"}', values: '1x9'}
      - {series: 'redis_up{job="holdfast", instance="b"}', values: '1x9'}
    alert_rule_test:
      - eval_time: 8m
        alertname: HoldfastNodeNotScraped
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast}
            exp_annotations:
              summary: "A running node is not being scraped. Check the Prometheus targets."
              runbook: docs/runbook.md#a-node-is-down

  - name: Elections happen repeatedly.
    interval: 1m
    input_series:
      - {series: 'holdfast_raft_term{job="holdfast", instance="b"}', values: '1 2 2 3 3 4 4 5 5 6'}
    alert_rule_test:
      - eval_time: 9m
        alertname: HoldfastMasterChanges
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast}
            exp_annotations:
              summary: "The master has changed 5 times in the last hour."
              runbook: docs/runbook.md#the-master-changes-without-a-reason

  - name: A standby has lost contact with the primary cluster.
    interval: 1m
    input_series:
      - {series: 'holdfast_standby_behind_seconds{job="holdfast", instance="a"}', values: '1 1+60x5'}
      - {series: 'holdfast_standby_behind_seconds{job="holdfast", instance="b"}', values: '1 1+60x5'}
    alert_rule_test:
      - eval_time: 5m
        alertname: HoldfastStandbyBehind
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast}
            exp_annotations:
              summary: "The standby is more than a minute behind. Those writes will be lost if the primary cluster fails."
              runbook: docs/runbook.md#standby-clusters

  - name: A cluster stays fenced.
    interval: 1m
    input_series:
      - {series: 'holdfast_fenced{job="holdfast", instance="a"}', values: '0 1x15'}
    alert_rule_test:
      - {eval_time: 2m, alertname: HoldfastFenced, exp_alerts: []}
      - eval_time: 7m
        alertname: HoldfastFenced
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast}
            exp_annotations:
              summary: "The cluster is fenced and rejects reads and writes. Run holdfast status for the next step."
              runbook: docs/runbook.md#standby-clusters

  - name: A standby cannot log in to its primary cluster.
    interval: 1m
    input_series:
      - {series: 'holdfast_peer_problem{job="holdfast", instance="a"}', values: '0 1x15'}
    alert_rule_test:
      - {eval_time: 2m, alertname: HoldfastPeerProblem, exp_alerts: []}
      - eval_time: 4m
        alertname: HoldfastPeerProblem
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast}
            exp_annotations:
              summary: "An import or a standby pair needs attention. Run holdfast status for the cause."
              runbook: docs/runbook.md#standby-clusters

  - name: A standby lacks a user that its primary cluster has.
    interval: 1m
    input_series:
      - {series: 'holdfast_preflight_findings{job="holdfast", instance="a"}', values: '0 1x15'}
    alert_rule_test:
      - {eval_time: 2m, alertname: HoldfastPreflightFails, exp_alerts: []}
      - eval_time: 12m
        alertname: HoldfastPreflightFails
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast}
            exp_annotations:
              summary: "The preflight check blocks a cutover or promotion. Run holdfast status for the findings."
              runbook: docs/runbook.md#standby-clusters

  - name: The master rejects writes.
    interval: 1m
    input_series:
      - {series: 'holdfast_writes_refused{job="holdfast", instance="b"}', values: '0 1'}
    alert_rule_test:
      - eval_time: 1m
        alertname: HoldfastWritesRefused
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast, instance: b}
            exp_annotations:
              summary: "Writes are rejected with MISCONF because disk space is low."
              runbook: docs/runbook.md#the-disk-fills

  - name: Disk space is low.
    interval: 1m
    input_series:
      - {series: 'holdfast_disk_low{job="holdfast", instance="b"}', values: '1x9'}
      - {series: 'holdfast_disk_reserve{job="holdfast", instance="b"}', values: '1x9'}
    alert_rule_test:
      - eval_time: 5m
        alertname: HoldfastDiskLow
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast, instance: b}
            exp_annotations:
              summary: "b is low on disk space."
              runbook: docs/runbook.md#the-disk-fills

  - name: A node has released its disk reserve.
    interval: 1m
    input_series:
      - {series: 'holdfast_disk_low{job="holdfast", instance="b"}', values: '0x9'}
      - {series: 'holdfast_disk_reserve{job="holdfast", instance="b"}', values: '0x9'}
    alert_rule_test:
      - eval_time: 5m
        alertname: HoldfastDiskLow
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast, instance: b}
            exp_annotations:
              summary: "b is low on disk space."
              runbook: docs/runbook.md#the-disk-fills

  - name: Disk usage grows by 1 GB per hour.
    interval: 1m
    input_series:
      - {series: 'holdfast_disk_free_bytes{job="holdfast", instance="b"}', values: '2e10-16666666x200'}
    alert_rule_test:
      - eval_time: 3h
        alertname: HoldfastDiskFills
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: b}
            exp_annotations:
              summary: "The disk on b will be full within a day."
              runbook: docs/runbook.md#the-disk-fills

  - name: A snapshot fails.
    interval: 1m
    input_series:
      - {series: 'holdfast_snapshot_errors_total{job="holdfast", instance="b"}', values: '0x5 1x5'}
    alert_rule_test:
      - eval_time: 9m
        alertname: HoldfastSnapshotsFail
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: b}
            exp_annotations:
              summary: "b is failing to take snapshots, so its log keeps growing."
              runbook: docs/runbook.md#the-disk-fills

  - name: The backup target is down.
    interval: 1m
    input_series:
      - {series: 'holdfast_backup_age_seconds{job="holdfast", instance="b"}', values: '0+60x20'}
    alert_rule_test:
      - eval_time: 12m
        alertname: HoldfastBackupLate
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast}
            exp_annotations:
              summary: "The newest restorable backup is 12m 0s old."
              runbook: docs/runbook.md#backup-failures

  - name: No backup was ever saved, and the master changes.
    interval: 1m
    input_series:
      - {series: 'holdfast_backup_restorable_timestamp_seconds{job="holdfast", instance="a"}', values: '0x7 stale'}
      - {series: 'holdfast_backup_restorable_timestamp_seconds{job="holdfast", instance="b"}', values: '_x8 0x7'}
      - {series: 'holdfast_backup_age_seconds{job="holdfast", instance="b"}', values: '_x8 Inf Inf Inf Inf'}
    alert_rule_test:
      - {eval_time: 11m, alertname: HoldfastBackupLate, exp_alerts: []}
      - eval_time: 11m
        alertname: HoldfastNoBackup
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast}
            exp_annotations:
              summary: Backups are enabled, but no restorable backup is known.
              runbook: docs/runbook.md#backup-failures

  - name: A clone saves to the same backup location.
    interval: 1m
    input_series:
      - {series: 'holdfast_backup_alarm{job="holdfast", instance="b", reason="conflict"}', values: '0 1x9'}
    alert_rule_test:
      - eval_time: 8m
        alertname: HoldfastBackupAlarm
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, reason: conflict}
            exp_annotations:
              summary: "Backups need attention: conflict. Run holdfast status."
              runbook: docs/runbook.md#backup-failures

  - name: The backup target was down for longer than the log retention period.
    interval: 1m
    input_series:
      - {series: 'holdfast_backup_gap_seconds{job="holdfast", instance="b"}', values: '0x5 7200x5'}
    alert_rule_test:
      - {eval_time: 4m, alertname: HoldfastBackupGap, exp_alerts: []}
      - eval_time: 8m
        alertname: HoldfastBackupGap
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: b}
            exp_annotations:
              summary: "The backups have a gap of 2h 0m 0s. Point-in-time recovery is not possible within it."
              runbook: docs/runbook.md#backup-failures

  - name: An fsync takes a third of the election timeout.
    interval: 1m
    input_series:
      - {series: 'holdfast_fsync_p999_seconds{job="holdfast", instance="b"}', values: '0.08x9'}
      - {series: 'holdfast_election_timeout_seconds{job="holdfast", instance="b"}', values: '0.25x9'}
    alert_rule_test:
      - eval_time: 8m
        alertname: HoldfastSlowDisk
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: b}
            exp_annotations:
              summary: "The disk on b is slow enough to cause a failover."
              runbook: docs/runbook.md#the-master-changes-without-a-reason

  - name: An append has been in flight for two seconds.
    interval: 1m
    input_series:
      - {series: 'holdfast_log_append_outstanding_seconds{job="holdfast", instance="b"}', values: '2'}
    alert_rule_test:
      - eval_time: 0m
        alertname: HoldfastDiskHangs
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast, instance: b}
            exp_annotations:
              summary: "The disk on b is not responding."
              runbook: docs/runbook.md#the-master-changes-without-a-reason

  - name: The master rejects new data.
    interval: 1m
    input_series:
      - {series: 'holdfast_data_refused{job="holdfast", instance="b"}', values: '1'}
    alert_rule_test:
      - eval_time: 0m
        alertname: HoldfastDataRefused
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast, instance: b}
            exp_annotations:
              summary: "Commands that add data are rejected with OOM."
              runbook: docs/runbook.md#memory-is-short

  - name: A process approaches its memory limit.
    interval: 1m
    input_series:
      - {series: 'holdfast_memory_short{job="holdfast", instance="b"}', values: '1x9'}
    alert_rule_test:
      - eval_time: 5m
        alertname: HoldfastMemoryShort
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: b}
            exp_annotations:
              summary: "b is approaching a memory limit."
              runbook: docs/runbook.md#memory-is-short

  - name: The dataset approaches maxmemory.
    interval: 1m
    input_series:
      - {series: 'redis_memory_used_dataset_bytes{job="holdfast", instance="b"}', values: '95x9'}
      - {series: 'redis_memory_max_bytes{job="holdfast", instance="b"}', values: '100x9'}
    alert_rule_test:
      - eval_time: 5m
        alertname: HoldfastMemoryShort
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: b}
            exp_annotations:
              summary: "b is approaching a memory limit."
              runbook: docs/runbook.md#memory-is-short

  - name: A key is evicted.
    interval: 1m
    input_series:
      - {series: 'redis_evicted_keys_total{job="holdfast", instance="b"}', values: '0 0 0 1 1'}
    alert_rule_test:
      - eval_time: 4m
        alertname: HoldfastEvictions
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast}
            exp_annotations:
              summary: "Keys are being evicted because memory is low. Users may be logged out."
              runbook: docs/runbook.md#memory-is-short

  - name: A client sends FLUSHALL.
    interval: 1m
    input_series:
      - {series: 'redis_db_keys{job="holdfast", instance="a", db="db0"}', values: '9000x9 20x5'}
      - {series: 'redis_db_keys{job="holdfast", instance="b", db="db0"}', values: '9000x9 20x5'}
    alert_rule_test:
      - eval_time: 13m
        alertname: HoldfastSessionsVanished
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast}
            exp_annotations:
              summary: "More than half of the keys have disappeared in the last 15 minutes."
              runbook: docs/runbook.md#keys-have-vanished

  - name: Nearly all connections are in use.
    interval: 1m
    input_series:
      - {series: 'redis_connected_clients{job="holdfast", instance="b"}', values: '9000x9'}
      - {series: 'redis_max_clients{job="holdfast", instance="b"}', values: '10000x9'}
    alert_rule_test:
      - eval_time: 5m
        alertname: HoldfastManyClients
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: b}
            exp_annotations:
              summary: "b is close to maxclients and will soon reject connections."
              runbook: docs/runbook.md#clients-cannot-connect

  - name: A node has a different digest.
    interval: 1m
    input_series:
      - {series: 'holdfast_digest_differs{job="holdfast", instance="b"}', values: '1'}
      - {series: 'holdfast_digest_differs{job="holdfast", instance="a"}', values: '0'}
    alert_rule_test:
      - eval_time: 0m
        alertname: HoldfastDigestsDiffer
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast}
            exp_annotations:
              summary: "Data has diverged between nodes. One node has faulty memory or corrupt state."
              runbook: docs/runbook.md#digests-differ

  - name: Scripts exceed the time limit on one node and the memory limit on another.
    interval: 1m
    input_series:
      - {series: 'holdfast_script_time_aborts_total{job="holdfast", instance="a"}', values: '0x4 1x4'}
      - {series: 'holdfast_script_memory_aborts_total{job="holdfast", instance="b"}', values: '0x4 1x4'}
    alert_rule_test:
      - eval_time: 6m
        alertname: HoldfastScriptAborted
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: a}
            exp_annotations:
              summary: "A script exceeded its limit on a and was rolled back."
              runbook: docs/runbook.md#script-aborted
          - exp_labels: {severity: warning, job: holdfast, instance: b}
            exp_annotations:
              summary: "A script exceeded its limit on b and was rolled back."
              runbook: docs/runbook.md#script-aborted

  - name: A command has panicked.
    interval: 1m
    input_series:
      - {series: 'holdfast_apply_panics_total{job="holdfast", instance="b"}', values: '1'}
      - {series: 'holdfast_client_panics_total{job="holdfast", instance="b"}', values: '0'}
    alert_rule_test:
      - eval_time: 0m
        alertname: HoldfastDefect
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: b}
            exp_annotations:
              summary: "A command panicked on b. Report this bug and attach the log."
              runbook: docs/runbook.md#a-command-has-met-a-defect

  - name: A clock is slow by two seconds.
    interval: 1m
    input_series:
      - {series: 'holdfast_clock_skew_seconds{job="holdfast", instance="b"}', values: '-2x9'}
    alert_rule_test:
      - eval_time: 5m
        alertname: HoldfastClockWrong
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: b}
            exp_annotations:
              summary: "The clock on b is off by 2 s."
              runbook: docs/runbook.md#a-clock-is-wrong

  - name: All clocks differ.
    interval: 1m
    input_series:
      - {series: 'holdfast_clock_agreement{job="holdfast", instance="a"}', values: '0x9'}
      - {series: 'holdfast_clock_agreement{job="holdfast", instance="b"}', values: '0x9'}
    alert_rule_test:
      - eval_time: 8m
        alertname: HoldfastClocksDisagree
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast}
            exp_annotations:
              summary: "There is no majority of nodes whose clocks agree."
              runbook: docs/runbook.md#a-clock-is-wrong

  - name: Cluster time was stepped to match the clocks.
    interval: 1m
    input_series:
      - {series: 'holdfast_clock_steps_total{job="holdfast", instance="b"}', values: '0x5 1x4'}
    alert_rule_test:
      - eval_time: 9m
        alertname: HoldfastClusterTimeJumped
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast}
            exp_annotations:
              summary: "Cluster time was stepped because it differed from most node clocks by more than a second."
              runbook: docs/runbook.md#a-clock-is-wrong

  - name: A certificate expires in a day.
    interval: 1m
    input_series:
      - {series: 'holdfast_certificate_expiry_seconds{job="holdfast", instance="b", port="data", certificate="server"}', values: '86400'}
    alert_rule_test:
      - eval_time: 0m
        alertname: HoldfastCertificateEnds
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: b, port: data, certificate: server}
            exp_annotations:
              summary: "A certificate on b expires in 1d 0h 0m 0s."
              runbook: docs/runbook.md#a-certificate-ends

  - name: Entries do not reach a node.
    interval: 1m
    input_series:
      - {series: 'holdfast_raft_entries_lost_total{job="holdfast", instance="b"}', values: '0x5 3x4'}
    alert_rule_test:
      - eval_time: 9m
        alertname: HoldfastLargePacketsLost
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: b}
            exp_annotations:
              summary: "The network between the nodes is dropping large packets."
              runbook: docs/runbook.md#the-network-loses-large-packets

  - name: A replica falls behind the master.
    interval: 1m
    input_series:
      - {series: 'holdfast_peer_lag_entries{job="holdfast", instance="b", peer="n3"}', values: '20000+1000x15'}
      - {series: 'holdfast_leader{job="holdfast", instance="b"}', values: '1x15'}
    alert_rule_test:
      - eval_time: 14m
        alertname: HoldfastReplicaBehind
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: b, peer: n3}
            exp_annotations:
              summary: "n3 is falling behind the master."
              runbook: docs/runbook.md#a-replica-is-behind

  - name: A voter has a different election timeout.
    interval: 1m
    input_series:
      - {series: 'holdfast_lease_off{job="holdfast", instance="b", reason="voters"}', values: '1x9'}
    alert_rule_test:
      - eval_time: 8m
        alertname: HoldfastNoLease
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: b, reason: voters}
            exp_annotations:
              summary: "Lease reads are disabled, so reads are slower. The reason is \"voters\"."
              runbook: docs/runbook.md#the-lease-is-off

  - name: A node has a different password.
    interval: 1m
    input_series:
      - {series: 'holdfast_settings_differ{job="holdfast", instance="b"}', values: '1x9'}
    alert_rule_test:
      - eval_time: 8m
        alertname: HoldfastSettingsDiffer
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: b}
            exp_annotations:
              summary: "The nodes have different settings. Clients may fail after a failover."
              runbook: docs/runbook.md#settings-differ

  - name: A node was missed during an upgrade.
    interval: 1m
    input_series:
      - {series: 'redis_instance_info{job="holdfast", instance="a", holdfast_version="1.1"}', values: '1x90'}
      - {series: 'redis_instance_info{job="holdfast", instance="b", holdfast_version="1.2"}', values: '1x90'}
    alert_rule_test:
      - eval_time: 70m
        alertname: HoldfastVersionsDiffer
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast}
            exp_annotations:
              summary: "The nodes have been running different versions for more than an hour."
              runbook: docs/runbook.md#upgrade

  - name: A script exceeds its memory limit once.
    interval: 1m
    input_series:
      - {series: 'holdfast_script_time_aborts_total{job="holdfast", instance="a"}', values: '3x30'}
      - {series: 'holdfast_script_memory_aborts_total{job="holdfast", instance="a"}', values: '0x5 1x24'}
    alert_rule_test:
      - {eval_time: 4m, alertname: HoldfastScriptAborted, exp_alerts: []}
      - eval_time: 8m
        alertname: HoldfastScriptAborted
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: a}
            exp_annotations:
              summary: "A script exceeded its limit on a and was rolled back."
              runbook: docs/runbook.md#script-aborted
      - {eval_time: 20m, alertname: HoldfastScriptAborted, exp_alerts: []}
