//  Applies the segments of an archive to the database of a backup.

import EtcdBackend
package import EtcdBackupPolicy
import EtcdMVCC
import EtcdMembership
import EtcdProto
package import EtcdStateMachine
import Raft
package import RuntimeCore

/// Brings a copy of a backup to a later state, with the code that applied the entries in the
/// cluster. It reads no clock, so a lease or a v2 key expires only where the Raft log says so.
package final class ArchiveReplay {
    /// Where a replay ends.
    package enum Goal: Sendable, Hashable {
        /// After the entry with this Raft index.
        case index(UInt64)
        /// After the entry that creates this revision.
        case revision(Int64)

        /// Returns how far a state is before the goal; negative if it has passed the goal.
        package func distance(index: UInt64, revision: Int64) -> Int {
            switch self {
            case .index(let wanted): Int(clamping: wanted) - Int(clamping: index)
            case .revision(let wanted): Int(wanted - revision)
            }
        }
    }

    /// The memory of uncommitted writes at which the database is committed.
    private static let commitBytes = 8 << 20

    package let v3: V3State
    package let v2State = V2State()
    /// The last entry that was replayed and verified; `nil` before the first one.
    package private(set) var last: ArchivedEntry?
    /// Whether an entry that has other effects than in the cluster is an error.
    package var verifiesEffects = true
    private let members: MemberDirectory
    private let effects: EffectHash

    /// Opens the database at `path`, and keeps it open until the replay is released.
    package init(
        _ path: String, in fileSystem: any FileSystem & Sendable, rules: ArchiveSegment.Rules
    ) throws {
        let backend = try Backend.open(path, in: fileSystem)
        let cluster = DatabaseRecords.membership(in: backend, otherwise: Cluster())
        do {
            let applied = DatabaseRecords.appliedIndex(in: backend)
            guard let keys = try SavedV2Keys.load(from: backend), keys.status.index == applied
            else { throw BackupError("the backup lacks the v2 keys of its last entry") }
            v2State.updateStatus { $0.outdate() }
            v2State.restore(keys.status, databaseIndex: applied, membership: cluster) { keys.image }
            v3 = try V3State(
                backend: backend, confState: ConfState(),
                settings: V3State.Settings(
                    minimumLeaseSeconds: rules.minimumLeaseSeconds,
                    persistsLeaseCheckpoints: rules.persistsLeaseCheckpoints),
                random: RandomSource(seed: 0))
        } catch {
            backend.close()
            throw error
        }
        members = MemberDirectory(localID: .none, clusterID: 0, cluster: cluster)
        effects = EffectHash(of: v3)
    }

    deinit { v3.backend.close() }

    /// The Raft index of the state. At first it is that of the backup's content, which can be
    /// higher than the index in its name.
    package var index: UInt64 { v3.appliedIndex.rawValue }
    package var revision: Int64 { v3.store.reader.currentRevision }

    package func distance(to goal: Goal) -> Int { goal.distance(index: index, revision: revision) }

    /// Applies the entries that follow the state, up to `goal`. The segment must contain the next
    /// entry. After an error, the state is unusable, but `index` and `last` are those of the last
    /// correct entry.
    package func apply(_ segment: ArchiveSegment, until goal: Goal) throws {
        let known = v3.appliedIndex.next - segment.entries[0].entry.index
        precondition(segment.entries.indices.contains(known), "the segment has the next entry")
        let previous = known > 0 ? EntryMark(segment.entries[known - 1].entry) : segment.previous
        if let previous, !isLastEntry(previous) {
            throw BackupError("it follows another entry \(index), so it is from another cluster")
        }
        var applier = Applier(offline: v3, v2State, members, maxLearners: segment.rules.maxLearners)
        var replies = ReplyBatches()
        for archived in segment.entries[known...] {
            if distance(to: goal) <= 0 { break }
            let entry = archived.entry
            applier.now = ClockReading(monotonic: applier.now.monotonic, wall: archived.time)
            effects.begin(entry, in: v3)
            if case .failed(let reason) = applier.apply(entry, &replies) {
                throw BackupError(reason)
            }
            if verifiesEffects, !effects.matches(archived.hash, revision: revision) {
                throw BackupError(
                    "the state hash after entry \(entry.index) differs from that of the cluster")
            }
            v3.noteApplied(entry.index, entry.term)
            last = archived
            last?.revision = revision
            try commitIfFull()
        }
        repeat { v2State.releaseDeleted() } while v2State.hasDeleted
        while !v3.store.compactStep(limit: v3.settings.compactionBatch) { try commitIfFull() }
    }

    /// Makes the state durable in the database.
    package func finish() throws {
        try v2State.copy(at: v3.appliedIndex, v3.appliedTerm).save(in: v3.backend)
        try v3.commit()
    }

    private func isLastEntry(_ mark: EntryMark) -> Bool {
        if let last { return mark == EntryMark(last.entry) }
        // A backup has only the term of its last entry, and only from cluster version 3.5 on.
        return v3.appliedTerm == 0 || mark.isOf(v3.appliedTerm)
    }

    private func commitIfFull() throws {
        if v3.backend.isFlushed || v3.backend.pendingMemoryBytes >= Self.commitBytes {
            try v3.commit()
        }
    }
}

@available(*, unavailable)
extension ArchiveReplay: Sendable {}
