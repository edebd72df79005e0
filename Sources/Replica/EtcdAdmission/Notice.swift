//  The log messages of a member that waits.

import EtcdDataDirectory
import EtcdMembership
import Logging
import RuntimeCore

/// A log message that tells the operator why a member waits.
struct Notice: Sendable {
    /// `nil` if the member needs no operator.
    let situation: Situation?
    let message: Logger.Message
    /// What precedes the reason in the status for the service manager.
    var headline: String
    let reason: String
    /// The key by which repeated notices are suppressed. It is equal for notices that differ only
    /// in details, such as the revision of a peer.
    var subject: String
    var cause: MemberWait.Cause?
    var adviceTopic: AdviceTopic?
    var level = Logger.Level.warning
    var metadata: Logger.Metadata = [:]

    init(
        _ situation: Situation?, _ message: Logger.Message, reason: String,
        topic: AdviceTopic? = nil
    ) {
        self.situation = situation
        self.message = message
        headline = message.description
        self.reason = reason
        subject = reason
        adviceTopic = topic
    }

    static func otherData(against peers: [PeerReport], reason: String) -> Notice {
        var notice = Notice(
            .otherData,
            "this member's data conflicts with that of its peers; keeping its files in place",
            reason: reason)
        notice.subject = "conflict with \(peers.map(\.url))"
        notice.level = .error
        return notice
    }

    static func noMajority(_ missing: [Member], _ survey: Survey, of clusterID: UInt64) -> Notice {
        var survey = survey
        let urls = missing.flatMap(\.peerURLs)
        let others = survey.reports.filter { $0.clusterID != clusterID && urls.contains($0.url) }
        for peer in others {
            survey.failures[peer.url] =
                switch (peer.clusterID, peer.state) {
                case (0, .empty): "is running, but has no data"
                case (0, let state): "is in the state \(state)"
                case (let id, _): "is in another cluster, \(String(id, radix: 16))"
                }
        }
        let reason =
            urls.isEmpty ? "the members have not elected a leader" : survey.problems(at: urls)
        var notice = Notice(.noMajority, "waiting for a quorum of the members", reason: reason)
        if others.contains(where: { $0.clusterID != 0 }) {
            notice.cause = .otherCluster
        } else if others.contains(where: { $0.state == .empty }) {
            notice.cause = .partlyEmpty
        }
        notice.level = .info
        notice.metadata = ["not-connected": .array(urls.map { "\($0)" })]
        return notice
    }
}
