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
      - {series: 'holdfast_voters_reachable{job="holdfast", instance="b"}', values: '3x59 2 3x61'}
      # c is partitioned from a, but b reaches both.
      - {series: 'holdfast_peer_up{job="holdfast", instance="a", peer="c"}', values: '0x121'}
      - {series: 'holdfast_peer_up{job="holdfast", instance="b", peer="c"}', values: '1x121'}
      - {series: 'holdfast_peer_up{job="holdfast", instance="b", peer="a"}', values: '1x59 0 1x61'}
      # The log grows and is truncated after each snapshot.
      - {series: 'holdfast_disk_free_bytes{job="holdfast", instance="b"}', values: '9e9-5e7x10 9e9-5e7x10 9e9-5e7x10 9e9-5e7x10 9e9-5e7x10 9e9-5e7x10 9e9-5e7x10 9e9-5e7x10 9e9-5e7x10 9e9-5e7x10 9e9-5e7x10'}
      - {series: 'holdfast_disk_low{job="holdfast", instance="b"}', values: '0x121'}
      - {series: 'holdfast_disk_reserved{job="holdfast", instance="b"}', values: '1x121'}
      - {series: 'holdfast_writes_rejected_disk{job="holdfast", instance="b"}', values: '0x121'}
      - {series: 'holdfast_snapshot_errors_total{job="holdfast", instance="b"}', values: '1x121'}
      # Backing up a large dataset takes minutes.
      - {series: 'holdfast_backup_age_seconds{job="holdfast", instance="a"}', values: '9x59 stale'}
      - {series: 'holdfast_backup_age_seconds{job="holdfast", instance="b"}', values: '_x61 0+60x5 9x54'}
      - {series: 'holdfast_backup_restorable_timestamp_seconds{job="holdfast", instance="b"}', values: '_x61 0x5 4000+60x54'}
      - {series: 'holdfast_backup_alarm{job="holdfast", instance="b", reason="failing"}', values: '_x61 1 0x59'}
      - {series: 'holdfast_fsync_p999_seconds{job="holdfast", instance="b"}', values: '0.02x121'}
      - {series: 'holdfast_election_timeout_seconds{job="holdfast", instance="b"}', values: '0.25x121'}
      - {series: 'holdfast_log_append_outstanding_seconds{job="holdfast", instance="b"}', values: '0.01x121'}
      - {series: 'holdfast_writes_rejected_memory{job="holdfast", instance="b"}', values: '0x121'}
      - {series: 'holdfast_memory_low{job="holdfast", instance="b"}', values: '0x121'}
      - {series: 'redis_memory_used_dataset_bytes{job="holdfast", instance="b"}', values: '5e8x121'}
      - {series: 'redis_memory_max_bytes{job="holdfast", instance="b"}', values: '0x121'}
      - {series: 'redis_evicted_keys_total{job="holdfast", instance="b"}', values: '0x121'}
      # A third of the sessions expire within minutes, and a starting node has none yet.
      - {series: 'redis_db_keys{job="holdfast", instance="b", db="db0"}', values: '9000x60 6000x60'}
      - {series: 'redis_db_keys{job="holdfast", instance="a", db="db0"}', values: '9000x60 0 6000x59'}
      - {series: 'redis_connected_clients{job="holdfast", instance="b"}', values: '7000x121'}
      - {series: 'redis_max_clients{job="holdfast", instance="b"}', values: '10000x121'}
      - {series: 'holdfast_raft_conflicting_members{job="holdfast", instance="b"}', values: '0x121'}
      - {series: 'holdfast_digest_mismatch{job="holdfast", instance="b"}', values: '0x121'}
      - {series: 'holdfast_apply_panics_total{job="holdfast", instance="b"}', values: '0x121'}
      - {series: 'holdfast_client_panics_total{job="holdfast", instance="b"}', values: '0x121'}
      - {series: 'holdfast_request_aborts_total{job="holdfast", instance="b"}', values: '3x121'}
      - {series: 'holdfast_clock_skew_seconds{job="holdfast", instance="b"}', values: '-0.4x121'}
      - {series: 'holdfast_clock_agreement{job="holdfast", instance="b"}', values: '1x121'}
      - {series: 'holdfast_clock_steps_total{job="holdfast", instance="b"}', values: '0x121'}
      - {series: 'holdfast_certificate_expiry_seconds{job="holdfast", instance="b", port="data", certificate="server"}', values: '2592000-60x121'}
      - {series: 'holdfast_raft_appends_dropped_total{job="holdfast", instance="b"}', values: '0x121'}
      # A replica catches up.
      - {series: 'holdfast_peer_lag_entries{job="holdfast", instance="b", peer="a"}', values: '90000-700x121'}
      - {series: 'holdfast_lease_invalid{job="holdfast", instance="a", reason="not-master"}', values: '1x121'}
      - {series: 'holdfast_settings_differ{job="holdfast", instance="b"}', values: '0x121'}
      # An upgrade takes half an hour.
      - {series: 'redis_instance_info{job="holdfast", instance="a", holdfast_version="1.1"}', values: '1x30 stale'}
      - {series: 'redis_instance_info{job="holdfast", instance="a", holdfast_version="1.2"}', values: '_x30 1x90'}
      - {series: 'redis_instance_info{job="holdfast", instance="b", holdfast_version="1.1"}', values: '1x60 stale'}
      - {series: 'redis_instance_info{job="holdfast", instance="b", holdfast_version="1.2"}', values: '_x60 1x60'}
      # The primary cluster of this standby holds an election.
      - {series: 'holdfast_standby_problem{job="holdfast", instance="b"}', values: '0x60 1 0x60'}
      - {series: 'holdfast_standby_lag_seconds{job="holdfast", instance="b"}', values: '-1x10 1x50 70 1x60'}
    alert_rule_test:
      - {eval_time: 62m, alertname: HoldfastNoMaster, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastNoMaster, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastQuorumAtRisk, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastQuorumAtRisk, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastNodeDown, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastNodeDown, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastNodeNotScraped, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastNodeNotScraped, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastFrequentFailovers, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastFrequentFailovers, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastStandbyLag, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastStandbyLag, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastFenced, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastFenced, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastPeerProblem, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastPeerProblem, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastPreflightFailing, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastPreflightFailing, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastDiskFull, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastDiskFull, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastDiskLow, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastDiskLow, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastDiskFillingUp, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastDiskFillingUp, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastSnapshotsFailing, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastSnapshotsFailing, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastNoBackup, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastNoBackup, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastBackupProblem, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastBackupProblem, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastBackupStale, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastBackupStale, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastBackupGap, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastBackupGap, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastSlowDisk, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastSlowDisk, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastDiskStalled, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastDiskStalled, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastOutOfMemory, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastOutOfMemory, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastMemoryLow, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastMemoryLow, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastEvictions, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastEvictions, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastKeysDisappeared, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastKeysDisappeared, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastTooManyClients, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastTooManyClients, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastLostWrites, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastLostWrites, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastDigestMismatch, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastDigestMismatch, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastCommandPanicked, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastCommandPanicked, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastClockSkew, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastClockSkew, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastClocksDisagree, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastClocksDisagree, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastClusterTimeJumped, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastClusterTimeJumped, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastCertificateExpiring, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastCertificateExpiring, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastLargePacketsLost, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastLargePacketsLost, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastReplicationLag, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastReplicationLag, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastLeaseReadsDisabled, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastLeaseReadsDisabled, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastSettingsMismatch, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastSettingsMismatch, exp_alerts: []}
      - {eval_time: 62m, alertname: HoldfastVersionMismatch, exp_alerts: []}
      - {eval_time: 2h, alertname: HoldfastVersionMismatch, exp_alerts: []}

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
              runbook: holdfast runbook no-master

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
              runbook: holdfast runbook no-master

  - name: Prometheus has no targets.
    interval: 1m
    alert_rule_test:
      - eval_time: 3m
        alertname: HoldfastNoMaster
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: "The cluster has no reachable master. Reads and writes are unavailable."
              runbook: holdfast runbook no-master

  - name: One of three nodes is dead.
    interval: 1m
    input_series:
      - {series: 'holdfast_voters{job="holdfast", instance="b"}', values: '3x9'}
      - {series: 'holdfast_voters_reachable{job="holdfast", instance="b"}', values: '3 2x8'}
    alert_rule_test:
      - eval_time: 5m
        alertname: HoldfastQuorumAtRisk
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast}
            exp_annotations:
              summary: "One more node failure will cause a loss of quorum."
              runbook: holdfast runbook node-down

  - name: The remaining nodes cannot reach n3.
    interval: 1m
    input_series:
      - {series: 'holdfast_peer_up{job="holdfast", instance="a", peer="n3"}', values: '0x9'}
      - {series: 'holdfast_peer_up{job="holdfast", instance="b", peer="n3"}', values: '0x9'}
    alert_rule_test:
      - eval_time: 5m
        alertname: HoldfastNodeDown
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, peer: n3}
            exp_annotations:
              summary: "n3 is unreachable from all other nodes."
              runbook: holdfast runbook node-down

  - name: A node is missing from the scrape targets.
    interval: 1m
    input_series:
      - {series: 'holdfast_voters_reachable{job="holdfast", instance="b"}', values: '3x9'}
      - {series: 'redis_up{job="holdfast", instance="a"}', values: '1x9'}
      - {series: 'redis_up{job="holdfast", instance="b"}', values: '1x9'}
    alert_rule_test:
      - eval_time: 8m
        alertname: HoldfastNodeNotScraped
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast}
            exp_annotations:
              summary: "A running node is not being scraped. Check the Prometheus targets."
              runbook: holdfast runbook node-not-scraped

  - name: Elections happen repeatedly.
    interval: 1m
    input_series:
      - {series: 'holdfast_raft_term{job="holdfast", instance="b"}', values: '1 2 2 3 3 4 4 5 5 6'}
    alert_rule_test:
      - eval_time: 9m
        alertname: HoldfastFrequentFailovers
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast}
            exp_annotations:
              summary: "The master has changed 5 times in the last hour."
              runbook: holdfast runbook frequent-failovers

  - name: A standby has lost contact with the primary cluster.
    interval: 1m
    input_series:
      - {series: 'holdfast_standby_lag_seconds{job="holdfast", instance="a"}', values: '1 1+60x5'}
      - {series: 'holdfast_standby_lag_seconds{job="holdfast", instance="b"}', values: '1 1+60x5'}
    alert_rule_test:
      - eval_time: 5m
        alertname: HoldfastStandbyLag
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast}
            exp_annotations:
              summary: "The standby is more than a minute behind. Unreplicated writes will be lost if the primary cluster fails."
              runbook: holdfast runbook standby-problems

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
              runbook: holdfast runbook standby-problems

  - name: A standby cannot log in to its primary cluster.
    interval: 1m
    input_series:
      - {series: 'holdfast_standby_problem{job="holdfast", instance="a"}', values: '0 1x15'}
    alert_rule_test:
      - {eval_time: 2m, alertname: HoldfastPeerProblem, exp_alerts: []}
      - eval_time: 4m
        alertname: HoldfastPeerProblem
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast}
            exp_annotations:
              summary: "There is a replication problem with the standby, primary or import source. Run holdfast status for the cause."
              runbook: holdfast runbook standby-problems

  - name: A standby lacks a user that its primary cluster has.
    interval: 1m
    input_series:
      - {series: 'holdfast_preflight_findings{job="holdfast", instance="a"}', values: '0 1x15'}
    alert_rule_test:
      - {eval_time: 2m, alertname: HoldfastPreflightFailing, exp_alerts: []}
      - eval_time: 12m
        alertname: HoldfastPreflightFailing
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast}
            exp_annotations:
              summary: "The preflight check is failing and would block a cutover or promotion. Run holdfast status for the findings."
              runbook: holdfast runbook standby-problems

  - name: The master rejects writes.
    interval: 1m
    input_series:
      - {series: 'holdfast_writes_rejected_disk{job="holdfast", instance="b"}', values: '0 1'}
    alert_rule_test:
      - eval_time: 1m
        alertname: HoldfastDiskFull
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast, instance: b}
            exp_annotations:
              summary: "Writes are being rejected with MISCONF because disk space is low."
              runbook: holdfast runbook disk-full

  - name: Disk space is low.
    interval: 1m
    input_series:
      - {series: 'holdfast_disk_low{job="holdfast", instance="b"}', values: '1x9'}
      - {series: 'holdfast_disk_reserved{job="holdfast", instance="b"}', values: '1x9'}
    alert_rule_test:
      - eval_time: 5m
        alertname: HoldfastDiskLow
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast, instance: b}
            exp_annotations:
              summary: "b is low on disk space."
              runbook: holdfast runbook disk-full

  - name: A node has released its disk reserve.
    interval: 1m
    input_series:
      - {series: 'holdfast_disk_low{job="holdfast", instance="b"}', values: '0x9'}
      - {series: 'holdfast_disk_reserved{job="holdfast", instance="b"}', values: '0x9'}
    alert_rule_test:
      - eval_time: 5m
        alertname: HoldfastDiskLow
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast, instance: b}
            exp_annotations:
              summary: "b is low on disk space."
              runbook: holdfast runbook disk-full

  - name: Disk usage grows by 1 GB per hour.
    interval: 1m
    input_series:
      - {series: 'holdfast_disk_free_bytes{job="holdfast", instance="b"}', values: '2e10-16666666x200'}
    alert_rule_test:
      - eval_time: 3h
        alertname: HoldfastDiskFillingUp
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: b}
            exp_annotations:
              summary: "The disk on b is predicted to fill up within 24 hours."
              runbook: holdfast runbook disk-full

  - name: A snapshot fails.
    interval: 1m
    input_series:
      - {series: 'holdfast_snapshot_errors_total{job="holdfast", instance="b"}', values: '0x5 1x5'}
    alert_rule_test:
      - eval_time: 9m
        alertname: HoldfastSnapshotsFailing
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: b}
            exp_annotations:
              summary: "b is failing to take snapshots, so its log keeps growing."
              runbook: holdfast runbook disk-full

  - name: The backup target is down.
    interval: 1m
    input_series:
      - {series: 'holdfast_backup_age_seconds{job="holdfast", instance="b"}', values: '0+60x20'}
    alert_rule_test:
      - eval_time: 12m
        alertname: HoldfastBackupStale
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast}
            exp_annotations:
              summary: "The newest restorable backup is 12m 0s old."
              runbook: holdfast runbook backup-failures

  - name: No backup was ever saved, and the master changes.
    interval: 1m
    input_series:
      - {series: 'holdfast_backup_restorable_timestamp_seconds{job="holdfast", instance="a"}', values: '0x7 stale'}
      - {series: 'holdfast_backup_restorable_timestamp_seconds{job="holdfast", instance="b"}', values: '_x8 0x7'}
      - {series: 'holdfast_backup_age_seconds{job="holdfast", instance="b"}', values: '_x8 Inf Inf Inf Inf'}
    alert_rule_test:
      - {eval_time: 11m, alertname: HoldfastBackupStale, exp_alerts: []}
      - eval_time: 11m
        alertname: HoldfastNoBackup
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast}
            exp_annotations:
              summary: Backups are enabled, but no restorable backup is known.
              runbook: holdfast runbook backup-failures

  - name: A clone saves to the same backup location.
    interval: 1m
    input_series:
      - {series: 'holdfast_backup_alarm{job="holdfast", instance="b", reason="conflict"}', values: '0 1x9'}
    alert_rule_test:
      - eval_time: 8m
        alertname: HoldfastBackupProblem
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, reason: conflict}
            exp_annotations:
              summary: "Backups need attention: conflict. Run holdfast status."
              runbook: holdfast runbook backup-failures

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
              runbook: holdfast runbook backup-failures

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
              runbook: holdfast runbook slow-disk

  - name: An append has been in flight for two seconds.
    interval: 1m
    input_series:
      - {series: 'holdfast_log_append_outstanding_seconds{job="holdfast", instance="b"}', values: '2'}
    alert_rule_test:
      - eval_time: 0m
        alertname: HoldfastDiskStalled
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast, instance: b}
            exp_annotations:
              summary: "The disk on b is not responding."
              runbook: holdfast runbook slow-disk

  - name: The master rejects new data.
    interval: 1m
    input_series:
      - {series: 'holdfast_writes_rejected_memory{job="holdfast", instance="b"}', values: '1'}
    alert_rule_test:
      - eval_time: 0m
        alertname: HoldfastOutOfMemory
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast, instance: b}
            exp_annotations:
              summary: "Commands that add data are being rejected with OOM errors."
              runbook: holdfast runbook out-of-memory

  - name: A process approaches its memory limit.
    interval: 1m
    input_series:
      - {series: 'holdfast_memory_low{job="holdfast", instance="b"}', values: '1x9'}
    alert_rule_test:
      - eval_time: 5m
        alertname: HoldfastMemoryLow
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: b}
            exp_annotations:
              summary: "b is approaching a memory limit."
              runbook: holdfast runbook out-of-memory

  - name: The dataset approaches maxmemory.
    interval: 1m
    input_series:
      - {series: 'redis_memory_used_dataset_bytes{job="holdfast", instance="b"}', values: '95x9'}
      - {series: 'redis_memory_max_bytes{job="holdfast", instance="b"}', values: '100x9'}
    alert_rule_test:
      - eval_time: 5m
        alertname: HoldfastMemoryLow
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: b}
            exp_annotations:
              summary: "b is approaching a memory limit."
              runbook: holdfast runbook out-of-memory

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
              runbook: holdfast runbook out-of-memory

  - name: A client sends FLUSHALL.
    interval: 1m
    input_series:
      - {series: 'redis_db_keys{job="holdfast", instance="a", db="db0"}', values: '9000x9 20x5'}
      - {series: 'redis_db_keys{job="holdfast", instance="b", db="db0"}', values: '9000x9 20x5'}
    alert_rule_test:
      - eval_time: 13m
        alertname: HoldfastKeysDisappeared
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast}
            exp_annotations:
              summary: "More than half of the keys have disappeared in the last 15 minutes."
              runbook: holdfast runbook missing-keys

  - name: Nearly all connections are in use.
    interval: 1m
    input_series:
      - {series: 'redis_connected_clients{job="holdfast", instance="b"}', values: '9000x9'}
      - {series: 'redis_max_clients{job="holdfast", instance="b"}', values: '10000x9'}
    alert_rule_test:
      - eval_time: 5m
        alertname: HoldfastTooManyClients
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: b}
            exp_annotations:
              summary: "b is close to maxclients and will soon reject connections."
              runbook: holdfast runbook clients-cannot-connect

  - name: A member has a conflicting log.
    interval: 1m
    input_series:
      - {series: 'holdfast_raft_conflicting_members{job="holdfast", instance="b"}', values: '1'}
    alert_rule_test:
      - eval_time: 0m
        alertname: HoldfastLostWrites
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast}
            exp_annotations:
              summary: "The cluster has lost acknowledged writes. Keep the data directory of the stopped node."
              runbook: holdfast runbook lost-writes

  - name: A node has a different digest.
    interval: 1m
    input_series:
      - {series: 'holdfast_digest_mismatch{job="holdfast", instance="b"}', values: '1'}
      - {series: 'holdfast_digest_mismatch{job="holdfast", instance="a"}', values: '0'}
    alert_rule_test:
      - eval_time: 0m
        alertname: HoldfastDigestMismatch
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast}
            exp_annotations:
              summary: "Data has diverged between nodes, possibly because of faulty memory."
              runbook: holdfast runbook digest-mismatch

  - name: A command has panicked.
    interval: 1m
    input_series:
      - {series: 'holdfast_apply_panics_total{job="holdfast", instance="b"}', values: '1'}
      - {series: 'holdfast_client_panics_total{job="holdfast", instance="b"}', values: '0'}
    alert_rule_test:
      - eval_time: 0m
        alertname: HoldfastCommandPanicked
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: b}
            exp_annotations:
              summary: "A command panicked on b. Report this bug and attach the log."
              runbook: holdfast runbook command-panicked

  - name: A clock is slow by two seconds.
    interval: 1m
    input_series:
      - {series: 'holdfast_clock_skew_seconds{job="holdfast", instance="b"}', values: '-2x9'}
    alert_rule_test:
      - eval_time: 5m
        alertname: HoldfastClockSkew
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: b}
            exp_annotations:
              summary: "The clock on b is off by 2 s."
              runbook: holdfast runbook clock-skew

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
              summary: "The node clocks differ so much that no majority agrees on the time."
              runbook: holdfast runbook clock-skew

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
              summary: "Cluster time was stepped to match a majority of the node clocks. Keys may have expired early."
              runbook: holdfast runbook clock-skew

  - name: A certificate expires in a day.
    interval: 1m
    input_series:
      - {series: 'holdfast_certificate_expiry_seconds{job="holdfast", instance="b", port="data", certificate="server"}', values: '86400'}
    alert_rule_test:
      - eval_time: 0m
        alertname: HoldfastCertificateExpiring
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: b, port: data, certificate: server}
            exp_annotations:
              summary: "A certificate on b expires in 1d 0h 0m 0s."
              runbook: holdfast runbook certificate-expired

  - name: Entries do not reach a node.
    interval: 1m
    input_series:
      - {series: 'holdfast_raft_appends_dropped_total{job="holdfast", instance="b"}', values: '0x5 3x4'}
    alert_rule_test:
      - eval_time: 9m
        alertname: HoldfastLargePacketsLost
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: b}
            exp_annotations:
              summary: "The network between the nodes is dropping large packets."
              runbook: holdfast runbook mtu-mismatch

  - name: A replica falls behind the master.
    interval: 1m
    input_series:
      - {series: 'holdfast_peer_lag_entries{job="holdfast", instance="b", peer="n3"}', values: '20000+1000x15'}
      - {series: 'holdfast_leader{job="holdfast", instance="b"}', values: '1x15'}
    alert_rule_test:
      - eval_time: 14m
        alertname: HoldfastReplicationLag
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: b, peer: n3}
            exp_annotations:
              summary: "n3 is falling behind the master."
              runbook: holdfast runbook replication-lag

  - name: A voter has a different election timeout.
    interval: 1m
    input_series:
      - {series: 'holdfast_lease_invalid{job="holdfast", instance="b", reason="voters"}', values: '1x9'}
    alert_rule_test:
      - eval_time: 8m
        alertname: HoldfastLeaseReadsDisabled
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: b, reason: voters}
            exp_annotations:
              summary: "Lease reads are disabled, so reads are slower. The reason is \"voters\"."
              runbook: holdfast runbook lease-reads-disabled

  - name: A node has a different password.
    interval: 1m
    input_series:
      - {series: 'holdfast_settings_differ{job="holdfast", instance="b"}', values: '1x9'}
    alert_rule_test:
      - eval_time: 8m
        alertname: HoldfastSettingsMismatch
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: b}
            exp_annotations:
              summary: "Settings differ between nodes, so clients may fail after a failover."
              runbook: holdfast runbook settings-mismatch

  - name: A node was missed during an upgrade.
    interval: 1m
    input_series:
      - {series: 'redis_instance_info{job="holdfast", instance="a", holdfast_version="1.1"}', values: '1x90'}
      - {series: 'redis_instance_info{job="holdfast", instance="b", holdfast_version="1.2"}', values: '1x90'}
    alert_rule_test:
      - eval_time: 70m
        alertname: HoldfastVersionMismatch
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast}
            exp_annotations:
              summary: "The nodes have been running different versions for more than an hour."
              runbook: holdfast runbook rolling-upgrade

  - name: A request exceeds a limit once.
    interval: 1m
    input_series:
      - {series: 'holdfast_request_aborts_total{job="holdfast", instance="a"}', values: '0x5 1x24'}
    alert_rule_test:
      - {eval_time: 4m, alertname: HoldfastRequestAborted, exp_alerts: []}
      - eval_time: 8m
        alertname: HoldfastRequestAborted
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: a}
            exp_annotations:
              summary: "A command, transaction or script exceeded a limit on a and was rolled back."
              runbook: holdfast runbook request-aborted
      - {eval_time: 20m, alertname: HoldfastRequestAborted, exp_alerts: []}

  - name: One session policy finds no owners until a user logs in; others are indexing or unused.
    interval: 1m
    input_series:
      - {series: 'holdfast_session_keys{job="holdfast", instance="a", policy="web"}', values: '9x45'}
      - {series: 'holdfast_session_active{job="holdfast", instance="a", policy="web"}', values: '0x40 1x4'}
      - {series: 'holdfast_session_indexing{job="holdfast", instance="a", policy="web"}', values: '0x45'}
      - {series: 'holdfast_session_keys{job="holdfast", instance="b", policy="web"}', values: '9x45'}
      - {series: 'holdfast_session_active{job="holdfast", instance="b", policy="web"}', values: '0x45'}
      - {series: 'holdfast_session_indexing{job="holdfast", instance="b", policy="web"}', values: '0x45'}
      - {series: 'holdfast_session_keys{job="holdfast", instance="a", policy="new"}', values: '9x45'}
      - {series: 'holdfast_session_active{job="holdfast", instance="a", policy="new"}', values: '0x45'}
      - {series: 'holdfast_session_indexing{job="holdfast", instance="a", policy="new"}', values: '1x45'}
      - {series: 'holdfast_session_keys{job="holdfast", instance="a", policy="unused"}', values: '0x45'}
      - {series: 'holdfast_session_active{job="holdfast", instance="a", policy="unused"}', values: '0x45'}
      - {series: 'holdfast_session_indexing{job="holdfast", instance="a", policy="unused"}', values: '0x45'}
    alert_rule_test:
      - {eval_time: 25m, alertname: HoldfastSessionOwnersNotFound, exp_alerts: []}
      - eval_time: 35m
        alertname: HoldfastSessionOwnersNotFound
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, policy: web}
            exp_annotations:
              summary: "Session policy web finds no owners, or cannot read many of its keys."
              runbook: holdfast runbook session-owners-not-found
      - {eval_time: 43m, alertname: HoldfastSessionOwnersNotFound, exp_alerts: []}

  - name: One session policy locks users out, which a node that has just restarted has not seen.
    interval: 1m
    input_series:
      - {series: 'holdfast_session_lockout{job="holdfast", instance="a", policy="php"}', values: '0x4 1x5'}
      - {series: 'holdfast_session_lockout{job="holdfast", instance="b", policy="php"}', values: '0x10'}
      - {series: 'holdfast_session_lockout{job="holdfast", instance="a", policy="web"}', values: '0x10'}
    alert_rule_test:
      - {eval_time: 4m, alertname: HoldfastSessionLockout, exp_alerts: []}
      - eval_time: 9m
        alertname: HoldfastSessionLockout
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, policy: php}
            exp_annotations:
              summary: "Session policy php appears to lock users out. If so, set TOMBSTONE 0."
              runbook: holdfast runbook session-lockout

  - name: One session policy cannot read many keys and drops tombstones; another has a few locks.
    interval: 1m
    input_series:
      - {series: 'holdfast_session_keys{job="holdfast", instance="a", policy="web"}', values: '1000x35'}
      - {series: 'holdfast_session_unreadable_keys{job="holdfast", instance="a", policy="web"}', values: '51x35'}
      - {series: 'holdfast_session_tombstones_dropped_total{job="holdfast", instance="a", policy="web"}', values: '0x5 9x30'}
      - {series: 'holdfast_session_keys{job="holdfast", instance="a", policy="php"}', values: '10x35'}
      - {series: 'holdfast_session_unreadable_keys{job="holdfast", instance="a", policy="php"}', values: '4x35'}
    alert_rule_test:
      - eval_time: 35m
        alertname: HoldfastSessionOwnersNotFound
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, policy: web}
            exp_annotations:
              summary: "Session policy web finds no owners, or cannot read many of its keys."
              runbook: holdfast runbook session-owners-not-found
      - eval_time: 8m
        alertname: HoldfastSessionTombstonesDropped
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, policy: web}
            exp_annotations:
              summary: "Session policy web is dropping tombstones early to save memory."
              runbook: holdfast runbook session-tombstones-dropped
      - {eval_time: 20m, alertname: HoldfastSessionTombstonesDropped, exp_alerts: []}

  - name: The shards have every problem for 15 minutes, after which only one node is cut off.
    interval: 1m
    input_series:
      - {series: 'holdfast_shard_unserved_slots{job="holdfast", instance="a"}', values: '5461x15 0x5'}
      - {series: 'holdfast_shard_unserved_slots{job="holdfast", instance="b"}', values: '5461x20'}
      - {series: 'holdfast_shard_problem{job="holdfast", instance="a", problem="shard-unavailable"}', values: '1x15 0x5'}
      - {series: 'holdfast_shard_problem{job="holdfast", instance="a", problem="shard-needs-repair"}', values: '1x15 0x5'}
      - {series: 'holdfast_shard_problem{job="holdfast", instance="a", problem="slot-migration-stalled"}', values: '1x15 0x5'}
      - {series: 'holdfast_shard_problem{job="holdfast", instance="a", problem="shards-differ"}', values: '1x15 0x5'}
    alert_rule_test:
      - eval_time: 12m
        alertname: HoldfastSlotsNotServed
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast}
            exp_annotations:
              summary: "Some hash slots are not served. Run holdfast shard status."
              runbook: holdfast runbook shard-unavailable
      - {eval_time: 18m, alertname: HoldfastSlotsNotServed, exp_alerts: []}
      - eval_time: 12m
        alertname: HoldfastShardUnavailable
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast}
            exp_annotations:
              summary: "A node cannot reach a shard, or that shard has no master."
              runbook: holdfast runbook shard-unavailable
      - {eval_time: 18m, alertname: HoldfastShardUnavailable, exp_alerts: []}
      - eval_time: 12m
        alertname: HoldfastShardNeedsRepair
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast}
            exp_annotations:
              summary: "A shard needs a repair, or is not part of the deployment. Run holdfast status."
              runbook: holdfast runbook shard-needs-repair
      - {eval_time: 18m, alertname: HoldfastShardNeedsRepair, exp_alerts: []}
      - eval_time: 12m
        alertname: HoldfastSlotMigrationStalled
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast}
            exp_annotations:
              summary: "A slot migration is stalled. Run holdfast shard status."
              runbook: holdfast runbook slot-migration-stalled
      - {eval_time: 18m, alertname: HoldfastSlotMigrationStalled, exp_alerts: []}
      - eval_time: 12m
        alertname: HoldfastShardsDiffer
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast}
            exp_annotations:
              summary: "Users, session policies or functions differ between shards."
              runbook: holdfast runbook shards-differ
      - {eval_time: 18m, alertname: HoldfastShardsDiffer, exp_alerts: []}
