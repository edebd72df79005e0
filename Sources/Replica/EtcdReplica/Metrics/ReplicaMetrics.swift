//  Metrics of one replica (Protocol/operations.md 1).

package import EtcdMembership
package import EtcdStateMachine
import EtcdV2Store
import Raft
package import RuntimeCore
import Synchronization

/// The counters and histograms of one replica. The roles update them, and `/metrics` reads them.
package final class ReplicaMetrics: Sendable {
    package let proposalsFailed = Counter()
    package let slowReadIndexes = Counter()
    package let failedReadIndexes = Counter()
    package let lateHeartbeats = Counter()
    package let promotions = Counter()
    /// The number of rejected learner promotions, by the text of the error.
    private let rejectedPromotions = Locked<[String: UInt64]>([:])
    let snapshotsBeingApplied = Atomic<Int>(0)
    let keptDatabases = Atomic<Int>(0)
    package let walWrite = Histogram(first: 0.001, count: 14)
    package let walSync = Histogram(first: 0.001, count: 14)
    package let walWriteBytes = Counter()
    package let snapshotSave = Histogram(first: 0.001, count: 14)
    package let snapshotEncoding = Histogram(first: 0.001, count: 14)
    package let snapshotSync = Histogram(first: 0.001, count: 14)
    let applies = ApplyMetrics()

    package init() {}

    func promotionRejected(_ reason: String) {
        rejectedPromotions.withLock { $0[reason, default: 0] += 1 }
    }

    /// Appends the metrics of Raft, the WAL and snapshots to the response of `/metrics`.
    package func write(
        into text: inout MetricsText, status: ReplicaStatus, members: MemberDirectory,
        pending: Int, serverVersion: SemanticVersion
    ) {
        let leader = status.leader
        text.gauge(
            "etcd_server_has_leader", "Whether or not a leader exists. 1 is existence, 0 is not.",
            leader == .none ? 0 : 1)
        text.gauge(
            "etcd_server_is_leader",
            "Whether or not this member is a leader. 1 if is, 0 otherwise.",
            status.raftState == .leader ? 1 : 0)
        text.gauge(
            "etcd_server_is_learner",
            "Whether or not this member is a learner. 1 if is, 0 otherwise.",
            members.isLocalLearner ? 1 : 0)
        text.counter(
            "etcd_server_leader_changes_seen_total", "The number of leader changes seen.",
            status.leaderChanges)
        text.gauge(
            "etcd_server_proposals_committed_total",
            "The total number of consensus proposals committed.",
            Double(status.committed.rawValue))
        text.gauge(
            "etcd_server_proposals_applied_total",
            "The total number of consensus proposals applied.", Double(status.applied.rawValue))
        text.gauge(
            "etcd_server_proposals_pending", "The current number of pending proposals to commit.",
            Double(pending))
        text.counter(
            "etcd_server_proposals_failed_total", "The total number of failed proposals seen.",
            proposalsFailed.total)
        text.counter(
            "etcd_server_slow_apply_total",
            "The total number of slow apply requests (likely overloaded from slow disk).",
            applies.slow.total)
        text.counter(
            "etcd_server_slow_read_indexes_total",
            "The total number of pending read indexes not in sync with leader's or timed out read "
                + "index requests.",
            slowReadIndexes.total)
        text.counter(
            "etcd_server_read_indexes_failed_total",
            "The total number of failed read indexes seen.",
            failedReadIndexes.total)
        text.counter(
            "etcd_server_heartbeat_send_failures_total",
            "The total number of leader heartbeat send failures (likely overloaded from slow "
                + "disk).",
            lateHeartbeats.total)
        text.gauge(
            "etcd_server_snapshot_apply_in_progress_total",
            "1 if the server is applying the incoming snapshot. 0 if none.",
            Double(snapshotsBeingApplied.load(ordering: .sequentiallyConsistent)))
        text.gauge(
            "etcd_swift_kept_databases",
            "The databases of this member that a snapshot of other data has replaced.",
            Double(keptDatabases.load(ordering: .sequentiallyConsistent)))
        writePromotions(into: &text)
        write(status.followerLags, into: &text)
        text.family(
            "etcd_server_id",
            "Server or member ID in hexadecimal format. 1 for 'server_id' label with current ID.",
            type: "gauge", [("server_id=\"\(members.localID)\"", 1)])
        text.family(
            "etcd_server_version",
            "Which version is running. 1 for 'server_version' label with current version.",
            type: "gauge", [("server_version=\"\(serverVersion)\"", 1)])
        if let version = members.clusterVersion {
            let line = version.split(separator: ".").prefix(2).joined(separator: ".")
            text.family(
                "etcd_cluster_version",
                "Which version is running. 1 for 'cluster_version' label with current cluster "
                    + "version",
                type: "gauge", [("cluster_version=\"\(line)\"", 1)])
        }
        text.gauge(
            "etcd_swift_slow_disk_seconds",
            "The latency of WAL writes while the disk stays slow or a write hangs, otherwise 0.",
            Double(status.slowDiskMilliseconds) / 1_000)
        text.histogram(
            "etcd_disk_wal_fsync_duration_seconds",
            "The latency distributions of fsync called by WAL.",
            [("", walSync)])
        text.histogram(
            "etcd_disk_wal_write_duration_seconds",
            "The latency distributions of write called by WAL.",
            [("", walWrite)])
        text.gauge(
            "etcd_disk_wal_write_bytes_total", "Total number of bytes written in WAL.",
            Double(walWriteBytes.total))
        text.histogram(
            "etcd_debugging_snap_save_total_duration_seconds",
            "The total latency distributions of save called by snapshot.", [("", snapshotSave)])
        text.histogram(
            "etcd_debugging_snap_save_marshalling_duration_seconds",
            "The marshalling cost distributions of save called by snapshot.",
            [("", snapshotEncoding)])
        text.histogram(
            "etcd_snap_fsync_duration_seconds",
            "The latency distributions of fsync called by snap.",
            [("", snapshotSync)])
        applies.write(into: &text)
    }

    private func write(_ lags: [FollowerLag], into text: inout MetricsText) {
        if lags.isEmpty { return }
        text.family(
            "etcd_swift_catch_up_entries",
            "The committed entries that a follower lacks while it catches up with this leader.",
            type: "gauge",
            lags.map {
                let labels =
                    "member_id=\"\($0.member)\",step=\"\($0.step.rawValue)\","
                    + "gains=\"\($0.rates.map { "\($0.gains)" } ?? "unknown")\","
                    + "problem=\"\($0.problem?.rawValue ?? "none")\""
                return (labels, Double($0.entries))
            })
        text.family(
            "etcd_swift_catch_up_bytes_per_second",
            "How fast such a follower has received data, and how fast clients have written.",
            type: "gauge",
            lags.flatMap { lag in
                [("received", lag.rates?.received), ("written", lag.rates?.written)].compactMap {
                    kind, rate in
                    rate.map { ("member_id=\"\(lag.member)\",kind=\"\(kind)\"", Double($0)) }
                }
            })
    }

    private func writePromotions(into text: inout MetricsText) {
        text.counter(
            "etcd_server_learner_promote_successes",
            "The total number of successful learner promotions while this member is leader.",
            promotions.total)
        let rejected = rejectedPromotions.withLock { $0 }.sorted { $0.key < $1.key }
        if rejected.isEmpty { return }
        text.family(
            "etcd_server_learner_promote_failures",
            "The total number of failed learner promotions (likely learner not ready) while this "
                + "member is leader.",
            type: "counter", rejected.map { ("Reason=\"\($0.key)\"", Double($0.value)) })
    }

    /// Appends the metrics of the v2 store to the response of `/metrics`.
    package func write(into text: inout MetricsText, _ v2State: V2State) {
        text.gauge(
            "etcd_swift_v2_keys_writable",
            "1 if the v2 keys are writable, 0 while a member of the cluster cannot store them.",
            v2State.isWritable && !v2State.rejectsBareRequests ? 1 : 0)
        let keys = v2State.keyTotals
        text.gauge(
            "etcd_swift_v2_keys", "The number of v2 keys, without directories.", Double(keys.count))
        text.gauge(
            "etcd_swift_v2_keys_bytes",
            "The size of the v2 keys and directories in a snapshot, which counts for the quota.",
            Double(keys.bytes))
        let store = v2State.statistics
        let prefix = "etcd_debugging_store_"
        // As in etcd, the totals include the failures.
        let recursiveGets = store.recursiveGetsSuccess + store.recursiveGetsFail
        text.family(
            prefix + "reads_total",
            "Total number of reads action by (get/getRecursive), local to this member.",
            type: "counter",
            [
                ("action=\"get\"", Double(store.getsSuccess + store.getsFail - recursiveGets)),
                ("action=\"getRecursive\"", Double(recursiveGets)),
            ])
        text.family(
            prefix + "reads_failed_total",
            "Failed read actions by (get/getRecursive), local to this member.", type: "counter",
            [
                ("action=\"get\"", Double(store.getsFail - store.recursiveGetsFail)),
                ("action=\"getRecursive\"", Double(store.recursiveGetsFail)),
            ])
        text.family(
            prefix + "writes_total",
            "Total number of writes (e.g. set/compareAndDelete) seen by this member.",
            type: "counter",
            [
                ("action=\"set\"", Double(store.setsSuccess + store.setsFail)),
                ("action=\"create\"", Double(store.createSuccess + store.createFail)),
                ("action=\"update\"", Double(store.updateSuccess + store.updateFail)),
                ("action=\"delete\"", Double(store.deleteSuccess + store.deleteFail)),
                (
                    "action=\"compareAndSwap\"",
                    Double(store.compareAndSwapSuccess + store.compareAndSwapFail)
                ),
                (
                    "action=\"compareAndDelete\"",
                    Double(store.compareAndDeleteSuccess + store.compareAndDeleteFail)
                ),
            ])
        text.family(
            prefix + "writes_failed_total",
            "Failed write actions (e.g. set/compareAndDelete) seen by this member.",
            type: "counter",
            [
                ("action=\"set\"", Double(store.setsFail)),
                ("action=\"create\"", Double(store.createFail)),
                ("action=\"update\"", Double(store.updateFail)),
                ("action=\"delete\"", Double(store.deleteFail)),
                ("action=\"compareAndSwap\"", Double(store.compareAndSwapFail)),
                ("action=\"compareAndDelete\"", Double(store.compareAndDeleteFail)),
            ])
        text.counter(
            prefix + "expires_total", "Total number of expired keys.", UInt64(store.expireCount))
        text.counter(
            prefix + "watch_requests_total",
            "Total number of incoming watch requests (new or reestablished).", store.watchRequests)
        text.gauge(
            prefix + "watchers", "Count of currently active watchers.",
            Double(v2State.watcherCount))
    }
}
