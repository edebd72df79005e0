//  Request IDs, unique among members and across restarts (Protocol/peer-and-disk.md 1).

import EtcdMembership
package import Raft
package import RuntimeCore
import Synchronization

/// Generates the IDs of all requests that this replica proposes, so that no two clients wait for
/// the same ID. Thread-safe.
package final class RequestIDs: Sendable {
    private let last: Atomic<UInt64>

    package init(member: MemberID, now: WallTime) {
        last = Atomic(RequestIDs.first(member: member, now: now))
    }

    package func next() -> UInt64 {
        last.wrappingAdd(1, ordering: .sequentiallyConsistent).newValue
    }

    /// Returns the initial ID: 16 bits of the member ID, 40 bits of the time in milliseconds, and
    /// an 8-bit counter that may overflow into the time.
    package static func first(member: MemberID, now: WallTime) -> UInt64 {
        let milliseconds = UInt64(max(0, now.unixNanoseconds) / 1_000_000)
        return (member.rawValue & 0xFFFF) << 48 | (milliseconds & 0xFF_FFFF_FFFF) << 8
    }
}
