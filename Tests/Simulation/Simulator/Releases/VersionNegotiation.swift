//  The environment of each member's `VersionMonitor`: reports of the transport, and an operator who
//  cancels downgrades.

import EtcdMembership
import EtcdReplica
import EtcdRequests
import EtcdStateMachine
import Raft
import RuntimeCore

extension SimulatedCluster {
    /// Runs now, and again after each period.
    func checkVersions() {
        for member in running {
            guard let process = member.process else { continue }
            for peer in running where network.connects(member, peer) {
                process.connectivity.note(peer)
            }
            if cancelsDowngrades, process.replica.status.raftState == .leader,
                let target = process.replica.v3.downgrade.target
            {
                trace.add(time.now, member.number, "cancels the downgrade to \(target)")
                _ = process.handler.versions.endDowngrade()
            }
        }
        let writesOldForm = members.contains { member in
            let version = member.process?.replica.members.clusterVersion ?? ""
            return !member.isRetired && member.release.storesV2Keys
                && SemanticVersion(version) ?? .etcd35 < .etcd36
        }
        if writesOldForm { lastOldForm = time.now }
        let period = SimulatedCluster.versionCheckMilliseconds * 1_000_000
        agenda.plan(.versionCheck, at: time.now + period)
    }
}
