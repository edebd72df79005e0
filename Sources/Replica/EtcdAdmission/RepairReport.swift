//  What a member tells its peers about its files, and what an operator is told if they conflict.

package import EtcdDataDirectory
import EtcdMVCC
package import EtcdMembership
import EtcdProto
package import EtcdServer
import Raft
package import RuntimeCore

/// The condition of a member's files. A member that runs etcd counts as sound.
package enum RepairState: String, Sendable {
    case sound
    /// It has a finding, and has not decided yet what it needs.
    case leaving
    /// It has stopped, and needs the database of a peer.
    case needsDatabase
    /// It has stopped, and its log ends before its database.
    case hasShortLog
    /// It has stopped, and does not vote under its id with these files.
    case needsNewID
    /// It has sound files, and is joining or catching up.
    case returning

    /// The state of a member that has stopped with this finding.
    package init(_ damage: StorageDamage) {
        self =
            switch damage.evidence {
            case .invalidEnd: .leaving
            case .shortLog: .hasShortLog
            default: damage.part == .log ? .needsNewID : .needsDatabase
            }
    }
}

/// The response of a member to a peer that asks about repairs, as words of the form `name=value`.
package struct RepairReport: Sendable {
    package var state = RepairState.sound
    package var holdings = Holdings()
    /// Whether it has a leader, and a disk that takes writes.
    package var canWrite = true
    /// Whether it waits, because it has data that the others do not continue.
    package var hasConflict = false
    /// What it knows the caller to have stored.
    package var acknowledgement: Acknowledgement?

    /// The defaults are what is assumed of a member of etcd.
    package init() {}

    package var text: String {
        var words = [
            "state=\(state.rawValue) writes=\(canWrite ? 1 : 0) conflict=\(hasConflict ? 1 : 0)",
            "history=\(holdings.history.text)",
            "revision=\(holdings.revision) changed=\(holdings.changedAt)",
        ]
        if let keys = holdings.keys { words.append("keys=\(keys)") }
        if let end = holdings.end { words.append("term=\(end.term) index=\(end.index)") }
        if let known = acknowledgement {
            words.append("your-term=\(known.term) your-index=\(known.index)")
        }
        return words.joined(separator: " ")
    }

    /// Returns `nil` if the text has no state. Ignores unknown words.
    package init?(text: String) {
        var values: [Substring: String] = [:]
        for word in text.split(separator: " ") {
            let pair = word.split(separator: "=")
            if pair.count == 2 { values[pair[0]] = String(pair[1]) }
        }
        func number(_ name: Substring) -> UInt64? { values[name].flatMap { UInt64($0) } }
        guard let state = values["state"].flatMap(RepairState.init(rawValue:)) else { return nil }
        (self.state, canWrite, hasConflict) = (
            state, number("writes") == 1, number("conflict") == 1
        )
        holdings.history = HistoryID(text: values["history"] ?? "")
        holdings.keys = number("keys").map { Int(clamping: $0) }
        holdings.revision = Int64(clamping: number("revision") ?? 0)
        holdings.changedAt = Int64(clamping: number("changed") ?? 0)
        if let term = number("term"), let index = number("index") {
            holdings.end = LogEnd(term: Term(term), index: LogIndex(index))
        }
        if let term = number("your-term"), let index = number("your-index") {
            acknowledgement = Acknowledgement(term: Term(term), index: LogIndex(index))
        }
    }
}

/// The response from one peer URL.
package struct RepairPeer: Sendable {
    package let url: String
    package var report: RepairReport
    /// `nil` unless a member runs there.
    package let cluster: RunningCluster?
    package let isEtcd: Bool

    /// - Parameter report: `nil` from etcd.
    package init(url: String, report: RepairReport?, cluster: RunningCluster?) {
        (self.url, self.cluster) = (url, cluster)
        (self.report, isEtcd) = (report ?? RepairReport(), report == nil)
    }

    package var isRunning: Bool { cluster != nil && [.sound, .returning].contains(report.state) }

    /// The name of its member, or else its URL.
    package var title: String {
        cluster?.members.first { $0.peerURLs.contains(url) && $0.isStarted }?.name ?? url
    }
}

extension [RepairPeer] {
    package subscript(member: Member) -> RepairPeer? { first { member.peerURLs.contains($0.url) } }

    /// Returns the text for the operator of a member whose files conflict with these peers: what
    /// each side holds, and the command for each choice.
    package func conflict(with own: Holdings, in directory: DataDirectory) -> String {
        let theirs = sorted { $0.url < $1.url }.map { "\($0.title) has \($0.report.holdings)" }
        let place = Remedy.flags(of: directory)
        return "this member has \(own); \(theirs.joined(separator: "; ")). v2 keys are not "
            + "counted; if the numbers are equal, values, leases or users differ. Its files stay "
            + "in place, and it serves no client. If the others run on wrong or empty directories, "
            + "put the right ones back: this member looks again by itself. To keep its data and "
            + "give up theirs, stop all members, and use `etcd-swift recover \(place)` here and "
            + "`etcd-swift recover --from peers --data-dir DIRECTORY` on each of the others. To "
            + "keep theirs and move its files aside, stop this member, and run: etcd-swift recover "
            + "--from peers \(place)"
    }
}
