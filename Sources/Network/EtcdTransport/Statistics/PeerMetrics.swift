//  The metrics of the peer transport.

package import EtcdMembership
package import Raft
package import RuntimeCore

/// The metric families about peers, with etcd's names (Protocol/operations.md 1.2 and 1.3).
package enum PeerMetrics {
    package static func write(
        _ transport: PeerTransport, local: MemberID, _ cluster: Cluster,
        into text: inout MetricsText
    ) {
        let traffic = transport.traffic
        func family(
            _ name: String, _ help: String, _ label: String, _ value: (PeerCounters) -> Counter
        ) {
            text.family(
                "etcd_network_peer_\(name)", help, type: "counter",
                traffic.map { ("\(label)=\"\($0.id)\"", Double(value($0.counters).total)) })
        }
        text.histogram(
            "etcd_snap_db_save_total_duration_seconds",
            "The total latency distributions of v3 snapshot save",
            [("", transport.snapshots.saving)])
        text.histogram(
            "etcd_snap_db_fsync_duration_seconds",
            "The latency distributions of fsyncing .snap.db file",
            [("", transport.snapshots.syncing)])
        text.family(
            "etcd_network_known_peers", "The current number of known peers.", type: "gauge",
            (cluster.members.map { ($0.id, 1) } + cluster.removed.map { ($0, 0) }).map {
                ("Local=\"\(local)\",Remote=\"\($0)\"", $1)
            })
        text.family(
            "etcd_swift_foreign_peer",
            "1 for each member of another cluster that keeps connecting to this member.",
            type: "gauge",
            transport.disagreements.foreignPeers(at: transport.clock.monotonic()).map {
                ("member_id=\"\($0.member)\",cluster_id=\"\(String($0.clusterID, radix: 16))\"", 1)
            })
        if traffic.isEmpty { return }
        text.family(
            "etcd_network_active_peers", "The current number of active peer connections.",
            type: "gauge",
            traffic.map { peer in
                let isActive = transport.activeSince(peer.id) != nil
                return ("Local=\"\(local)\",Remote=\"\(peer.id)\"", isActive ? 1 : 0)
            })
        text.family(
            "etcd_swift_peer_has_connected",
            "1 if the peer has an open stream that it has dialled to this member.", type: "gauge",
            traffic.map { ("member_id=\"\($0.id)\"", transport.link(to: $0.id).inbound ? 1 : 0) })
        family("sent_bytes_total", "The total number of bytes sent to peers.", "To") {
            $0.sentBytes
        }
        family("received_bytes_total", "The total number of bytes received from peers.", "From") {
            $0.receivedBytes
        }
        family("sent_failures_total", "The total number of send failures from peers.", "To") {
            $0.sentFailures
        }
        family(
            "received_failures_total", "The total number of receive failures from peers.", "From"
        ) {
            $0.receivedFailures
        }
        text.histogram(
            "etcd_network_peer_round_trip_time_seconds",
            "Round-Trip-Time histogram between peers",
            traffic.map { ("To=\"\($0.id)\"", $0.counters.roundTrips) })
        text.family(
            "etcd_network_disconnected_peers_total", "The total number of disconnected peers.",
            type: "counter",
            traffic.map {
                ("Local=\"\(local)\",Remote=\"\($0.id)\"", Double($0.counters.disconnects.total))
            })
        snapshots("send", "To", traffic.map { ($0.id, $0.counters.snapshotsSent) }, into: &text)
        snapshots(
            "receive", "From", traffic.map { ($0.id, $0.counters.snapshotsReceived) }, into: &text)
    }

    /// Writes the metrics of snapshot transfers.
    private static func snapshots(
        _ direction: String, _ label: String, _ all: [(id: MemberID, counters: SnapshotCounters)],
        into text: inout MetricsText
    ) {
        let prefix = "etcd_network_snapshot_\(direction)_"
        func labels(_ id: MemberID) -> String { "\(label)=\"\(id)\"" }
        text.family(
            prefix + "success", "Total number of successful snapshot \(direction)s",
            type: "counter", all.map { (labels($0.id), Double($0.counters.durations.count)) })
        text.family(
            prefix + "failures", "Total number of snapshot \(direction) failures",
            type: "counter", all.map { (labels($0.id), Double($0.counters.failures.total)) })
        text.family(
            prefix + "inflights_total", "Total number of inflight snapshot \(direction)s",
            type: "gauge", all.map { (labels($0.id), Double($0.counters.inFlight)) })
        text.histogram(
            prefix + "total_duration_seconds",
            "Total latency distributions of v3 snapshot \(direction)s",
            all.map { (labels($0.id), $0.counters.durations) })
    }
}
