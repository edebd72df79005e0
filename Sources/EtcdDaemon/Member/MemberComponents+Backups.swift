//  Scheduled backups of a running member (`--backup-url`).

import EtcdBackend
import EtcdBackup
import EtcdConfig
import EtcdMVCC
import EtcdMembership
import EtcdProto
import EtcdServer
import EtcdTransport
import Logging
import NIOPosix
import Raft
import RuntimeCore
import RuntimePosix

extension MemberComponents {
    /// The longest sleep, because the wall clock may be set in the meantime.
    private static let pauseMaxNanoseconds: Int64 = 60_000_000_000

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
                    turn: { isPublished() ? backupTurn() : nil },
                    suspects: { replica.v3.alarms.list(.corrupt).map(\.memberID) },
                    history: { try await backupHistory() }, open: { try await openBackup() }),
                arrival: place.arrival, recordArrival: { place.record(arrival: $0) },
                metrics: metrics, clock: clock, logger: logger)
            while !Task.isCancelled {
                let next = await task.run().unixNanoseconds
                let pause = next - clock.now().wall.unixNanoseconds
                try? await Task.sleep(
                    for: .nanoseconds(min(max(0, pause), Self.pauseMaxNanoseconds)))
            }
            return nil
        }
    }

    private func backupTurn() -> (position: Int, voters: Int)? {
        let voters = members.list.filter { !$0.isLearner }.map(\.id)
        return BackupSchedule.position(
            of: members.localID, voters: voters, leader: replica.status.leader,
            isReachable: { transport.activeSince($0) != nil }
        ).map { ($0, voters.count) }
    }

    private func backupHistory() async throws -> BackupHistory {
        guard await memberQueries().barrier() else {
            throw BackupError("this member has no connection to the cluster's leader")
        }
        return BackupHistory(
            cluster: members.clusterID, member: members.localID.rawValue,
            index: replica.status.applied.rawValue, revision: replica.v3.reader.currentRevision,
            starts: MemberStart.all(in: replica.v3.backend.view()))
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
