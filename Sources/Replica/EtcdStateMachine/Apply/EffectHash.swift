//  A hash of what one Raft entry has changed, with which a replay of the archive is verified.

import EtcdAuth
import EtcdBackend
import EtcdLease
import EtcdMVCC
import EtcdProto
package import Raft
import RuntimeCore

/// Hashes the changes that each entry makes to keys, leases, users, roles and v2 keys, and the
/// resulting revision. Equal states that undergo equal changes stay equal, so this verifies a state
/// without reading it. Like `ComparisonPoint`, it omits what may differ among healthy members.
///
/// Archives contain these hashes, so the computation must never change. Apply thread only.
package final class EffectHash {
    private var sum: UInt32 = 0
    private var isKnown = true
    /// Whether the last entry has changed anything, or may have.
    package private(set) var hasChanged = false

    /// Begins to observe the writes to `state`.
    package init(of state: V3State) {
        state.effects = self
        state.backend.onWrite = { [self] in note($0, key: $1, value: $2) }
    }

    /// Call it before the entry is applied.
    package func begin(_ entry: Entry, in state: V3State) {
        sum = 0
        isKnown = true
        hasChanged = false
        if entry.index <= state.appliedIndex { noteUnknown() }
    }

    /// Returns the hash of the entry that has just been applied; 0 if its changes are not known,
    /// because the database already had them, or the member has no current copy of the v2 keys.
    package func finish(revision: Int64) -> UInt32 {
        isKnown ? Self.hash(sum, revision) : 0
    }

    /// Returns whether the entry has made the changes for which `finish` gave another member
    /// `expected`. A v2 request that could not be applied here counts as no change.
    package func matches(_ expected: UInt32, revision: Int64) -> Bool {
        expected == 0 || expected == Self.hash(sum, revision)
    }

    /// Returns whether a result of `finish` is that of an entry that has changed nothing.
    package static func isEmpty(_ hash: UInt32, revision: Int64) -> Bool {
        hash == Self.hash(0, revision)
    }

    private static func hash(_ sum: UInt32, _ revision: Int64) -> UInt32 {
        max(1, sum &+ UInt32(truncatingIfNeeded: revision))
    }

    func noteUnknown() {
        isKnown = false
        hasChanged = true
    }

    /// Adds a change. The order of an entry's changes does not matter.
    func add(_ key: Bytes, _ value: Bytes? = nil) {
        sum &+= CRC32C.extend(CRC32C.checksum(key), with: value ?? .empty)
        hasChanged = true
    }

    private func note(_ bucket: Bucket, key: Bytes, value: Bytes?) {
        hasChanged = true
        switch bucket.number {
        case StoreBuckets.key.number, AuthStore.roles.number: add(key, value)
        case StoreBuckets.meta.number where key == StoreBuckets.scheduledCompactRevision:
            add(key, value)
        case AuthStore.settings.number: add(key)
        case AuthStore.users.number:
            let user = value.flatMap { try? User(decodingStored: $0) }
            add(key, user.map { Bytes($0.roles.joined(separator: ",") + ";") })
        // A lease is also written by checkpoints, if the settings ask for it. So grants are added
        // where they are applied.
        case Lessor.bucket.number where value == nil: add(key)
        default: break
        }
    }
}

@available(*, unavailable)
extension EffectHash: Sendable {}
