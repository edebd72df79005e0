//  Decides whether a database that was received from a leader has developed from the present one.

package import EtcdBackend
import Glibc
import RuntimeCore

/// What a comparison says about a newer state that is to replace a member's own.
package enum Continuity: Sendable, Equatable {
    /// The own state has no keys that could be lost.
    case harmless
    /// The newer state has some of the own keys, and nothing contradicts it.
    case shown
    /// The newer state has no trace of the own keys. They were all deleted, or it never had them.
    case unknown
    /// The v2 indexes of the newer state do not fit. They can also differ among healthy members of
    /// etcd, so that is no proof.
    case doubted(String)
    /// The newer state cannot have developed from the own one, for this reason.
    case refuted(String)

    /// How many keys are checked for the revision of their creation. That bounds the memory.
    private static let creationsMax = 4_096

    /// Compares the revisions of two databases. It may read all records of both.
    ///
    /// A record never changes, and only a compaction deletes it. And a key that `received` shows as
    /// created at one of the own revisions must exist in `own`, however often it was written since.
    ///
    /// - Parameter isLater: whether `received` has applied at least the entries that `own` has.
    package init(revisionsOf received: Backend, after own: Backend, isLater: Bool) {
        let (ours, theirs) = (own.views.view(), received.views.view())
        let ourCompaction = StoreContent.compactions(own).scheduled
        let theirCompaction = StoreContent.compactions(received).scheduled
        var hasKeys = false
        Self.scan(ours, after: 0) { key, _, _ in
            hasKeys = !key.isTombstone
            return !hasKeys
        }
        guard hasKeys else {
            self = .harmless
            return
        }
        var ourRevision = max(1, ourCompaction)
        Self.scan(ours, after: ourCompaction) { key, _, _ in
            ourRevision = key.revision.main
            return true
        }
        var theirRevision = max(1, theirCompaction)
        var creations: Set<Creation> = []
        Self.scan(theirs, after: ourCompaction) { key, _, record in
            theirRevision = max(theirRevision, key.revision.main)
            if let fields = KeyValueFields(record), !key.isTombstone,
                fields.createRevision <= ourRevision, creations.count < Self.creationsMax
            {
                creations.insert(Creation(fields, record))
            }
            return creations.count < Self.creationsMax || theirRevision < ourRevision
        }
        let revisions = Set(creations.map(\.revision))
        var sharesKey = !creations.isEmpty
        var lookup = theirs.lookup(in: StoreBuckets.key)
        var difference: Int64?
        Self.scan(ours, after: 0) { key, name, record in
            let main = key.revision.main
            let fields = key.isTombstone ? nil : KeyValueFields(record)
            if let fields, revisions.contains(fields.createRevision) {
                creations.remove(Creation(fields, record))
            }
            if let other = lookup.find(name) {
                if fields != nil { sharesKey = true }
                if !other.equals(record) { difference = main }
            } else if main > theirCompaction, main <= theirRevision {
                difference = main
            }
            return difference == nil
        }
        withExtendedLifetime(theirs) {}
        if isLater, theirRevision < ourRevision {
            self = .refuted("the snapshot has not reached revision \(ourRevision)")
        } else if let revision = difference ?? creations.map(\.revision).min() {
            self = .refuted("the snapshot has other keys or values at revision \(revision)")
        } else {
            self = sharesKey ? .shown : .unknown
        }
    }

    /// Passes the records after a main revision to `body`, until that returns false.
    private static func scan(
        _ view: ReadView, after main: Int64,
        _ body: (RevisionKey, _ name: UnsafeRawBufferPointer, UnsafeRawBufferPointer) -> Bool
    ) {
        var passed = ScannedPages(view)
        let start = RevisionKey(Revision(main: min(main, Revision.mainBound) + 1, sub: 0)).bytes
        view.scan(StoreBuckets.key, from: start, to: nil) { name, record in
            passed.count(name, record)
            return RevisionKey(name).map { body($0, name, record) } ?? true
        }
        view.releaseResidentPages()
    }
}

/// The creation of a key: its revision, and a hash of its name.
private struct Creation: Hashable {
    let revision: Int64
    let name: UInt64

    init(_ fields: KeyValueFields, _ record: UnsafeRawBufferPointer) {
        revision = fields.createRevision
        name = FNV1a.hash(UnsafeRawBufferPointer(rebasing: record[fields.key]))
    }
}

extension ReadView.Place {
    fileprivate func equals(_ record: UnsafeRawBufferPointer) -> Bool {
        func compare(_ other: UnsafeRawBufferPointer) -> Bool {
            other.count == record.count
                && (record.isEmpty
                    || memcmp(other.baseAddress!, record.baseAddress!, other.count) == 0)
        }
        return switch self {
        case .committed(let other): compare(other)
        case .pending(let other): other.withUnsafeBytes(compare)
        }
    }
}
