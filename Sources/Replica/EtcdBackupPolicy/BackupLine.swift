//  Lines of history: which backups continue each other, and which of them a member continues.

import RuntimeCore

/// The backups of one cluster id and branch.
package struct BackupLine: Sendable {
    /// Oldest first, by log index, which does not depend on any clock. Never empty.
    package let backups: [StoredBackup]

    package var newest: StoredBackup { backups[backups.count - 1] }
    package var id: String { newest.name.line }

    /// Returns the lines of these backups, sorted by id.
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

/// The number that names the backups of a history: a request to change it, or its record in the
/// database. It is taken from the history's id, and changes when a copy continues by itself.
package struct LineageBranch: Sendable, Hashable {
    /// 0 if the next backup needs a new one.
    package let value: UInt32
    /// Of a request, the last entry that its sender knew; of the record, the entry that set it.
    package let index: UInt64

    package init(_ value: UInt32, index: UInt64) {
        self.value = value
        self.index = index
    }
}

/// A member's place in the history of its cluster.
package struct BackupLineage: Sendable {
    let cluster: UInt64
    let member: UInt64
    let index: UInt64
    let revision: Int64
    /// 0 if the cluster has none.
    package var branch: UInt32

    package init(cluster: UInt64, member: UInt64, index: UInt64, revision: Int64, branch: UInt32) {
        self.cluster = cluster
        self.member = member
        self.index = index
        self.revision = revision
        self.branch = branch
    }

    /// The id of the line that this history continues.
    package var line: String { String(branch ^ UInt32(truncatingIfNeeded: cluster), radix: 16) }

    /// Returns whether a backup of this cluster has a higher revision.
    func isBehind(_ name: BackupName) -> Bool {
        name.cluster == String(cluster, radix: 16) && name.revision > revision
    }

    /// Returns the name of a backup of this state.
    ///
    /// - Parameter process: distinguishes the processes of one member.
    func name(at time: WallTime, process: UInt32) -> BackupName {
        BackupName(
            time: CivilDate(unixSeconds: CivilDate(time).unixSeconds).wallTime,
            cluster: String(cluster, radix: 16), line: line,
            writer: UInt64(process) << 32 | member & 0xFFFF_FFFF, index: index, revision: revision)
    }
}
