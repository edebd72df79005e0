//  Audit log and rate limits of v3 calls. Costs nothing while both are off.

import EtcdHTTPServer
import EtcdProto
package import EtcdRequestDispatch
package import EtcdRequests
import RuntimeCore

/// Applies the audit log and the rate limits to v3 calls. Shared by all event loops.
package struct AuditInterceptor: Sendable {
    let trail: (any AuditTrail)?
    let limits: RequestLimits?
    private let handler: RequestHandler

    /// Returns `nil` if neither the audit log nor rate limits are enabled.
    package init?(trail: (any AuditTrail)?, limits: RequestLimits?, handler: RequestHandler) {
        if trail == nil, limits == nil { return nil }
        self.trail = trail
        self.limits = limits
        self.handler = handler
    }

    func user(_ metadata: CallMetadata) -> String { handler.access.userName(metadata.context) }

    /// Begins the audit of a call; `nil` without an audit log.
    func audit(_ path: String, isWrite: Bool, _ metadata: CallMetadata, api: AuditRecord.API)
        -> PendingAudit?
    {
        guard let trail else { return nil }
        let record = AuditRecord(
            api: api, method: path, isWrite: isWrite,
            remoteAddress: metadata.connection.remoteAddress,
            commonName: metadata.connection.commonName)
        let pending = PendingRecord(record, trail) { handler.access.auditedUser(metadata.context) }
        return PendingAudit(pending) { handler.access.deniedOperations(of: $0, metadata.context) }
    }

    /// Returns whether the rate limits allow one more request. Each client address has a separate
    /// limit for Authenticate requests, so that other unauthenticated requests from that address
    /// cannot prevent a client from authenticating.
    func admits(_ user: String, _ metadata: CallMetadata, _ keys: [NamedKeys], isLogin: Bool)
        -> Bool
    {
        guard let limits else { return true }
        let host = metadata.connection.remoteAddress.withoutPort
        let name = !user.isEmpty ? "user \(user)" : isLogin ? "login \(host)" : host
        return limits.admits(user: name, keys: keys, now: handler.clock.monotonic())
    }
}

extension NamedKeys {
    /// The keys that a request names, if any.
    static func all(in request: some ProtobufMessage) -> [NamedKeys] {
        switch request {
        case let range as RangeRequest: [NamedKeys(range.key, rangeEnd: range.rangeEnd)]
        case let put as PutRequest: [NamedKeys(put.key)]
        case let delete as DeleteRangeRequest: [NamedKeys(delete.key, rangeEnd: delete.rangeEnd)]
        case let txn as TxnRequest: all(in: txn)
        case let lock as LockRequest: [NamedKeys(lock.name)]
        case let unlock as UnlockRequest: [NamedKeys(unlock.key)]
        case let campaign as CampaignRequest: [NamedKeys(campaign.name)]
        default: []
        }
    }

    /// Returns the keys of a transaction: first the compared keys, then the keys of both branches.
    private static func all(in txn: TxnRequest) -> [NamedKeys] {
        var found = txn.compare.map { NamedKeys($0.key, rangeEnd: $0.rangeEnd) }
        for operation in txn.success + txn.failure {
            switch operation.request {
            case .range(let range): found += all(in: range)
            case .put(let put): found += all(in: put)
            case .deleteRange(let delete): found += all(in: delete)
            case .txn(let txn): found += all(in: txn)
            case nil: break
            }
        }
        return found
    }
}
