//  The part of a transaction before its first write: comparisons and checks (Protocol/grpc-v3.md
//  6.5).

import EtcdBackend
import EtcdProto
import RuntimeCore

/// The branch that a transaction takes, and those of its nested transactions.
struct TxnPlan {
    let succeeded: Bool
    /// The plans of the nested transactions in the chosen branch, in order.
    let nested: [TxnPlan]

    func operations(of request: TxnRequest) -> [RequestOp] {
        succeeded ? request.success : request.failure
    }
}

extension RevisionView {
    // MARK: comparing

    /// Evaluates all comparisons, including those of nested transactions.
    func plan(_ request: TxnRequest) throws(MVCCError) -> TxnPlan {
        var succeeded = true
        for compare in request.compare where succeeded {
            succeeded = try holds(compare)
        }
        var nested: [TxnPlan] = []
        for operation in succeeded ? request.success : request.failure {
            if case .txn(let inner) = operation.request { nested.append(try plan(inner)) }
        }
        return TxnPlan(succeeded: succeeded, nested: nested)
    }

    /// Whether every key of the comparison's range satisfies it.
    private func holds(_ compare: Compare) throws(MVCCError) -> Bool {
        if compare.rangeEnd.isEmpty, let found = try candidate(of: compare.key, at: revision) {
            return try holds(compare, for: found)
        }
        let range = KeyRange(key: compare.key, rangeEnd: compare.rangeEnd)
        let keys = KeyQuery(
            range: range, main: revision, limit: range.isSingle ? 0 : .max, isDescending: false)
        var result: Bool?
        var piece: [Candidate] = []
        try visit(keys, into: &piece, { Candidate($0) }) { candidates throws(MVCCError) in
            for candidate in candidates where result != false {
                result = try holds(compare, for: candidate)
            }
            candidates.removeAll(keepingCapacity: true)
        }
        // A key that does not exist has no value, not even an empty one.
        return result ?? (compare.target != .value && compare.accepts(0 as Int64, compare.expected))
    }

    private func holds(_ compare: Compare, for candidate: Candidate) throws(MVCCError) -> Bool {
        let expected = compare.expected
        switch compare.target {
        case .value:
            let expected = compare.targetUnion?.value ?? .empty
            return try withFields(candidate.revision, at: revision) { record, fields in
                let stored = UnsafeRawBufferPointer(rebasing: record[fields.value])
                return expected.withUnsafeBytes {
                    compare.accepts(KeyOrder.compare(stored, $0), 0)
                }
            }
        case .mod: return compare.accepts(candidate.revision.main, expected)
        case .create:
            let known = try complete(candidate, at: revision)
            return compare.accepts(known.createRevision, expected)
        case .version:
            return compare.accepts(try complete(candidate, at: revision).version, expected)
        case .lease:
            return compare.accepts(try complete(candidate, at: revision).lease, expected)
        default:
            // For unknown targets etcd compares two zeros.
            return compare.accepts(0, 0)
        }
    }

    // MARK: checking

    /// Checks the puts of the chosen branches: their leases must exist, and so must keys with
    /// `ignore_value` or `ignore_lease`.
    func checkPuts(
        _ request: TxnRequest, _ plan: TxnPlan, leases: any LeaseAttachments
    ) throws(MVCCError) {
        var nested = plan.nested[...]
        for operation in plan.operations(of: request) {
            switch operation.request {
            case .put(let put):
                if put.ignoreValue || put.ignoreLease,
                    try count(.single(put.key), at: revision) == 0
                {
                    throw .keyNotFound
                }
                if put.lease != 0, !leases.contains(put.lease) { throw .leaseNotFound }
            case .txn(let inner):
                try checkPuts(inner, nested.removeFirst(), leases: leases)
            default: break
            }
        }
    }

    /// Checks that the range requests in the chosen branches name neither a future nor a compacted
    /// revision.
    func checkRanges(_ request: TxnRequest, _ plan: TxnPlan) throws(MVCCError) {
        var nested = plan.nested[...]
        for operation in plan.operations(of: request) {
            switch operation.request {
            case .range(let range) where range.revision != 0:
                if range.revision > revision { throw .futureRevision }
                if range.revision < reader.compactRevision { throw .compacted }
            case .txn(let inner): try checkRanges(inner, nested.removeFirst())
            default: break
            }
        }
    }

    // MARK: reading

    /// Executes a transaction without writes.
    ///
    /// - Parameter bytesMax: the limit of all keys and values; throws `responseTooLarge` beyond it.
    func readTxn(_ request: TxnRequest, bytesMax: Int) throws(MVCCError) -> TxnResponse {
        let plan = try plan(request)
        try checkRanges(request, plan)
        var budget = ResponseBudget(ofRead: bytesMax, reader.budget)
        var response = try readTxn(request, plan, &budget)
        response.header = ResponseHeader(revision: revision)
        return response
    }

    private func readTxn(
        _ request: TxnRequest, _ plan: TxnPlan, _ budget: inout ResponseBudget
    ) throws(MVCCError) -> TxnResponse {
        // A nested response has an empty header, as in etcd.
        var response = TxnResponse(header: ResponseHeader(), succeeded: plan.succeeded)
        var nested = plan.nested[...]
        for operation in plan.operations(of: request) {
            switch operation.request {
            case .range(let request):
                let rangeResponse = try range(request, budget)
                budget.spend(rangeResponse.kvs)
                response.responses.append(ResponseOp(response: .range(rangeResponse)))
            case .txn(let inner):
                let txnResponse = try readTxn(inner, nested.removeFirst(), &budget)
                response.responses.append(ResponseOp(response: .txn(txnResponse)))
            case .put, .deleteRange:
                preconditionFailure("a write in a read-only transaction")
            case nil:
                response.responses.append(ResponseOp())
            }
        }
        return response
    }
}

extension Compare {
    /// The number that the request compares with; 0 if it is missing, or was given for another
    /// target.
    fileprivate var expected: Int64 {
        switch target {
        case .version: targetUnion?.version ?? 0
        case .create: targetUnion?.createRevision ?? 0
        case .mod: targetUnion?.modRevision ?? 0
        case .lease: targetUnion?.lease ?? 0
        default: 0
        }
    }

    fileprivate func accepts<Number: Comparable>(_ stored: Number, _ expected: Number) -> Bool {
        switch result {
        case .equal: stored == expected
        case .notEqual: stored != expected
        case .greater: stored > expected
        case .less: stored < expected
        default: true
        }
    }
}
