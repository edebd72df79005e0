//  The state `checkingLoss`: keeps a new cluster from serving if it has taken the place of one that
//  lost its data.

import EtcdBackupPolicy
import EtcdDataDirectory
import EtcdMembership
import EtcdReplica
import Logging
import Raft
import RuntimeCore

/// Makes the queries of `LossCheck`, and tells the operator why the member waits. A member without
/// backups does so too, because its peers may have them.
struct LossWait: AdmissionState {
    /// The longest wait for the store of a peer, which may have begun to ask later.
    private static let patienceSeconds: Int = ServiceConditions.storeSeconds + 2
    private static let peerMilliseconds: UInt64 = 50
    private static let waitMilliseconds: UInt64 = 2_000

    private let opened: OpenedMember
    private var check: LossCheck
    private var since: Instant?
    /// Whether the last round has ended with the notice `lostData`.
    private var isWaiting: Bool = false
    /// Why the last request to the store has failed.
    private var problem: String?

    init(_ opened: OpenedMember, _ settings: AdmissionSettings) {
        self.opened = opened
        let members: [Member] = opened.replica.members.list + settings.initialMembers
        let own: [UInt64] = opened.conditions.store.map { [$0.bootstrapID] } ?? []
        check = LossCheck(
            opened.replica.backupLineage, members: members.map(\.id.rawValue) + own,
            isRestored: opened.replica.isRestored)
    }

    mutating func step(_ round: Round) throws -> Admission.Transition {
        let (local, hasStore) = (round.local, opened.conditions.store != nil)
        if since == nil || isWaiting {
            problem = hasStore ? try round.failure(of: .listStore)?.description : nil
            var files: [StoredFile]?
            if case .files(let found)? = round.responses[.listStore] { files = found }
            check.note(files: files)
        }
        since = since ?? round.now
        local.loss.publish(check)
        let survey: Survey = try round.survey(local.lossQuestion(onlyConnected: !hasStore))
        check.note(peers: local.lossChecks(in: survey))
        local.loss.publish(check)
        if check.verdict == .wait {
            if check.lacksReport {
                problem = try round.failure(of: .reportLoss(check.report))?.description
            }
            try round.ask(.refuseClients)
            isWaiting = true
            return .wait(milliseconds: Self.waitMilliseconds, notice)
        }
        if check.verdict == .undecided, since.map(round.seconds) ?? 0 < Self.patienceSeconds {
            return .wait(milliseconds: Self.peerMilliseconds, isWaiting ? notice : nil)
        }
        precondition(check.state != .asking, "the member has not asked its store")
        if isWaiting {
            local.logger.info("no longer waiting for a restore; serving the empty cluster")
        } else if let problem {
            local.logger.warning(
                "cannot look for earlier backups; serving the new cluster",
                metadata: ["error": "\(problem)"])
        }
        return .enter(.enablingAuth(AuthSetup(opened)))
    }

    private var notice: Notice {
        var metadata: Logger.Metadata = [:]
        let reason: String
        if let store = opened.conditions.store, check.state == .lost {
            reason =
                "\(store.url) has its earlier backups, in line "
                + check.candidates.sorted().joined(separator: ", ")
                + (problem == nil
                    ? "" : ". This member cannot use the store now, which snapshot dismiss needs")
            let url: String = store.shellURL
            metadata["recommended"] = .string(
                "stop the members, and mount their volumes. If those are lost, run `"
                    + "\(DataLossReport.restoreCommand(candidates: check.candidates)) \(url)`. If "
                    + "the cluster is meant to be empty, run `etcd-swift snapshot dismiss --line "
                    + "\(check.report.line) \(url)`")
        } else {
            let names: [String] = opened.replica.members.list
                .filter { check.witnesses.contains($0.id.rawValue) }.map(\.name)
            reason =
                "the backup store of \(names.joined(separator: ", ")) has its earlier backups; "
                + "follow the log there"
        }
        var notice = Notice(
            .lostData, "this cluster lacks the data of earlier backups; serving no clients",
            reason: "the cluster has started empty, but \(reason)")
        notice.headline = "waiting for a restore"
        notice.level = .error
        notice.metadata = metadata
        return notice
    }
}
