//  What this process tells operators and peers about its admission.

package import EtcdDataDirectory
import EtcdMembership
import EtcdReplica
import EtcdRequests
package import Raft
import RuntimeCore

/// Describes the present state of a `LocalMember`, and changes nothing.
package struct MemberReporter: Sendable {
    let local: LocalMember

    /// Why this process serves no clients; `nil` if it does.
    package var wait: MemberWait? {
        let status = local.status.withLock { $0 }
        if status.isServing, status.state == .member { return nil }
        return MemberWait(
            activity(status), situation: status.shownSituation,
            reason: status.lastCheck?.reason ?? status.reason, cause: status.cause)
    }

    private func activity(_ status: LocalMember.Status) -> MemberWait.Activity {
        let record = local.disk.record
        let settings = local.settings
        if status.state == .stopping { return .stopping }
        if status.hasFinding || record.phase != .idle || record.rejoin != nil {
            return .repairing
        }
        if local.voting.abstention != nil { return .starting }
        // Only a member that has run has published its client URLs.
        if let opened = status.opened,
            opened.cluster.members.contains(where: { $0.id == opened.id && !$0.clientURLs.isEmpty })
        {
            return .starting
        }
        let joins =
            status.hasTriedJoin || record.hasAddedItself
            || settings.clusterState == .existing || !settings.newcomer.endpoints.isEmpty
        return joins ? .joining : .forming
    }

    /// Returns this process's state for a peer that asks. The caller adds `receivedBytes`, which
    /// only the transport knows.
    package func report(for caller: MemberID, of clusterID: UInt64) -> PeerReport {
        let status = local.status.withLock { $0 }
        var report = PeerReport()
        report.state = status.state
        report.process = local.process
        report.offer = status.offer
        report.dataSummary = status.dataSummary
        report.situation = status.situation
        local.loss.add(to: &report)
        report.canWrite = false
        // Withdraw the offer if there is a WAL now: a volume may have been mounted since the last
        // round.
        if status.offer != nil,
            (try? Bootstrap.hasWAL(local.settings.directory, in: local.fileSystem)) != false
        {
            report.offer = nil
        }
        guard let opened = status.opened else { return report }
        let cluster = opened.cluster
        let replica = opened.replica.status
        report.member = opened.id
        report.clusterID = opened.clusterID
        report.members = cluster.members
        report.removed = cluster.removed
        report.dataSummary = opened.dataSummary
        if !replica.may(.vote) || status.state == .unverified && local.disk.record.abstention != nil
        {
            report.state = .behind
        }
        report.canWrite = replica.leader != .none && opened.handler.writeFault == nil
        if clusterID == opened.clusterID {
            report.acknowledgement = replica.acknowledgement(of: caller)
        }
        return report
    }
}
