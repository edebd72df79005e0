# Prometheus alerting rules for etcd-swift and etcd. The scrape job's name must contain "etcd".
# Check changes with: promtool test rules packaging/monitoring/prometheus-alerts-test.yml
groups:
  - name: etcd
    rules:
      - alert: EtcdMemberDown
        expr: up{job=~".*etcd.*"} == 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "etcd member {{ $labels.instance }} cannot be scraped"
          action: "Check the service and its log on that host."

      - alert: EtcdMemberWaiting
        expr: etcd_swift_waiting{job=~".*etcd.*"} > 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "etcd member {{ $labels.instance }} waits at startup and serves no clients: {{ $labels.situation }}"
          action: "Run etcd-swift diagnose, and look up the situation in troubleshooting.md."

      - alert: EtcdMajorityAtRisk
        expr: count by (job) (up{job=~".*etcd.*"} == 0) >= floor((count by (job) (up{job=~".*etcd.*"}) - 1) / 2) > 0
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "etcd cluster {{ $labels.job }} has lost its quorum, or will lose it with the next failure"
          action: "Start the missing members, or replace them."

      - alert: EtcdNoLeader
        expr: etcd_server_has_leader{job=~".*etcd.*"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "etcd member {{ $labels.instance }} has no leader and rejects writes"
          action: "Check that a quorum of the members is running, and that they can reach each other."

      - alert: EtcdFrequentLeaderChanges
        expr: increase(etcd_server_leader_changes_seen_total{job=~".*etcd.*"}[15m]) >= 4
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "etcd member {{ $labels.instance }} saw {{ $value | humanize }} leader changes in 15 minutes"
          action: "Check the disks, CPUs and network; see troubleshooting.md#frequent-leader-elections."

      - alert: EtcdFailedProposals
        expr: rate(etcd_server_proposals_failed_total{job=~".*etcd.*"}[15m]) > 0.02
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "writes through etcd member {{ $labels.instance }} fail"
          action: "Run etcd-swift diagnose."

      - alert: EtcdSlowDiskSync
        expr: >-
          histogram_quantile(0.99, sum by (job, instance, le)
          (rate(etcd_disk_wal_fsync_duration_seconds_bucket{job=~".*etcd.*"}[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "the p99 WAL fsync latency of {{ $labels.instance }} is {{ $value | humanizeDuration }}"
          action: "Move other programs off the disk, or use a faster one; see troubleshooting.md#slow-fdatasync."

      - alert: EtcdDiskStaysSlow
        expr: etcd_swift_slow_disk_seconds{job=~".*etcd.*"} > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "the disk of {{ $labels.instance }} is slow or hangs: a WAL write takes {{ $value | humanizeDuration }}"
          action: "Check the disk that holds the WAL; see troubleshooting.md#slow-fdatasync."

      - alert: EtcdSlowCommits
        expr: >-
          histogram_quantile(0.99, sum by (job, instance, le)
          (rate(etcd_disk_backend_commit_duration_seconds_bucket{job=~".*etcd.*"}[5m]))) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "the p99 database commit latency of {{ $labels.instance }} is {{ $value | humanizeDuration }}"

      - alert: EtcdQuotaAlmostUsed
        expr: >-
          last_over_time(etcd_mvcc_db_total_size_in_use_in_bytes{job=~".*etcd.*"}[5m])
          / last_over_time(etcd_server_quota_backend_bytes{job=~".*etcd.*"}[5m]) > 0.85
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "the database of {{ $labels.instance }} uses {{ $value | humanizePercentage }} of its quota"
          action: "Save a snapshot and compact the history, or raise --quota-backend-bytes; see space.md."

      - alert: EtcdMemoryAlmostFull
        expr: >-
          sum without (kind) (etcd_swift_stored_memory_bytes{job=~".*etcd.*"})
          / etcd_swift_stored_memory_limit_bytes > 0.8
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "the stored data of {{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory"
          action: "Give the member more memory, or delete data and compact; see space.md#the-memory-is-full."

      # No alarm protects this member while a quorum has room.
      - alert: EtcdMemoryFull
        expr: >-
          sum without (kind) (etcd_swift_stored_memory_bytes{job=~".*etcd.*"})
          / etcd_swift_stored_memory_limit_bytes > 1
        labels: {severity: critical}
        annotations:
          summary: "the stored data has filled the memory of {{ $labels.instance }}"
          action: "Restart the member with more memory before the kernel kills it; see space.md#the-memory-is-full."

      # The WAL grows in segments of 64 MB. A snapshot or a repair needs room for a second database.
      - alert: EtcdDiskAlmostFull
        expr: >-
          etcd_swift_disk_available_bytes{job=~".*etcd.*"} < 256 * 2^20
          or etcd_swift_disk_available_bytes{job=~".*etcd.*", directory="data"}
          < ignoring (directory) group_left () etcd_mvcc_db_total_size_in_bytes + 256 * 2^20
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "the {{ $labels.directory }} disk of {{ $labels.instance }} has {{ $value | humanize }}B free"
          action: "Make room on the disk, but delete no file of the member; see space.md#full-disk."

      - alert: EtcdFileDescriptorsAlmostUsed
        # A member accepts no more clients when they use about 80 % of its file descriptors.
        expr: process_open_fds{job=~".*etcd.*"} / process_max_fds > 0.7
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} of its file descriptors open"
          action: "Look for clients that leak connections, or raise the limit of open files."

      - alert: EtcdSlowWatchers
        expr: etcd_debugging_mvcc_slow_watcher_total{job=~".*etcd.*"} > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} watchers of {{ $labels.instance }} read events more slowly than they occur"

      - alert: EtcdAuditLogFailing
        expr: etcd_swift_audit_log_writable{job=~".*etcd.*"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot write its audit log, and serves requests without records"
          action: "Check the file system of the audit log; see monitor.md#audit-log."

      - alert: EtcdHashMismatch
        expr: max without (instance, pod) (etcd_swift_hash_mismatch{job=~".*etcd.*"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "the keys of {{ $labels.member }} differ from those of other members"
          action: "This data inconsistency is not repaired automatically. Run etcd-swift diagnose."

      - alert: EtcdDatabaseReplaced
        expr: etcd_swift_kept_databases{job=~".*etcd.*"} > 0
        labels: {severity: critical}
        annotations:
          summary: "a snapshot of other data has replaced the database of {{ $labels.instance }}"
          action: "Check that the cluster has your keys. The member's log names the database that it keeps."

      - alert: EtcdMemberRepaired
        expr: time() - (etcd_swift_repair_last_timestamp_seconds{job=~".*etcd.*"} > 0) < 86400
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has replaced corrupted files"
          action: "Check its disk, which may be failing."

      - alert: EtcdRepairStuck
        expr: etcd_swift_repair_pending{job=~".*etcd.*"} > 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has corrupted files, and its repair does not finish"
          action: "Read the member's log, which says what the repair is waiting for."

      - alert: EtcdTLSFilesInvalid
        expr: etcd_swift_tls_reload_failing{job=~".*etcd.*"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot load one of its {{ $labels.side }} TLS files"
          action: "Correct the file that the member's log names; see tls.md."

      - alert: EtcdCertificateExpiresSoon
        expr: etcd_swift_tls_certificate_expiry_timestamp_seconds{job=~".*etcd.*"} - time() < 30 * 86400
        labels: {severity: warning}
        annotations:
          summary: >-
            the certificate {{ $labels.name }} in {{ $labels.file }} on {{ $labels.instance }}
            {{ if lt $value 0.0 }}has expired{{ else }}expires in {{ $value | humanizeDuration }}{{ end }}
          action: "Renew the certificate; see tls.md#rotate-certificates."

      - alert: EtcdCertificateAboutToExpire
        expr: etcd_swift_tls_certificate_expiry_timestamp_seconds{job=~".*etcd.*"} - time() < 7 * 86400
        labels: {severity: critical}
        annotations:
          summary: >-
            the certificate {{ $labels.name }} in {{ $labels.file }} on {{ $labels.instance }}
            {{ if lt $value 0.0 }}has expired{{ else }}expires in {{ $value | humanizeDuration }}{{ end }}
          action: "Renew the certificate now, or new connections fail; see tls.md#rotate-certificates."

      # A gRPC client retries about every two minutes, so any failure on a client port counts if it repeats.
      # Each run of diagnose fails up to three handshakes on a peer port, so that port has a threshold.
      - alert: EtcdTLSHandshakesFailing
        expr: >-
          increase(etcd_swift_tls_handshake_failures_total{job=~".*etcd.*", side="client"}[5m]) > 0
          or increase(etcd_swift_tls_handshake_failures_total{job=~".*etcd.*", side="peer"}[5m]) > 30
          or label_replace(max without (member_id) (etcd_swift_peer_handshake_failing{job=~".*etcd.*"}) > 0,
          "side", "peer", "", "")
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "TLS handshakes between {{ $labels.instance }} and a {{ $labels.side }} keep failing"
          action: "Find the error in the log of that instance; see tls.md#if-a-certificate-is-rejected."

      - alert: EtcdV2KeysReadOnly
        expr: etcd_swift_v2_keys_writable{job=~".*etcd.*"} == 0
        for: 1h
        labels: {severity: info}
        annotations:
          summary: "the v2 keys of {{ $labels.instance }} are read-only"
          action: "The v2 keys become writable again when no member runs etcd 3.6 or later."

      - alert: EtcdBackupTooOld
        expr: >-
          time() - max by (job) (etcd_swift_backup_newest_timestamp_seconds{job=~".*etcd.*"})
          > 2.5 * max by (job) (etcd_swift_backup_interval_seconds{job=~".*etcd.*"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "the newest backup of etcd cluster {{ $labels.job }} is {{ $value | humanizeDuration }} old"
          action: "Search the members' logs for \"backup failed\", and correct the reason."

      - alert: EtcdArchiveLags
        expr: >-
          etcd_swift_backup_archive_lag_seconds{job=~".*etcd.*"}
          > 6 * etcd_swift_backup_archive_interval_seconds{job=~".*etcd.*"}
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "the archive lags by {{ $value | humanizeDuration }} on {{ $labels.instance }}"
          action: "Correct the error in the member's log; see troubleshooting.md#archiving-failed."

      - alert: EtcdBackupLost
        expr: increase(etcd_swift_backup_lost_total{job=~".*etcd.*"}[1d]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} found that earlier backups are corrupted or missing"
          action: "Run etcd-swift snapshot list URL --check to find the corrupted backups."

      - alert: EtcdRevisionWentBack
        expr: max by (job) (etcd_swift_backup_revision_went_back{job=~".*etcd.*"}) > 0
        labels: {severity: critical}
        annotations:
          summary: "a backup has writes that etcd cluster {{ $labels.job }} lacks"
          action: "Mount the right volumes, or restore a backup; see troubleshooting.md#revision-went-back."

      - alert: EtcdBackupStoreFull
        expr: max by (job) (max_over_time(etcd_swift_backup_store_full{job=~".*etcd.*"}[3h])) > 0
        labels: {severity: warning}
        annotations:
          summary: "backups of etcd cluster {{ $labels.job }} are deleted early, because the backup store is full"
          action: "Add space, or lower --backup-retention."
