//  The members of a cluster, according to one of them.

package import Raft

/// The members and the ID of a running cluster, as one of its members has reported them.
package struct RunningCluster: Sendable {
    package let members: [Member]
    package let clusterID: UInt64

    package init(members: [Member], clusterID: UInt64) {
        self.members = members
        self.clusterID = clusterID
    }

    /// Returns whether a process has ever run with this member ID, and so may have voted. The check
    /// uses the client URLs: initial members have names from the beginning, but client URLs only
    /// after they have published them.
    package func hasRun(_ id: MemberID) -> Bool {
        members.contains { $0.id == id && !$0.clientURLs.isEmpty }
    }
}
