//  The segments in the store, and restores to random points by the production code.

import EtcdBackupPolicy
import EtcdDataDirectory
import EtcdMVCC
import EtcdReplica
import EtcdStateMachine
import EtcdV2Store
import Raft
import RuntimeCore
import TestSupport

struct SimulatedArchive {
    /// The databases of the backups.
    var images: [BackupName: [UInt8]] = [:]
    private var contents: [StoredSegment: [UInt8]] = [:]
    /// The v2 keys that members have had at some indexes.
    private var v2Keys: [UInt64: V2NodeView?] = [:]

    var segments: [StoredSegment] { contents.keys.sorted { $0.file.name < $1.file.name } }

    mutating func save(_ segment: ArchiveSegment) -> StoredFile {
        let bytes = segment.encoded()
        let name = SegmentName(segment, checksum: 0, isEncrypted: false)
        let file = StoredFile(name: name.description, size: bytes.count)
        contents[StoredSegment(file)!] = bytes
        return file
    }

    mutating func removeSegments(after kept: UInt64, through index: UInt64) {
        contents = contents.filter { $0.key.name.last <= kept || $0.key.name.last > index }
    }

    mutating func observe(_ process: SimulatedMember.Process) {
        guard process.isPublished, process.v2State.isCurrent else { return }
        v2Keys[process.replica.status.applied.rawValue] = .some(Self.keys(of: process.v2State))
    }

    /// Returns the archive periods of this cluster's backups.
    func periods(in store: SimulatedStore) -> [ArchivePeriod] {
        let own = store.present.filter { $0.savedAt > 0 }.map(\.backup)
        return ArchivePeriod.all(BackupLine.all(in: own).first?.backups ?? [], segments)
    }

    /// Restores a random point in time from a random backup, and compares the result with the
    /// cluster's state at that point. Where segments overlap, the choice among them is random.
    func checkRestore(
        in store: SimulatedStore, _ cluster: SimulatedCluster, _ random: inout RandomSource
    ) throws {
        let periods = periods(in: store).filter { !$0.segments.isEmpty }
        guard let period = periods.randomElement(using: &random),
            let backup = period.backups.randomElement(using: &random)?.name
        else { return }
        let disk = SimulatedDisk()
        try disk.createDirectory("/restore", permissions: 0o700)
        try disk.write(images[backup]!, to: "/restore/db")
        let rules = try ArchiveSegment(decoding: contents[period.segments[0]]!).rules
        var replay: ArchiveReplay! = try ArchiveReplay("/restore/db", in: disk, rules: rules)
        guard replay.index >= backup.index else {
            throw Violation(description: "\(backup) ends at entry \(replay.index)")
        }
        // A member without current v2 keys makes a backup if no other member does.
        guard replay.index < period.end, replay.v2State.isCurrent else { return }
        let reachable = replay.index + 1...period.end
        let observed = random.oneIn(3) ? [] : v2Keys.keys.filter(reachable.contains).sorted()
        let target =
            observed.randomElement(using: &random) ?? .random(in: reachable, using: &random)
        while replay.index < target {
            let next = period.segments.filter {
                ($0.name.first...$0.name.last).contains(replay.index + 1)
            }
            if next.count > 1 { cluster.occurrences[.overlappingSegments] += 1 }
            let segment = try ArchiveSegment(
                decoding: contents[next.randomElement(using: &random)!]!)
            try replay.apply(segment, until: .index(target))
        }
        try replay.finish()
        // Open the file again, so that only what was saved is compared.
        replay = nil
        replay = try ArchiveReplay("/restore/db", in: disk, rules: rules)
        let occasion = "restored from \(backup) to entry \(target)"
        guard replay.index == target else { throw Violation(description: "not \(occasion)") }
        try cluster.checkers.oracle.compare(replay.v3, member: 0, occasion)
        if let expected = v2Keys[target], expected != Self.keys(of: replay.v2State) {
            throw Violation(description: "the v2 keys differ when \(occasion)")
        }
        cluster.occurrences[.restoredPoint] += 1
    }

    private static func keys(of state: V2State) -> V2NodeView? {
        try? state.get(Bytes("/1"), recursive: true, sorted: true, now: .simulationStart).get().node
    }
}
