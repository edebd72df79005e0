//  A member that can lose its leader.

import EtcdReplica
import RuntimeCore
import Synchronization

@testable import EtcdGRPC

final class ChangingMemberStatus: MemberStatusSource {
    let leader = Atomic<Bool>(true)

    var knowsLeader: Bool { leader.load(ordering: .sequentiallyConsistent) }
    var isLearner: Bool { false }
    var electionMilliseconds: UInt64 { 1_000 }
    var serverVersion: SemanticVersion { .etcd37 }
    var permissionGate: PermissionGate? { nil }

    func may(_ duty: Duty) -> Bool { true }
}
