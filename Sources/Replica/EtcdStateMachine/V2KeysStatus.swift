//  What the v2 keys of a member contain, and whether they accept requests (V2Keys.md).

import EtcdMembership
package import Raft
import RuntimeCore

package enum V2KeysMode: Sendable {
    case writable
    /// Clients cannot write. They can read, unless this member has no current copy.
    case suspended
}

/// The state of a member's v2 keys apart from the store itself.
package struct V2KeysStatus: Sendable, Hashable {
    /// The last entry that the store reflects. If `isCurrent` is false, the effects of some entries
    /// up to it are missing.
    package var index = LogIndex(0)
    package var term = Term(0)
    /// Why v2 writes are suspended, according to the last entry that decided it; `nil` if they are
    /// not. Equal on all members that have a current copy.
    package var suspension: String?
    /// Whether the member has applied every v2 request. False after it has received its state from
    /// a member without v2 keys.
    package internal(set) var isCurrent = true
    /// The index of the last v2 request that the member has applied. The copy with the highest
    /// value is the newest.
    package var lastChange = LogIndex(0)
    /// `V2State.lastBareRequest` when the status was saved.
    var lastBareRequest = LogIndex(0)

    package var isWritable: Bool { suspension == nil && isCurrent }

    /// The error for a read; `nil` if the copy is current. A write fails with the same error.
    var readError: String? {
        isCurrent
            ? nil
            : "etcdserver: this member has no current copy of the v2 keys; it receives one from"
                + " a leader that has one, or when all members are up and can store them"
    }

    /// The error for a write; `nil` if the keys are writable.
    package var writeError: ServerError? {
        if let readError { return .other(readError) }
        return suspension.map { .v2KeysSuspended($0) }
    }

    /// Marks the copy as not current. Clears `suspension`, because the copy may have missed a
    /// change of that, too.
    package mutating func outdate() {
        isCurrent = false
        suspension = nil
    }
}

extension ServerError {
    /// Returns the error for a write while the v2 keys are read-only.
    package static func v2KeysSuspended(_ reason: String) -> ServerError {
        .other("etcdserver: the v2 keys cannot be changed: \(reason)")
    }
}

extension SemanticVersion? {
    /// Whether a cluster of this version wraps v2 requests in a `V2KeysEntry`. That is so from 3.6
    /// on, because such releases of etcd cannot read bare v2 requests. `nil` stands for an
    /// undecided version.
    package var hasV2KeysEntries: Bool { self.map { $0 >= .etcd36 } ?? false }
}
