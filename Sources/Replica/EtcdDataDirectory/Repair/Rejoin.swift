//  The record of a member that has given up its data and returns under a new id.

import EtcdWAL
package import Raft
package import RuntimeCore

/// The file `member/rejoin`, which exists until the member has its former role again.
///
/// A start without a log that finds it replaces the former member, whatever its cluster settings
/// are. It never forms a cluster, and does not tell its peers that it has none.
package struct Rejoin: Sendable, Hashable {
    /// `.none` if the member takes the place of any one with its name, or else joins in addition.
    package let formerID: MemberID
    package let clusterID: UInt64
    /// The peer URLs of the other members.
    package let peerURLs: [String]
    /// Whether the member is to remain a learner.
    package let isLearner: Bool
    /// Whether `FormationPlan.idsPerHourMax` applies. A repair has a limit of its own.
    package let isLimited: Bool
    /// Whether this member may have changed the cluster. Until then, a missing former member has
    /// been removed by the operator.
    package var hasBegun = false

    package init(
        formerID: MemberID, clusterID: UInt64, peerURLs: [String], isLearner: Bool,
        isLimited: Bool = false
    ) {
        self.formerID = formerID
        self.clusterID = clusterID
        self.peerURLs = peerURLs
        self.isLearner = isLearner
        self.isLimited = isLimited
    }

    private static func path(_ directory: DataDirectory) -> String { "\(directory.member)/rejoin" }

    /// Returns `nil` if there is no record, and throws if it is damaged.
    package static func read(from directory: DataDirectory, in files: any FileSystem)
        throws(FileError) -> Rejoin?
    {
        let path = path(directory)
        guard try files.info(path) != nil else { return nil }
        let lines = String(decoding: try files.contents(of: path), as: UTF8.self)
            .split(separator: "\n").map(String.init)
        guard lines.count >= 5, let id = UInt64(lines[0], radix: 16),
            let clusterID = UInt64(lines[1], radix: 16), let isLearner = Bool(lines[2]),
            let isLimited = Bool(lines[3]), let hasBegun = Bool(lines[4])
        else {
            throw FileError(
                kind: .other, operation: "read", path: path,
                reason: "the file is damaged; delete it, and start with "
                    + "--initial-cluster-state auto, or with --join and --replace")
        }
        var record = Rejoin(
            formerID: MemberID(id), clusterID: clusterID, peerURLs: Array(lines[5...]),
            isLearner: isLearner, isLimited: isLimited)
        record.hasBegun = hasBegun
        return record
    }

    /// The record is durable on return.
    package func write(to directory: DataDirectory, in files: any FileSystem) throws(FileError) {
        let fields = [
            "\(formerID)", String(clusterID, radix: 16), "\(isLearner)", "\(isLimited)",
            "\(hasBegun)",
        ]
        let path = Self.path(directory)
        try files.createDirectory(directory.member, permissions: 0o700)
        try files.syncAncestors(of: directory.member)
        try files.replaceAtomically(
            path, temporary: "\(path).tmp",
            with: Array((fields + peerURLs).joined(separator: "\n").utf8), permissions: 0o600)
    }

    /// If the file remains, the next start removes it.
    package static func remove(from directory: DataDirectory, in files: any FileSystem) {
        try? files.remove(path(directory))
    }
}
