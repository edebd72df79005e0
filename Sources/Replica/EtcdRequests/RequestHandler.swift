//  The interface of the replica for the API handlers and for simulated clients.

import EtcdMVCC
package import EtcdMembership
package import EtcdProto
package import EtcdReplica
package import EtcdStateMachine
import Raft
package import RuntimeCore

/// The entry point for all requests that a replica serves, grouped by service. It also exposes the
/// state that the API handlers read.
///
/// Everything here is thread-safe, and no call waits for a role. A result that needs the work of a
/// role arrives later at the caller's reply port.
package final class RequestHandler: Sendable {
    package let kv: KVRequests
    package let watches: WatchRequests
    package let leases: LeaseRequests
    package let auth: AuthRequests
    package let cluster: ClusterRequests
    package let maintenance: MaintenanceRequests
    package let versions: VersionRequests
    package let v2: V2Requests

    // What the services share.
    package let proposer: Proposer
    package let reads: LocalReads
    package let access: AccessControl
    package let authLog: AuthLog
    package let passwords: PasswordWork
    package let settings: ReplicaConfiguration
    let peers: any PeerConnectivity
    private let replica: Replica

    package init(
        _ replica: Replica, consensus: any Port<ConsensusInput>, apply: any Port<ApplyInput>,
        pools: BlockingWorkPools, connectivity peers: any PeerConnectivity,
        needsKnownUser: Bool = false
    ) {
        self.replica = replica
        self.peers = peers
        settings = replica.configuration
        access = AccessControl(replica, needsKnownUser: needsKnownUser)
        authLog = AuthLog(replica)
        proposer = Proposer(replica, access: access, consensus: consensus, peers: peers)
        reads = LocalReads(replica, proposer: proposer, apply: apply, pools: pools)
        passwords = PasswordWork(
            auth: replica.v3.auth, verified: access.verifiedPasswords, pool: pools.passwords)
        let quota = QuotaCheck(replica, proposer: proposer)
        kv = KVRequests(replica, proposer: proposer, access: access, reads: reads, quota: quota)
        watches = WatchRequests(replica, apply: apply)
        leases = LeaseRequests(replica, proposer: proposer, access: access, quota: quota)
        versions = VersionRequests(replica, proposer: proposer, reads: reads, peers: peers)
        auth = AuthRequests(
            replica, proposer: proposer, access: access, passwords: passwords, versions: versions,
            peers: peers)
        cluster = ClusterRequests(replica, proposer: proposer, versions: versions, peers: peers)
        maintenance = MaintenanceRequests(
            replica, proposer: proposer, apply: apply, pool: pools.scans, peers: peers)
        v2 = V2Requests(replica, proposer: proposer, apply: apply, peers: peers)
    }

    package var status: ReplicaStatus { replica.status }
    package var members: MemberDirectory { replica.members }
    package var v2State: V2State { replica.v2State }
    package var v3: V3ReadState { replica.v3 }
    package var clock: any Clock { replica.clock }

    package var requestTimeoutMilliseconds: UInt64 { settings.requestTimeoutMilliseconds }

    package func header(revision: Int64) -> ResponseHeader { replica.header(revision: revision) }

    /// Why this member's keys may be wrong; `nil` if nothing suggests that.
    package var dataFault: String? {
        if v3.alarms.isCorrupt { return "alarm activated: CORRUPT" }
        return status.may(.serveKeys) ? nil : ServerError.dataDiffers.text
    }

    /// Why this member cannot apply writes, even if the rest of its cluster can; `nil` if it can.
    package var writeFault: String? {
        let health = status.health(
            at: clock.monotonic(), stallMilliseconds: requestTimeoutMilliseconds)
        if health.contains(.corrupted), let corruption = status.corruption {
            return "the \(corruption.part == .log ? "WAL" : "database") is corrupted"
        }
        if health.contains(.full) { return "the disk is full" }
        // The time since the last tick does not count: the process may just have been paused.
        guard status.waitedMilliseconds > requestTimeoutMilliseconds else { return nil }
        if status.restoresSnapshot { return "the member is still restoring the leader's snapshot" }
        return "the member has stalled, probably because its disk does not respond"
    }
}

extension Replica {
    /// The header of a response that has no revision of its own.
    var currentHeader: ResponseHeader { header(revision: v3.reader.currentRevision) }

    func header(revision: Int64) -> ResponseHeader {
        var header = ResponseHeader()
        header.clusterID = members.clusterID
        header.memberID = members.localID.rawValue
        header.raftTerm = status.term.rawValue
        header.revision = revision
        return header
    }
}
