//  Rules about the connections between members, and about members that stop applying entries.

import EtcdProto
import EtcdReplica

extension Diagnosis {
    /// Reports pairs of running members that were not connected at either reading of the metrics.
    /// Nothing fails while both reach the leader, but in an election neither can vote for the
    /// other.
    static let brokenLinks: Rule = { measured in
        let members = measured.responding
        /// Returns the metric that shows that `from` cannot connect to `to`, if one does.
        func cut(_ from: Measurements.Member, _ to: Measurements.Member) -> String? {
            if let metrics = from.metrics, metrics.latest.activePeers?.contains(to.id) == false,
                metrics.earlier.activePeers?.contains(to.id) != true
            {
                return "etcd_network_active_peers"
            }
            // etcd also counts a peer as active if only the peer can connect.
            guard from.runsEtcd, let metrics = to.metrics,
                metrics.latest.peersWithoutStream.contains(from.id),
                metrics.earlier.peersWithoutStream.contains(from.id)
            else { return nil }
            return "etcd_swift_peer_has_connected"
        }
        return members.indices.flatMap { place in
            members[(place + 1)...].compactMap { other -> Finding? in
                let one = members[place]
                let cuts = [(one, other), (other, one)].compactMap { from, to in
                    cut(from, to).map { (from, to, $0) }
                }
                guard let (from, to, metric) = cuts.first else { return nil }
                return Finding(
                    one.isLearner || other.isLearner ? .warning : .problem, "peers-disconnected",
                    "\(from.title) cannot reach \(to.title)"
                        + (cuts.count == 2 ? ", and \(to.title) cannot reach \(from.title)" : ""),
                    evidence: "\(from.title) has no connection to "
                        + "\(to.peerURLs.joined(separator: ",")) (\(metric))",
                    next: .log(matching: "-i peer", member: from.title))
            }
        }
    }

    /// Reports members for which more than half of the round trips to peers take over 0.2 s, which
    /// is two heartbeat intervals by default.
    static let slowLinks: Rule = { measured in
        measured.members.compactMap { member in
            let name = "etcd_network_peer_round_trip_time_seconds"
            guard let times = member.metrics?.latest.histogram(name), times.count >= 10,
                times.above("0.2048") > times.count / 2
            else { return nil }
            return Finding(
                .warning, "slow-network", "the network between \(member.title) and peers is slow",
                evidence: "\(Int(times.above("0.2048"))) of \(Int(times.count)) round trips took "
                    + "longer than 0.2 s (\(name))",
                next: .log(matching: "-i peer", member: member.title))
        }
    }

    /// Reports members that are connected, but could not connect again, for example after the
    /// rotation to a certificate of the wrong CA.
    static let failingHandshakes: Rule = { measured in
        let pairs = measured.members.flatMap { member -> [(from: String, to: String)] in
            guard let metrics = member.metrics?.latest else { return [] }
            return metrics.failingHandshakes.intersection(metrics.activePeers ?? []).sorted()
                .map { (member.title, measured.title(of: $0)) }
        }
        guard let first = pairs.first else { return [] }
        return [
            Finding(
                .problem, "peer-handshake",
                "new TLS connections between members fail; only the open ones still work",
                evidence: pairs.map { "from \($0.from) to \($0.to)" }.joined(separator: ", ")
                    + " (etcd_swift_peer_handshake_failing)",
                step: "restart no member until you have corrected the error in the log; see "
                    + "tls.md#if-a-certificate-is-rejected",
                next: .log(matching: "'new TLS connection'", member: first.from))
        ]
    }

    /// Reports members that applied no entry between the two readings of the metrics, although
    /// committed entries were already waiting at the first reading. A member that waits for its
    /// snapshot cannot apply any.
    static let stalled: Rule = { measured in
        let applied = "etcd_server_proposals_applied_total"
        let committed = "etcd_server_proposals_committed_total"
        let due = measured.members.compactMap { $0.metrics?.earlier[committed] }.max() ?? 0
        return measured.members.compactMap { member in
            guard let metrics = member.metrics, let index = metrics.latest[applied], index < due,
                metrics.earlier[applied] == index,
                measured.lag(of: member)?.lag.step ?? .entries == .entries
            else { return nil }
            return Finding(
                .problem, "stalled", "\(member.title) does not apply writes",
                evidence: "it stays at entry \(Int(index)) of \(Int(due)) (\(applied))",
                next: .log(member: member.title))
        }
    }
}
