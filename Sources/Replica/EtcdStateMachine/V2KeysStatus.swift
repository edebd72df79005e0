//  What the v2 keys of a member contain, and whether they accept requests (V2Keys.md).

import EtcdMembership
package import Raft
import RuntimeCore

package enum V2KeysMode: Sendable {
    case writable
    /// Clients can only read, or nothing at all if the member has no current copy.
    case suspended
}

/// The state of a member's v2 keys apart from the store itself.
package struct V2KeysStatus: Sendable, Hashable {
    /// The store contains the effects of all entries up to this one, or the member could not apply
    /// some of them (`isCurrent`).
    package var index = LogIndex(0)
    package var term = Term(0)
    /// Why clients cannot write, by the last entry that decided on it; `nil` if they can. Equal on
    /// all members that are current.
    package var suspension: String?
    /// Whether the member has applied every v2 request. False after it has received its state from
    /// a member without v2 keys.
    package internal(set) var isCurrent = true
    /// The last entry whose request the member has applied. The copy with the greatest one is the
    /// newest.
    package var lastChange = LogIndex(0)
    /// `V2State.lastBareRequest` when the status was saved.
    var lastBareRequest = LogIndex(0)

    package var isWritable: Bool { suspension == nil && isCurrent }

    /// The error for a read, as for a write of the same member.
    var readError: String? {
        isCurrent
            ? nil
            : "etcdserver: this member has no current copy of the v2 keys; it receives one when all"
                + " members of the cluster can store them"
    }

    /// The error for a write.
    package var writeError: ServerError? {
        if let readError { return .other(readError) }
        return suspension.map { .v2KeysSuspended($0) }
    }

    /// Makes this the state of a copy that lacks changes, perhaps also a suspension.
    package mutating func outdate() {
        isCurrent = false
        suspension = nil
    }
}

extension ServerError {
    /// v2 keys can be read but not written.
    package static func v2KeysSuspended(_ reason: String) -> ServerError {
        .other("etcdserver: the v2 keys cannot be changed: \(reason)")
    }
}

extension SemanticVersion? {
    /// Whether a cluster of this version has `V2KeysEntry` for v2 requests, since its members
    /// may be of releases that cannot read bare ones. `nil` stands for an undecided version.
    package var hasV2KeysEntries: Bool { self.map { $0 >= .etcd36 } ?? false }
}
