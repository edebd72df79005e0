//  What the scheduled backups read from a replica.

package import EtcdBackupPolicy
import EtcdMVCC
import EtcdMembership
import EtcdProto
import EtcdStateMachine
package import Raft
import RuntimeCore

extension Replica {
    /// Returns the member's position and the number of voters; `nil` if it has no slot.
    package func backupSlot(isReachable: (MemberID) -> Bool) -> (position: Int, voters: Int)? {
        let voters = members.list.filter { !$0.isLearner }.map(\.id)
        return BackupSchedule.position(
            of: members.localID, voters: voters, leader: status.leader, isReachable: isReachable
        ).map { ($0, voters.count) }
    }

    /// The members that the alarm CORRUPT names; 0 stands for all of them.
    package var backupSuspects: [UInt64] { v3.alarms.list(.corrupt).map(\.memberID) }

    /// After a ReadIndex barrier, it contains all writes acknowledged before.
    package var backupLineage: BackupLineage {
        BackupLineage(
            cluster: members.clusterID, member: members.localID.rawValue,
            index: status.applied.rawValue, revision: v3.reader.currentRevision,
            branch: v3.lineage.branch.value)
    }
}
