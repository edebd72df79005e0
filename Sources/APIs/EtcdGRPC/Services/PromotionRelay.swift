//  Forwards the promotion of a learner to the leader, since only the leader knows its progress.

package import EtcdMembership
import EtcdNet
import EtcdStateMachine
package import NIOCore
package import Raft

/// Sends the promotion of a learner to the leader. A running member implements it with `PeerRelay`.
/// Futures complete on the given event loop and fail with `ServerError`.
package protocol PromotionRelay: Sendable {
    /// Promotes a learner to a voter. Returns all members.
    ///
    /// - Parameters:
    ///   - leader: the leader's peer URLs.
    ///   - token: the client's auth token, which the leader checks. The caller has checked a client
    ///     without one.
    func promote(
        _ member: MemberID, leader: [String], token: String?, on loop: any EventLoop
    ) -> EventLoopFuture<[Member]>
}

extension GRPCStatus {
    /// The status for a client whose request could not be relayed.
    init(relayed error: any Error) {
        self = (error as? ServerError).map { GRPCStatus($0) } ?? GRPCStatus(.unknown, "\(error)")
    }
}
