//  Computes IDs from addresses and names, with the same result on every member.

import Crypto
package import Raft
package import RuntimeCore

extension Member {
    /// Creates a member with the ID that etcd computes (Protocol/peer-and-disk.md 1).
    ///
    /// - Parameters:
    ///   - token: the cluster token, for members of the initial cluster; empty for later ones.
    ///   - addedAt: the time when a member was added to a running cluster; it makes the ID unique
    ///     if the same address is added again.
    package init(
        name: String, peerURLs: [String], token: String, addedAt: WallTime?, isLearner: Bool = false
    ) {
        let sorted = peerURLs.sorted()
        var text = sorted.joined() + token
        if let addedAt {
            text += String(addedAt.unixNanoseconds / 1_000_000_000)
        }
        self.init(
            id: MemberID(leadingBytes(ofSHA1: Array(text.utf8))), peerURLs: sorted,
            isLearner: isLearner, name: name)
    }
}

/// Returns the ID of a cluster, which is determined by its initial members and never changes.
package func clusterID(of members: [MemberID]) -> UInt64 {
    var bytes: [UInt8] = []
    for member in members.sorted() {
        withUnsafeBytes(of: member.rawValue.bigEndian) { bytes.append(contentsOf: $0) }
    }
    return leadingBytes(ofSHA1: bytes)
}

private func leadingBytes(ofSHA1 bytes: [UInt8]) -> UInt64 {
    Insecure.SHA1.hash(data: bytes).prefix(8).reduce(0) { $0 << 8 | UInt64($1) }
}
