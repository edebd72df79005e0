//  Backup lines: which backups continue each other, and which line a member continues.

import RuntimeCore

/// The backups of one cluster, until it is restored or copied. A cluster deletes only backups of
/// its own line.
package struct BackupLine: Sendable {
    /// The backups, oldest first. They are sorted by Raft index, which depends on no clock. Never
    /// empty.
    package let backups: [StoredBackup]

    package var newest: StoredBackup { backups[backups.count - 1] }
    package var id: String { newest.name.line }

    /// Returns the ID of the line of a cluster with this `LineageBranch`.
    package static func id(cluster: UInt64, branch: UInt32) -> String {
        String(branch ^ UInt32(truncatingIfNeeded: cluster), radix: 16)
    }

    /// Returns whether all backups of `other` were made during a pause of this line. That is so if
    /// a restored cluster has run in between, and this one is back on its old volumes.
    package func wasReplaced(by other: BackupLine) -> Bool {
        let begin = other.backups[0].name.time
        let earlier = backups.map(\.name.time).filter { $0 <= other.newest.name.time }
        return !earlier.isEmpty && earlier.allSatisfy { $0 < begin }
    }

    /// Returns the nanoseconds between the last two backups, as an estimate of the backup interval
    /// of a twin with other settings. Returns 0 if there are fewer than two backups, or if the next
    /// one is already overdue by that estimate.
    func lastInterval(at now: WallTime) -> Int64 {
        let times = backups.suffix(2).map(\.name.time.unixNanoseconds)
        guard times.count == 2 else { return 0 }
        let interval = times[1] - times[0]
        return now.unixNanoseconds - times[1] <= interval ? interval : 0
    }

    /// The backup interval, as the last backups show it: the median of their distances. Only two
    /// backups of one process count, because several members may make one in the same interval.
    /// Without such a pair, it is at least an hour, the default.
    package var estimatedIntervalNanoseconds: Int64 {
        let pairs = zip(backups, backups.dropFirst()).map {
            (
                distance: $1.name.time.unixNanoseconds - $0.name.time.unixNanoseconds,
                isRegular: $0.name.writer == $1.name.writer
            )
        }
        let distances = pairs.filter { $0.isRegular && $0.distance > 0 }.suffix(5).map(\.distance)
        if distances.isEmpty { return max(3_600_000_000_000, pairs.last?.distance ?? 0) }
        return distances.sorted()[distances.count / 2]
    }

    /// Groups backups into lines, sorted by the ID of the line.
    package static func all(in backups: [StoredBackup]) -> [BackupLine] {
        Dictionary(grouping: backups, by: \.name.line).sorted { $0.key < $1.key }.map {
            BackupLine(backups: $0.value.sorted { $0.order < $1.order })
        }
    }
}

extension StoredBackup {
    /// The key by which the backups of a line are sorted.
    var order: (UInt64, String, Int) { (name.index, file.name, file.size) }
}

/// The number that, together with the cluster ID, identifies a backup line. It is derived from the
/// ID of the cluster's lineage, and changes when a copy of the cluster continues by itself. This
/// type is both the proposal to change the number, and its record in the database.
package struct LineageBranch: Sendable, Hashable {
    /// The number; 0 if a new one must be chosen before the next backup.
    package let value: UInt32
    /// In a proposal, the index of the last Raft entry that the proposer knew. In the record, the
    /// index of the entry that set the value.
    package let index: UInt64

    package init(_ value: UInt32, index: UInt64) {
        self.value = value
        self.index = index
    }
}

/// The state of a member that determines the name and the line of its next backup.
package struct BackupLineage: Sendable {
    let cluster: UInt64
    package let member: UInt64
    package let index: UInt64
    package let revision: Int64
    /// The value of the cluster's `LineageBranch`; 0 if it has none yet.
    package var branch: UInt32
    /// Whether the cluster has bootstrapped without data, and is still in its first backup line.
    package let beganEmpty: Bool
    /// The highest revision that the cluster can have in common with an earlier backup line.
    package let inheritedRevision: Int64
    /// Whether this process has applied the entry that forces a new cluster.
    package let isForced: Bool
    /// Whether no client has written keys of either API, users or roles.
    package var isEmpty: Bool
    /// The IDs of the other members.
    package let peers: [UInt64]

    package init(
        cluster: UInt64, member: UInt64, index: UInt64, revision: Int64, branch: UInt32,
        beganEmpty: Bool = false, inheritedRevision: Int64? = nil, isEmpty: Bool = false,
        peers: [UInt64] = []
    ) {
        self.cluster = cluster
        self.member = member
        self.index = index
        self.revision = revision
        self.branch = branch
        self.beganEmpty = beganEmpty
        self.inheritedRevision = inheritedRevision ?? revision
        isForced = inheritedRevision != nil
        self.isEmpty = isEmpty
        self.peers = peers
    }

    package var clusterText: String { String(cluster, radix: 16) }

    /// The ID of the backup line that this member continues.
    package var line: String { BackupLine.id(cluster: cluster, branch: branch) }

    /// Returns whether the named backup has this cluster's ID and a higher revision than this
    /// member.
    func isBehind(_ name: BackupName) -> Bool {
        name.cluster == clusterText && name.revision > revision
    }

    /// Returns whether this cluster's backups must be encrypted, because its line has an encrypted
    /// one. A line without backups follows the last line that may have had the cluster's data: one
    /// with its ID or its settings, or, after a restore on other machines, any.
    ///
    /// - Parameter predecessors: the lines of clusters that ran with this member's settings. If
    ///   they are not known, any encrypted backup counts until this line has its first one.
    func needsEncryption(in backups: [StoredBackup], predecessors: Set<String>? = nil) -> Bool {
        let names = backups.map(\.name)
        let own = names.filter { $0.line == line }
        guard own.isEmpty, let predecessors else {
            return (own.isEmpty ? names : own).contains(where: \.isEncrypted)
        }
        let related = names.filter { $0.cluster == clusterText || predecessors.contains($0.line) }
        // A restore from a store raises the revision by a billion. A migration does not.
        let sources = names.filter { !beganEmpty && revision - 1_000_000_000 >= $0.revision }
        let last = (related.isEmpty ? sources : related).max { $0.time < $1.time }
        return names.contains { $0.line == last?.line && $0.isEncrypted }
    }

    /// Returns the name of a backup of this state.
    ///
    /// - Parameter process: distinguishes the processes of one member.
    func name(at time: WallTime, process: UInt32) -> BackupName {
        BackupName(
            time: CivilDate(unixSeconds: CivilDate(time).unixSeconds).wallTime,
            cluster: clusterText, line: line,
            writer: UInt64(process) << 32 | member & 0xFFFF_FFFF, index: index, revision: revision)
    }
}
