//  The members of a cluster, according to one of them.

package import Raft

package struct RunningCluster: Sendable {
    package let members: [Member]
    package let clusterID: UInt64

    package init(members: [Member], clusterID: UInt64) {
        self.members = members
        self.clusterID = clusterID
    }

    /// Whether a process has run with this id, and may have voted. Initial members have their names
    /// from the beginning, but client URLs only after they have published them.
    package func hasRun(_ id: MemberID) -> Bool {
        members.contains { $0.id == id && !$0.clientURLs.isEmpty }
    }
}
