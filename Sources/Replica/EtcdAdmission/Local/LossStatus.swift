//  What the members of a new cluster tell each other about their backup stores.

package import EtcdBackupPolicy
import EtcdMembership
import EtcdReplica
import Raft
import RuntimeCore

/// This member's `LossCheck`, as its peers and probes see it. Callable from any thread.
package final class LossStatus: Sendable {
    private let published = Locked<(state: LossCheck.State?, witnesses: [UInt64])>((nil, []))

    /// What this member has learned from its store; `nil` before it has a reason to ask.
    package internal(set) var state: LossCheck.State? {
        get { published.withLock { $0.state } }
        set { published.withLock { $0.state = newValue } }
    }

    /// Tells the peers the present state of `check`.
    func publish(_ check: LossCheck) {
        let witnesses = check.verdict == .wait ? check.witnesses.sorted() : []
        published.withLock { $0 = (check.state, witnesses) }
    }

    func add(to report: inout PeerReport) {
        let published = published.withLock { $0 }
        report.lossCheck = published.state
        report.lossWitnesses = published.witnesses
    }
}

extension LocalMember {
    /// Returns the request for the reports of the peers.
    ///
    /// - Parameter onlyConnected: whether to skip the peers that may cost a timeout.
    func lossQuestion(onlyConnected: Bool) -> Question {
        guard let opened else { return Question(urls: []) }
        let peers = opened.others.filter {
            !onlyConnected || opened.peers.activeSince($0.id) != nil
        }
        return Question(
            urls: peers.flatMap(\.peerURLs), member: opened.id, clusterID: opened.clusterID)
    }

    /// Returns the `lossCheck` of the peers of this member's lineage, by their IDs. A peer that has
    /// not responded counts as `lost` if another one waits for it.
    func lossChecks(in survey: Survey) -> [UInt64: LossCheck.State] {
        guard let opened else { return [:] }
        var states: [UInt64: LossCheck.State] = [:]
        for peer in survey.reports where opened.sharesLineage(with: peer) {
            for id in peer.lossWitnesses where id != opened.id.rawValue && states[id] == nil {
                states[id] = .lost
            }
            if let state = peer.lossCheck { states[peer.member.rawValue] = state }
        }
        return states
    }
}
