//  The audit records of a v3 call: one for each request, with the objects that it concerns.

import EtcdAuth
import EtcdNet
import EtcdProto
import EtcdRequestDispatch
import EtcdRequests
import EtcdStateMachine
import RuntimeCore

/// Writes an audit record for each request of one call. A call that ends without a request gets a
/// record, too. Use on the call's event loop only.
final class PendingAudit: ReplyReceiver, EndlessResponse {
    /// The texts of the errors that count as a denial: those of credentials, permissions and
    /// limits. Status codes cannot identify them: a failed authentication has InvalidArgument, and
    /// all errors of locks and elections have Unknown.
    private static let denials = Set(
        AuthLog.denials.map(\.text) + [ServerError.tooManyRequests.text])

    private let pending: PendingRecord
    private let deniedOperations: (TxnRequest) -> [RequestOp]
    private var hasRequest = false
    /// The current request if it is a transaction. Retained until it is known which branch was
    /// executed.
    private var txn: TxnRequest?
    /// The reply that the record waits for after the call has ended.
    private var awaited: (reply: PendingReply, dispatcher: ReplyDispatcher)?

    /// The first decision of the `PermissionGate`, until the gate has confirmed or reversed it.
    var unconfirmed: PermissionGate.Decision?

    init(_ pending: PendingRecord, deniedOperations: @escaping (TxnRequest) -> [RequestOp]) {
        self.pending = pending
        self.deniedOperations = deniedOperations
    }

    /// Begins the record of the next request of a stream, before that request is decoded.
    func expectRequest() {
        if hasRequest { note(.ok) }
        pending.reopen()
    }

    /// Begins the record of a request. Throws if it must not be executed.
    func begin(_ request: some ProtobufMessage) throws(GRPCStatus) {
        hasRequest = true
        txn = request as? TxnRequest
        pending.record.describe(request)
        guard pending.admit() else { throw GRPCStatus(.unavailable, AuditRecord.backlogText) }
    }

    func identify() { pending.identify() }

    /// Adds to the record the details that are known only from the response.
    func describe(response: some ProtobufMessage) {
        guard pending.isOpen else { return }
        if let txn, let response = response as? TxnResponse { return executed(txn, response) }
        pending.record.describe(response: response)
    }

    /// Replaces the keys by those of the operations that were executed.
    func executed(_ request: TxnRequest, _ response: TxnResponse) {
        guard pending.isOpen else { return }
        pending.record.setKeys(of: request, response)
        pending.record.set("branch", response.succeeded ? "success" : "failure")
        pending.record.setRevision(response.header)
    }

    func note(_ status: GRPCStatus) {
        // A client must not hide a rejected request by cancelling it.
        let status = unconfirmed?.error.map { GRPCStatus($0) } ?? status
        let isDenied =
            [.permissionDenied, .unauthenticated, .resourceExhausted].contains(status.code)
            || status.code != .ok && PendingAudit.denials.contains(status.message)
        if status.code == .ok {
            pending.record.isUserClaimed = false
        } else {
            pending.record.isRenewal = false
        }
        if status.code == .permissionDenied, let txn {
            pending.record.listFirst(denied: deniedOperations(txn))
        }
        note(status.code.name, isDenied: isDenied)
    }

    /// Writes the record now, with the result `Waiting`, because the call waits for other clients
    /// and that may take indefinitely.
    func noteWaiting() { note("Waiting", isDenied: false) }

    private func note(_ decision: String, isDenied: Bool) {
        guard awaited == nil else { return }
        pending.note(decision, isDenied: isDenied)
        hasRequest = false
        txn = nil
    }

    // MARK: abandoned calls

    /// Waits for a reply in place of a client that has left, because its request is executed
    /// nevertheless and the record needs the result. Returns false if the reply has no timeout, and
    /// so may never arrive.
    func takeOver(_ reply: PendingReply, from dispatcher: ReplyDispatcher) -> Bool {
        guard pending.isOpen, unconfirmed == nil, dispatcher.redirect(reply.token, to: self) else {
            return false
        }
        // Without the call's closure, which would retain the call.
        awaited = (
            PendingReply(token: reply.token, handler: reply.handler, id: reply.id) { _ in },
            dispatcher
        )
        dispatcher.add(self)
        pending.record.set("client", "left")
        return true
    }

    func receive(_ reply: Reply, token: UInt64) {
        stopWaiting()
        switch reply {
        case .failed(let error), .v3(.failure(let error)): return note(GRPCStatus(error))
        case .v3(.success(.txn(let response))): describe(response: response)
        case .v3(.success(.put(let response))): describe(response: response)
        case .v3(.success(.deleteRange(let response))): describe(response: response)
        case .v3(.success(.leaseGrant(let response))): describe(response: response)
        case .v3(.success(.leaseRevoke(let response))): describe(response: response)
        default: break
        }
        note(.ok)
    }

    func timedOut(token: UInt64) { memberStops() }

    func memberStops() {
        stopWaiting()
        note(.canceled)
    }

    private func stopWaiting() {
        guard let (reply, dispatcher) = awaited else { return }
        awaited = nil
        dispatcher.cancel(reply.token)
        dispatcher.remove(self)
        if let id = reply.id { reply.handler.proposer.unregister(id) }
    }
}
