//  When backups are due, which member makes them, and which old backups are deleted.

package import Raft
package import RuntimeCore

/// Divides time into intervals that are the same for all members. Each interval needs one backup.
///
/// The members need no coordination. Each has its own slot, a time within the interval, at which it
/// looks for the interval's backup in the store, and makes the backup if it is missing. So the next
/// member takes over if the first one is down or cannot reach the store.
package struct BackupSchedule: Sendable {
    /// Which backups are kept after a new one.
    package enum Retention: Sendable, Hashable {
        case all
        case newest(Int)
        case age(nanoseconds: Int64)
    }

    /// The longest time from one member's slot to the next.
    private static let slotNanosecondsMax: Int64 = 600_000_000_000

    let intervalNanoseconds: Int64

    package init(intervalNanoseconds: Int64) { self.intervalNanoseconds = intervalNanoseconds }

    /// How long a shortage of space that the member has not caused must last before it costs old
    /// backups: ten intervals, and at most an hour.
    var shortageNanoseconds: UInt64 { 10 * UInt64(min(intervalNanoseconds, 360_000_000_000)) }

    /// Returns the start of the interval that contains `time`.
    package func start(of time: WallTime) -> WallTime {
        let since1970 = max(0, time.unixNanoseconds)
        return WallTime(unixNanoseconds: since1970 - since1970 % intervalNanoseconds)
    }

    /// Returns when a member checks for the backup of the interval that begins at `start`.
    package func slot(_ position: Int, of voters: Int, from start: WallTime) -> WallTime {
        let pause = min(Self.slotNanosecondsMax, intervalNanoseconds / Int64(voters + 1))
        return start.advanced(byNanoseconds: Int64(position) * pause)
    }

    /// Returns the position of `local` in the order of slots. The followers come first, sorted by
    /// ID. The leader follows, because it is the busiest member, and unreachable voters are last.
    ///
    /// - Returns: `nil` for a learner and for a member without a leader. They make no backups,
    ///   because they may lack the latest writes.
    package static func position(
        of local: MemberID, voters: [MemberID], leader: MemberID, isReachable: (MemberID) -> Bool
    ) -> Int? {
        guard leader != .none, voters.contains(local) else { return nil }
        func rank(_ id: MemberID) -> Int {
            id != local && !isReachable(id) ? 2 : id == leader ? 1 : 0
        }
        return voters.sorted { (rank($0), $0) < (rank($1), $1) }.firstIndex(of: local)
    }
}

extension WallTime {
    func advanced(byNanoseconds interval: Int64) -> WallTime {
        WallTime(unixNanoseconds: unixNanoseconds + interval)
    }
}

extension BackupSchedule.Retention {
    /// The number of backups that is kept in any case.
    static let minimum = 2

    /// Returns how many backups are kept at least; `nil` if all are.
    func count(by schedule: BackupSchedule) -> Int? {
        switch self {
        case .all: nil
        case .newest(let count): max(Self.minimum, count)
        case .age(let age): max(Self.minimum, Int(age / schedule.intervalNanoseconds))
        }
    }

    /// Returns the backups that are no longer kept.
    ///
    /// A retention by age also keeps at least as many backups as the schedule makes in the
    /// retention period. So neither a wrong clock nor a long time without backups deletes more than
    /// one old backup for each new one.
    ///
    /// - Parameter backups: of one line, oldest first.
    func expired(
        _ backups: [StoredBackup], by schedule: BackupSchedule, at now: WallTime
    ) -> [StoredBackup] {
        let older = Array(backups.dropLast(count(by: schedule) ?? backups.count))
        guard case .age(let nanoseconds) = self else { return older }
        // A time in the future is wrong, and would keep its backup indefinitely.
        let first = now.advanced(byNanoseconds: -nanoseconds)
        let last = now.advanced(byNanoseconds: schedule.intervalNanoseconds)
        return older.filter { $0.name.time < first || $0.name.time > last }
    }
}
