//  The metrics about repairs, waits and conflicting data.

import EtcdDataDirectory
import EtcdMembership
import EtcdReplica
import EtcdStateMachine
import Raft
package import RuntimeCore

/// Writes the state of a `LocalMember` as metrics.
package struct AdmissionMetrics: Sendable {
    private let local: LocalMember

    package init(of local: LocalMember) { self.local = local }

    package func write(into text: inout MetricsText) {
        let record = local.disk.record
        let waiting = local.contacts.waiting.withLock { $0 }
        text.gauge(
            "etcd_swift_repair_pending",
            "1 from the detection of corruption in this member's files until the end of the "
                + "repair.",
            local.isRepairing ? 1 : 0)
        text.counter(
            "etcd_swift_repairs_total", "The repairs that have begun in this data directory.",
            UInt64(record.count))
        text.gauge(
            "etcd_swift_repair_last_timestamp_seconds",
            "When the last repair began; 0 if there was none.", Double(record.times.last ?? 0))
        let situation = local.reporter.wait?.situation?.rawValue
        text.family(
            "etcd_swift_waiting",
            "1 while this member serves no clients, with the situation in which it waits.",
            type: "gauge", [("situation=\"\(situation ?? "none")\"", situation == nil ? 0 : 1)])
        if let replica = local.opened?.replica {
            let standing = replica.status.standing
            let differing = standing.differingMembers()
            text.family(
                "etcd_swift_hash_mismatch",
                "1 for each member whose keys, leases or users are not those of a majority.",
                type: "gauge",
                replica.members.list.map { member in
                    let labels = "member=\(Self.label(member.name)),member_id=\"\(member.id)\""
                    return (labels, differing.contains(member.id) ? 1 : 0)
                })
            text.family(
                "etcd_swift_part_mismatch",
                "1 for each part of the data in which a member differs.",
                type: "gauge",
                DataPart.allCases.flatMap { part in
                    standing.differingMembers(in: part).map {
                        ("member_id=\"\($0)\",part=\"\(part.rawValue)\"", 1)
                    }
                })
            let unverified = replica.v3.disputes.unverified.withLock { $0 }
            text.family(
                "etcd_swift_unverified_entry",
                "1 for each peer that may have diverged, and cannot be compared.",
                type: "gauge",
                unverified.map { ("member_id=\"\($0.peer)\",entry=\"\($0.rule.rawValue)\"", 1) })
        }
        if waiting.isEmpty { return }
        text.family(
            "etcd_swift_other_history",
            "1 for each peer whose data conflicts with the data of this member.", type: "gauge",
            waiting.map { ("member=\(Self.label($0.title)),holds=\"\($0.dataSummary)\"", 1) })
    }

    private static func label(_ name: String) -> String {
        "\"" + name.filter { !$0.isNewline && $0 != "\"" && $0 != "\\" } + "\""
    }
}
