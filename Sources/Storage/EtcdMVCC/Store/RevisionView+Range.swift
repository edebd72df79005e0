//  Range requests: use the index as far as possible, and copy records without decoding them.

import EtcdBackend
import EtcdProto
import RuntimeCore

extension RevisionView {
    /// Executes a range request.
    ///
    /// - Parameters:
    ///   - bytesMax: the size limit of keys and values; throws `responseTooLarge` beyond it.
    ///   - countsAll: whether `count` includes keys beyond the limit of a request without sorting
    ///     and filters. Counting them may take long.
    func range(_ request: RangeRequest, bytesMax: Int = .max, countsAll: Bool = true)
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
            request, bytesMax: bytesMax, includesLeases: reader.settings.keysOnlyIncludesLeases)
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
            let selected = try select(range, at: main, limit: output.limit, order, request)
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
            let revisions = try collect(
                range, at: main, limit: wanted, isDescending: isDescending
            ) { $0.revision }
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
        let responses = try collect(
            range, at: main, limit: wanted, isDescending: isDescending
        ) { found -> KeyResponse in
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
        for result in responses.prefix(output.limit) {
            switch result {
            case .complete(let record): record.withUnsafeBytes { list.append(record: $0) }
            case .stored(let revision): try append([revision], at: main, output, to: &list)
            }
            try output.check(bytes: list.encodedBytes)
        }
        return responses.count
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
        let copiedMax = Limits.shortResponseBytesMax
        while output.keysOnly || list.encodedBytes <= copiedMax, let revision = takeRevision() {
            let isValid = try find(revision, at: main, &lookup).withUnsafeBytes { record in
                if output.keysOnly { return output.appendKey(of: record, to: &list) }
                if list.isEmpty {
                    // The buffer also needs room for the record that exceeds the limit.
                    let framed = record.count + 6
                    list.reserve(bytes: min(rest.count * framed, copiedMax) + framed)
                }
                list.append(record: record)
                return true
            }
            if !isValid {
                throw .corrupt("revision \(revision.main), \(revision.sub) is not a valid KeyValue")
            }
            try output.check(bytes: list.encodedBytes)
        }
        if rest.isEmpty { return }
        // The remaining records are not copied. They stay in the database until they are sent, and
        // so take little memory.
        var records = StoredRecords(owner: view.pages)
        while let revision = takeRevision() {
            switch try find(revision, at: main, &lookup) {
            case .committed(let record): records.append(inPlace: record)
            case .pending(let record): records.append(record)
            }
            try output.check(bytes: list.encodedBytes + records.encodedBytes)
        }
        list.append(records)
    }
}

/// What the response to a range request may contain.
private struct RangeOutput {
    let limit: Int
    let bytesMax: Int
    let keysOnly: Bool
    /// Whether a `keys_only` response includes the lease of each key.
    let includesLeases: Bool

    init(_ request: RangeRequest, bytesMax: Int, includesLeases: Bool) {
        limit = request.limit > 0 ? Int(request.limit) : Int.max
        self.bytesMax = bytesMax
        keysOnly = request.keysOnly
        self.includesLeases = includesLeases || request.sortTarget == .value
    }

    func check(bytes: Int) throws(MVCCError) {
        if bytes > bytesMax { throw .responseTooLarge(bytesMax: bytesMax) }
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
