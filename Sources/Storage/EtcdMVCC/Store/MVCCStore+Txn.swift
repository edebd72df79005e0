//  Write transactions.

import EtcdBackend
package import EtcdProto
import RuntimeCore

extension MVCCStore {
    /// Executes one branch of `request` atomically (Protocol/grpc-v3.md 6.5). It first evaluates
    /// all comparisons, including nested ones, then checks the operations of the chosen branch, and
    /// then executes them in order.
    ///
    /// - Parameter maxResponseBytes: the size limit of the response. Pass 0 if no client waits for
    ///   it: the response then has no keys and values, but the writes are the same.
    /// - Throws: an error of the checks, before anything is written; `responseTooLarge`, after
    ///   everything is written.
    package func txn(
        _ request: TxnRequest, leases: any LeaseAttachments, maxResponseBytes: Int = .max
    ) throws(MVCCError) -> TxnResponse {
        var write = startWrite(leases, maxResponseBytes)
        let before = write.viewBefore
        let plan = try before.plan(request)
        try before.checkPuts(request, plan, leases: leases)
        try before.checkRanges(request, plan)
        var response = try write.execute(request, plan)
        response.header = ResponseHeader(revision: write.revision)
        try finish(&write)
        return response
    }
}

extension StoreWrite {
    mutating func execute(_ request: TxnRequest, _ plan: TxnPlan) throws(MVCCError) -> TxnResponse {
        // A nested response has an empty header, as in etcd.
        var response = TxnResponse(header: ResponseHeader(), succeeded: plan.succeeded)
        let operations = plan.operations(of: request)
        response.responses.reserveCapacity(operations.count)
        var nested = plan.nested[...]
        for operation in operations {
            let result: ResponseOp.Response?
            switch operation.request {
            case .range(let request): result = .range(try range(request))
            case .put(let request): result = .put(try put(request))
            case .deleteRange(let request): result = .deleteRange(try deleteRange(request))
            case .txn(let inner): result = .txn(try execute(inner, nested.removeFirst()))
            case nil: result = nil
            }
            response.responses.append(ResponseOp(response: result))
        }
        return response
    }

    /// Reads a range for the response. It is empty if no client waits, or if it is too large.
    mutating func range(_ request: RangeRequest) throws(MVCCError) -> RangeResponse {
        guard budget.isOpen else { return RangeResponse() }
        do throws(MVCCError) {
            let response = try viewWithChanges.range(request, budget)
            budget.spend(response.kvs)
            return response
        } catch {
            guard case .responseTooLarge = error else { throw error }
            budget.failure = error
            return RangeResponse()
        }
    }
}
