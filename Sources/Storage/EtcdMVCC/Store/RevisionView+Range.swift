//  Range requests: use the index as far as possible, and copy records without decoding them.

import EtcdBackend
import EtcdProto
import RuntimeCore

extension RevisionView {
    /// Executes a range request.
    ///
    /// - Parameters:
    ///   - budget: the limits of keys and values; throws `responseTooLarge` beyond them.
    ///   - countsAll: whether `count` includes keys beyond the limit of a request without sorting
    ///     and filters. Counting them may take long.
    func range(_ request: RangeRequest, _ budget: ResponseBudget, countsAll: Bool = true)
        throws(MVCCError) -> RangeResponse
    {
        let main = try resolve(request.revision)
        let range = KeyRange(key: request.key, rangeEnd: request.rangeEnd)
        var response = RangeResponse()
        response.header = ResponseHeader(revision: revision)
        if request.countOnly {
            response.count = Int64(try count(range, at: main))
            return response
        }
        let output = RangeOutput(
            request, budget, includesLeases: reader.settings.keysOnlyIncludesLeases)
        let order = RangeOrder(request)
        if request.rangeEnd.isEmpty, !request.hasRevisionFilters, !request.keysOnly {
            guard let found = try candidate(of: request.key, at: main) else { return response }
            response.count = 1
            try append(CollectionOfOne(found.revision), at: main, output, to: &response.kvs)
        } else if !request.hasRevisionFilters, order == nil || order?.target == .key {
            try appendInKeyOrder(
                range, at: main, output, isDescending: order?.isDescending ?? false,
                countsAll: countsAll || order != nil, to: &response)
        } else {
            let selected = try select(range, at: main, limit: output.limit, order, request, budget)
            response.count = Int64(selected.count)
            response.more = selected.more
            try append(selected.revisions[...], at: main, output, to: &response.kvs)
        }
        return response
    }

    /// Appends the keys of `range` to the response in key order, up to the request's limit. This is
    /// the common case, without filters.
    private func appendInKeyOrder(
        _ range: KeyRange, at main: Int64, _ output: RangeOutput, isDescending: Bool,
        countsAll: Bool, to response: inout RangeResponse
    ) throws(MVCCError) {
        // One key beyond the limit shows that there are more.
        let limit = output.limit
        let wanted = limit < Int.max ? limit + 1 : limit
        let found: Int
        if output.keysOnly {
            found = try appendKeys(
                range, at: main, wanted: wanted, isDescending: isDescending, output,
                to: &response.kvs)
        } else {
            var revisions: [Revision] = []
            let keys = KeyQuery(range: range, main: main, limit: wanted, isDescending: isDescending)
            try visit(keys, into: &revisions, { $0.revision }) { revisions throws(MVCCError) in
                try output.budget.check(
                    bytes: 0, memoryBytes: revisions.count * MemoryLayout<Revision>.stride)
            }
            found = revisions.count
            try append(revisions.prefix(limit), at: main, output, to: &response.kvs)
        }
        response.more = found > limit
        response.count = Int64(
            response.more && countsAll ? try count(range, at: main) : min(found, limit))
    }

    /// A key in a keys-only response: the complete record, or the revision to read it from.
    private enum KeyResponse: Sendable {
        case complete(Bytes)
        case stored(Revision)
    }

    /// Appends keys without their values to `list`. The index has all that is needed, except for
    /// keys that have changed after revision `main`, whose records are read. Returns the number of
    /// keys that were found, at most `wanted`.
    private func appendKeys(
        _ range: KeyRange, at main: Int64, wanted: Int, isDescending: Bool, _ output: RangeOutput,
        to list: inout KeyValueList
    ) throws(MVCCError) -> Int {
        let includesLeases = output.includesLeases
        func response(_ found: TreeIndex.Found) -> KeyResponse {
            if !found.isNewest { return .stored(found.revision) }
            let state = found.state
            return .complete(
                found.withKey { key in
                    KeyValueRecord.make(
                        key: key, createRevision: state.createRevision,
                        modRevision: state.revision.main, version: state.version,
                        value: UnsafeRawBufferPointer(start: nil, count: 0),
                        lease: includesLeases ? state.lease : 0)
                })
        }
        let keys = KeyQuery(range: range, main: main, limit: wanted, isDescending: isDescending)
        var piece: [KeyResponse] = []
        var count = 0
        try visit(keys, into: &piece, response) { responses throws(MVCCError) in
            for result in responses.prefix(output.limit - count) {
                switch result {
                case .complete(let record): record.withUnsafeBytes { list.append(record: $0) }
                case .stored(let revision): try append([revision], at: main, output, to: &list)
                }
                try output.check(list)
            }
            count += responses.count
            responses.removeAll(keepingCapacity: true)
        }
        return count
    }

    // MARK: responses

    private func append(
        _ revisions: some RandomAccessCollection<Revision>, at main: Int64, _ output: RangeOutput,
        to list: inout KeyValueList
    ) throws(MVCCError) {
        defer { withExtendedLifetime(view) {} }
        var lookup = view.lookup(in: StoreBuckets.key)
        var rest = revisions[...]
        func takeRevision() -> Revision? {
            guard !rest.isEmpty else { return nil }
            if (revisions.count - rest.count).isMultiple(of: Self.prefetchedRecords) {
                prefetch(rest.prefix(Self.prefetchedRecords))
            }
            return rest.popFirst()
        }
        let copiedMax = output.budget.copiedBytesLeft
        var next = takeRevision()
        while let revision = next {
            let place = try find(revision, at: main, &lookup)
            if output.keysOnly {
                guard place.withUnsafeBytes({ output.appendKey(of: $0, to: &list) }) else {
                    throw .corrupt(
                        "revision \(revision.main), \(revision.sub) is not a valid KeyValue")
                }
            } else {
                let framed = place.withUnsafeBytes { $0.count } + 6
                if list.encodedBytes + framed > copiedMax { break }
                if list.isEmpty { list.reserve(bytes: min((rest.count + 1) * framed, copiedMax)) }
                place.withUnsafeBytes { list.append(record: $0) }
            }
            try output.check(list)
            next = takeRevision()
        }
        if next == nil { return }
        // The remaining records are not copied. They stay in the database until they are sent, and
        // so take little memory.
        var records = StoredRecords(owner: view.pages)
        records.reserve(count: rest.count + 1)
        while let revision = next {
            switch try find(revision, at: main, &lookup) {
            case .committed(let record): records.append(inPlace: record)
            case .pending(let record): records.append(record)
            }
            try output.budget.check(bytes: list.encodedBytes + records.encodedBytes, memoryBytes: 0)
            next = takeRevision()
        }
        list.append(records)
        try output.check(list)
    }
}

/// What the response to a range request may contain.
private struct RangeOutput {
    let limit: Int
    let budget: ResponseBudget
    let keysOnly: Bool
    /// Whether a `keys_only` response includes the lease of each key.
    let includesLeases: Bool

    init(_ request: RangeRequest, _ budget: ResponseBudget, includesLeases: Bool) {
        limit = request.limit > 0 ? Int(request.limit) : Int.max
        self.budget = budget
        keysOnly = request.keysOnly
        self.includesLeases = includesLeases || request.sortTarget == .value
    }

    func check(_ list: KeyValueList) throws(MVCCError) {
        try budget.check(bytes: list.encodedBytes, memoryBytes: list.memoryBytes)
    }

    /// Appends a record without its value. Returns false if the record is not a valid KeyValue.
    func appendKey(of record: UnsafeRawBufferPointer, to list: inout KeyValueList) -> Bool {
        guard let fields = KeyValueFields(record) else { return false }
        KeyValueRecord.make(
            key: UnsafeRawBufferPointer(rebasing: record[fields.key]),
            createRevision: fields.createRevision, modRevision: fields.modRevision,
            version: fields.version, value: UnsafeRawBufferPointer(start: nil, count: 0),
            lease: includesLeases ? fields.lease : 0
        ).withUnsafeBytes { list.append(record: $0) }
        return true
    }
}
