//  The attributes of a member.

package import Raft

/// A member of the cluster.
package struct Member: Sendable, Hashable {
    package var id: MemberID
    package var peerURLs: [String]
    package var isLearner: Bool
    /// The member's name; empty until the member has published its attributes.
    package var name: String
    package var clientURLs: [String]

    package init(
        id: MemberID, peerURLs: [String], isLearner: Bool = false, name: String = "",
        clientURLs: [String] = []
    ) {
        self.id = id
        self.peerURLs = peerURLs
        self.isLearner = isLearner
        self.name = name
        self.clientURLs = clientURLs
    }

    /// Whether the member has started, which it shows by publishing its name.
    package var isStarted: Bool { !name.isEmpty }

    /// The name and ID, for messages.
    package var title: String { isStarted ? "\(name) (\(id))" : "\(id)" }

    package func hasAny(of urls: [String]) -> Bool { peerURLs.contains(where: urls.contains) }
}
