//  The rules of etcd and etcd-swift for operators who change the releases of members.

import EtcdMembership
import EtcdReplica
import EtcdStateMachine
import Raft
import RuntimeCore

extension SimulatedCluster {
    /// A proposal that waits for a leader this long is dropped, and one in flight has arrived.
    private static let proposalNanoseconds: UInt64 = 8_000_000_000

    /// Whether an operator may start this release in the data directory of `member`, or in an empty
    /// one for a new member.
    func permits(_ release: Release, for member: SimulatedMember?) -> Bool {
        guard let version = checkers.v2Log.clusterVersion, version >= .etcd35,
            release != member?.release
        else { return false }
        let others = members.filter { !$0.isRetired && $0 !== member }
        return permitsVersion(release.version.line, for: member, others, version)
            && permitsV2Keys(release, for: member, others, version)
    }

    private func permitsVersion(
        _ line: SemanticVersion, for member: SimulatedMember?, _ others: [SimulatedMember],
        _ version: SemanticVersion
    ) -> Bool {
        guard line >= version, line >= member?.schemaVersion ?? line else { return false }
        // A leader that is asking for versions may still count the higher one of this member.
        if let member, line < member.release.version.line,
            members.contains(where: { $0.process?.procedures.versionMonitor?.isAsking ?? false })
        {
            return false
        }
        // The leader may be raising the version to the lowest one at this moment.
        let lowest = (others + [member].compactMap { $0 }).map(\.release.version.line).min()
        return line >= lowest ?? line || isDowngrading && line == version
    }

    /// Whether a downgrade is in progress, as far as any member knows.
    var isDowngrading: Bool {
        running.contains { $0.process!.replica.v3.downgrade.isEnabled }
    }

    // MARK: v2 keys

    private func permitsV2Keys(
        _ release: Release, for member: SimulatedMember?, _ others: [SimulatedMember],
        _ version: SemanticVersion
    ) -> Bool {
        if release.program == .etcdSwift { return true }
        if release.storesV2Keys { return permitsEtcd35(for: member, others, version) }
        // During a downgrade, v2 requests in the old form may be on their way.
        guard version >= .etcd36, !isDowngrading, !others.contains(where: \.isLeaving),
            !others.contains(where: { $0.release.program == .etcd && $0.release.storesV2Keys })
        else { return false }
        // A member that lagged behind may still send bare v2 requests.
        guard
            checkers.v2Log.lastBare == 0 && !checkers.v2Log.hasHadOldVersion
                || time.now >= lastOldForm + SimulatedCluster.proposalNanoseconds
        else { return false }
        // Such requests must not be in any Raft log that the member may read.
        let logs = member.map { [$0] } ?? others
        guard logs.allSatisfy({ $0.diskSnapshot >= checkers.v2Log.lastBare }) else { return false }
        guard let member, member.release.storesV2Keys else { return true }
        return hasV2Keys(besides: member)
    }

    /// etcd's own rules never mix 3.5 with members that cannot read v2 requests, if there are any.
    private func permitsEtcd35(
        for member: SimulatedMember?, _ others: [SimulatedMember], _ version: SemanticVersion
    ) -> Bool {
        guard version == .etcd35, others.allSatisfy(\.release.storesV2Keys) else { return false }
        // Any peer may send the first snapshot to the new member.
        guard others.allSatisfy({ !$0.isRunning || $0.hasV2Keys }) else { return false }
        guard let member else { return true }
        // All keys must be in a format that etcd 3.5 reads.
        let log = checkers.v2Log
        return member.hasV2Keys && member.diskSnapshot >= max(log.versionIndex, log.lastCarrier)
    }

    /// Whether an operator may remove the member.
    func permitsRemoval(of member: SimulatedMember) -> Bool {
        if !member.release.storesV2Keys { return true }
        // Until the removal is committed, the member may acknowledge further writes.
        let lastWrites = members.contains { !$0.isRetired && !$0.release.storesV2Keys }
        return hasV2Keys(besides: member, suspended: lastWrites)
    }

    /// Whether another member has all acknowledged v2 keys.
    private func hasV2Keys(besides member: SimulatedMember, suspended: Bool = false) -> Bool {
        running.contains { other in
            other !== member && !other.isLeaving && other.release.program == .etcdSwift
                && other.hasV2Keys
                && other.process!.replica.status.applied >= checkers.highestCommitted
                && (!suspended || other.process!.v2State.mode == .suspended)
        }
    }
}

extension SimulatedMember {
    /// The release whose schema the database has.
    fileprivate var schemaVersion: SemanticVersion? { process?.replica.v3.schemaVersion }

    /// Whether this running member stores the v2 keys, and has applied all of their changes so far.
    fileprivate var hasV2Keys: Bool { release.storesV2Keys && process?.v2State.isCurrent ?? false }
}
