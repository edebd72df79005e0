//  The v3 key-value requests. Writes go through the log; reads are served by the event loop that
//  received them, after a ReadIndex barrier if they must be linearizable.

import EtcdAuth
import EtcdBackend
import EtcdMVCC
import EtcdMembership
package import EtcdProto
import Raft
import RuntimeCore

/// The credentials of a caller.
package struct CallContext: Sendable {
    package var token: String?
    /// Common name of the verified client certificate, if there is one.
    package var commonName: String?

    package init(token: String? = nil, commonName: String? = nil) {
        self.token = token
        self.commonName = commonName
    }
}

/// When a read may be served.
package enum ReadStart: Sendable {
    case now
    /// After the reply to a `linearizableBarrier` that is requested from now on.
    case afterBarrier
}

/// How a transaction is served.
package enum TxnStart: Sendable {
    /// `.v3(.txn)` will arrive.
    case proposed(RequestID)
    /// The transaction changes nothing: call `readTxn`.
    case read(ReadStart)
}

extension RequestHandler {
    /// The header of a response that has no revision of its own.
    package func header(revision: Int64) -> ResponseHeader {
        var header = ResponseHeader()
        header.clusterID = members.clusterID
        header.memberID = members.localID.rawValue
        header.raftTerm = status.term.rawValue
        header.revision = revision
        return header
    }

    package var isLearner: Bool { members.isLocalLearner }

    /// The checks of requests that need no state.
    package var checks: RequestChecks {
        RequestChecks(
            serverVersion: settings.serverVersion, operationsMax: settings.maxTxnOperations)
    }

    // MARK: writes

    package func put(_ request: PutRequest, context: CallContext, address: ReplyAddress)
        -> Result<RequestID, ServerError>
    {
        if let rejection = checks.check(request) { return .failure(rejection) }
        guard admits(BackendQuota.cost(request)) else { return .failure(.databaseSpaceExceeded) }
        return propose(.put(request), context, address)
    }

    package func deleteRange(
        _ request: DeleteRangeRequest, context: CallContext, address: ReplyAddress
    ) -> Result<RequestID, ServerError> {
        if let rejection = checks.check(request) { return .failure(rejection) }
        return propose(.deleteRange(request), context, address)
    }

    package func compact(
        _ request: CompactionRequest, context: CallContext, address: ReplyAddress
    ) -> Result<RequestID, ServerError> {
        if let rejection = adminPermissionError(context) { return .failure(rejection) }
        return propose(.compaction(request), context, address)
    }

    /// - Parameter address: evaluated only if the transaction is proposed.
    package func txn(
        _ request: TxnRequest, context: CallContext, address: @autoclosure () -> ReplyAddress
    ) -> Result<TxnStart, ServerError> {
        if let rejection = checks.check(request) { return .failure(rejection) }
        if RequestChecks.isReadOnly(request) {
            return startRead(isLocal: RequestChecks.isSerializable(request)).map { .read($0) }
        }
        let cost = BackendQuota.cost(request)
        if cost > 0, !admits(cost) { return .failure(.databaseSpaceExceeded) }
        return propose(.txn(request), context, address()).map { .proposed($0) }
    }

    /// Whether `rangeRevisionError` must be called before the transaction is proposed.
    ///
    /// Members of etcd before 3.7 check the ranges of a transaction only if they have proposed it,
    /// and otherwise apply its writes. If this member proposed a transaction that it then rejects,
    /// their keys would differ from its own.
    package func mustCheckRanges(_ request: TxnRequest) -> Bool {
        RequestChecks.hasRangeRevisions(request) && !RequestChecks.isReadOnly(request)
            && (members.clusterRelease ?? .etcd35) < .etcd37
    }

    /// Returns an error if a range of the transaction has a compacted or future revision. Call it
    /// when a linearizable read is permitted.
    package func rangeRevisionError(_ request: TxnRequest, context: CallContext) -> ServerError? {
        if let rejection = rejection(context, { $0.rejection(of: request) }) { return rejection }
        do throws(MVCCError) {
            try v3.reader.checkRanges(of: request)
            return nil
        } catch {
            return ServerError(error)
        }
    }

    // MARK: reads

    /// Returns when the range may be read. Permissions are checked only then, by `readRange`: this
    /// member may not have applied all changes that precede the request.
    package func range(_ request: RangeRequest) -> Result<ReadStart, ServerError> {
        if let rejection = checks.check(request) { return .failure(rejection) }
        return startRead(isLocal: request.serializable)
    }

    /// - Parameters:
    ///   - bytesMax: the limit of keys and values; the error beyond it is `responseTooLarge`.
    ///   - countsAll: as for `StoreReader.range`.
    package func readRange(
        _ request: RangeRequest, context: CallContext, bytesMax: Int = Limits.maxResponseBytes,
        countsAll: Bool = true
    ) -> Result<RangeResponse, ServerError> {
        // Permissions may change while the read is executed.
        let rules = v3.auth.revision
        if let rejection = rejection(context, { $0.rejection(of: request) }) {
            return .failure(rejection)
        }
        let start = clock.monotonic()
        do throws(MVCCError) {
            v3.metrics.ranges.add()
            var response = try v3.reader.range(
                request, maxResponseBytes: bytesMax, countsAll: countsAll)
            v3.metrics.rangesSucceeded.observe(
                nanoseconds: clock.monotonic().nanoseconds(since: start))
            if v3.auth.isEnabled, v3.auth.revision != rules { return .failure(.auth(.revisionOld)) }
            response.header = header(revision: response.header?.revision ?? 0)
            return .success(response)
        } catch {
            v3.metrics.rangesFailed.observe(
                nanoseconds: clock.monotonic().nanoseconds(since: start))
            return .failure(ServerError(error))
        }
    }

    package func readTxn(_ request: TxnRequest, context: CallContext)
        -> Result<TxnResponse, ServerError>
    {
        let rules = v3.auth.revision
        if let rejection = rejection(context, { $0.rejection(of: request) }) {
            return .failure(rejection)
        }
        do throws(MVCCError) {
            var response = try v3.reader.readTxn(request, maxResponseBytes: Limits.maxResponseBytes)
            if v3.auth.isEnabled, v3.auth.revision != rules { return .failure(.auth(.revisionOld)) }
            response.header = header(revision: response.header?.revision ?? 0)
            v3.metrics.count(request, succeeded: response.succeeded)
            return .success(response)
        } catch {
            return .failure(ServerError(error))
        }
    }

    /// Returns when a read that must be linearizable may be served.
    package func startLinearizableRead() -> Result<ReadStart, ServerError> {
        startRead(isLocal: false)
    }

    func startRead(isLocal: Bool) -> Result<ReadStart, ServerError> {
        if isLocal { return status.isStopping ? .failure(.stopped) : .success(.now) }
        if status.leadsUndisputed, !status.isStopping { return .success(.now) }
        if isLearner { return .failure(.learnerNotSupported) }
        return .success(.afterBarrier)
    }

    // MARK: proposing

    /// Proposes a v3 request. Reply: `.v3`.
    func propose(
        _ kind: InternalRaftRequest.Kind, forwarding: Proposal.Forwarding = .allowed,
        _ context: CallContext,
        _ address: ReplyAddress?
    ) -> Result<RequestID, ServerError> {
        if isLearner { return .failure(.learnerNotSupported) }
        switch authInfo(context) {
        case .failure(let error): return .failure(error)
        case .success(let sender):
            let id = makeID()
            let data = encode(kind, id, sender)
            if data.count > settings.maxRequestBytes { return .failure(.requestTooLarge) }
            let backlogMax =
                if case .leaseRevoke = kind { Limits.unappliedBeforeRevocationMax } else {
                    Limits.unappliedEntriesMax
                }
            return propose(
                id, data, forwarding: forwarding, backlogMax: backlogMax, address: address)
        }
    }

    func encode(
        _ kind: InternalRaftRequest.Kind, _ id: RequestID, _ sender: AuthInfo
    ) -> Bytes {
        let header = RequestHeader(
            id: id.rawValue, username: sender.username, authRevision: sender.revision)
        let request = InternalRaftRequest(header: header, kind: kind)
        var data: [UInt8] = []
        request.encode(into: &data)
        return Bytes(data)
    }

    /// Returns false, and raises the alarm, if a request of this cost exceeds the quota.
    func admits(_ cost: Int) -> Bool {
        if v3.quota.admits(cost: cost, inUse: quotaBytesInUse) { return true }
        raiseNoSpace()
        return false
    }

    /// The data in the database, and the v2 keys that the next snapshot adds to it.
    var quotaBytesInUse: Int { v3.backend.inUseBytes + max(0, v2State.unsavedBytes) }

    func raiseNoSpace() {
        guard let request = v3.alarms.noSpaceRequest(of: members.localID) else { return }
        let expires = clock.monotonic().advanced(byMilliseconds: requestTimeoutMilliseconds)
        // Needs no reply: if the proposal is lost, the next rejected request raises the alarm
        // again.
        let data = encode(request, makeID(), AuthInfo())
        _ = consensus.post(.propose(Proposal(data, expires: expires)))
    }
}
