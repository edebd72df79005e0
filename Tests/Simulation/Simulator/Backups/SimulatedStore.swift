//  The simulated backup store, which checks every deletion.

import EtcdBackupPolicy
import RuntimeCore

/// A store whose files have no content, and are either intact or corrupted. It remembers deleted
/// files, because a member cannot know what has happened since it listed the store.
struct SimulatedStore {
    struct File {
        var backup: StoredBackup
        /// 0 for the files of other clusters and branches.
        let savedAt: UInt64
        var corruptedAt = UInt64.max
        var removedAt = UInt64.max

        var index: UInt64 { backup.name.index }
    }

    /// What a member has done since it listed the store.
    struct Look {
        let began: UInt64
        /// The member's wall clock at that time.
        let wall: WallTime
        /// The backup line that the member's lineage continues.
        var line: String?
        /// Whether the store has no room for the next backup.
        var lacksRoom = false
        /// The files in which the member has detected corruption.
        var corrupted: Set<BackupName> = []
    }

    static let fileBytes = 16 << 20
    /// An earlier branch of the cluster.
    static let otherBranch: UInt32 = 0xC0B1

    private(set) var files: [File] = []
    var capacity = Int.max
    /// The records of moves, oldest first, including deleted ones.
    var moves: [(move: DataMove, savedAt: UInt64, isRemoved: Bool)] = []

    /// Begins with backups of another cluster, and of another branch of this one.
    init(clusterID: UInt64) {
        let line = BackupLineage(
            cluster: clusterID, member: 0, index: 0, revision: 0, branch: Self.otherBranch
        ).line
        for number in 1...4 {
            for origin in ["c1-1e", "\(String(clusterID, radix: 16))-\(line)"] {
                let name = "etcd-2025010\(number)T000000Z-\(origin)-b2-\(number)-1.db"
                let backup = StoredBackup(StoredFile(name: name, size: Self.fileBytes))!
                files.append(File(backup: backup, savedAt: 0))
            }
        }
    }

    var present: [File] { files.filter { $0.removedAt == .max } }
    var usedBytes: Int { present.reduce(0) { $0 + $1.backup.file.size } }

    func file(_ name: String) -> File? { position(of: name).map { files[$0] } }

    private func position(of name: String) -> Int? {
        files.lastIndex { $0.removedAt == .max && $0.backup.file.name == name }
    }

    mutating func write(_ file: StoredFile, at time: UInt64) {
        remove(file.name, at: time)
        files.append(File(backup: StoredBackup(file)!, savedAt: time))
    }

    mutating func remove(_ name: String, at time: UInt64) {
        if let position = position(of: name) { files[position].removedAt = time }
    }

    mutating func corrupt(_ name: String, size: Int = fileBytes, at time: UInt64) {
        guard let position = position(of: name), files[position].corruptedAt == .max else { return }
        files[position].corruptedAt = time
        files[position].backup = StoredBackup(StoredFile(name: name, size: size))!
    }

    /// Returns the moves that a member must respect. Another member may count one more move than
    /// the store has, so these are only the last two of each member.
    func binding(in look: Look) -> [DataMove] {
        moves.filter { record in
            record.savedAt < look.began
                && moves.count {
                    $0.move.member == record.move.member && $0.move.end >= record.move.end
                }
                    <= 2
        }.map(\.move)
    }

    /// Returns why a member must not delete a file; `nil` if it may.
    func objection(toRemoving file: File, in look: Look, by plan: BackupPlan) -> String? {
        let backup = file.backup.name
        if file.savedAt == 0 || backup.line != look.line { return "it belongs to another line" }
        if files.contains(where: { $0.backup.name == backup && $0.corruptedAt != .max }) {
            return nil
        }
        // Several members may have saved the same index in the same second.
        let others = present.map(\.backup.name).filter { $0 != backup }
        if binding(in: look).contains(where: {
            $0.follows(backup) && !others.contains(where: $0.follows)
        }) {
            return "it is the last one before a move"
        }
        let newer = files.filter {
            $0.backup.name.line == backup.line && $0.backup.name != backup && $0.index >= file.index
                && $0.removedAt >= look.began
        }
        let intact = newer.filter { $0.corruptedAt > max(look.began, $0.savedAt) }
        let good = Set(intact.map(\.backup.name)).count
        if good == 0 { return "it is the newest good backup" }
        let kept: Int
        switch plan.retention {
        case .all: return "all backups are to be kept"
        case _ where look.lacksRoom: return good < 2 ? "only one good backup remains" : nil
        case .newest(let count): kept = count
        case .age(let nanoseconds):
            let age = look.wall.unixNanoseconds - backup.time.unixNanoseconds
            if (-plan.intervalNanoseconds...nanoseconds).contains(age) { return "it is too young" }
            kept = Int(nanoseconds / plan.intervalNanoseconds)
        }
        let remaining = Set(newer.map(\.backup.name)).subtracting(look.corrupted).count
        return remaining < max(2, kept) ? "only \(remaining) newer backups remain" : nil
    }
}
