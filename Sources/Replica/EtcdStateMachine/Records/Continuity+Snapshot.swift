//  Compares a leader's snapshot with the state that it replaces (Admission.md, "A snapshot of other
//  data").

package import EtcdBackend
package import EtcdMVCC
import EtcdMembership
package import EtcdV2Store
import Raft
package import RuntimeCore

extension Continuity {
    /// Compares the v3 keys, the v2 keys and the lineages.
    ///
    /// - Parameters:
    ///   - path: the database of the snapshot.
    ///   - saved: the v2 store of the snapshot; empty if it has none.
    ///   - v2Keys: the member's v2 store; `nil` if it is outdated, or ahead of the snapshot.
    ///   - isContradicted: whether a majority contradicts the member. That counts unless its
    ///     database is a copy, as it is after the first snapshot.
    package init(
        ofDatabase path: String, saved: LongBytes, after own: Backend, v2Keys: V2Image?,
        isContradicted: Bool
    ) throws(BackendError) {
        let ours = LineageRecord(in: own)
        if isContradicted, !ours.isCopy {
            self = .refuted("the data of this member differed from the majority")
            return
        }
        let received = try own.openReceived(path)
        defer { received.close() }
        let isLater =
            DatabaseRecords.appliedIndex(in: received) >= DatabaseRecords.appliedIndex(in: own)
        var results = [
            Continuity(revisionsOf: received, after: own, isLater: isLater),
            v2Keys.map { Continuity(saved: saved, after: $0) } ?? .harmless,
        ]
        // A corrupted page looks like the end of its bucket.
        if received.views.corruption != nil, results[0] != .harmless { results[0] = .unknown }
        let theirs = LineageRecord(in: received)
        if case .refuted = results[0] {
            self = results[0]
        } else if results.allSatisfy({ $0 == .harmless }) {
            self = .harmless
        } else if ours.lineage.id.differs(from: theirs.lineage.id) {
            self = .refuted("the snapshot belongs to another lineage")
        } else if ours.lineage.id.value != 0, theirs.lineage.id.value != 0 {
            self = .shown
        } else if case .doubted = results[1] {
            self = results[1]
        } else {
            self = results.contains(.shown) ? .shown : .unknown
        }
    }

    private init(saved: LongBytes, after image: V2Image) {
        let own = V2Store(image)
        // A snapshot that has only the membership leaves the member's v2 keys as they are.
        guard ClusterRecords.hasKeys(own), let found = try? V2Succession(of: saved, after: image),
            case let rest = V2Store(found.rest),
            found.hasKeys || !ClusterRecords.isMembershipOnly(rest)
        else {
            self = .harmless
            return
        }
        if rest.currentIndex < own.currentIndex {
            self = .doubted("the snapshot has not reached v2 index \(own.currentIndex)")
        } else if let index = found.difference {
            self = .doubted("the snapshot has other v2 keys at index \(index)")
        } else {
            // Setting a v2 key creates it anew, so its name may be all that stays.
            self = found.sharesFile ? .shown : found.sharesPath ? .harmless : .unknown
        }
    }
}
