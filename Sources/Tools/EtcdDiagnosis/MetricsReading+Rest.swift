//  Decides whether `diagnose` must watch a cluster for longer.

extension MetricsReading {
    private static let committed = "etcd_server_proposals_committed_total"
    private static let applied = "etcd_server_proposals_applied_total"
    private static let watches = "etcd_debugging_mvcc_watcher_total"
    /// The metrics whose rules look for rare events, or for a state that lasts.
    private static let troubles: [String] =
        Diagnosis.failureCounters.map(\.0) + [
            "etcd_server_proposals_failed_total", "etcd_server_slow_apply_total",
            "etcd_debugging_mvcc_slow_watcher_total",
        ]
    /// Far below the rate that counts as polling, which may come in bursts.
    private static let readsPerSecondMax: Double = 10

    private var reads: Double {
        (self["etcd_mvcc_range_total"] ?? self["etcd_debugging_mvcc_range_total"] ?? 0)
            + (self["etcd_debugging_store_reads_total"] ?? 0)
    }

    /// Returns whether two readings of all members leave nothing to measure or to confirm: nobody
    /// writes, few read or watch, all members are connected and up to date, and none has ever
    /// counted a failure.
    ///
    /// - Parameter now: in seconds since 1970.
    static func showRest(_ before: [MetricsReading?], _ after: [MetricsReading?], now: Double)
        -> Bool
    {
        let newest = after.compactMap { $0?[committed] }.max()
        return zip(before, after).allSatisfy { earlier, latest in
            guard let earlier, let latest, let newest,
                let start = latest["process_start_time_seconds"]
            else { return false }
            return latest[applied] == newest && latest["etcd_server_has_leader"] == 1
                && latest["etcd_swift_v2_keys_writable"] != 0
                && latest.activePeers?.count ?? 0 == after.count - 1
                && latest.peersWithoutStream.isEmpty
                && latest[committed] == earlier[committed]
                && latest[watches] ?? 0 < Diagnosis.leakedWatchesMin
                && troubles.allSatisfy { latest[$0] ?? 0 == 0 }
                && latest.reads - earlier.reads <= readsPerSecondMax / 2
                && latest.reads <= readsPerSecondMax * max(1, now - start)
        }
    }
}
