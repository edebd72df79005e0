//  The state of this process that its procedures and its peer port share.

package import EtcdDataDirectory
import EtcdMembership
import EtcdReplica
package import Logging
package import RuntimeCore

/// The admission state of this process: its settings, why it waits, and its opened files.
/// Callable from any thread.
package final class LocalMember: Sendable {
    struct Status: Sendable {
        var state = MemberState.empty
        var situation: Situation?
        /// The details of the last wait.
        var reason = ""
        var cause: MemberWait.Cause?
        var hasTriedJoin = false
        /// Why the promotion of this learner cannot proceed; `nil` if it can.
        var promotionSituation: Situation?
        var offer: FoundingOffer?
        /// A summary of the data in the corrupted files, which peers see during a repair.
        var dataSummary = DataSummary()
        var opened: OpenedMember?
        var hasFinding = false
        /// Whether this process has confirmed that it is the one that responds at the member's peer
        /// URLs.
        var isIdentified = false
        var reportsState = false
        var ignoresForce = false

        /// Why the member waits although it has caught up; see `Admission.init(serving:)`.
        var lastCheck: Notice?

        var isServing: Bool { opened?.replica.status.may(.acceptClients) == true }
        /// `lostData` comes first, because the other situations come and go during its restore.
        var shownSituation: Situation? { lastCheck?.situation ?? situation ?? promotionSituation }
    }

    package let settings: AdmissionSettings
    package let logger: Logger
    let fileSystem: any FileSystem & Sendable
    /// A random number other than 0 that identifies this run of the process.
    let process: UInt64
    let status = Locked(Status())
    package let disk: GuardedFiles
    package let voting: VotingRight
    package let contacts = PeerContacts()
    package let loss = LossStatus()
    private let clock: any Clock

    /// Reads no file yet.
    ///
    /// - Parameter seed: a random number.
    package init(
        _ settings: AdmissionSettings, files: any FileSystem & Sendable, clock: any Clock,
        seed: UInt64, logger: Logger
    ) {
        self.settings = settings
        self.clock = clock
        self.logger = logger
        fileSystem = files
        process = seed | 1
        disk = GuardedFiles(settings.directory, in: files)
        voting = VotingRight(disk, logger: logger)
    }

    package var state: MemberState { status.withLock { $0.state } }
    /// Whether `Admission` has allowed the roles to start.
    package var isAdmitted: Bool { [.member, .stopping].contains(state) }
    package var reporter: MemberReporter { MemberReporter(local: self) }
    package var opened: OpenedMember? { status.withLock { $0.opened } }
    /// Why the member waits, if it does.
    package var situation: Situation? { status.withLock { $0.shownSituation } }
    /// True from the detection of corruption until the member serves again.
    package var isRepairing: Bool {
        status.withLock { $0.hasFinding } || disk.record.phase != .idle
    }
    /// Whether a restart of the process must ignore `--force-new-cluster`. The operator meant it
    /// for one startup; if it were applied a second time, it would remove the members that have
    /// joined since.
    package var ignoresForce: Bool { status.withLock { $0.ignoresForce || $0.opened != nil } }
    var forcesNewCluster: Bool { settings.forcesNewCluster && !ignoresForce }
    var unixSeconds: Int { CivilDate(clock.now().wall).unixSeconds }

    /// False while a repaired voter is still a learner under its new ID. It must not accept clients
    /// then, because clients do not retry the requests that a learner rejects.
    var hasFormerRole: Bool {
        disk.record.rejoin?.isLearner != false || opened?.replica.members.isLocalLearner == false
    }

    /// Whether the member accepts clients.
    package var isServing: Bool { status.withLock { $0.isServing } }

    /// Reports that the member accepts clients. It has applied an entry that this process has
    /// proposed, and so has caught up with its leader.
    package func noteServing() {
        // `MemberWatch` must always see the abstention or the service.
        opened?.replica.status.updateStanding {
            $0.wait = nil
            $0.abstains = false
            $0.mayHaveLostMembers = false
        }
        voting.forgetAbstention()
    }

    /// Tells the probes what the member waits for.
    func publishWait() {
        guard let opened else { return }
        let isLost: Bool = status.withLock { $0.lastCheck?.situation == .lostData }
        let wait: Standing.Wait =
            isLost
            ? .lostData
            : opened.lacksAuthentication ? .authentication : loss.state == nil ? .quorum : .checks
        opened.replica.status.updateStanding {
            precondition($0.wait != nil, "the member serves already")
            $0.wait = wait
        }
    }

    /// Why an automatic repair is forbidden, whatever the peers say; `nil` if it is allowed.
    var prohibition: (situation: Situation, reason: String)? {
        if !settings.repairs { return (.corrupted, "--auto-repair is false") }
        if !disk.record.allowsRepair(limit: settings.repairLimit, at: unixSeconds) {
            return (
                .corrupted,
                "it has reached --auto-repair-limit (\(settings.repairLimit) repairs in 24 "
                    + "hours), so its disk may be failing"
            )
        }
        let directory = settings.directory
        guard (try? fileSystem.info(directory.member)) == nil else { return nil }
        return (.missingFiles, "\(directory.root) is empty, and its volume may not be mounted")
    }

    /// Whether peers may have the report of this process. Before that, it would call a member
    /// empty whose files have not been examined yet.
    package var reportsState: Bool { status.withLock { $0.reportsState || $0.opened != nil } }

    /// Executes `Admission.Query.reportState`.
    package func reportState() { status.withLock { $0.reportsState = true } }
}
