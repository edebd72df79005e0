//  What the scheduled backups read from a replica.

import EtcdAuth
package import EtcdBackupPolicy
import EtcdMVCC
import EtcdMembership
import EtcdProto
import EtcdStateMachine
package import Raft
import RuntimeCore

extension Replica {
    /// Returns this member's position in the order in which voters try to make a scheduled backup,
    /// and the number of voters; `nil` if this member has no turn. A member without a current copy
    /// of the v2 keys comes after all others, because its backup would lack them.
    package func backupSlot(isReachable: (MemberID) -> Bool) -> (position: Int, voters: Int)? {
        let voters = members.list.filter { !$0.isLearner }.map(\.id)
        return BackupSchedule.position(
            of: members.localID, voters: voters, leader: status.leader, isReachable: isReachable
        ).map { (v2State.isCurrent || !v2State.isInUse ? $0 : voters.count, voters.count) }
    }

    /// Returns for how many intervals a change waits until this member uploads it to the archive:
    /// from 1 to 1.5. The leader comes first, because its times are the most exact.
    package func archiveDelay(isReachable: (MemberID) -> Bool) -> Double {
        if status.leader == members.localID { return 1 }
        guard let (position, voters) = backupSlot(isReachable: isReachable) else { return 1.5 }
        return 1 + Double(position + 1) / Double(2 * (voters + 1))
    }

    /// Returns the segment without plain passwords and tokens. May run bcrypt.
    package func withoutCredentials(_ segment: ArchiveSegment) -> ArchiveSegment {
        var redacted = segment
        for (position, each) in segment.entries.enumerated() where each.entry.kind == .normal {
            redacted.entries[position].entry.data = v3.auth.withoutCredentials(each.entry.data)
        }
        return redacted
    }

    /// The IDs of the members that may not give out their data, or for which the CORRUPT alarm is
    /// active; 0 stands for all members.
    package var backupSuspects: [UInt64] {
        let excluded: [UInt64] = status.standing.excluded(from: .giveData).keys.map(\.rawValue)
        return Set(v3.alarms.list(.corrupt).map(\.memberID) + excluded).sorted()
    }

    /// The cluster, member, applied index and revision that a backup made now would have. After a
    /// linearizable read barrier, this state includes all writes acknowledged before the barrier.
    package var backupLineage: BackupLineage {
        BackupLineage(
            cluster: members.clusterID, member: members.localID.rawValue,
            index: status.applied.rawValue, revision: v3.reader.currentRevision,
            branch: v3.lineage.branch.value, beganEmpty: v3.lineage.hasLineOfEmptyStart,
            inheritedRevision: v3.forcedRevision.withLock { $0 },
            peers: members.list.filter { $0.id != members.localID }.map(\.id.rawValue))
    }
}
