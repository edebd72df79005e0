//  The uploads of a running member to the archive (`--backup-archive-interval`).

import EtcdBackup
import EtcdBackupPolicy
import EtcdConfig
import EtcdPeerServices
import EtcdProcessSupport
import EtcdReplica
import EtcdRequests
import EtcdStateMachine
import EtcdTransport
import Logging
import NIOPosix
import RuntimeCore
import RuntimePosix

extension MemberBackups {
    /// The longest time by which the last upload delays a stop.
    private static let lastUploadTime = Duration.seconds(2)

    /// Runs `ArchiveProcedure` until the calling task is cancelled.
    func extendArchive(in store: any BackupStore) async {
        guard let archive else { return }
        var procedure = procedure(archive) {
            replica.archiveDelay { transport.activeSince($0) != nil }
        }
        _ = try? await procedure.drive { await perform($0, in: store) }
    }

    /// Uploads the entries that the archive still lacks. Call it after the replica has stopped.
    func finishArchive() async {
        guard let archive, let store = try? openStore() else { return }
        let upload = Task {
            await unlessCancelled { () -> Void? in
                var procedure = procedure(archive) { 0 }
                repeat {
                    _ = try? await procedure.wake(by: clock) { query in
                        switch query {
                        case .catchUp, .propose: nil
                        default: await perform(query, in: store)
                        }
                    }
                } while archive.buffer.extent.bytes > 0 && !Task.isCancelled
                    && procedure.wakeAt.map({ $0 <= clock.monotonic() }) == true
                return nil
            }
        }
        let timer = Task {
            try await Task.sleep(for: Self.lastUploadTime)
            upload.cancel()
        }
        await upload.value
        timer.cancel()
    }

    private func procedure(_ archive: ArchiveStatus, delay: @escaping @Sendable () -> Double)
        -> ArchiveProcedure
    {
        ArchiveProcedure(
            archive, random: RandomSource(seed: .random(in: 0 ... .max)), logger: logger,
            encrypts: !settings.recipients.isEmpty, delay: delay,
            lineage: { replica.backupLineage }, mayGiveData: { replica.status.may(.giveData) })
    }

    private func perform(_ query: ArchiveProcedure.Query, in store: any BackupStore) async
        -> ArchiveProcedure.Event?
    {
        do {
            switch query {
            case .listBackups: return .backups(try await store.backups())
            case .listArchive(let line, let index):
                return .files(try await store.archive(of: line, from: index))
            case .catchUp: _ = try await backupLineage()
            case .save(let segment):
                let file = try await NIOThreadPool.singleton.runIfActive {
                    try SegmentFile(
                        replica.withoutCredentials(segment), recipients: settings.recipients)
                }
                return .saved(try await store.save(file))
            case .close(let line):
                try await store.write(
                    SegmentName.closure(line), text: "Two clusters have used this backup line.\n")
            case .propose(let branch):
                handler.maintenance.propose(branch)
                return nil
            }
            return .done
        } catch {
            // A stop of the member is no failure of the upload.
            return Task.isCancelled ? nil : .failed(BackupError(store.url, error))
        }
    }
}
