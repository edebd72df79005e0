//  When `diagnose` may end its look at the metrics early.

import TestSupport
import Testing

@testable import EtcdDiagnosis

@Suite(.oneAtATime) struct RestTests {
    /// Returns the reading of one of two members, with a line that replaces or adds a metric.
    private func reading(_ change: String = "") -> MetricsReading {
        let name = change.prefix { $0 != " " && $0 != "{" }
        let lines = [
            "etcd_server_has_leader 1", "etcd_server_proposals_committed_total 9",
            "etcd_server_proposals_applied_total 9", "etcd_mvcc_range_total 100",
            "etcd_network_active_peers{Local=\"1\",Remote=\"2\"} 1",
            "process_start_time_seconds 900",
        ].filter { name.isEmpty || !$0.hasPrefix(name) }
        return MetricsReading((lines + [change]).joined(separator: "\n"))
    }

    private func showRest(_ before: [MetricsReading?], _ after: [MetricsReading?]) -> Bool {
        MetricsReading.showRest(before, after, now: 1_000)
    }

    @Test func rest() {
        let before = [reading(), reading()]
        #expect(showRest(before, [reading(), reading("etcd_mvcc_range_total 103")]))
        #expect(!showRest(before, [reading(), nil]))
    }

    @Test(arguments: [
        "etcd_server_proposals_committed_total 10", "etcd_mvcc_range_total 200",
        "etcd_debugging_store_reads_total 6",
    ])
    func activity(change: String) {
        #expect(!showRest([reading(), reading()], [reading(), reading(change)]))
    }

    @Test(
        "a trouble needs the whole time, even if it has not changed",
        arguments: [
            "etcd_server_proposals_applied_total 8", "etcd_server_has_leader 0",
            "etcd_debugging_mvcc_watcher_total 1000", "etcd_mvcc_range_total 1001",
            "etcd_server_proposals_failed_total 1", "etcd_server_read_indexes_failed_total 1",
            "etcd_debugging_mvcc_slow_watcher_total 1", "etcd_swift_v2_keys_writable 0",
            "etcd_network_active_peers{Local=\"1\",Remote=\"2\"} 0",
        ])
    func trouble(change: String) {
        let readings = [reading(), reading(change)]
        #expect(!showRest(readings, readings))
    }
}
