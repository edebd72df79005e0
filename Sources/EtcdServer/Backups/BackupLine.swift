//  Lines of history: which backups continue each other, and which of them a member continues.

import Crypto
import RuntimeCore

/// Backups that continue each other. All with the names of earlier releases form one line, although
/// nothing proves that they belong together.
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
    var order: (UInt64, String) { (name.origin?.index ?? 0, file.name) }
}

/// A member's place in the history of its cluster.
package struct BackupHistory: Sendable {
    let cluster: UInt64
    let member: UInt64
    let index: UInt64
    let revision: Int64
    /// Oldest first. The methods need at least one.
    package var starts: [MemberStart]

    /// - Parameter starts: read after `index` and `revision`.
    package init(
        cluster: UInt64, member: UInt64, index: UInt64, revision: Int64, starts: [MemberStart]
    ) {
        self.cluster = cluster
        self.member = member
        self.index = index
        self.revision = revision
        self.starts = starts
    }

    /// Returns whether a backup is a former state of this history; `nil` if it is from before the
    /// oldest known start.
    func descends(from name: BackupName) -> Bool? {
        guard let origin = name.origin, origin.cluster == cluster, name.revision <= revision
        else { return false }
        guard let place = starts.firstIndex(where: { $0.id == origin.start }) else {
            return origin.index < starts[0].index ? nil : false
        }
        guard let next = starts.dropFirst(place + 1).first else { return true }
        return origin.index < next.index && name.revision <= next.revision
    }

    /// Returns the line that this history continues: its newest backup is a former state, and no
    /// other one contradicts that.
    func ownLine(among lines: [BackupLine]) -> BackupLine? {
        lines.filter { line in
            descends(from: line.newest.name) == true
                && !line.backups.contains { descends(from: $0.name) == false }
        }.max { $0.newest.order < $1.newest.order }
    }

    /// Returns whether a backup of another line shows that the revision of this cluster went back:
    /// it is higher than the present one, or than that at the first start after it.
    func isBehind(_ name: BackupName) -> Bool {
        // One of an earlier release may be a former state with a wrong time.
        guard let origin = name.origin else { return name.revision > revision }
        if origin.cluster != cluster { return false }
        // The name omits the fraction of the second.
        let next = starts.first { $0.isAfter(name.time.advanced(bySeconds: 1)) }
        return name.revision > min(revision, next?.revision ?? revision)
    }

    /// Returns the starts after which other lines have left this history, with all before them.
    /// Backups from that time are the past of both.
    func starts(sharedWith others: [BackupLine]) -> Set<UInt64> {
        let used = Set(others.flatMap(\.backups).compactMap { $0.name.origin?.start })
        guard let last = starts.dropLast().lastIndex(where: { used.contains($0.id) }) else {
            return []
        }
        return Set(starts[...last].map(\.id))
    }

    /// Returns the name of a backup of this state.
    ///
    /// - Parameter own: the line to continue; `nil` to begin one.
    func name(at time: WallTime, in own: BackupLine?, beside others: [BackupLine]) -> BackupName {
        let line = own?.newest.name.origin?.line ?? newLine(beside: others)
        return BackupName(
            time: time, revision: revision,
            origin: BackupName.Origin(
                cluster: cluster, line: line, member: UInt16(truncatingIfNeeded: member),
                start: starts[starts.count - 1].id, index: index))
    }

    /// Members that begin a line at the same time choose the same id, because they have the same
    /// first start. If a copy of the cluster uses that id, the last start distinguishes the two.
    private func newLine(beside others: [BackupLine]) -> UInt32 {
        func id(_ numbers: UInt64...) -> UInt32 {
            let digest = SHA256.hash(data: Array("\(cluster) \(numbers)".utf8))
            return digest.prefix(4).reduce(0) { $0 << 8 | UInt32($1) }
        }
        let taken = Set(others.compactMap { $0.newest.name.origin?.line })
        var line = id(starts.first { $0.id != 0 }?.id ?? 0)
        var attempt: UInt64 = 0
        while taken.contains(line) {
            attempt += 1
            line = id(starts[starts.count - 1].id, attempt)
        }
        return line
    }
}
