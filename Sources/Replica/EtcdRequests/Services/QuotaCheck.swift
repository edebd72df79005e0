//  Checks the quota of the database before a write is proposed.

import EtcdBackend
import EtcdMembership
import EtcdProto
import EtcdReplica
import EtcdStateMachine
import Raft
import RuntimeCore

/// Rejects writes that would exceed the quota, and raises the alarm NOSPACE.
final class QuotaCheck: Sendable {
    private let replica: Replica
    private let proposer: Proposer

    init(_ replica: Replica, proposer: Proposer) {
        self.replica = replica
        self.proposer = proposer
    }

    private var v3: V3ReadState { replica.v3 }

    /// Returns false, and raises the alarm, if a request of `cost` bytes exceeds the quota. Also
    /// returns false while no quorum has the memory, for which the apply role raises the alarm.
    func admits(cost: Int) -> Bool {
        if v3.memory.refusesData { return false }
        if v3.quota.admits(cost: cost, inUse: v3.usedBytes) { return true }
        raiseNoSpace()
        return false
    }

    /// Proposes the NOSPACE alarm. If the proposal is lost, the next rejected request raises the
    /// alarm again.
    private func raiseNoSpace() {
        guard let request = v3.alarms.noSpaceRequest(of: replica.members.localID) else { return }
        proposer.proposeAlarm(request)
    }
}
