//  Keeps a new cluster from serving if it has taken the place of one that lost its data.

import EtcdAdmission
import EtcdAdmissionIO
import EtcdAuth
import EtcdBackup
import EtcdBackupPolicy
import EtcdConfig
import EtcdDataDirectory
import EtcdMVCC
import EtcdMembership
import EtcdProcessSupport
import EtcdReplica
import EtcdStateMachine
import EtcdToolSupport
import Logging
import Raft
import RuntimeCore
import RuntimePosix

/// Performs the requests of `LossCheck`, and tells the operator why the member waits. A member
/// without backups runs it too, because its peers may have them.
struct LossWait: Sendable {
    /// The longest time by which a store delays the startup.
    private static let storeSeconds = 5
    /// The same for the store of a peer, which may have begun to ask later.
    private static let patience = Duration.seconds(storeSeconds + 2)
    private static let peerPause = Duration.milliseconds(50)
    private static let waitPause = Duration.seconds(2)
    private static let reminder = Duration.seconds(60)

    private let parts: MemberComponents
    private let isRestored: Bool
    private let systemd: ServiceManager
    private let logger: Logger

    private var local: LocalMember { parts.admission.local }

    /// Create it before the roles start, so that no peer serves before this member has asked.
    ///
    /// - Parameter snapshot: the snapshot from which the replica starts.
    init(
        _ parts: MemberComponents, snapshot: SnapshotMetadata, systemd: ServiceManager,
        logger: Logger
    ) {
        self.parts = parts
        self.systemd = systemd
        self.logger = logger
        // No leader ever has term 1, so only a restore writes such a snapshot.
        isRestored = snapshot.index > 0 && snapshot.term <= 1
        if parts.backups != nil, !hasServed { local.loss.state = .asking }
    }

    /// Whether the cluster has anything that a client has written, or this member has served in it.
    private var hasServed: Bool {
        let replica = parts.replica
        return replica.v3.reader.currentRevision > 1 || replica.v2State.isInUse
            || replica.v3.auth.isEnabled
            || BackupRecord(in: local.settings.directory, PosixFileSystem())?.line
                == replica.backupLineage.line
    }

    /// Returns true when the member may serve, and false if the task is cancelled. Call it after
    /// the member has caught up with its cluster.
    func run() async -> Bool {
        if hasServed {
            local.loss.state = .clear
            return true
        }
        let members = parts.replica.members.list + local.settings.initialMembers
        let ids = members.map(\.id.rawValue) + (parts.backups.map { [$0.bootstrapID] } ?? [])
        var check = LossCheck(parts.replica.backupLineage, members: ids, isRestored: isRestored)
        let store = try? parts.backups?.openStore()
        let patienceEnd = ContinuousClock.now + Self.patience
        var reminderAt = ContinuousClock.now
        var problem = await ask(store, &check)
        while !Task.isCancelled {
            local.loss.publish(check)
            let question = local.lossQuestion(onlyConnected: store == nil)
            check.note(peers: local.lossChecks(in: await parts.admission.survey(question)))
            local.loss.publish(check)
            if check.verdict == .wait {
                if let store, check.lacksReport {
                    let report = check.report
                    problem = await briefly { try await report.write(to: store) }.problem
                }
                let reason = reason(of: check, store, problem: problem)
                if reason != local.loss.reason || reminderAt <= .now {
                    reminderAt = .now + Self.reminder
                    announce(reason, check, store)
                }
                try? await Task.sleep(for: Self.waitPause)
                problem = await ask(store, &check)
            } else if check.verdict == .undecided, .now < patienceEnd {
                try? await Task.sleep(for: Self.peerPause)
            } else {
                break
            }
        }
        if Task.isCancelled { return false }
        if local.loss.reason.take() != nil {
            logger.info("no longer waiting for a restore; serving the empty cluster")
        } else if let problem {
            logger.warning(
                "cannot look for earlier backups; serving the new cluster",
                metadata: ["error": "\(problem)"])
        }
        return true
    }

    /// Passes a listing of the store to `check`. Returns why there is none, if it has failed.
    private func ask(_ store: (any BackupStore)?, _ check: inout LossCheck) async -> String? {
        guard let store else {
            check.note(files: nil)
            return nil
        }
        let listing = await briefly { try await store.files() }
        check.note(files: listing.value)
        return listing.problem
    }

    /// Returns the result of a request to the store, or why there is none after `storeSeconds`.
    private func briefly<Value: Sendable>(_ request: @escaping @Sendable () async throws -> Value)
        async -> (value: Value?, problem: String?)
    {
        await withTaskGroup(of: (value: Value?, problem: String?)?.self) { group in
            group.addTask {
                await unlessCancelled { () -> (value: Value?, problem: String?)? in
                    do { return (try await request(), nil) } catch { return (nil, "\(error)") }
                }
            }
            group.addTask {
                try? await Task.sleep(for: .seconds(Self.storeSeconds))
                return nil
            }
            defer { group.cancelAll() }
            return (await group.next() ?? nil) ?? (nil, "no response for \(Self.storeSeconds) s")
        }
    }

    private func reason(of check: LossCheck, _ store: (any BackupStore)?, problem: String?)
        -> String
    {
        guard let store, check.state == .lost else {
            let names = parts.replica.members.list
                .filter { check.witnesses.contains($0.id.rawValue) }.map(\.name)
            return "the cluster has started empty, but the backup store of "
                + "\(names.joined(separator: ", ")) has its earlier backups; follow the log there"
        }
        return "the cluster has started empty, but \(store.url) has its earlier backups, in line "
            + check.candidates.sorted().joined(separator: ", ")
            + (problem == nil
                ? "" : ". This member cannot use the store now, which snapshot dismiss needs")
    }

    private func announce(_ reason: String, _ check: LossCheck, _ store: (any BackupStore)?) {
        parts.admission.clients.refuseConnections()
        local.loss.reason = reason
        var metadata = local.settings.platform.logFields(for: Situation.lostData)
        metadata["reason"] = "\(reason)"
        if let store, check.state == .lost {
            parts.backups?.metrics.lossReport = .open
            let url = Bytes(store.url).shellText
            metadata["recommended"] = .string(
                "stop the members, and mount their volumes. If those are lost, run `"
                    + "\(DataLossReport.restoreCommand(candidates: check.candidates)) \(url)`. If "
                    + "the cluster is meant to be empty, run `etcd-swift snapshot dismiss --line "
                    + "\(check.report.line) \(url)`")
        }
        logger.error(
            "this cluster lacks the data of earlier backups; serving no clients", metadata: metadata
        )
        systemd.starting(status: "waiting for a restore: \(reason)", moreSeconds: 120)
    }
}
