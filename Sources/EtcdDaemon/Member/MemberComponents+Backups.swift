//  Scheduled backups of a running member (`--backup-url`).

import EtcdBackend
import EtcdBackup
import EtcdConfig
import EtcdServer
import EtcdTransport
import Logging
import NIOPosix
import Raft
import RuntimeCore
import RuntimePosix

extension MemberComponents {
    /// Returns when the calling task is cancelled, without waiting for a backup in progress.
    ///
    /// - Parameter isPublished: whether the log has this start of the member. Until then, a copy of
    ///   a data directory has the same history as its original.
    func makeBackups(
        _ settings: BackupSettings, place: MemberPlace,
        isPublished: @escaping @Sendable () -> Bool, logger: Logger
    ) async {
        guard let metrics = backupMetrics else { return }
        let store: any BackupStore
        do throws(BackupError) {
            store = try BackupStores.open(settings.location, settings.s3)
        } catch {
            metrics.noteFailure()
            return logger.error("cannot make backups", metadata: ["error": "\(error)"])
        }
        _ = await unlessCancelled { () -> Void? in
            var task = BackupTask(
                settings, store: store,
                member: BackupTask.Member(
                    turn: {
                        guard isPublished() else { return nil }
                        return replica.backupTurn { transport.activeSince($0) != nil }
                    },
                    suspects: { replica.backupSuspects },
                    history: { try await backupHistory() }, open: { try await openBackup() }),
                arrival: place.arrival, recordArrival: { place.record(arrival: $0) },
                metrics: metrics, clock: clock, logger: logger)
            while !Task.isCancelled {
                await task.run()
                let pause = task.wakeAt?.nanoseconds(since: clock.monotonic()) ?? 0
                try? await Task.sleep(for: .nanoseconds(pause))
            }
            return nil
        }
    }

    private func backupHistory() async throws -> BackupHistory {
        guard await memberQueries().barrier() else {
            throw BackupError("this member has no connection to the cluster's leader")
        }
        return replica.backupHistory
    }

    private func openBackup() async throws -> BackupImage {
        guard let database = await memberQueries().database() else {
            throw BackupError("the member does not open its database now")
        }
        return BackupImage(
            size: database.imageBytes,
            read: { offset, count in
                try await NIOThreadPool.singleton.runIfActive {
                    try [UInt8](unsafeUninitializedCapacity: count) { buffer, filled in
                        while filled < count {
                            let rest = UnsafeMutableRawBufferPointer(
                                rebasing: UnsafeMutableRawBufferPointer(buffer)[filled..<count])
                            let got = try database.readImage(at: offset + filled, into: rest)
                            if got == 0 {
                                throw BackupError("the database ends at byte \(offset + filled)")
                            }
                            filled += got
                        }
                    }
                }
            },
            check: { try await NIOThreadPool.singleton.runIfActive { database.check() } })
    }
}
