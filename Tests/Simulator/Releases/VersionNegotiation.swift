//  The simulated `VersionMonitor` of all members: the cluster version, and whether the v2 keys are
//  writable.

import EtcdMembership
import EtcdServer
import Raft
import RuntimeCore

extension SimulatedCluster {
    /// Much shorter than in the daemon, since runs are short.
    static let versionCheckNanoseconds: UInt64 = 400_000_000
    /// Until then, the first cluster version waits for members that do not respond.
    private static let firstVersionNanoseconds: UInt64 = 2_500_000_000

    func checkVersions() {
        for member in running {
            guard let process = member.process else { continue }
            for peer in running where network.connects(member.id, peer.id) {
                process.connectivity.note(peer)
            }
            if process.replica.status.raftState == .leader { negotiate(member, process) }
            if member.release.program == .etcdSwift { process.handler.checkV2Keys() }
        }
        let writesOldForm = members.contains { member in
            let version = member.process?.replica.members.clusterVersion ?? ""
            return !member.isRetired && member.release.storesV2Keys
                && SemanticVersion(version) ?? .etcd35 < .etcd36
        }
        if writesOldForm { lastOldForm = time.now }
    }

    private func negotiate(_ member: SimulatedMember, _ process: SimulatedMember.Process) {
        let handler = process.handler
        let servers = handler.members.list.map { peer -> SemanticVersion? in
            if peer.id == member.id { return member.release.version }
            guard let other = self.member(peer.id), other.isRunning,
                network.connects(member.id, peer.id)
            else { return nil }
            process.connectivity.note(other, isResponse: true)
            return other.release.version
        }
        if handler.members.clusterVersion == nil, servers.contains(nil),
            time.now < VirtualTime.origin + SimulatedCluster.firstVersionNanoseconds
        {
            return
        }
        let target = handler.v3.downgrade.target
        if let target, cancelsDowngrades || target.isRun(by: servers) {
            trace.add(time.now, member.number, "ends the downgrade to \(target)")
            _ = handler.endDowngrade()
            return
        }
        let proposal = try? handler.members.snapshot.versionToPropose(
            servers: servers, downgradeTarget: target)
        if let proposal {
            trace.add(time.now, member.number, "proposes cluster version \(proposal.version)")
            handler.proposeClusterVersion(proposal)
        }
    }
}
