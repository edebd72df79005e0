//  Makes the scheduled backups of a member.

package import EtcdConfig
package import EtcdServer
package import Logging
package import RuntimeCore

/// Executes the requests of `BackupRole`. Confined to one task.
package struct BackupTask {
    /// What a backup needs of the member.
    package struct Member: Sendable {
        /// The member's position and the number of voters; `nil` if it has no turn.
        package let turn: @Sendable () -> (position: Int, voters: Int)?
        /// The members that the alarm CORRUPT names; 0 stands for all of them.
        package let suspects: @Sendable () -> [UInt64]
        /// Returns the member's history, with all writes acknowledged before.
        package let history: @Sendable () async throws -> BackupHistory
        /// Returns the present state.
        package let open: @Sendable () async throws -> BackupImage

        package init(
            turn: @escaping @Sendable () -> (position: Int, voters: Int)?,
            suspects: @escaping @Sendable () -> [UInt64] = { [] },
            history: @escaping @Sendable () async throws -> BackupHistory,
            open: @escaping @Sendable () async throws -> BackupImage
        ) {
            self.turn = turn
            self.suspects = suspects
            self.history = history
            self.open = open
        }
    }

    /// Between two messages about the progress of a backup.
    private static let reportNanoseconds: UInt64 = 10_000_000_000

    private var role: BackupRole
    private let store: any BackupStore
    private let member: Member
    private let clock: any Clock
    private let logger: Logger
    private let recordArrival: @Sendable (UInt64) -> Void

    /// - Parameters:
    ///   - arrival: the log index since which the member has run in its present place; `nil` if
    ///     it has arrived with this start.
    ///   - recordArrival: saves that index for later starts.
    package init(
        _ settings: BackupSettings, store: any BackupStore, member: Member, arrival: UInt64? = 0,
        recordArrival: @escaping @Sendable (UInt64) -> Void = { _ in }, metrics: BackupMetrics,
        clock: any Clock, logger: Logger
    ) {
        role = BackupRole(
            BackupRole.Settings(
                url: store.url, intervalNanoseconds: settings.intervalNanoseconds,
                retention: BackupSchedule.Retention(settings.retention)),
            arrival: arrival, metrics: metrics,
            random: RandomSource(seed: .random(in: 0 ... .max)), logger: logger, turn: member.turn,
            suspects: member.suspects)
        self.recordArrival = recordArrival
        self.store = store
        self.member = member
        self.clock = clock
        self.logger = logger
    }

    /// When to call `run` again; `nil` if the task was cancelled in it.
    package var wakeAt: Instant? { role.wakeAt }

    /// Makes the backup if it is due.
    ///
    /// - Returns: when the next one may be due.
    @discardableResult
    package mutating func run() async -> WallTime {
        var image: BackupImage?
        var inputs: [BackupRole.Input] = []
        repeat {
            var outputs: [BackupRole.Output] = []
            role.run(inputs, now: clock.now(), outputs: &outputs)
            inputs = []
            // Also after a cancellation, the role has received and logged the last result.
            for output in outputs where !Task.isCancelled {
                do {
                    if let response = try await perform(output, &image) { inputs.append(response) }
                } catch {
                    inputs.append(.failed(error as? BackupError ?? BackupError("\(error)")))
                }
            }
        } while !inputs.isEmpty
        return role.nextLook
    }

    private func perform(
        _ output: BackupRole.Output, _ image: inout BackupImage?
    ) async throws -> BackupRole.Input? {
        switch output {
        case .list: return .backups(try await store.backups())
        case .readHistory: return .history(try await member.history())
        case .openDatabase:
            let opened = try await member.open()
            image = opened
            return .opened(
                size: opened.size + BackupTransfer.digestBytes, damage: try await opened.check())
        case .save(let name):
            guard let image else { preconditionFailure("the database is not open") }
            return .saved(try await save(image, as: name))
        case .check(let file):
            try await store.check(file)
            return .done
        case .reclaimSpace: return .free(bytes: await store.reclaimSpace())
        case .remove(let file):
            try await store.remove(file.name)
            return .done
        case .closeDatabase: image = nil
        case .recordArrival(let index): recordArrival(index)
        }
        return nil
    }

    private func save(
        _ image: BackupImage, as name: BackupName
    ) async throws(BackupError) -> StoredFile {
        var reportedAt = clock.monotonic()
        return try await store.save(image, as: name.description) { step, bytes in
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
