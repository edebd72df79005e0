//  Moves of a member's data, and the backups that stay because of them (Backups.md).

import RuntimeCore

/// The record that a member has found its data in a new place. The data may be a copy whose
/// original is stopped, so the last backups from before the move stay.
///
/// The record is the name of a file in the store, so that all members know it:
/// `etcd-line-LINE.moved-KIND-MEMBER-TIME-INDEX-END`.
package struct DataMove: Sendable, Hashable, CustomStringConvertible {
    /// What has changed. Each kind has its own limit, so that frequent moves of one kind do not
    /// push out the others.
    package enum Kind: String, Sendable {
        /// The data directory has another path, or is a copy; or the store has another URL.
        case files
        /// Only the machine or the member's URLs are others.
        case machine
        /// The machine has changed again within `staySeconds`, as at each start of a container.
        case again
        /// The former place is not recorded. That is usually an upgrade, so these backups give way
        /// if a full store would otherwise get no new one.
        case unknown

        /// How many moves of this kind count for each member.
        fileprivate var limit: Int { self == .again || self == .unknown ? 1 : 3 }
    }

    /// How many backups stay for each move.
    private static let keptCount = BackupSchedule.Retention.minimum
    /// For how many members the moves count. Without a limit, those of replaced members would stay.
    private static let membersMax = 7
    private static let staySeconds = 30 * 86_400

    package let line: String
    let kind: Kind
    package let member: UInt64
    /// The time and the index of the last backup before the move.
    package let unixSeconds: Int
    package let index: UInt64
    /// The member's applied index after the move. The archive stays up to this entry.
    package let end: UInt64

    package var description: String {
        "etcd-line-\(line).moved-\(kind.rawValue)-\(String(member, radix: 16))-\(unixSeconds)-"
            + "\(index)-\(end)"
    }

    /// Returns whether this is the last backup before the move.
    package func follows(_ backup: BackupName) -> Bool {
        (backup.index, CivilDate(backup.time).unixSeconds) == (index, unixSeconds)
    }

    /// Returns the backups that stay for these moves.
    ///
    /// - Parameter backups: of the line of the moves, oldest first.
    package static func kept(by moves: [DataMove], of backups: [StoredBackup]) -> Set<StoredBackup>
    {
        Set(
            moves.flatMap { move in
                backups.prefix {
                    ($0.name.index, CivilDate($0.name.time).unixSeconds)
                        <= (move.index, move.unixSeconds)
                }.suffix(keptCount)
            })
    }

    /// Returns the moves of one line that are within the limits, newest first.
    static func counting(_ moves: [DataMove]) -> [DataMove] {
        var counts: [UInt64: [Kind: Int]] = [:]
        return moves.sorted { $0.order > $1.order }.filter { move in
            guard counts[move.member] != nil || counts.count < membersMax else { return false }
            let count = counts[move.member]?[move.kind] ?? 0
            counts[move.member, default: [:]][move.kind] = count + 1
            return count < move.kind.limit
        }
    }

    private var order: (UInt64, Int, String) { (end, unixSeconds, description) }
}

extension DataMove {
    /// Describes the move of a member that has yet to make a backup in its new place.
    ///
    /// - Parameter earlier: the other moves of the line.
    init(_ kind: Kind, of lineage: BackupLineage, after last: BackupName, earlier: [DataMove]) {
        let seconds = CivilDate(last.time).unixSeconds
        let isAgain =
            kind == .machine
            && earlier.contains {
                $0.member == lineage.member && [.machine, .again].contains($0.kind)
                    && seconds - $0.unixSeconds < Self.staySeconds
            }
        self.init(
            line: lineage.line, kind: isAgain ? .again : kind, member: lineage.member,
            unixSeconds: seconds, index: last.index, end: lineage.index)
    }

    /// Parses a file name. Returns `nil` unless `text` is exactly the name of a move.
    package init?(_ text: String) {
        let parts = text.split { $0 == "-" || $0 == "." }
        guard parts.count == 9, let kind = Kind(rawValue: String(parts[4])),
            let member = UInt64(parts[5], radix: 16), let seconds = Int(parts[6]),
            let index = UInt64(parts[7]), let end = UInt64(parts[8]), end < 1 << 62,
            seconds < 1 << 62
        else { return nil }
        self.init(
            line: String(parts[2]), kind: kind, member: member, unixSeconds: seconds, index: index,
            end: end)
        if description != text { return nil }
    }
}
