//  The entries at which the members compare their state (Admission.md, "The comparison").

import EtcdAuth
import EtcdBackend
import EtcdLease
package import EtcdMVCC
package import EtcdMembership
package import EtcdProto
package import Raft
import RuntimeCore

/// A summary of a member's state right after an entry at which all members compare their state.
package struct ComparisonPoint: Sendable {
    package let index: LogIndex
    package let revision: Int64
    /// The checksums of all parts but the keys, by `DataPart.field` (`HashKVResponse.parts`). They
    /// omit what may differ among healthy members of etcd, such as the TTLs of leases, which have a
    /// lower limit that depends on a member's settings.
    package private(set) var parts: [String: UInt32] = [:]
    /// The cached hash of the keys at `revision`, and how many snapshots the member had received
    /// when it was computed. Another received snapshot invalidates it.
    fileprivate var keys: (hash: HashKVResponse, replacements: Int)?

    /// Computes the summary. This reads all leases and users, but no keys.
    init(at index: LogIndex, _ v3: V3State, _ v2State: V2State) {
        self.index = index
        revision = v3.store.reader.currentRevision
        var leases: UInt32 = 0
        v3.backend.scan(Lessor.bucket, from: .empty, to: nil) { id, _ in
            leases = CRC32C.extend(leases, with: id)
            return true
        }
        parts[DataPart.leases.field] = leases
        parts[DataPart.authentication.field] = v3.auth.isEnabled ? 1 : 0
        parts[DataPart.users.field] = v3.auth.meaningChecksum
        parts[DataPart.authRevision.field] = UInt32(truncatingIfNeeded: v3.auth.revision)
        parts[DataPart.v2Keys.field] = v2State.meaningChecksum
    }
}

extension DataPart {
    /// The name of the part in `HashKVResponse.parts`. Members compare only checksums of the same
    /// name, so another way to compute one needs a new name.
    package var field: String { self == .users || self == .v2Keys ? "\(rawValue) 2" : rawValue }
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
