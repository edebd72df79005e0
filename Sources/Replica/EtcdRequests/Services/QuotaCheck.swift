//  Checks the quota of the database before a write is proposed.

import EtcdBackend
import EtcdMembership
import EtcdProto
import EtcdServer
import EtcdStateMachine
import EtcdV2Store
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

    /// Returns false, and raises the alarm, if a request of `cost` bytes exceeds the quota.
    func admits(cost: Int) -> Bool {
        if v3.quota.admits(cost: cost, inUse: bytesInUse) { return true }
        raiseNoSpace()
        return false
    }

    /// Checks the quota and the alarm NOSPACE. Apply does not: members of etcd execute every v2
    /// request in the log. Deletes and refreshes of a TTL need no space.
    func admits(_ request: V2Request) -> Bool {
        let isRefresh = request.refresh == true && request.previousExists != false
        guard request.method == .post || request.method == .put && !isRefresh else { return true }
        if v3.alarms.isOutOfSpace { return false }
        let inUse = bytesInUse
        let cost = V2Store.cost(of: request.path, value: request.value)
        if v3.quota.admits(cost: cost, inUse: inUse) { return true }
        // One huge request must not stop the writes of others.
        if !v3.quota.hasRoom(inUse: inUse) { raiseNoSpace() }
        return false
    }

    /// The data in the database, and the v2 keys that the next snapshot adds to it.
    private var bytesInUse: Int { v3.backend.inUseBytes + max(0, replica.v2State.unsavedBytes) }

    /// If the proposal is lost, the next rejected request raises the alarm again.
    private func raiseNoSpace() {
        guard let request = v3.alarms.noSpaceRequest(of: replica.members.localID) else { return }
        proposer.proposeAlarm(request)
    }
}
