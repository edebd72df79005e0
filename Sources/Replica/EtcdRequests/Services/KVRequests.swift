//  The v3 key-value requests. Writes go through the Raft log. Reads are served by the event loop
//  that received them, after a ReadIndex barrier if they must be linearizable.

import EtcdAuth
import EtcdMVCC
import EtcdMembership
package import EtcdProto
import EtcdReplica
package import EtcdStateMachine
import Raft
import RuntimeCore

/// How a transaction is served.
package enum TxnStart: Sendable {
    /// The transaction has been proposed. The reply `.v3(.txn)` will arrive at the caller's
    /// address.
    case proposed(RequestID)
    /// The transaction changes nothing. The caller must serve it with `readTxn`.
    case read(ReadStart)
}

/// The requests of the KV service. The reply to a write is `.v3`.
package final class KVRequests: Sendable {
    private let replica: Replica
    private let proposer: Proposer
    private let access: AccessControl
    private let reads: LocalReads
    private let quota: QuotaCheck
    /// The checks of requests that need no state.
    package let checks: RequestChecks

    init(
        _ replica: Replica, proposer: Proposer, access: AccessControl, reads: LocalReads,
        quota: QuotaCheck
    ) {
        self.replica = replica
        self.proposer = proposer
        self.access = access
        self.reads = reads
        self.quota = quota
        checks = RequestChecks(
            serverVersion: replica.configuration.serverVersion,
            operationsMax: replica.configuration.maxTxnOperations)
    }

    private var v3: V3ReadState { replica.v3 }

    // MARK: Writes

    package func put(_ request: PutRequest, context: CallContext, address: ReplyAddress)
        -> Result<RequestID, ServerError>
    {
        if let rejection = checks.check(request) { return .failure(rejection) }
        guard quota.admits(cost: BackendQuota.cost(request)) else {
            return .failure(.databaseSpaceExceeded)
        }
        return proposer.propose(.put(request), context, address)
    }

    package func deleteRange(
        _ request: DeleteRangeRequest, context: CallContext, address: ReplyAddress
    ) -> Result<RequestID, ServerError> {
        if let rejection = checks.check(request) { return .failure(rejection) }
        return proposer.propose(.deleteRange(request), context, address)
    }

    package func compact(
        _ request: CompactionRequest, context: CallContext, address: ReplyAddress
    ) -> Result<RequestID, ServerError> {
        if let rejection = access.denial(.administrator, context) { return .failure(rejection) }
        return proposer.propose(.compaction(request), context, address)
    }

    /// Checks a transaction, and proposes it unless it is read-only.
    ///
    /// - Parameter address: evaluated only if the transaction is proposed.
    package func txn(
        _ request: TxnRequest, context: CallContext, address: @autoclosure () -> ReplyAddress
    ) -> Result<TxnStart, ServerError> {
        if let rejection = checks.check(request) { return .failure(rejection) }
        if RequestChecks.isReadOnly(request) {
            return reads.startRead(isLocal: RequestChecks.isSerializable(request)).map { .read($0) }
        }
        let cost = BackendQuota.cost(request)
        if cost > 0, !quota.admits(cost: cost) { return .failure(.databaseSpaceExceeded) }
        return proposer.propose(.txn(proposer.disputes.guarded(request)), context, address()).map {
            .proposed($0)
        }
    }

    /// Returns an error if a range of the transaction has a compacted or future revision. Call it
    /// when a linearizable read is permitted.
    ///
    /// A member that runs etcd before 3.7 makes this check only if it has proposed the transaction,
    /// and otherwise applies the writes (`DisputedRule.transactionRange`).
    package func rangeRevisionError(_ request: TxnRequest, context: CallContext) -> ServerError? {
        guard TxnTraits(request).hasRangeRevision else { return nil }
        if let rejection = access.denial(.request(.txn(request)), context) {
            return rejection
        }
        do throws(MVCCError) {
            try v3.reader.checkRanges(of: request)
            return nil
        } catch {
            return ServerError(error)
        }
    }

    // MARK: Reads

    /// Checks a range request, and returns when it may be served. Permissions are checked only at
    /// that time, by `readRange`, because this member may not yet have applied all earlier changes
    /// of users and roles.
    package func range(_ request: RangeRequest) -> Result<ReadStart, ServerError> {
        if let rejection = checks.check(request) { return .failure(rejection) }
        return reads.startRead(isLocal: request.serializable)
    }

    /// Serves a range request on the calling thread. The result of `range` says whether to call
    /// this at once or after a ReadIndex request.
    ///
    /// - Parameters:
    ///   - bytesMax: the limit for the total size of the returned keys and values; beyond it, the
    ///     error is `responseTooLarge`.
    ///   - countsAll: whether the response counts all keys in the range, even beyond the request's
    ///     limit.
    package func readRange(
        _ request: RangeRequest, context: CallContext, bytesMax: Int = Limits.maxResponseBytes,
        countsAll: Bool = true
    ) -> Result<RangeResponse, ServerError> {
        // Permissions may change while the read is executed.
        let authRevision = v3.auth.revision
        if let rejection = access.denial(.range(request), context)
            ?? refusal(isLocal: request.serializable, context)
        {
            return .failure(rejection)
        }
        let start = replica.clock.monotonic()
        do throws(MVCCError) {
            v3.metrics.ranges.add()
            var response = try v3.reader.range(
                request, maxResponseBytes: bytesMax, countsAll: countsAll)
            v3.metrics.rangesSucceeded.observe(
                nanoseconds: replica.clock.monotonic().nanoseconds(since: start))
            if v3.auth.isEnabled, v3.auth.revision != authRevision {
                return .failure(.auth(.revisionOld))
            }
            response.header = replica.header(revision: response.header?.revision ?? 0)
            return .success(response)
        } catch {
            v3.metrics.rangesFailed.observe(
                nanoseconds: replica.clock.monotonic().nanoseconds(since: start))
            return .failure(ServerError(error))
        }
    }

    /// Executes a transaction without writes on the calling thread. Call it when `txn` permits it.
    package func readTxn(_ request: TxnRequest, context: CallContext)
        -> Result<TxnResponse, ServerError>
    {
        let authRevision = v3.auth.revision
        if let rejection = access.denial(.request(.txn(request)), context)
            ?? refusal(isLocal: RequestChecks.isSerializable(request), context)
        {
            return .failure(rejection)
        }
        do throws(MVCCError) {
            var response = try v3.reader.readTxn(request, maxResponseBytes: Limits.maxResponseBytes)
            if v3.auth.isEnabled, v3.auth.revision != authRevision {
                return .failure(.auth(.revisionOld))
            }
            response.header = replica.header(revision: response.header?.revision ?? 0)
            v3.metrics.count(request, succeeded: response.succeeded)
            return .success(response)
        } catch {
            return .failure(ServerError(error))
        }
    }

    /// Returns an error if this member serves no keys, unless an administrator asks for its own
    /// data, to find out which side is right.
    private func refusal(isLocal: @autoclosure () -> Bool, _ context: CallContext) -> ServerError? {
        if replica.status.may(.serveKeys) { return nil }
        return isLocal() && access.denial(.administrator, context) == nil ? nil : .dataDiffers
    }
}
