//  The program and release that a simulated member runs. Etcd members are the production roles,
//  changed at their boundary to what etcd does with v2 keys (Protocol/etcd-3.7.md 0 and 3.2).

import EtcdReplica
import EtcdStateMachine
package import RuntimeCore

package struct Release: Sendable, Hashable, CustomStringConvertible {
    package enum Program: Sendable {
        case etcdSwift, etcd
    }

    package let program: Program
    /// The version that it reports to other members.
    package let version: SemanticVersion

    init(_ program: Program, minor: Int) {
        self.program = program
        // The newest patches that Protocol/etcd-3.7.md describes.
        let patches = [5: 33, 6: 14, 7: 1]
        version = SemanticVersion(major: 3, minor: minor, patch: patches[minor] ?? 0)
    }

    static let newest = Release(.etcdSwift, minor: 7)

    /// etcd has no v2 keys from 3.6 on, and stops at a v2 request in its Raft log.
    var storesV2Keys: Bool { program == .etcdSwift || version < .etcd36 }

    package var description: String { "\(program) \(version)" }
}

extension SimulatedMember {
    /// Whether this running member has a v2 API. The daemon's listeners do not accept before its
    /// attributes are published, which takes a cluster version.
    var servesV2Clients: Bool {
        release.storesV2Keys && (plan.releases.kind == .undecided || process!.isPublished)
    }

    /// What the headers of this member's connections report.
    var reportedV2Keys: PeerV2Keys {
        guard release.program == .etcdSwift else {
            return release.storesV2Keys ? .bareRequests : .unsupported
        }
        guard let state = process?.v2State else { return .unknown }
        return .stored(lastChange: state.lastChange, isCurrent: state.isCurrent)
    }
}
