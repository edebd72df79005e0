//  Metrics of the v3 key space (Protocol/operations.md 1.3 and 1.4).

import EtcdAuth
package import EtcdBackend
import EtcdLease
package import EtcdMVCC
package import EtcdProto
import Raft
package import RuntimeCore
package import Synchronization

/// The metrics of keys, leases and the database. The apply role and the event loops that serve
/// reads update them, and `/metrics` reads them.
package final class V3Metrics: Sendable {
    package let ranges = Counter()
    let puts = Counter()
    let deletes = Counter()
    let txns = Counter()
    let putBytes = Counter()
    let leasesGranted = Counter()
    let leasesRevoked = Counter()
    package let leasesRenewed = Counter()
    package let leasesExpired = Counter()
    let leaseTTL = Histogram(first: 1, count: 24)
    private let backendCommit = Histogram(first: 0.001, count: 14)
    private let commitMerging = Histogram(first: 0.001, count: 14)
    private let commitPlacing = Histogram(first: 0.001, count: 14)
    private let commitWriting = Histogram(first: 0.001, count: 14)
    package let compactionPause = Histogram(first: 1, count: 13)
    package let indexCompactionPause = Histogram(first: 0.5, count: 14)
    package let compactionTotal = Histogram(first: 100, count: 14)
    package let compactedKeys = Counter()
    /// The time of the last compaction, in Unix seconds; 0 before the first one.
    package let lastCompaction = Atomic<Int64>(0)
    package let hashes = Histogram(first: 0.01, count: 15)
    package let keyHashes = Histogram(first: 0.01, count: 15)
    package let rangesSucceeded = Histogram(first: 0.0001, count: 20)
    package let rangesFailed = Histogram(first: 0.0001, count: 20)
    /// Durations of sending the database to clients and members, in seconds.
    package let databasesSent = Histogram(first: 0.01, count: 17)
    package let movedPages = Counter()
    package let scrubPasses = Counter()
    package let scrubbedBytes = Counter()
    package let defragmentation = Histogram(first: 0.1, count: 13)
    package let defragmentsNow = ObservedFlag()
    /// Counts of the watch hub, which only the apply role can read directly.
    package let watches = Locked<WatchHub.Counts?>(nil)
    package let watchSends = WatchSendMetrics()

    init() {}

    /// Counts the operations of a transaction that was executed.
    package func count(_ request: TxnRequest, succeeded: Bool) {
        var sum = Operations()
        sum.add(succeeded ? request.success : request.failure)
        ranges.add(sum.ranges)
        puts.add(sum.puts)
        deletes.add(sum.deletes)
        putBytes.add(sum.putBytes)
        if sum.ranges + sum.puts + sum.deletes > 1 { txns.add() }
    }

    func count(_ request: PutRequest) {
        puts.add()
        putBytes.add(UInt64(request.key.count + request.value.count))
    }

    /// Records the durations of a database commit.
    package func committed(_ parts: Backend.CommitTimes) {
        commitMerging.observe(nanoseconds: parts.merging)
        commitPlacing.observe(nanoseconds: parts.placing)
        commitWriting.observe(nanoseconds: parts.writing)
        backendCommit.observe(nanoseconds: parts.total)
    }

    /// Writes the durations of database commits and their phases. Merging, placing and writing
    /// appear under bbolt's names: `rebalance`, `spill` and `write`.
    fileprivate func writeCommits(into text: inout MetricsText) {
        text.histogram(
            "etcd_disk_backend_commit_duration_seconds",
            "The latency distributions of commit called by backend.", [("", backendCommit)])
        for (part, histogram) in [
            ("rebalance", commitMerging), ("spill", commitPlacing), ("write", commitWriting),
        ] {
            text.histogram(
                "etcd_debugging_disk_backend_commit_\(part)_duration_seconds",
                "The latency distributions of commit.\(part) called by bboltdb backend.",
                [("", histogram)])
        }
    }

    private struct Operations {
        var ranges: UInt64 = 0
        var puts: UInt64 = 0
        var deletes: UInt64 = 0
        var putBytes: UInt64 = 0

        /// Adds the operations to the counts. Skips nested transactions, because the caller does
        /// not know which of their branches was executed.
        mutating func add(_ operations: [RequestOp]) {
            for operation in operations {
                switch operation.request {
                case .range: ranges += 1
                case .put(let put):
                    puts += 1
                    putBytes += UInt64(put.key.count + put.value.count)
                case .deleteRange: deletes += 1
                case .txn, nil: break
                }
            }
        }
    }
}

extension V3ReadState {
    /// The v3 part of `/metrics`.
    package func writeMetrics(into text: inout MetricsText) {
        writeStore(into: &text)
        writeWatches(into: &text)
        writeLeases(into: &text)
        writeDisk(into: &text)
        let alarms = self.alarms.list(.none)
        if !alarms.isEmpty {
            text.family(
                "etcd_debugging_server_alarms", "Alarms for every member in cluster. 1 for active.",
                type: "gauge",
                alarms.map {
                    let member = String($0.memberID, radix: 16)
                    return ("server_id=\"\(member)\",alarm_type=\"\($0.alarm.name)\"", 1)
                })
        }
        memory.write(into: &text)
        if case let members = self.alarms.withoutMemory, !members.isEmpty {
            text.family(
                "etcd_swift_memory_alarm",
                "1 for each member that has raised NOSPACE because its memory is full.",
                type: "gauge", members.map { ("server_id=\"\($0)\"", 1) })
        }
        text.gauge(
            "etcd_debugging_auth_revision", "The current revision of auth store.",
            Double(auth.revision))
        text.gauge(
            "etcd_swift_auth_enabled", "1 while authentication is enabled for the v3 API.",
            auth.isEnabled ? 1 : 0)
        text.gauge(
            "etcd_server_quota_backend_bytes", "Current backend storage quota size in bytes.",
            Double(quota.setting))
    }

    private func writeStore(into text: inout MetricsText) {
        text.counter(
            "etcd_mvcc_range_total", "Total number of ranges seen by this member.",
            metrics.ranges.total)
        text.counter(
            "etcd_mvcc_put_total", "Total number of puts seen by this member.", metrics.puts.total)
        text.counter(
            "etcd_mvcc_delete_total", "Total number of deletes seen by this member.",
            metrics.deletes.total)
        text.counter(
            "etcd_mvcc_txn_total", "Total number of txns seen by this member.", metrics.txns.total)
        text.gauge(
            "etcd_mvcc_db_total_size_in_bytes",
            "Total size of the underlying database physically allocated in bytes.",
            Double(backend.sizeBytes))
        text.gauge(
            "etcd_mvcc_db_total_size_in_use_in_bytes",
            "Total size of the underlying database logically in use in bytes.",
            Double(backend.inUseBytes))
        text.gauge(
            "etcd_mvcc_db_open_read_transactions",
            "The number of currently open read transactions", Double(backend.openViews))
        text.gauge(
            "etcd_debugging_mvcc_keys_total", "Total number of keys.", Double(reader.keyCount))
        text.gauge(
            "etcd_debugging_mvcc_current_revision", "The current revision of store.",
            Double(reader.currentRevision))
        text.gauge(
            "etcd_debugging_mvcc_compact_revision",
            "The revision of the last compaction in store.", Double(reader.compactRevision))
        text.gauge(
            "etcd_debugging_mvcc_total_put_size_in_bytes",
            "The total size of put kv pairs seen by this member.", Double(metrics.putBytes.total))
        text.histogram(
            "etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds",
            "Bucketed histogram of db compaction pause duration.", [("", metrics.compactionPause)])
        text.histogram(
            "etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds",
            "Bucketed histogram of index compaction pause duration.",
            [("", metrics.indexCompactionPause)])
        text.histogram(
            "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds",
            "Bucketed histogram of db compaction total duration.", [("", metrics.compactionTotal)])
        text.counter(
            "etcd_debugging_mvcc_db_compaction_keys_total",
            "Total number of db keys compacted.", metrics.compactedKeys.total)
        text.gauge(
            "etcd_debugging_mvcc_db_compaction_last",
            "The unix time of the last db compaction. Resets to 0 on start.",
            Double(metrics.lastCompaction.load(ordering: .sequentiallyConsistent)))
        text.histogram(
            "etcd_mvcc_hash_duration_seconds",
            "The latency distribution of storage hash operation.",
            [("", metrics.hashes)])
        text.histogram(
            "etcd_mvcc_hash_rev_duration_seconds",
            "The latency distribution of storage hash by revision operation.",
            [("", metrics.keyHashes)])
        let ranges = [
            ("success=\"false\"", metrics.rangesFailed),
            ("success=\"true\"", metrics.rangesSucceeded),
        ].filter { $0.1.count > 0 }
        if !ranges.isEmpty {
            text.histogram(
                "etcd_server_range_duration_seconds",
                "The latency distributions of txn.Range", ranges)
        }
    }

    private func writeWatches(into text: inout MetricsText) {
        metrics.watchSends.write(into: &text)
        guard let watches = metrics.watches.withLock({ $0 }) else { return }
        text.gauge(
            "etcd_debugging_mvcc_watch_stream_total", "Total number of watch streams.",
            Double(watches.streams))
        text.gauge(
            "etcd_debugging_mvcc_watcher_total", "Total number of watchers.",
            Double(watches.watchers))
        text.gauge(
            "etcd_debugging_mvcc_slow_watcher_total", "Total number of unsynced slow watchers.",
            Double(watches.slowWatchers))
        text.counter(
            "etcd_debugging_mvcc_events_total", "Total number of events sent by this member.",
            watches.eventsSent)
        text.gauge(
            "etcd_debugging_mvcc_pending_events_total",
            "Total number of pending events to be sent.", Double(watches.pendingEvents))
    }

    private func writeLeases(into text: inout MetricsText) {
        text.counter(
            "etcd_debugging_lease_granted_total", "The total number of granted leases.",
            metrics.leasesGranted.total)
        text.counter(
            "etcd_debugging_lease_revoked_total", "The total number of revoked leases.",
            metrics.leasesRevoked.total)
        text.counter(
            "etcd_debugging_lease_renewed_total",
            "The number of renewed leases seen by the leader.", metrics.leasesRenewed.total)
        text.counter(
            "etcd_debugging_server_lease_expired_total", "The total number of expired leases.",
            metrics.leasesExpired.total)
        text.histogram(
            "etcd_debugging_lease_ttl_total", "Bucketed histogram of lease TTLs.",
            [("", metrics.leaseTTL)])
    }

    private func writeDisk(into text: inout MetricsText) {
        metrics.writeCommits(into: &text)
        text.histogram(
            "etcd_disk_backend_defrag_duration_seconds",
            "The latency distribution of backend defragmentation.",
            [("", metrics.defragmentation)])
        text.histogram(
            "etcd_disk_backend_snapshot_duration_seconds",
            "The latency distribution of backend snapshots.", [("", metrics.databasesSent)])
        text.gauge(
            "etcd_disk_defrag_inflight",
            "Whether or not defrag is active on the member. 1 means active, 0 means not.",
            metrics.defragmentsNow.isSet ? 1 : 0)
        text.counter(
            "etcd_swift_db_moved_pages_total",
            "Pages that were moved so that the database file could shrink.",
            metrics.movedPages.total)
        text.counter(
            "etcd_swift_scrub_passes_total",
            "The number of complete passes over the WAL and the database that found no corruption.",
            metrics.scrubPasses.total)
        text.counter(
            "etcd_swift_scrub_bytes_total", "The number of bytes that the scrub has verified.",
            metrics.scrubbedBytes.total)
    }
}
