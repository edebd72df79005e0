//  Decides whether `diagnose` must watch a cluster for longer.

extension MetricsReading {
    private static let committed = "etcd_server_proposals_committed_total"
    private static let applied = "etcd_server_proposals_applied_total"
    /// The metrics whose rules judge how fast they grow.
    private static let activities: [String] = [
        committed, "etcd_debugging_mvcc_watcher_total", "etcd_debugging_store_reads_total",
    ]
    /// The metrics whose rules look for rare events, or for a state that lasts.
    private static let troubles: [String] =
        Diagnosis.failureCounters.map(\.0) + [
            "etcd_server_proposals_failed_total", "etcd_server_slow_apply_total",
            "etcd_debugging_mvcc_slow_watcher_total",
        ]
    private static let reads: [String] = [
        "etcd_mvcc_range_total", "etcd_debugging_mvcc_range_total",
    ]
    /// More reads than these are not only those of health checks.
    private static let readsMax: Double = 5

    /// Returns whether two readings of all members leave nothing to measure or to confirm: nobody
    /// writes, all members are connected and up to date, and none has ever counted a failure.
    static func showRest(_ before: [MetricsReading?], _ after: [MetricsReading?]) -> Bool {
        let newest = after.compactMap { $0?[committed] }.max()
        return zip(before, after).allSatisfy { earlier, latest in
            guard let earlier, let latest, let newest else { return false }
            return latest[applied] == newest && latest["etcd_server_has_leader"] == 1
                && latest["etcd_swift_v2_keys_writable"] != 0
                && latest.activePeers?.count ?? 0 == after.count - 1
                && latest.peersWithoutStream.isEmpty
                && activities.allSatisfy { latest[$0] == earlier[$0] }
                && troubles.allSatisfy { latest[$0] ?? 0 == 0 }
                && reads.allSatisfy { (latest[$0] ?? 0) - (earlier[$0] ?? 0) <= readsMax }
        }
    }
}
