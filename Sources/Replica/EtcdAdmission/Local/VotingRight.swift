//  Whether this member may vote.

package import EtcdDataDirectory
import EtcdReplica
import Logging
import RuntimeCore

/// Keeps a member that may lack acknowledged entries from voting, until it has caught up. Callable
/// from any thread.
package final class VotingRight: Sendable {
    private let reason = Locked<AdmissionRecord.Abstention?>(nil)
    private let disk: GuardedFiles
    private let logger: Logger

    init(_ disk: GuardedFiles, logger: Logger) {
        self.disk = disk
        self.logger = logger
    }

    /// Why the member does not vote. It equals the value in the admission record, unless writing
    /// that has failed.
    package var abstention: AdmissionRecord.Abstention? { reason.withLock { $0 } }

    /// Keeps the member from voting and campaigning. That also holds after a restart, unless the
    /// record cannot be written, as on a full disk.
    func suspend(of member: OpenedMember, _ abstention: AdmissionRecord.Abstention) {
        member.replica.status.updateStanding {
            $0.abstains = true
            $0.mayHaveLostMembers = abstention != .tornTail
        }
        reason.withLock { $0 = abstention }
        try? disk.update {
            $0.abstention = abstention
            $0.abstentionIndex = member.summary.applied
        }
        logger.warning(
            "this member may lack entries that it acknowledged; not voting until it has caught up",
            metadata: [
                "reason": "\(abstention.rawValue)", "data-dir": "\(disk.files.directory.root)",
            ])
    }

    /// Clears the reason, also in the admission record.
    func forgetAbstention() {
        let wasBehind = reason.withLock { $0.take() != nil }
        disk.recordService()
        if wasBehind { logger.info("caught up with the cluster; voting again") }
    }
}
