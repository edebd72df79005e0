//  Range requests with filters, or sorted by something other than the key. Their memory use depends
//  on the size of the response, not on that of the range.

import EtcdBackend
import EtcdProto
import RuntimeCore

extension RevisionView {
    /// The revisions of a response, in its order.
    struct Selected {
        var revisions: [Revision] = []
        /// The number of keys in the range, before the filters are applied.
        var count = 0
        /// Whether the limit has excluded keys.
        var more = false
    }

    /// Returns the revisions for the response: filters the keys of `range`, sorts them, and applies
    /// the limit. Reads records only for fields that the index lacks.
    func select(
        _ range: KeyRange, at main: Int64, limit: Int, _ order: RangeOrder?,
        _ request: RangeRequest, _ budget: ResponseBudget
    ) throws(MVCCError) -> Selected {
        // etcd applies the limit before sorting if the request has a sort target but no direction.
        let cutsFirst = request.sortOrder == .none && !request.hasRevisionFilters && limit < Int.max
        let query = RangeQuery(
            keys: KeyQuery(
                range: range, main: main, limit: cutsFirst ? limit + 1 : Int.max,
                isDescending: order?.target == .key && order?.isDescending == true),
            limit: limit, order: order, filter: RevisionFilter(request), budget: budget)
        var selected =
            switch order?.target {
            case .mod: try select(query) { $0.revision.main }
            case .create:
                try select(query) { candidate throws(MVCCError) in
                    try complete(candidate, at: main).createRevision
                }
            case .version:
                try select(query) { candidate throws(MVCCError) in
                    try complete(candidate, at: main).version
                }
            case .value:
                try select(query) { candidate throws(MVCCError) in
                    try value(of: candidate.revision, at: main)
                }
            // All keys get the same sort value, so they stay in the order in which they are
            // visited.
            default: try select(query) { _ in Int64(0) }
            }
        if cutsFirst, selected.count > limit { selected.count = try count(range, at: main) }
        return selected
    }

    private struct RangeQuery {
        /// The keys to visit, in descending order only if the response is sorted by key.
        let keys: KeyQuery
        /// The most keys in the response.
        let limit: Int
        let order: RangeOrder?
        let filter: RevisionFilter
        let budget: ResponseBudget
    }

    private func select<Value: RadixKey>(
        _ query: RangeQuery, by value: (Candidate) throws(MVCCError) -> Value
    ) throws(MVCCError) -> Selected {
        var selection = RangeSelection<Value>(
            limit: query.limit, isDescending: query.order?.isDescending ?? false)
        var count = 0
        var piece: [Candidate] = []
        try visit(query.keys, into: &piece, { Candidate($0) }) { candidates throws(MVCCError) in
            count += candidates.count
            for var candidate in candidates where query.filter.acceptsModification(of: candidate) {
                if query.filter.hasCreation {
                    candidate = try complete(candidate, at: query.keys.main)
                    if !query.filter.acceptsCreation(of: candidate) { continue }
                }
                selection.add(try value(candidate), candidate.revision)
            }
            candidates.removeAll(keepingCapacity: true)
            try query.budget.check(bytes: 0, memoryBytes: selection.memoryBytes)
        }
        let more = selection.count > query.limit
        return Selected(revisions: selection.takeRevisions(), count: count, more: more)
    }
}

/// The bounds of create and mod revisions in a request; 0 means none.
private struct RevisionFilter {
    private let request: RangeRequest

    init(_ request: RangeRequest) { self.request = request }

    var hasCreation: Bool { request.minCreateRevision != 0 || request.maxCreateRevision != 0 }

    func acceptsModification(of candidate: RevisionView.Candidate) -> Bool {
        Self.accepts(candidate.revision.main, request.minModRevision, request.maxModRevision)
    }

    func acceptsCreation(of candidate: RevisionView.Candidate) -> Bool {
        Self.accepts(
            candidate.createRevision, request.minCreateRevision, request.maxCreateRevision)
    }

    private static func accepts(_ revision: Int64, _ least: Int64, _ most: Int64) -> Bool {
        (least == 0 || revision >= least) && (most == 0 || revision <= most)
    }
}

/// The sort order of a range request. Unknown directions and targets are ignored, as in etcd 3.5.
struct RangeOrder: Equatable {
    let target: RangeRequest.SortTarget
    let isDescending: Bool

    init?(_ request: RangeRequest) {
        target = request.sortTarget
        isDescending = request.sortOrder == .descend
        let isKnown = (0...4).contains(request.sortTarget.rawValue)
        switch request.sortOrder {
        case .none where request.sortTarget != .key && isKnown: break
        case .ascend where isKnown, .descend where isKnown: break
        default: return nil
        }
    }
}

/// A selection of the first `limit` out of many keys, ordered by a sort value. Keys with equal
/// values stay in the order in which they were added, so that the response is the same on every
/// member.
///
/// It holds at most twice as many elements as the limit, or about a thousand if the limit is small.
struct RangeSelection<Value: RadixKey> {
    private struct Element {
        let value: Value
        let revision: Revision
    }

    private static var elementsMin: Int { 512 }

    private let limit: Int
    private let isDescending: Bool
    private var elements: [Element] = []
    /// The last value of the first `limit` elements so far. Elements that do not precede it are
    /// dropped at once.
    private var last: Value?
    /// The number of added keys.
    private(set) var count = 0

    init(limit: Int, isDescending: Bool) {
        self.limit = limit
        self.isDescending = isDescending
    }

    /// The memory of the elements, with the buffer that sorting them needs.
    var memoryBytes: Int {
        elements.count * (MemoryLayout<Element>.stride + RadixSort.bytesPerElement)
    }

    mutating func add(_ value: Value, _ revision: Revision) {
        count += 1
        if let last, isDescending ? value <= last : value >= last { return }
        elements.append(Element(value: value, revision: revision))
        if elements.count / 2 >= max(limit, Self.elementsMin) { cut() }
    }

    /// Returns the revisions of the first `limit` keys, in order. Call once.
    mutating func takeRevisions() -> [Revision] {
        cut()
        return elements.map(\.revision)
    }

    private mutating func cut() {
        elements.sort(byKey: { $0.value }, isDescending: isDescending)
        guard elements.count >= limit else { return }
        elements.removeLast(elements.count - limit)
        last = elements.last?.value
    }
}
