//  The entries at which the members compare their state (Admission.md, "The comparison").

import EtcdAuth
import EtcdBackend
import EtcdLease
package import EtcdMVCC
package import EtcdProto
package import Raft
import RuntimeCore

/// A summary of a member's state right after an entry at which all members compare their state.
package struct ComparisonPoint: Sendable {
    /// The key of `parts` for the auth revision.
    package static let authRevisionPart = "auth revision"

    package let index: LogIndex
    package let revision: Int64
    /// The checksums of the leases, the users and the v2 keys, by name (`HashKVResponse.parts`).
    /// They omit what may differ among healthy members of etcd: the hashes of passwords, the
    /// remaining TTLs of leases, and the indexes of v2 keys.
    package private(set) var parts: [String: UInt32] = [:]
    /// The cached hash of the keys at `revision`, and how many snapshots the member had received
    /// when it was computed. Another received snapshot invalidates it.
    fileprivate var keys: (hash: HashKVResponse, replacements: Int)?

    /// Computes the summary. This reads all leases and users, but no keys.
    init(at index: LogIndex, _ v3: V3State, _ v2State: V2State) {
        self.index = index
        revision = v3.store.reader.currentRevision
        var sums: [String: UInt32] = ["leases": 0, "users": 0]
        func add(_ bytes: Bytes, to part: String) {
            sums[part] = CRC32C.extend(sums[part] ?? 0, with: bytes)
        }
        var leases: UInt32 = 0
        v3.backend.scan(Lessor.bucket, from: .empty, to: nil) { id, _ in
            leases = CRC32C.extend(leases, with: id)
            return true
        }
        sums["leases"] = leases
        v3.backend.scan(AuthStore.users, from: .empty, to: nil) { name, record in
            let roles = (try? User(decoding: Bytes(Array(record))))?.roles ?? []
            add(Bytes(Array(name) + Array("\(roles.sorted())".utf8)), to: "users")
            return true
        }
        v3.backend.scan(AuthStore.roles, from: .empty, to: nil) { _, record in
            add(Bytes(Array(record)), to: "users")
            return true
        }
        sums["v2 keys"] = v2State.digest?.checksum
        parts = sums
        parts[Self.authRevisionPart] = UInt32(truncatingIfNeeded: v3.auth.revision)
    }
}

/// The most recent comparison points. They cache the hash, so that a member reads its keys only
/// once for a comparison, however many peers ask. Callable from any thread.
package final class ComparisonPoints: Sendable {
    /// The number of points that are kept. Several members may begin a comparison at the same time.
    private static let keptCount = 8

    private let points = Locked<[ComparisonPoint]>([])

    package var latest: ComparisonPoint? { points.withLock { $0.last } }

    func add(_ point: ComparisonPoint) {
        points.withLock { $0 = $0.suffix(Self.keptCount - 1) + [point] }
    }

    /// Returns the hash of the keys, and also the checksums in `ComparisonPoint.parts` if the
    /// request names a known point. Call it from one thread at a time.
    ///
    /// - Parameter read: computes the hash of the keys.
    package func hash(
        _ request: HashKVRequest, of reader: StoreReader,
        read: () throws(MVCCError) -> HashKVResponse
    ) throws(MVCCError) -> HashKVResponse {
        func isRequested(_ point: ComparisonPoint) -> Bool {
            point.index.rawValue == request.comparison
        }
        guard let point = points.withLock({ $0.first(where: isRequested) }) else {
            return try read()
        }
        let replacements = reader.compactionHashes.replacements
        let isOfPoint = request.revision == point.revision
        var hash: HashKVResponse
        if isOfPoint, let known = point.keys, known.replacements == replacements {
            hash = known.hash
            hash.header?.revision = reader.currentRevision
        } else {
            hash = try read()
            points.withLock { [hash] points in
                guard isOfPoint, let place = points.firstIndex(where: isRequested) else { return }
                points[place].keys = (hash, replacements)
            }
        }
        hash.parts = point.parts
        return hash
    }
}
