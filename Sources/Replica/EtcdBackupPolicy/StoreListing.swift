//  What the names in a store say about its backup lines: which are empty, and where they were made.

import RuntimeCore

/// The backup lines in one listing of a store (Backups.md, "A total loss" and "Whose backups").
///
/// The *settings* of a member are the ID that derives from its peer URLs and the cluster token. A
/// parameter `own` has those of the cluster that asks.
package struct StoreListing: Sendable {
    package let lines: [BackupLine]
    private let files: [StoredFile]
    private let names: Set<String>

    package init(_ files: [StoredFile]) {
        self.files = files
        names = Set(files.map(\.name))
        lines = BackupLine.all(in: files.compactMap(StoredBackup.init))
    }

    /// Returns the name of the file that exists while the cluster of a line has never had data.
    package static func emptyName(of line: String) -> String { "etcd-line-\(line).empty" }
    /// Returns the name of the file that revokes `emptyName`, in a store that refuses deletions.
    package static func usedName(of line: String) -> String { "etcd-line-\(line).used" }

    /// Returns whether the cluster of a line is known to have never had data.
    package func isEmpty(_ line: BackupLine) -> Bool {
        names.contains(Self.emptyName(of: line.id)) && !names.contains(Self.usedName(of: line.id))
            && line.backups.allSatisfy { $0.name.revision <= 1 }
    }

    /// Returns the settings that the members of a line have recorded.
    private func settings(of line: BackupLine) -> Set<UInt64> {
        let prefix = "etcd-line-\(line.id).member-"
        return Set(
            names.filter { $0.hasPrefix(prefix) }.compactMap {
                UInt64($0.dropFirst(prefix.count), radix: 16)
            })
    }

    /// Returns the names of the files that record a move in a line, or other settings than `own`.
    package func marks(ofLine id: String, except own: Set<UInt64>) -> Set<String> {
        let prefix = "etcd-line-\(id).member-"
        let ours: [String] = own.map { prefix + String($0, radix: 16) }
        return names.filter { $0.hasPrefix(prefix) || DataMove($0)?.line == id }.subtracting(ours)
    }

    /// Returns whether a member of a line had one of these IDs, or these settings.
    package func hasRun(_ line: BackupLine, as own: Set<UInt64>) -> Bool {
        own.contains { LossCheck.hasRun(line, as: $0, names) }
    }

    /// Returns whether the members of a line had other settings. The IDs in the names of backups do
    /// not show that, because a copy of a data directory keeps them.
    package func isElsewhere(_ line: BackupLine, own: Set<UInt64>) -> Bool {
        let recorded = settings(of: line)
        return recorded.isEmpty ? !hasRun(line, as: own) : recorded.isDisjoint(with: own)
    }

    /// Returns whether a member with other settings may have continued a line after a move.
    package func isShared(_ line: BackupLine, own: Set<UInt64>) -> Bool {
        !settings(of: line).isSubset(of: own)
            && files.contains { DataMove($0.name)?.line == line.id }
    }

    /// Returns whether a line is that of a copy: it has the ID of the member's cluster, but was
    /// made elsewhere, and neither precedes the member's line nor follows its earlier ones.
    package func isCopy(_ line: BackupLine, of lineage: BackupLineage, own: Set<UInt64>) -> Bool {
        guard line.newest.name.cluster == lineage.clusterText, isElsewhere(line, own: own) else {
            return false
        }
        return lines.contains {
            $0.newest.name.cluster == lineage.clusterText && !isElsewhere($0, own: own)
                && ($0.id == lineage.line
                    ? $0.backups[0].name.time < line.newest.name.time
                    : $0.newest.name.time > line.backups[0].name.time)
        }
    }
}
