# promtool test rules prometheus-alerts-test.yml
rule_files: [../chart/prometheus-alerts.yml]
evaluation_interval: 1m
tests:
  - name: one of three members is down
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", instance="a"}', values: "1x30"}
      - {series: 'up{job="etcd", instance="b"}', values: "1x30"}
      - {series: 'up{job="etcd", instance="c"}', values: "1x9 0x20"}
    alert_rule_test:
      - {eval_time: 8m, alertname: EtcdMemberDown}
      - {eval_time: 8m, alertname: EtcdMajorityAtRisk}
      - eval_time: 20m
        alertname: EtcdMemberDown
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: c}
            exp_annotations:
              summary: etcd member c cannot be scraped
              action: Check the service and its log on that host.
      - eval_time: 20m
        alertname: EtcdMajorityAtRisk
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd}
            exp_annotations:
              summary: etcd cluster etcd has lost its quorum, or will lose it with the next failure
              action: Start the missing members, or replace them.

  - name: one of five members is down
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", instance="a"}', values: "1x30"}
      - {series: 'up{job="etcd", instance="b"}', values: "1x30"}
      - {series: 'up{job="etcd", instance="c"}', values: "1x30"}
      - {series: 'up{job="etcd", instance="d"}', values: "1x30"}
      - {series: 'up{job="etcd", instance="e"}', values: "0x30"}
    alert_rule_test:
      - {eval_time: 20m, alertname: EtcdMajorityAtRisk}

  - name: a member is behind, and waits for an election
    interval: 1m
    input_series:
      - {series: 'etcd_swift_waiting{job="etcd", instance="c", situation="behind"}', values: "1x10"}
    alert_rule_test:
      - {eval_time: 2m, alertname: EtcdMemberWaiting}
      - eval_time: 5m
        alertname: EtcdMemberWaiting
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: c, situation: behind}
            exp_annotations:
              summary: "etcd member c waits at startup and serves no clients: behind"
              action: Run etcd-swift diagnose, and look up the situation in troubleshooting.md.

  - name: no leader
    interval: 1m
    input_series:
      - {series: 'etcd_server_has_leader{job="etcd", instance="a"}', values: "1x4 0x10"}
    alert_rule_test:
      - {eval_time: 4m, alertname: EtcdNoLeader}
      - eval_time: 8m
        alertname: EtcdNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd, instance: a}
            exp_annotations:
              summary: etcd member a has no leader and rejects writes
              action: Check that a quorum of the members is running, and that they can reach each other.

  - name: a slow disk
    interval: 1m
    input_series:
      - series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", instance="a", le="0.512"}'
        values: "0+90x30"
      - series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", instance="a", le="1.024"}'
        values: "0+100x30"
      - series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", instance="a", le="+Inf"}'
        values: "0+100x30"
    alert_rule_test:
      - eval_time: 20m
        alertname: EtcdSlowDiskSync
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: a}
            exp_annotations:
              summary: the p99 WAL fsync latency of a is 972.8ms
              action: Move other programs off the disk, or use a faster one; see troubleshooting.md#slow-fdatasync.

  - name: one disk stays slow, and another has a hiccup
    interval: 1m
    input_series:
      - {series: 'etcd_swift_slow_disk_seconds{job="etcd", instance="a"}', values: "0x4 0.2x10"}
      - {series: 'etcd_swift_slow_disk_seconds{job="etcd", instance="b"}', values: "0x7 3 0x6"}
    alert_rule_test:
      - {eval_time: 6m, alertname: EtcdDiskStaysSlow}
      - eval_time: 8m
        alertname: EtcdDiskStaysSlow
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: a}
            exp_annotations:
              summary: "the disk of a is slow or hangs: a WAL write takes 200ms"
              action: Check the disk that holds the WAL; see troubleshooting.md#slow-fdatasync.

  - name: the quota
    interval: 1m
    input_series:
      - series: 'etcd_mvcc_db_total_size_in_use_in_bytes{job="etcd", instance="a"}'
        values: "50x10 90x30"
      - {series: 'etcd_server_quota_backend_bytes{job="etcd", instance="a"}', values: "100x40"}
    alert_rule_test:
      - {eval_time: 9m, alertname: EtcdQuotaAlmostUsed}
      - eval_time: 30m
        alertname: EtcdQuotaAlmostUsed
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: a}
            exp_annotations:
              summary: the database of a uses 90% of its quota
              action: Save a snapshot and compact the history, or raise --quota-backend-bytes; see space.md.

  - name: the memory for stored data
    interval: 1m
    input_series:
      - {series: 'etcd_swift_stored_memory_bytes{job="etcd", instance="a", kind="keys"}', values: "50x20"}
      - {series: 'etcd_swift_stored_memory_bytes{job="etcd", instance="a", kind="leases"}', values: "0x10 40x10"}
      - {series: 'etcd_swift_stored_memory_limit_bytes{job="etcd", instance="a"}', values: "100x20"}
    alert_rule_test:
      - {eval_time: 9m, alertname: EtcdMemoryAlmostFull}
      - eval_time: 15m
        alertname: EtcdMemoryAlmostFull
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: a}
            exp_annotations:
              summary: the stored data of a uses 90% of its memory
              action: Give the member more memory, or delete data and compact; see space.md#the-memory-is-full.

  - name: a full minority
    interval: 1m
    input_series:
      - {series: 'etcd_swift_stored_memory_bytes{job="etcd", instance="a", kind="keys"}', values: "95x10 150x10"}
      - {series: 'etcd_swift_stored_memory_bytes{job="etcd", instance="b", kind="keys"}', values: "95x10 150x10"}
      - {series: 'etcd_swift_stored_memory_limit_bytes{job="etcd", instance="a"}', values: "100x20"}
      - {series: 'etcd_swift_stored_memory_limit_bytes{job="etcd", instance="b"}', values: "800x20"}
    alert_rule_test:
      - {eval_time: 9m, alertname: EtcdMemoryFull}
      - eval_time: 15m
        alertname: EtcdMemoryFull
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd, instance: a}
            exp_annotations:
              summary: the stored data has filled the memory of a
              action: Restart the member with more memory before the kernel kills it; see space.md#the-memory-is-full.

  - name: free space
    interval: 1m
    input_series:
      - series: 'etcd_swift_disk_available_bytes{job="etcd", instance="a", directory="data"}'
        values: "2000000000x10 900000000x10"
      - series: 'etcd_swift_disk_available_bytes{job="etcd", instance="a", directory="wal"}'
        values: "900000000x10 2000000x10"
      - {series: 'etcd_mvcc_db_total_size_in_bytes{job="etcd", instance="a"}', values: "1000000000x20"}
    alert_rule_test:
      - {eval_time: 9m, alertname: EtcdDiskAlmostFull}
      - eval_time: 15m
        alertname: EtcdDiskAlmostFull
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd, instance: a, directory: data}
            exp_annotations:
              summary: the data disk of a has 900MB free
              action: Make room on the disk, but delete no file of the member; see space.md#full-disk.
          - exp_labels: {severity: critical, job: etcd, instance: a, directory: wal}
            exp_annotations:
              summary: the wal disk of a has 2MB free
              action: Make room on the disk, but delete no file of the member; see space.md#full-disk.

  - name: backups
    interval: 1m
    input_series:
      - {series: 'etcd_swift_backup_interval_seconds{job="etcd", instance="a"}', values: "3600x400"}
      - {series: 'etcd_swift_backup_interval_seconds{job="etcd", instance="b"}', values: "3600x400"}
      - series: 'etcd_swift_backup_newest_timestamp_seconds{job="etcd", instance="a"}'
        values: "0x400"
      - series: 'etcd_swift_backup_newest_timestamp_seconds{job="etcd", instance="b"}'
        values: "0x60 3600x340"
      - {series: 'etcd_swift_backup_lost_total{job="etcd", instance="b"}', values: "0x60 1x340"}
      - {series: 'etcd_swift_backup_revision_went_back{job="etcd", instance="b"}', values: "0x60 1x340"}
      - {series: 'etcd_swift_backup_store_full{job="etcd", instance="b"}', values: "0x60 1x60 0x280"}
    alert_rule_test:
      - {eval_time: 50m, alertname: EtcdRevisionWentBack}
      - eval_time: 2h
        alertname: EtcdRevisionWentBack
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd}
            exp_annotations:
              summary: a backup has writes that etcd cluster etcd lacks
              action: Mount the right volumes, or restore a backup; see troubleshooting.md#revision-went-back.
      - {eval_time: 50m, alertname: EtcdBackupStoreFull}
      - eval_time: 3h
        alertname: EtcdBackupStoreFull
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd}
            exp_annotations:
              summary: backups of etcd cluster etcd are deleted early, because the backup store is full
              action: Add space, or lower --backup-retention.
      - {eval_time: 50m, alertname: EtcdBackupLost}
      - {eval_time: 3h, alertname: EtcdBackupTooOld}
      - eval_time: 4h
        alertname: EtcdBackupTooOld
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd}
            exp_annotations:
              summary: the newest backup of etcd cluster etcd is 3h 0m 0s old
              action: Search the members' logs for "backup failed", and correct the reason.
      - eval_time: 2h
        alertname: EtcdBackupLost
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: b}
            exp_annotations:
              summary: b found that earlier backups are corrupted or missing
              action: Run etcd-swift snapshot list URL --check to find the corrupted backups.

  - name: the archive lags on one member, and catches up
    interval: 1m
    input_series:
      - {series: 'etcd_swift_backup_archive_interval_seconds{job="etcd", instance="a"}', values: "10x20"}
      - {series: 'etcd_swift_backup_archive_interval_seconds{job="etcd", instance="b"}', values: "10x20"}
      - {series: 'etcd_swift_backup_archive_lag_seconds{job="etcd", instance="a"}', values: "60x20"}
      - {series: 'etcd_swift_backup_archive_lag_seconds{job="etcd", instance="b"}', values: "10+60x9 0x10"}
    alert_rule_test:
      - {eval_time: 2m, alertname: EtcdArchiveLags}
      - eval_time: 3m
        alertname: EtcdArchiveLags
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: b}
            exp_annotations:
              summary: the archive lags by 3m 10s on b
              action: Correct the error in the member's log; see troubleshooting.md#archiving-failed.
      - {eval_time: 11m, alertname: EtcdArchiveLags}

  - name: a snapshot of other data replaces a database
    interval: 1m
    input_series:
      - {series: 'etcd_swift_kept_databases{job="etcd", instance="a"}', values: "0x9 1x9"}
    alert_rule_test:
      - {eval_time: 8m, alertname: EtcdDatabaseReplaced}
      - eval_time: 12m
        alertname: EtcdDatabaseReplaced
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd, instance: a}
            exp_annotations:
              summary: a snapshot of other data has replaced the database of a
              action: Check that the cluster has your keys. The member's log names the database that it keeps.

  - name: a repair begins and does not finish
    interval: 1m
    input_series:
      - {series: 'etcd_swift_repair_last_timestamp_seconds{job="etcd", instance="a"}', values: "0x9 600x1500"}
      - {series: 'etcd_swift_repair_pending{job="etcd", instance="a"}', values: "0x9 1x20"}
    alert_rule_test:
      - {eval_time: 8m, alertname: EtcdMemberRepaired}
      - {eval_time: 15m, alertname: EtcdRepairStuck}
      - eval_time: 15m
        alertname: EtcdMemberRepaired
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: a}
            exp_annotations:
              summary: a has replaced corrupted files
              action: Check its disk, which may be failing.
      - eval_time: 25m
        alertname: EtcdRepairStuck
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd, instance: a}
            exp_annotations:
              summary: a has corrupted files, and its repair does not finish
              action: Read the member's log, which says what the repair is waiting for.
      - {eval_time: 25h, alertname: EtcdMemberRepaired}

  - name: two members report that a third one has other keys
    interval: 1m
    input_series:
      - {series: 'etcd_swift_hash_mismatch{job="etcd", instance="a", member="a"}', values: "0x20"}
      - {series: 'etcd_swift_hash_mismatch{job="etcd", instance="a", member="c"}', values: "0x9 1x10"}
      - {series: 'etcd_swift_hash_mismatch{job="etcd", instance="b", member="c"}', values: "0x9 1x10"}
    alert_rule_test:
      - {eval_time: 8m, alertname: EtcdHashMismatch}
      - eval_time: 15m
        alertname: EtcdHashMismatch
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd, member: c}
            exp_annotations:
              summary: the keys of c differ from those of other members
              action: This data inconsistency is not repaired automatically. Run etcd-swift diagnose.

  - name: the clients of one member have almost used up their share of its file descriptors
    interval: 1m
    input_series:
      - {series: 'process_open_fds{job="etcd", instance="a"}', values: "49152x20"}
      - {series: 'process_max_fds{job="etcd", instance="a"}', values: "65536x20"}
      - {series: 'process_open_fds{job="etcd", instance="b"}', values: "30000x20"}
      - {series: 'process_max_fds{job="etcd", instance="b"}', values: "65536x20"}
    alert_rule_test:
      - eval_time: 15m
        alertname: EtcdFileDescriptorsAlmostUsed
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: a}
            exp_annotations:
              summary: a has 75% of its file descriptors open
              action: Look for clients that leak connections, or raise the limit of open files.

  - name: a certificate has 30 days left after five minutes
    interval: 1m
    input_series:
      - series: >-
          etcd_swift_tls_certificate_expiry_timestamp_seconds{job="etcd", instance="a",
          file="ca.crt", name="ca", serial="01"}
        values: "2592300x10"
    alert_rule_test:
      - {eval_time: 4m, alertname: EtcdCertificateExpiresSoon}
      - eval_time: 6m
        alertname: EtcdCertificateExpiresSoon
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: a, file: ca.crt, name: ca, serial: "01"}
            exp_annotations:
              summary: the certificate ca in ca.crt on a expires in 29d 23h 59m 0s
              action: Renew the certificate; see tls.md#rotate-certificates.
      - {eval_time: 6m, alertname: EtcdCertificateAboutToExpire}

  - name: a certificate has 7 days left after five minutes, and is rotated
    interval: 1m
    input_series:
      - series: >-
          etcd_swift_tls_certificate_expiry_timestamp_seconds{job="etcd", instance="a",
          file="ca.crt", name="ca", serial="01"}
        values: "605100x7 stale"
    alert_rule_test:
      - {eval_time: 4m, alertname: EtcdCertificateAboutToExpire}
      - eval_time: 6m
        alertname: EtcdCertificateAboutToExpire
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd, instance: a, file: ca.crt, name: ca, serial: "01"}
            exp_annotations:
              summary: the certificate ca in ca.crt on a expires in 6d 23h 59m 0s
              action: Renew the certificate now, or new connections fail; see tls.md#rotate-certificates.
      - {eval_time: 8m, alertname: EtcdCertificateAboutToExpire}
      - {eval_time: 8m, alertname: EtcdCertificateExpiresSoon}

  - name: a certificate has expired
    interval: 1m
    input_series:
      - series: >-
          etcd_swift_tls_certificate_expiry_timestamp_seconds{job="etcd", instance="a",
          file="ca.crt", name="ca", serial="01"}
        values: "60x10"
    alert_rule_test:
      - eval_time: 5m
        alertname: EtcdCertificateExpiresSoon
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: a, file: ca.crt, name: ca, serial: "01"}
            exp_annotations:
              summary: the certificate ca in ca.crt on a has expired
              action: Renew the certificate; see tls.md#rotate-certificates.
      - eval_time: 5m
        alertname: EtcdCertificateAboutToExpire
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd, instance: a, file: ca.crt, name: ca, serial: "01"}
            exp_annotations:
              summary: the certificate ca in ca.crt on a has expired
              action: Renew the certificate now, or new connections fail; see tls.md#rotate-certificates.

  - name: a rejected application retries every two to three minutes, until it gets a new certificate
    interval: 1m
    input_series:
      - series: 'etcd_swift_tls_handshake_failures_total{job="etcd", instance="a", side="client"}'
        values: "0 1 1 2 2 2 3 3 4 4 4 5 5 6 6 6 7x10"
    alert_rule_test:
      - {eval_time: 10m, alertname: EtcdTLSHandshakesFailing}
      - eval_time: 15m
        alertname: EtcdTLSHandshakesFailing
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: a, side: client}
            exp_annotations:
              summary: TLS handshakes between a and a client keep failing
              action: Find the error in the log of that instance; see tls.md#if-a-certificate-is-rejected.
      - {eval_time: 22m, alertname: EtcdTLSHandshakesFailing}

  - name: diagnose runs every minute, and a client fails for a moment
    interval: 1m
    input_series:
      - series: 'etcd_swift_tls_handshake_failures_total{job="etcd", instance="a", side="peer"}'
        values: "0+3x30"
      - series: 'etcd_swift_tls_handshake_failures_total{job="etcd", instance="a", side="client"}'
        values: "0 0 50 100x27"
    alert_rule_test:
      - {eval_time: 4m, alertname: EtcdTLSHandshakesFailing}
      - {eval_time: 13m, alertname: EtcdTLSHandshakesFailing}
      - {eval_time: 30m, alertname: EtcdTLSHandshakesFailing}

  - name: one member keeps rejecting a peer, and another cannot open new connections to its peers
    interval: 1m
    input_series:
      - series: 'etcd_swift_tls_handshake_failures_total{job="etcd", instance="a", side="peer"}'
        values: "0+60x20"
      - {series: 'etcd_swift_peer_handshake_failing{job="etcd", instance="b", member_id="1"}', values: "1x20"}
      - {series: 'etcd_swift_peer_handshake_failing{job="etcd", instance="b", member_id="3"}', values: "1x20"}
    alert_rule_test:
      - {eval_time: 9m, alertname: EtcdTLSHandshakesFailing}
      - eval_time: 15m
        alertname: EtcdTLSHandshakesFailing
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: a, side: peer}
            exp_annotations:
              summary: TLS handshakes between a and a peer keep failing
              action: Find the error in the log of that instance; see tls.md#if-a-certificate-is-rejected.
          - exp_labels: {severity: warning, job: etcd, instance: b, side: peer}
            exp_annotations:
              summary: TLS handshakes between b and a peer keep failing
              action: Find the error in the log of that instance; see tls.md#if-a-certificate-is-rejected.
