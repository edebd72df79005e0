//  Makes the scheduled backups of a member.

package import EtcdBackupPolicy
package import EtcdConfig
package import Logging
package import RuntimeCore
import RuntimePosix

/// Runs `BackupProcedure` for a member, and executes its queries on the member and the backup
/// store. Use it from one task only.
package struct BackupTask {
    /// The operations of the member that a backup needs.
    package struct Member: Sendable {
        /// Returns the member's position in the order in which voters try to make the backup, and
        /// the number of voters. Returns `nil` if the member must not make backups now.
        package let slot: @Sendable () -> (position: Int, voters: Int)?
        /// Returns the members whose keys may be wrong; 0 stands for all members.
        package let suspects: @Sendable () -> [UInt64]
        /// Returns the member's lineage, index and revision, after it has applied all writes that
        /// were acknowledged before.
        package let lineage: @Sendable () async throws -> BackupLineage
        /// Proposes a new branch to Raft, which begins a new backup line.
        package let propose: @Sendable (LineageBranch) -> Void
        /// Pins the current state of the database, and returns it.
        package let open: @Sendable () async throws -> BackupImage

        package init(
            slot: @escaping @Sendable () -> (position: Int, voters: Int)?,
            suspects: @escaping @Sendable () -> [UInt64] = { [] },
            propose: @escaping @Sendable (LineageBranch) -> Void = { _ in },
            lineage: @escaping @Sendable () async throws -> BackupLineage,
            open: @escaping @Sendable () async throws -> BackupImage
        ) {
            self.slot = slot
            self.suspects = suspects
            self.propose = propose
            self.lineage = lineage
            self.open = open
        }
    }

    /// A move of the member's data that the store does not know yet.
    package struct Move: Sendable {
        let kind: DataMove.Kind
        /// Records the new place, so that the next startup does not count as a move.
        let settle: @Sendable () async throws -> Void

        package init(_ kind: DataMove.Kind, settle: @escaping @Sendable () async throws -> Void) {
            self.kind = kind
            self.settle = settle
        }
    }

    /// A database that is pinned until its last byte has been read. The file grows with every write
    /// while it is pinned, so the pin must not wait for the store's response or the read-back.
    private final class Pin: Sendable {
        let image: Locked<BackupImage?>
        let time: WallTime

        init(_ image: BackupImage, at time: WallTime) {
            self.image = Locked(image)
            self.time = time
        }

        /// A view that does not itself pin the database; `nil` once that has been released.
        var view: BackupImage? {
            let facts = image.withLock { $0.map { ($0.size, $0.position) } }
            guard let (size, position) = facts else { return nil }
            return BackupImage(size: size, position: position) { offset, count in
                let pinned = self.image.withLock { offset + count == size ? $0.take() : $0 }
                guard let pinned else { preconditionFailure("the database is read only once") }
                return try await pinned.read(offset, count)
            } check: {
                []
            }
        }
    }

    /// The time between two log messages about the progress of a backup.
    private static let reportNanoseconds: UInt64 = 10_000_000_000

    private var procedure: BackupProcedure
    private let store: any BackupStore
    private let recipients: [AgeKey]
    private let member: Member
    private let move: Move?
    /// The member ID that derives from the settings.
    private let bootstrapID: UInt64?
    private let clock: any Clock
    private let logger: Logger

    package init(
        _ settings: BackupSettings, store: any BackupStore, member: Member, metrics: BackupMetrics,
        archive: ArchiveStatus? = nil, move: Move? = nil, bootstrapID: UInt64? = nil,
        clock: any Clock, logger: Logger
    ) {
        procedure = BackupProcedure(
            BackupProcedure.Settings(
                url: store.url, intervalNanoseconds: settings.intervalNanoseconds,
                retention: BackupSchedule.Retention(settings.retention),
                encrypts: !settings.recipients.isEmpty, move: move?.kind),
            metrics: metrics, archive: archive,
            random: RandomSource(seed: .random(in: 0 ... .max)), clock: clock, logger: logger,
            slot: member.slot, suspects: member.suspects)
        self.store = store
        recipients = settings.recipients
        self.member = member
        self.move = move
        self.bootstrapID = bootstrapID
        self.clock = clock
        self.logger = logger
    }

    /// When to call `run` again; `nil` if the task was cancelled during `run`.
    package var wakeAt: Instant? { procedure.wakeAt }

    /// Makes the backup if it is due.
    ///
    /// - Returns: when the next one may be due.
    @discardableResult
    package mutating func run() async -> WallTime {
        var pin: Pin?
        // The only error is a cancellation.
        _ = try? await procedure.wake(by: clock) { [self] query in
            do {
                return try await perform(query, &pin)
            } catch {
                // A stop of the member is no failure of the backup.
                try Task.checkCancellation()
                return .failed(error as? BackupError ?? BackupError("\(error)"))
            }
        }
        return procedure.nextAttempt
    }

    private func perform(
        _ query: BackupProcedure.Query, _ pin: inout Pin?
    ) async throws -> BackupProcedure.Event? {
        switch query {
        case .list:
            let files = try await store.files()
            let (backups, names) = (files.compactMap(StoredBackup.init), Set(files.map(\.name)))
            let predecessors = BackupLine.all(in: backups).filter { line in
                bootstrapID.map { LossCheck.hasRun(line, as: $0, names) } ?? false
            }
            return .backups(
                backups, moves: files.compactMap { DataMove($0.name) },
                predecessors: Set(predecessors.map(\.id)))
        case .saveMove(let record):
            if let record {
                try await store.write("\(record)", text: "The last backups before a move stay.\n")
            }
            try await move?.settle()
            return .done
        case .readLineage: return .lineage(try await member.lineage())
        case .openDatabase:
            let opened: BackupImage
            do {
                opened = try await member.open()
            } catch {
                guard await store.space()?.spareBytes ?? 0 < 0 else { throw error }
                // Opening commits the database, which may need the space of old backups.
                throw BackupError("\(error), and its disk is short of space", kind: .full)
            }
            pin = Pin(opened, at: clock.now().wall)
            return .opened(
                size: try BackupEncoder(opened, recipients: recipients).size,
                corruption: try await opened.check())
        case .save(var name):
            // A store may have reported that it is full only after the last byte.
            guard let time = pin?.time, let image = pin?.view else {
                return try await perform(.openDatabase, &pin)
            }
            // A restore trusts the name, so it must describe the pinned state.
            name.time = CivilDate(unixSeconds: CivilDate(time).unixSeconds).wallTime
            name.index = image.position?.index ?? name.index
            name.revision = image.position?.revision ?? name.revision
            name.isEncrypted = !recipients.isEmpty
            return .saved(try await save(image, as: name))
        case .check(let file):
            try await store.check(file)
            return .done
        case .reclaimSpace:
            await store.reclaimSpace()
            return .space(await store.space())
        case .measure: return .space(await store.space())
        case .listSegments(let line):
            return .segments(try await store.archive(of: line).compactMap(StoredSegment.init))
        case .remove(let file):
            try await store.remove(file)
            return .done
        case .removeSegments(let next, let end):
            try await store.removeSegments(of: next.line, after: end, through: next.index)
            return .done
        case .propose(let branch):
            member.propose(branch)
            return nil
        }
    }

    private func save(
        _ image: BackupImage, as name: BackupName
    ) async throws -> StoredFile {
        var reportedAt = clock.monotonic()
        return try await store.save(image, as: name, recipients: recipients) { step, bytes in
            let time = clock.monotonic()
            if time.nanoseconds(since: reportedAt) < Self.reportNanoseconds { return }
            reportedAt = time
            logger.info(
                "\(step)",
                metadata: [
                    "url": "\(store.url)/\(name)", "progress": "\(100 * bytes / image.size)%",
                ])
        }
    }
}

extension BackupSchedule.Retention {
    init(_ setting: BackupRetention) {
        switch setting {
        case .all: self = .all
        case .newest(let count): self = .newest(count)
        case .age(let nanoseconds): self = .age(nanoseconds: nanoseconds)
        }
    }
}
