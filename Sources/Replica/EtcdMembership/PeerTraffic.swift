//  The evidence that a member is running: the traffic that it reports, and the connections to it.

package import Raft

/// A member's ID, and the bytes that it has received from each peer since its startup.
package struct PeerTraffic: Sendable, Hashable {
    package let member: MemberID
    package let receivedBytes: [MemberID: Double]

    package init(member: MemberID, receivedBytes: [MemberID: Double]) {
        self.member = member
        self.receivedBytes = receivedBytes
    }
}

/// The directions in which connections between this process and a member work.
package struct PeerLink: Sendable, Hashable {
    /// This process can connect to the member.
    package let outbound: Bool
    /// The member can connect to this process.
    package let inbound: Bool

    package init(outbound: Bool, inbound: Bool) {
        self.outbound = outbound
        self.inbound = inbound
    }
}
