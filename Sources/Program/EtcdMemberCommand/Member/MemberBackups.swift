//  Scheduled backups of a running member (`--backup-url`).

import EtcdAuth
import EtcdBackend
import EtcdBackup
import EtcdBackupPolicy
import EtcdConfig
import EtcdDataDirectory
import EtcdPeerServices
import EtcdProcessSupport
import EtcdReplica
import EtcdRequests
import EtcdStateMachine
import EtcdTransport
import Logging
import NIOCore
import NIOPosix
import Raft
import RuntimeCore
import RuntimePosix

/// Runs the scheduled backups: gives `BackupTask` access to the member's database and state.
struct MemberBackups: Sendable {
    let settings: BackupSettings
    let metrics: BackupMetrics
    /// `nil` without an archive.
    let archive: ArchiveStatus?
    let directory: DataDirectory
    /// The member ID that derives from the settings. The member's real ID may differ.
    let bootstrapID: UInt64
    /// The peer and client URLs that the member advertises.
    let advertisedURLs: [String]
    /// Whether the member enables authentication by itself.
    let enablesAuth: Bool
    let replica: Replica
    let transport: PeerTransport
    let handler: RequestHandler
    let loop: any EventLoop
    let clock: SystemClock
    let logger: Logger

    private var queries: MemberQueries { MemberQueries(handler: handler, loop: loop) }

    /// Makes backups until the calling task is cancelled. On cancellation, it does not wait for a
    /// backup in progress.
    ///
    /// - Parameter isPublished: whether the member serves clients.
    func run(isPublished: @escaping @Sendable () -> Bool) async {
        let store: any BackupStore
        do throws(BackupError) {
            store = try openStore()
        } catch {
            return report(error)
        }
        _ = await unlessCancelled { () -> Void? in
            // Test the store now. Otherwise a wrong setting might show only when the other members
            // fail, and this one must make its first backup.
            do throws(BackupError) { try await store.probe() } catch { report(error) }
            if case .directory(let path) = settings.location, MountedFiles().isTemporary(path) {
                logger.warning(
                    "the backup directory is temporary, and its backups will be lost",
                    metadata: [
                        "path": "\(path)",
                        "see": "troubleshooting.md#the-backup-directory-is-temporary",
                    ])
            }
            while !isPublished() || replica.status.refusal(of: .backUp) == .uncompared,
                !Task.isCancelled
            {
                try? await Task.sleep(for: .milliseconds(100))
            }
            let watch = DataLossWatch(
                store: store, metrics: metrics, clock: clock, logger: logger,
                bootstrapID: bootstrapID, intervalNanoseconds: settings.intervalNanoseconds,
                lineage: backupLineage)
            let move = await findMove(for: store)
            await withDiscardingTaskGroup { group in
                group.addTask { await recordLine(in: store) }
                group.addTask { await run(watch) }
                group.addTask { await extendArchive(in: store) }
                var record = EmptyLineRecord(store: store)
                try? await record.update(lineageWithEmptiness)
                group.addTask { [record] in await run(record) }
                await makeBackups(in: store, after: move)
            }
            return nil
        }
    }

    func openStore() throws(BackupError) -> any BackupStore {
        var limits = StoreLimits()
        limits.stallSeconds = StoreLimits.memberStallSeconds
        limits.reportStall = {
            logger.warning("the backup store does not respond", metadata: ["error": "\($0)"])
        }
        limits.space = space
        limits.fit(into: AvailableMemory.shares())
        return try BackupStores.open(
            settings.location, settings.s3, environment: ProcessEnvironment.variables,
            limits: limits)
    }

    /// Measures the file system of `path`, and the member's own files on it.
    private func space(at path: String) -> BackupSpace? {
        let files = PosixFileSystem()
        guard let free = files.availableBytes(at: path) else { return nil }
        let names = ((try? files.list(directory.wal)) ?? []).filter { !$0.hasSuffix(".broken") }
        let sizes = names.map { (try? files.info("\(directory.wal)/\($0)"))?.size ?? 0 }
        let hasWAL = files.shareSpace(path, directory.wal)
        // The segments that stay for followers count as free, because the WAL role deletes them
        // before a backup can fill the disk.
        let retention = replica.status.retention
        if hasWAL { retention.sharesDisk = true }
        let kept = hasWAL ? min(retention.keptBytes, sizes.reduce(0, +)) : 0
        return BackupSpace(
            freeBytes: free + kept, databaseBytes: replica.v3.backend.sizeBytes,
            hasDatabase: files.shareSpace(path, directory.snapshots),
            wal: hasWAL ? (sizes.reduce(-kept, +), replica.configuration.maxWALs) : nil)
    }

    /// Keeps the `BackupRecord` up to date.
    private func recordLine(in store: any BackupStore) async {
        var saved = BackupRecord(in: directory, PosixFileSystem())
        while !Task.isCancelled {
            if let record = BackupRecord(replica.backupLineage, url: store.url), record != saved {
                saved = try? await NIOThreadPool.singleton.runIfActive {
                    try record.write(to: directory, PosixFileSystem())
                    return record
                }
            }
            try? await Task.sleep(for: .milliseconds(500))
        }
    }

    func writeMetrics(into text: inout MetricsText) {
        metrics.write(into: &text)
        archive?.write(into: &text, now: clock.monotonic())
    }

    private func makeBackups(in store: any BackupStore, after move: BackupTask.Move?) async {
        var task = BackupTask(
            settings, store: store,
            member: BackupTask.Member(
                slot: { replica.backupSlot { transport.activeSince($0) != nil } },
                suspects: { replica.backupSuspects }, propose: { handler.maintenance.propose($0) },
                lineage: backupLineage, open: openBackup),
            metrics: metrics, archive: archive, move: move, bootstrapID: bootstrapID, clock: clock,
            logger: logger)
        while !Task.isCancelled {
            await task.run()
            while let pause = task.wakeAt?.nanoseconds(since: clock.monotonic()), pause > 0,
                archive?.requestsBackup != true, !Task.isCancelled
            {
                try? await Task.sleep(for: min(.nanoseconds(pause), .seconds(1)))
            }
        }
    }

    private func run(_ watch: DataLossWatch) async {
        var watch = watch
        while !Task.isCancelled {
            // A store that fails here also fails the backups, which report it.
            try? await watch.update()
            try? await Task.sleep(
                for: min(.seconds(10), .nanoseconds(settings.intervalNanoseconds)))
        }
    }

    /// The users that members add by themselves are no data, because a successor adds them again.
    private var lineageWithEmptiness: BackupLineage {
        let auth: AuthStore = replica.v3.auth
        func isAutomatic(_ name: String) -> Bool {
            enablesAuth && (name == AuthStore.root || name.hasPrefix(SetupUser.memberPrefix))
        }
        var lineage: BackupLineage = replica.backupLineage
        lineage.isEmpty =
            lineage.revision <= 1 && !replica.v2State.isInUse
            && (auth.userNames + auth.roleNames).allSatisfy(isAutomatic)
        return lineage
    }

    private func run(_ record: EmptyLineRecord) async {
        var record = record
        while !record.isSettled, !Task.isCancelled {
            let hasFailed = await (try? record.update(lineageWithEmptiness)) == nil
            try? await Task.sleep(for: .milliseconds(hasFailed ? 1_000 : 20))
        }
        // A stop may follow the first write at once.
        await Task { [record] in
            var last = record
            if !last.isSettled { try? await last.update(lineageWithEmptiness) }
        }.value
    }

    private func report(_ error: BackupError) {
        metrics.noteFailure()
        logger.error("cannot make backups", metadata: ["error": "\(error)"])
    }

    func backupLineage() async throws -> BackupLineage {
        guard await queries.barrier() else {
            throw BackupError("this member has no connection to the cluster's leader")
        }
        return replica.backupLineage
    }

    /// Throws if a slow backup, during which no page is reused, lets the database fill its disk.
    private func checkGrowth(from size: Int) throws(BackupError) {
        let growth = replica.v3.backend.sizeBytes - size
        guard growth > Limits.walSegmentBytes, let space = space(at: directory.snapshots),
            space.spareBytes < 0
        else { return }
        throw BackupError(
            "the store is too slow: the database has grown by \(SizeText.text(growth)) during the "
                + "backup, and its disk has only \(SizeText.text(space.freeBytes)) left")
    }

    private func openBackup() async throws -> BackupImage {
        let lack = handler.v2.backupError
        guard let (database, index, revision) = await queries.database() else {
            throw BackupError("the member cannot read its database at the moment")
        }
        if let error = lack ?? handler.v2.backupError { throw BackupError(error.text) }
        let size = replica.v3.backend.sizeBytes
        return BackupImage(
            size: database.imageBytes, position: (index, revision),
            read: { offset, count in
                try await NIOThreadPool.singleton.runIfActive {
                    try checkGrowth(from: size)
                    return try [UInt8](unsafeUninitializedCapacity: count) { buffer, filled in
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
